//! PushTelemetry, version 0: receives the metrics of a client. Source: `ClientMetricsManager`,
//! KIP-714.

use std::sync::Arc;

use ottla_wire::protocol::messages::{PushTelemetryRequest, PushTelemetryResponse};

use crate::broker::context::Broker;
use crate::broker::request_context::RequestContext;

pub(crate) async fn handle(broker: &Arc<Broker>, ctx: &RequestContext, request: PushTelemetryRequest) -> PushTelemetryResponse {
    broker.telemetry.push(ctx, &request)
}
