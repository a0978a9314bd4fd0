//! Warns and prompts before a change that makes brokers delete records or a service lose state.
//! Only the short commands do that, and only on a terminal.
//!
//! Invariant: for the changes of this file, scripts and Kafka-style invocations get no prompt, and
//! send no extra requests.

use ottla_cli::session::Session;
use ottla_client_core::admin::{Admin, AlterConfigOp, ConfigResource, ConfigResourceType};
use ottla_operations::configs::data_loss::losses;
use ottla_wire::protocol::error_code::ErrorCode;

/// Returns whether the warnings and prompts of this file apply to a change that is not a dry run.
pub(crate) fn can_prompt(session: &Session) -> bool {
    session.is_short()
        && session.terminals.stdin
        && session.terminals.stderr
        && !session.has_yes_flag()
}

/// Warns about topics that store a service's internal state. Returns whether any were found.
pub(crate) async fn warn_internal_topics(
    session: &mut Session,
    admin: &Admin,
    topics: &[String],
) -> anyhow::Result<bool> {
    let mut has_warned = false;
    for topic in topics {
        if let Some(keeper) = admin.topic_owner(topic).await? {
            session.warn(keeper.warning(topic));
            has_warned = true;
        }
    }
    Ok(has_warned)
}

/// Warns if a topic or broker config change may lose data. Returns the resources to [`confirm`].
pub(crate) async fn warn_of_changes(
    session: &mut Session,
    admin: &Admin,
    resources: &[ConfigResource],
    changes: &[AlterConfigOp],
) -> anyhow::Result<Vec<String>> {
    let mut at_risk = Vec::new();

    for (resource, entries) in admin.describe_configs(resources, None, false, false).await {
        let (what, mut has_warned) = match (resource.type_, resource.name.as_str()) {
            // Skip missing topics: the alter request will report them.
            _ if entries
                .as_ref()
                .is_err_and(|error| error.is(ErrorCode::UnknownTopicOrPartition)) =>
            {
                continue;
            }
            (ConfigResourceType::Topic, name) => (
                format!("topic '{name}'"),
                warn_internal_topics(session, admin, std::slice::from_ref(&resource.name)).await?,
            ),
            (ConfigResourceType::Broker, "") => ("all brokers".to_owned(), false),
            (ConfigResourceType::Broker, id) => (format!("broker {id}"), false),
            _ => continue,
        };

        for loss in losses(&entries.unwrap_or_default(), changes) {
            let current = loss
                .old
                .map(|old| format!(" has {}={old}", loss.config))
                .unwrap_or_default();
            session.warn(format_args!("{what}{current}: {}", loss.warning));
            has_warned = true;
        }

        at_risk.extend(has_warned.then_some(what));
    }

    Ok(at_risk)
}

/// Asks on a terminal before these resources are changed. Returns whether to proceed.
pub(crate) fn confirm(session: &mut Session, resources: Vec<String>) -> anyhow::Result<bool> {
    if resources.is_empty() {
        return Ok(true);
    }

    let names = ottla_cli::args::join_names(resources, "and");
    session.confirm(&format!("Change {names}?"), false)
}
