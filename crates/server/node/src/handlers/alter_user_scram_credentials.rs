//! AlterUserScramCredentials, version 0: creates, changes and deletes SCRAM credentials on the
//! controller. Source: `ScramControlManager.alterCredentials`.

use ottla_data_plane::context::Node;
use ottla_server_common::request_context::RequestContext;
use ottla_wire::protocol::messages::{
    AlterUserScramCredentialsRequest, AlterUserScramCredentialsResponse,
};

pub(crate) async fn handle(
    node: &Node,
    ctx: &RequestContext,
    request: AlterUserScramCredentialsRequest,
) -> AlterUserScramCredentialsResponse {
    node.controller
        .on_behalf_of(ctx)
        .alter_user_scram_credentials(request)
        .await
}
