//! AlterUserScramCredentials, version 0: creates, changes and deletes SCRAM credentials. The
//! controller decides. Source: `ScramControlManager.alterCredentials`.

use ottla_wire::protocol::messages::{AlterUserScramCredentialsRequest, AlterUserScramCredentialsResponse};

use crate::broker::context::Node;
use crate::broker::request_context::RequestContext;

pub(crate) async fn handle(
    node: &Node,
    ctx: &RequestContext,
    request: AlterUserScramCredentialsRequest,
) -> AlterUserScramCredentialsResponse {
    node.controller.on_behalf_of(ctx).alter_user_scram_credentials(request).await
}
