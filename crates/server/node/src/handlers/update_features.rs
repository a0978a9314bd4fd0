//! UpdateFeatures, versions 0-2: atomically changes the cluster's feature levels. Source:
//! `QuorumController.updateFeatures`, KIP-584, KIP-1022.

use ottla_data_plane::context::Node;
use ottla_server_common::request_context::RequestContext;
use ottla_wire::protocol::messages::{UpdateFeaturesRequest, UpdateFeaturesResponse};

pub(crate) async fn handle(
    node: &Node,
    ctx: &RequestContext,
    request: UpdateFeaturesRequest,
) -> UpdateFeaturesResponse {
    node.controller
        .on_behalf_of(ctx)
        .update_features(request)
        .await
}
