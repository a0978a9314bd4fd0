//! AlterConfigs, versions 0-2: replaces all configs of a resource, so a config that the request
//! does not name is unset. This node checks broker configs, because only the broker knows which
//! values it can use. The controller handles the other resources. Source:
//! `KafkaApis.handleAlterConfigsRequest`, `ConfigAdminManager`.

use ottla_data_plane::context::Node;
use ottla_server_common::request_context::RequestContext;
use ottla_wire::protocol::error_code::ErrorCode;
use ottla_wire::protocol::messages::alter_configs_response::AlterConfigsResourceResponse;
use ottla_wire::protocol::messages::{AlterConfigsRequest, AlterConfigsResponse};

use crate::alter_configs::{
    Alteration, Change, RequestRoute, authorize, merge_results, preprocess,
};

pub(crate) async fn handle(
    node: &Node,
    ctx: &RequestContext,
    request: AlterConfigsRequest,
) -> AlterConfigsResponse {
    let alterations: Vec<Alteration<'_>> = request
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
                    operation: 0,
                    value: config.value.as_deref(),
                })
                .collect(),
        })
        .collect();
    let image = node.image();
    let verdicts = preprocess(
        &node.dynamic_config,
        RequestRoute::from_context(ctx, &image),
        &alterations,
        &|it| authorize(node.access(ctx), ctx.listener_kind, it),
    );
    let mut remaining = AlterConfigsRequest {
        resources: Vec::new(),
        validate_only: request.validate_only,
        ..Default::default()
    };
    remaining.resources.extend(
        request
            .resources
            .iter()
            .zip(&verdicts)
            .filter(|(_, verdict)| verdict.is_none())
            .map(|(it, _)| it.clone()),
    );
    let answers = match remaining.resources.is_empty() {
        true => Vec::new(),
        false => {
            node.controller
                .on_behalf_of(ctx)
                .alter_configs(remaining)
                .await
                .responses
        }
    };
    let answers = answers.into_iter().map(|it| {
        (
            (it.resource_type, it.resource_name),
            (ErrorCode::from_code(it.error_code), it.error_message),
        )
    });
    let responses = request
        .resources
        .iter()
        .zip(merge_results(&alterations, verdicts, answers.collect()))
        .map(
            |(resource, (code, error_message))| AlterConfigsResourceResponse {
                error_code: code.code(),
                error_message,
                resource_type: resource.resource_type,
                resource_name: resource.resource_name.clone(),
                ..Default::default()
            },
        );
    AlterConfigsResponse {
        responses: responses.collect(),
        ..Default::default()
    }
}
