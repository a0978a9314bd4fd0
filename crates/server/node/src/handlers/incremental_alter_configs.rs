//! IncrementalAlterConfigs, versions 0-1: sets, deletes, appends to or subtracts from configs. This
//! node validates broker configs and applies logger changes; the controller handles the rest.
//! Source: `KafkaApis.handleIncrementalAlterConfigsRequest`, `ConfigAdminManager`.

use std::collections::BTreeMap;

use ottla_data_plane::context::Node;
use ottla_server_common::request_context::RequestContext;
use ottla_wire::protocol::error_code::ErrorCode;
use ottla_wire::protocol::messages::incremental_alter_configs_response::AlterConfigsResourceResponse;
use ottla_wire::protocol::messages::{
    IncrementalAlterConfigsRequest, IncrementalAlterConfigsResponse,
};

use crate::alter_configs::{Alteration, Change, Preprocessed};

pub(crate) async fn handle(
    node: &Node,
    ctx: &RequestContext,
    request: IncrementalAlterConfigsRequest,
) -> IncrementalAlterConfigsResponse {
    let alterations = request
        .resources
        .iter()
        .map(|resource| Alteration {
            resource_type: resource.resource_type,
            resource_name: &resource.resource_name,
            replaces_all: false,
            changes: resource
                .configs
                .iter()
                .map(|config| Change {
                    name: &config.name,
                    operation: config.config_operation,
                    value: config.value.as_deref(),
                })
                .collect(),
        })
        .collect();
    let preprocessed = Preprocessed::new(node, ctx, alterations, request.validate_only);

    let remaining = IncrementalAlterConfigsRequest {
        resources: preprocessed.remaining(&request.resources),
        validate_only: request.validate_only,
        ..Default::default()
    };
    let mut from_controller = BTreeMap::new();
    if !remaining.resources.is_empty() {
        let response = node
            .controller
            .on_behalf_of(ctx)
            .incremental_alter_configs(remaining)
            .await;
        for resource in response.responses {
            let key = (resource.resource_type, resource.resource_name);
            let code = ErrorCode::from_code(resource.error_code);
            from_controller.insert(key, (code, resource.error_message));
        }
    }

    let mut response = IncrementalAlterConfigsResponse::default();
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
