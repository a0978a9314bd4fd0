//! Protects the internal topics of brokers and services from direct changes.

use ottla_wire::common::topic_owner::TopicOwner;

use crate::call::ApiCall;
use crate::problem::{Cause, Result};

#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum TopicAction {
    Write,
    /// Deletes records or the topic, or changes its configs or partitions.
    Alter,
    /// Declares a SQL stream or table on the topic, which allows reads and writes.
    Declare,
}

/// Returns the service that owns a topic. Fails if the change would bypass a console restriction.
pub(crate) async fn check_action(
    call: &ApiCall,
    topic: &str,
    action: TopicAction,
) -> Result<Option<TopicOwner>> {
    let keeper = call.admin().await?.topic_owner(topic).await?;
    let refused = |keeper: TopicOwner, what: &str| {
        Cause::ReadOnly.because(format!(
            "{}, so the console does not {what} '{topic}'",
            keeper.purpose()
        ))
    };
    match (keeper, action) {
        (Some(owner @ TopicOwner::SqlCommands), TopicAction::Write) => {
            Err(refused(owner, "write to").advise("run the statement on the SQL page"))
        }
        (Some(owner), TopicAction::Declare) if owner.has_secrets() => {
            Err(refused(owner, "let SQL use")
                .advise("open the topic's records, which are shown without their secrets"))
        }
        (Some(TopicOwner::ConnectConfigs), _) => {
            call.clients().require_connectors_allowed().map(|()| keeper)
        }
        _ => Ok(keeper),
    }
}
