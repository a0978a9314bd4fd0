//! PushTelemetry, version 0: receives client metrics (KIP-714). Source: `ClientMetricsManager`.

use std::sync::Arc;

use ottla_data_plane::context::Broker;
use ottla_server_common::request_context::RequestContext;
use ottla_wire::protocol::messages::{PushTelemetryRequest, PushTelemetryResponse};

pub(crate) async fn handle(
    broker: &Arc<Broker>,
    ctx: &RequestContext,
    request: PushTelemetryRequest,
) -> PushTelemetryResponse {
    broker.telemetry.push(ctx, &request)
}
