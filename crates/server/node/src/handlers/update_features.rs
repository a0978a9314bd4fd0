//! UpdateFeatures, versions 0-2: changes the levels of the cluster's features, either all of them
//! or none. The controller decides. Source: `QuorumController.updateFeatures`, KIP-584, KIP-1022.

use ottla_data_plane::context::Node;
use ottla_server_common::request_context::RequestContext;
use ottla_wire::protocol::messages::{UpdateFeaturesRequest, UpdateFeaturesResponse};

pub(crate) async fn handle(node: &Node, ctx: &RequestContext, request: UpdateFeaturesRequest) -> UpdateFeaturesResponse {
    node.controller.on_behalf_of(ctx).update_features(request).await
}
