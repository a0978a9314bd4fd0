//! DescribeCluster, versions 0-2: returns the cluster's id and its nodes. A broker lists the
//! brokers, from version 2 on also the fenced ones if the client asks for them; a controller lists
//! the controllers. Source: `AuthHelper`, `KafkaApis`, `ControllerApis`.
//!
//! Brokers report an arbitrary live broker as the controller, because clients may be unable to
//! reach the real controllers and every broker forwards requests.

use ottla_data_plane::access::Resource;
use ottla_data_plane::context::Node;
use ottla_log::metadata::image::MetadataImage;
use ottla_server_common::request_context::{ListenerKind, RequestContext};
use ottla_wire::protocol::acls::AclOperation::Alter;
use ottla_wire::protocol::error_code::ErrorCode;
use ottla_wire::protocol::messages::describe_cluster_response::DescribeClusterBroker;
use ottla_wire::protocol::messages::{DescribeClusterRequest, DescribeClusterResponse};

const BROKERS: i8 = 1;
const CONTROLLERS: i8 = 2;

pub(crate) async fn handle(
    node: &Node,
    ctx: &RequestContext,
    request: DescribeClusterRequest,
) -> DescribeClusterResponse {
    let access = node.access(ctx);

    // Controller listeners are only for administrators (KIP-919).
    if ctx.listener_kind == ListenerKind::Controller
        && let Err(error) = access.check(Alter, Resource::CLUSTER)
    {
        return DescribeClusterResponse {
            error_code: error.code(),
            error_message: Some(error.message().to_owned()),
            ..Default::default()
        };
    }

    let refused = |code: ErrorCode, text: String| {
        let code = if ctx.api_version == 0 {
            ErrorCode::InvalidRequest
        } else {
            code
        };
        DescribeClusterResponse {
            error_code: code.code(),
            error_message: Some(text),
            ..Default::default()
        }
    };

    let (own_type, name, other_name) = match ctx.listener_kind {
        ListenerKind::Broker => (BROKERS, "BROKER", "CONTROLLER"),
        ListenerKind::Controller => (CONTROLLERS, "CONTROLLER", "BROKER"),
    };
    match request.endpoint_type {
        wanted if wanted == own_type => {}
        BROKERS | CONTROLLERS => {
            return refused(
                ErrorCode::MismatchedEndpointType,
                format!(
                    "The request was sent to an endpoint of type {name}, but we wanted an endpoint \
                     of type {other_name}"
                ),
            );
        }
        other => {
            return refused(
                ErrorCode::UnsupportedEndpointType,
                format!("Unsupported endpoint type {other}"),
            );
        }
    }

    let image = node.image();
    let nodes = match ctx.listener_kind {
        ListenerKind::Broker => brokers(&image, &ctx.listener_name, request.include_fenced_brokers),
        ListenerKind::Controller => controllers(&image, &ctx.listener_name),
    };
    let controller_id = match ctx.listener_kind {
        ListenerKind::Broker => nodes
            .iter()
            .find(|broker| !broker.is_fenced)
            .map_or(-1, |broker| broker.broker_id),
        ListenerKind::Controller => node.controller.leader().borrow().id,
    };

    DescribeClusterResponse {
        cluster_id: node.cluster_id.clone(),
        controller_id,
        brokers: nodes,
        cluster_authorized_operations: if request.include_cluster_authorized_operations {
            access.cluster_operations()
        } else {
            i32::MIN
        },
        endpoint_type: own_type,
        ..Default::default()
    }
}

fn brokers(
    image: &MetadataImage,
    listener_name: &str,
    include_fenced: bool,
) -> Vec<DescribeClusterBroker> {
    let brokers = image
        .cluster
        .brokers
        .values()
        .filter(|registered| !registered.fenced || include_fenced)
        .filter_map(|registered| {
            let endpoint = registered.listener(listener_name)?;
            Some(DescribeClusterBroker {
                broker_id: registered.id,
                host: endpoint.host.clone(),
                port: i32::from(endpoint.port),
                rack: registered.rack.clone(),
                is_fenced: registered.fenced,
                ..Default::default()
            })
        });
    brokers.collect()
}

fn controllers(image: &MetadataImage, listener_name: &str) -> Vec<DescribeClusterBroker> {
    let reachable = image.cluster.controllers.values().filter_map(|controller| {
        let endpoint = controller
            .listeners
            .iter()
            .find(|endpoint| endpoint.name == listener_name)?;
        Some(DescribeClusterBroker {
            broker_id: controller.id,
            host: endpoint.host.clone(),
            port: i32::from(endpoint.port),
            ..Default::default()
        })
    });
    reachable.collect()
}
