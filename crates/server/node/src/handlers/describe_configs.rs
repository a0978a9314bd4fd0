//! DescribeConfigs, versions 1-4: returns the configs of topics, brokers, groups, client metrics
//! subscriptions and loggers, and where each value comes from. Source: `ConfigHelper`.
//!
//! Differs: config documentation is ottla's own, and null for configs never set by hand.

use ottla_control_plane::config::describe;
use ottla_data_plane::context::Node;
use ottla_server_common::request_context::RequestContext;
use ottla_wire::protocol::acls::AclOperation::DescribeConfigs;
use ottla_wire::protocol::messages::describe_configs_response::DescribeConfigsResult;
use ottla_wire::protocol::messages::{DescribeConfigsRequest, DescribeConfigsResponse};

pub(crate) async fn handle(
    node: &Node,
    ctx: &RequestContext,
    request: DescribeConfigsRequest,
) -> DescribeConfigsResponse {
    let image = node.image();
    let mut results = Vec::new();
    let mut denied = Vec::new();
    for resource in request.resources {
        match node.access(ctx).check_configs(
            DescribeConfigs,
            resource.resource_type,
            &resource.resource_name,
        ) {
            Ok(()) => results.push(describe(
                &node.dynamic_config,
                &image,
                &resource,
                request.include_synonyms,
                request.include_documentation,
            )),
            Err(error) => denied.push(DescribeConfigsResult {
                error_code: error.code(),
                error_message: Some(error.message().to_owned()),
                resource_type: resource.resource_type,
                resource_name: resource.resource_name,
                ..Default::default()
            }),
        }
    }

    results.extend(denied);
    DescribeConfigsResponse {
        results,
        ..Default::default()
    }
}
