//! Detects changes that make brokers delete records or a service lose state. The console requires
//! typing a name to confirm them, and the `ottla` subcommands prompt on a terminal.
//!
//! Invariant: for the changes of this file, scripts and Kafka-style invocations get no prompt, and
//! send no extra requests.

use std::collections::BTreeMap;

use ottla_cli::args::Options;
use ottla_cli::session::Session;
use ottla_client_core::admin::{
    Admin, AlterConfigOp, AlterConfigOpType, ConfigResource, ConfigResourceType,
};
use ottla_wire::protocol::error_code::ErrorCode;

/// Returns whether a config change may delete currently retained records. `old` is `None` if
/// unknown; `new` is `None` if the config is being removed.
fn may_delete_records(name: &str, old: Option<&str>, new: Option<&str>) -> bool {
    // A negative limit means unlimited.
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
        list.is_some_and(|list| list.split(',').any(|entry| entry.trim() == item))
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

/// Returns whether the `planned` values of a topic's other configs keep a change from deleting
/// records.
fn is_harmless(name: &str, old: Option<&str>, planned: &BTreeMap<&str, &str>) -> bool {
    let Some(policy) = planned.get("cleanup.policy") else {
        return false;
    };

    match name {
        "retention.ms" | "retention.bytes" => !policy.contains("delete"),
        "delete.retention.ms" | "min.compaction.lag.ms" | "max.compaction.lag.ms" => {
            !policy.contains("compact")
        }
        "cleanup.policy" => {
            let is_unlimited = |limit| planned.get(limit) == Some(&"-1");
            old.is_some_and(|old| old.contains("compact"))
                && is_unlimited("retention.ms")
                && is_unlimited("retention.bytes")
        }
        _ => false,
    }
}

/// Returns a warning phrase if a config change may delete records. `old` is `None` if unknown;
/// `new` is `None` if the config is being removed. `planned` has the values that are known to apply
/// after the change.
pub fn data_loss_warning(
    name: &str,
    old: Option<&str>,
    new: Option<&str>,
    planned: &BTreeMap<&str, &str>,
) -> Option<String> {
    if is_harmless(name, old, planned) {
        return None;
    }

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

/// Warns if a topic or broker config change may lose data. Returns the resources to [`confirm`].
pub(crate) async fn warn_of_changes(
    session: &mut Session,
    admin: &Admin,
    resources: &[ConfigResource],
    changes: &[AlterConfigOp],
) -> anyhow::Result<Vec<String>> {
    let planned = changes
        .iter()
        .filter(|change| change.type_ == AlterConfigOpType::Set)
        .filter_map(|change| Some((change.name.as_str(), change.value.as_deref()?)))
        .collect::<BTreeMap<_, _>>();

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
            let new = change.value.as_deref();
            if let Some(loss) = data_loss_warning(&change.name, old, new, &planned) {
                let current = old
                    .map(|old| format!(" has {}={old}", change.name))
                    .unwrap_or_default();
                session.warn(format_args!("{what}{current}: {loss}"));
                has_warned = true;
            }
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
