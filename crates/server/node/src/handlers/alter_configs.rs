//! AlterConfigs, versions 0-2: replaces all configs of a resource, so a config that the request
//! does not name is unset. This node checks broker configs, because only the broker knows which
//! values it can use. The controller handles the other resources. Source:
//! `KafkaApis.handleAlterConfigsRequest`, `ConfigAdminManager`.

use std::collections::BTreeMap;

use ottla_data_plane::context::Node;
use ottla_server_common::request_context::RequestContext;
use ottla_wire::protocol::error_code::ErrorCode;
use ottla_wire::protocol::messages::alter_configs_response::AlterConfigsResourceResponse;
use ottla_wire::protocol::messages::{AlterConfigsRequest, AlterConfigsResponse};

use crate::alter_configs::{Alteration, Change, Preprocessed, SET};

pub(crate) async fn handle(
    node: &Node,
    ctx: &RequestContext,
    request: AlterConfigsRequest,
) -> AlterConfigsResponse {
    let alterations = request
        .resources
        .iter()
        .map(|resource| Alteration {
            resource_type: resource.resource_type,
            resource_name: &resource.resource_name,
            replaces_all: true,
            changes: resource
                .configs
                .iter()
                .map(|config| Change {
                    name: &config.name,
                    operation: SET,
                    value: config.value.as_deref(),
                })
                .collect(),
        })
        .collect();
    let preprocessed = Preprocessed::new(node, ctx, alterations, request.validate_only);

    let remaining = AlterConfigsRequest {
        resources: preprocessed.remaining(&request.resources),
        validate_only: request.validate_only,
        ..Default::default()
    };
    let mut from_controller = BTreeMap::new();
    if !remaining.resources.is_empty() {
        let response = node
            .controller
            .on_behalf_of(ctx)
            .alter_configs(remaining)
            .await;
        for resource in response.responses {
            let key = (resource.resource_type, resource.resource_name);
            let code = ErrorCode::from_code(resource.error_code);
            from_controller.insert(key, (code, resource.error_message));
        }
    }

    let mut response = AlterConfigsResponse::default();
    for (alteration, (code, error_message)) in preprocessed.merge(from_controller) {
        response.responses.push(AlterConfigsResourceResponse {
            error_code: code.code(),
            error_message,
            resource_type: alteration.resource_type,
            resource_name: alteration.resource_name.to_owned(),
            ..Default::default()
        });
    }
    response
}
