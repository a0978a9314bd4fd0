//! GetTelemetrySubscriptions, version 0: tells a client which metrics to push.
//! Source: `ClientMetricsManager`, KIP-714.

use std::sync::Arc;

use ottla_data_plane::context::Broker;
use ottla_server_common::request_context::RequestContext;
use ottla_wire::protocol::messages::{
    GetTelemetrySubscriptionsRequest, GetTelemetrySubscriptionsResponse,
};

pub(crate) async fn handle(
    broker: &Arc<Broker>,
    ctx: &RequestContext,
    request: GetTelemetrySubscriptionsRequest,
) -> GetTelemetrySubscriptionsResponse {
    broker.telemetry.subscriptions(ctx, &request)
}
