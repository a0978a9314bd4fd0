//! IncrementalAlterConfigs, versions 0-1: sets, deletes, appends to or subtracts from configs. This
//! node validates broker configs and applies logger changes; the controller handles the rest.
//! Source: `KafkaApis.handleIncrementalAlterConfigsRequest`, `ConfigAdminManager`.

use ottla_data_plane::context::Node;
use ottla_log::metadata::image::ConfigResourceType;
use ottla_server_common::request_context::RequestContext;
use ottla_wire::protocol::error_code::ErrorCode;
use ottla_wire::protocol::messages::incremental_alter_configs_response::AlterConfigsResourceResponse;
use ottla_wire::protocol::messages::{
    IncrementalAlterConfigsRequest, IncrementalAlterConfigsResponse,
};

use crate::alter_configs::{
    Alteration, Change, RequestRoute, alter_loggers, authorize, merge_results, preprocess,
};

pub(crate) async fn handle(
    node: &Node,
    ctx: &RequestContext,
    request: IncrementalAlterConfigsRequest,
) -> IncrementalAlterConfigsResponse {
    let alterations: Vec<Alteration<'_>> = request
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
    let image = node.image();
    let verdicts = preprocess(
        &node.dynamic_config,
        RequestRoute::from_context(ctx, &image),
        &alterations,
        &|it| authorize(node.access(ctx), ctx.listener_kind, it),
    );
    for (alteration, verdict) in alterations
        .iter()
        .zip(&verdicts)
        .filter(|_| !request.validate_only)
    {
        if alteration.resource_type == ConfigResourceType::BrokerLogger.code()
            && matches!(verdict, Some((ErrorCode::None, _)))
        {
            alter_loggers(alteration);
        }
    }
    let mut remaining = IncrementalAlterConfigsRequest {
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
                .incremental_alter_configs(remaining)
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
    IncrementalAlterConfigsResponse {
        responses: responses.collect(),
        ..Default::default()
    }
}
