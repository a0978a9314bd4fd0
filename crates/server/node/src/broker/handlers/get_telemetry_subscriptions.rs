//! GetTelemetrySubscriptions, version 0: tells a client which of its metrics the cluster wants.
//! Source: `ClientMetricsManager`, KIP-714.

use std::sync::Arc;

use ottla_wire::protocol::messages::{GetTelemetrySubscriptionsRequest, GetTelemetrySubscriptionsResponse};

use crate::broker::context::Broker;
use crate::broker::request_context::RequestContext;

pub(crate) async fn handle(
    broker: &Arc<Broker>,
    ctx: &RequestContext,
    request: GetTelemetrySubscriptionsRequest,
) -> GetTelemetrySubscriptionsResponse {
    broker.telemetry.subscriptions(ctx, &request)
}
