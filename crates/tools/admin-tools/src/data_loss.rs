//! Detects changes that make brokers delete records or a service lose state. The console requires
//! typing a name to confirm them, and the `ottla` subcommands prompt on a terminal.
//!
//! Invariant: scripts and Kafka-style invocations get no prompt, and send no extra requests.

use ottla_cli::args::Options;
use ottla_cli::session::Session;
use ottla_client::admin::{
    Admin, AlterConfigOp, AlterConfigOpType, ConfigResource, ConfigResourceType,
};
use ottla_wire::protocol::error_code::ErrorCode;

/// Returns whether a config change may delete currently retained records. `old` is `None` if
/// unknown; `new` is `None` if the config is being removed.
fn may_delete_records(name: &str, old: Option<&str>, new: Option<&str>) -> bool {
    let limit = |value: Option<&str>| {
        value?
            .trim()
            .parse::<i64>()
            .ok()
            .map(|limit| if limit < 0 { i64::MAX } else { limit })
    };
    let is_on =
        |value: Option<&str>| value.is_some_and(|value| value.trim().eq_ignore_ascii_case("true"));
    let has = |list: Option<&str>, item: &str| {
        list.is_some_and(|list| list.split(',').any(|it| it.trim() == item))
    };
    match name
        .trim_start_matches("log.")
        .trim_start_matches("cleaner.")
    {
        // Removing a value may expose a lower default, and the cluster-wide broker configs do not
        // include a broker's static value.
        "retention.ms"
        | "retention.bytes"
        | "delete.retention.ms"
        | "min.compaction.lag.ms"
        | "max.compaction.lag.ms" => limit(new) < limit(old).or(Some(i64::MAX)),
        "cleanup.policy" => ["compact", "delete"]
            .iter()
            .any(|policy| (new.is_none() || has(new, policy)) && !has(old, policy)),
        "remote.log.delete.on.disable" => is_on(new),
        "remote.storage.enable" => is_on(old) && !is_on(new),
        "unclean.leader.election.enable" => is_on(new) || (new.is_none() && !is_on(old)),
        _ => false,
    }
}

/// Returns a warning phrase if a config change may delete records. `old` is `None` if unknown;
/// `new` is `None` if the config is being removed.
pub fn data_loss_warning(name: &str, old: Option<&str>, new: Option<&str>) -> Option<String> {
    // A value below one second suggests that the user forgot the unit.
    let count = new
        .and_then(|new| new.trim().parse::<u16>().ok())
        .filter(|count| name.ends_with(".ms") && (1..1000).contains(count));
    let unit = count
        .map(|count| format!("; {count} is in milliseconds, and {count}d would be in days"))
        .unwrap_or_default();
    may_delete_records(name, old, new).then(|| {
        format!(
            "with the new {name} the brokers may delete records that they currently retain{unit}"
        )
    })
}

pub(crate) fn can_prompt(session: &Session, options: &Options) -> bool {
    options.is_short()
        && session.terminals.stdin
        && session.terminals.stderr
        && !options.has("yes")
        && !options.has("dry-run")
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

/// Warns and prompts if a topic or broker config change may lose data. Returns whether to proceed.
pub(crate) async fn confirm(
    session: &mut Session,
    admin: &Admin,
    resources: &[ConfigResource],
    changes: &[AlterConfigOp],
) -> anyhow::Result<bool> {
    let mut uncertain = Vec::new();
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
        // Removing an item from a list, such as `cleanup.policy`, deletes nothing.
        for change in changes
            .iter()
            .filter(|change| change.type_ != AlterConfigOpType::Subtract)
        {
            let old = entries
                .iter()
                .flatten()
                .find(|entry| entry.name == change.name)
                .and_then(|entry| entry.value.as_deref());
            if let Some(loss) = data_loss_warning(&change.name, old, change.value.as_deref()) {
                let now = old
                    .map(|old| format!(" has {}={old}", change.name))
                    .unwrap_or_default();
                session.warn(format_args!("{what}{now}: {loss}"));
                has_warned = true;
            }
        }
        uncertain.extend(has_warned.then_some(what));
    }
    if uncertain.is_empty() {
        Ok(true)
    } else {
        session.confirm(
            &format!("Change {}?", ottla_cli::args::join_names(uncertain, "and")),
            false,
        )
    }
}

#[cfg(test)]
mod tests {
    use super::may_delete_records;

    #[test]
    fn detects_config_changes_that_may_delete_records() {
        for (name, old, new, deletes) in [
            ("retention.ms", Some("-1"), Some("7"), true),
            ("retention.ms", Some("7"), Some("-1"), false),
            ("retention.bytes", Some("7"), None, true),
            ("log.retention.ms", None, Some("-1"), false),
            ("max.compaction.lag.ms", Some("9"), Some("1"), true),
            ("log.cleaner.min.compaction.lag.ms", None, Some("0"), true),
            (
                "log.cleaner.delete.retention.ms",
                Some("9"),
                Some("1"),
                true,
            ),
            ("cleanup.policy", Some("compact"), Some("delete"), true),
            (
                "cleanup.policy",
                Some("delete"),
                Some("delete, compact"),
                true,
            ),
            ("cleanup.policy", Some("compact"), None, true),
            (
                "cleanup.policy",
                Some("compact,delete"),
                Some("compact"),
                false,
            ),
            ("remote.storage.enable", Some("true"), Some("false"), true),
            ("remote.storage.enable", Some("true"), None, true),
            ("remote.storage.enable", Some("false"), Some("true"), false),
            ("unclean.leader.election.enable", Some("false"), None, true),
            ("unclean.leader.election.enable", Some("true"), None, false),
            ("segment.ms", Some("9"), Some("1"), false),
        ] {
            assert_eq!(
                may_delete_records(name, old, new),
                deletes,
                "{name}: {old:?} -> {new:?}"
            );
        }
    }
}
