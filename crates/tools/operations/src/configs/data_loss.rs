//! Detects config changes that make brokers delete records.

use std::collections::BTreeMap;

use ottla_client_core::admin::{AlterConfigOp, AlterConfigOpType, ConfigEntry};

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

/// A change of one config that may delete records.
pub struct Loss<'a> {
    pub config: &'a str,
    /// The current value, if it is known.
    pub old: Option<&'a str>,
    pub warning: String,
}

/// Returns the changes that may delete records of a topic or broker with the `current` configs.
pub fn losses<'a>(current: &'a [ConfigEntry], changes: &'a [AlterConfigOp]) -> Vec<Loss<'a>> {
    let planned = changes
        .iter()
        .filter(|change| change.type_ == AlterConfigOpType::Set)
        .filter_map(|change| Some((change.name.as_str(), change.value.as_deref()?)))
        .collect::<BTreeMap<_, _>>();

    // Removing an item from a list, such as `cleanup.policy`, deletes nothing.
    changes
        .iter()
        .filter(|change| change.type_ != AlterConfigOpType::Subtract)
        .filter_map(|change| {
            let entry = current.iter().find(|entry| entry.name == change.name);
            let old = entry.and_then(|entry| entry.value.as_deref());
            Some(Loss {
                config: &change.name,
                old,
                warning: data_loss_warning(&change.name, old, change.value.as_deref(), &planned)?,
            })
        })
        .collect()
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
