//! Detects config changes that make brokers delete records.

use ottla_client_core::admin::{AlterConfigOp, AlterConfigOpType, ConfigEntry};

use super::changes::apply;
use super::values::{Configs, values};

/// The topic configs that decide which records the brokers keep.
pub(crate) const DELETING_CONFIGS: [&str; 9] = [
    "retention.ms",
    "retention.bytes",
    "delete.retention.ms",
    "min.compaction.lag.ms",
    "max.compaction.lag.ms",
    "cleanup.policy",
    "remote.log.delete.on.disable",
    "remote.storage.enable",
    "unclean.leader.election.enable",
];

/// Returns whether a config change may delete currently retained records. An unknown value is
/// `None`.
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
        // An unknown value may be any. The brokers reject a new one that is not a number.
        "retention.ms"
        | "retention.bytes"
        | "delete.retention.ms"
        | "min.compaction.lag.ms"
        | "max.compaction.lag.ms" => {
            new.is_none() || limit(new).is_some_and(|new| new < limit(old).unwrap_or(i64::MAX))
        }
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
fn is_harmless(name: &str, old: Option<&str>, planned: &Configs) -> bool {
    let Some(policy) = planned.get("cleanup.policy") else {
        return false;
    };

    match name {
        "retention.ms" | "retention.bytes" => !policy.contains("delete"),
        "delete.retention.ms" | "min.compaction.lag.ms" | "max.compaction.lag.ms" => {
            !policy.contains("compact")
        }
        "cleanup.policy" => {
            let is_unlimited = |limit: &str| planned.get(limit).is_some_and(|value| value == "-1");
            old.is_some_and(|old| old.contains("compact"))
                && is_unlimited("retention.ms")
                && is_unlimited("retention.bytes")
        }
        _ => false,
    }
}

/// A change of one config that may delete records.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
pub struct Loss {
    pub(crate) config: String,
    /// The current value, if it is known.
    old: Option<String>,
    pub warning: String,
}

impl Loss {
    /// Returns a phrase such as `retention.ms=-1`.
    pub(crate) fn old_setting(&self) -> String {
        match &self.old {
            Some(old) => format!("{}={old}", self.config),
            None => format!("an unknown {}", self.config),
        }
    }
}

/// Returns those of the `changed` configs whose new values may delete records. `before` and `after`
/// have the values that are known.
pub(crate) fn losses_between(before: &Configs, after: &Configs, changed: &[&str]) -> Vec<Loss> {
    let loss = |&name: &&str| {
        let [old, new] = [before, after].map(|configs| configs.get(name).map(String::as_str));
        let is_unchanged = old.is_some() && old == new;
        if is_unchanged || is_harmless(name, old, after) || !may_delete_records(name, old, new) {
            return None;
        }

        // A value below one second suggests that the user forgot the unit.
        let unit = new
            .and_then(|new| new.trim().parse::<u16>().ok())
            .filter(|count| name.ends_with(".ms") && (1..1000).contains(count))
            .map(|count| format!("; {count} is in milliseconds, and {count}d would be in days"))
            .unwrap_or_default();
        Some(Loss {
            config: name.to_owned(),
            old: old.map(str::to_owned),
            warning: format!(
                "with the new {name} the brokers may delete records that they currently \
                 retain{unit}"
            ),
        })
    };
    changed.iter().filter_map(loss).collect()
}

/// Returns the changes that may delete records of a topic or broker with the `current` configs,
/// without a request for the defaults or the records.
pub fn losses(current: &[ConfigEntry], changes: &[AlterConfigOp]) -> Vec<Loss> {
    let before = values(current);
    let mut after = before.clone();
    for change in changes {
        apply(&mut after, change);
    }

    // Removing an item from a list, such as `cleanup.policy`, deletes nothing.
    let changed = changes
        .iter()
        .filter(|change| change.type_ != AlterConfigOpType::Subtract)
        .map(|change| change.name.as_str());
    losses_between(&before, &after, &Vec::from_iter(changed))
}

#[cfg(test)]
mod tests {
    use super::may_delete_records;

    #[test]
    fn detects_config_changes_that_may_delete_records() {
        for (name, old, new, deletes) in [
            ("retention.ms", Some("-1"), Some("7"), true),
            ("retention.ms", Some("7"), Some("-1"), false),
            ("retention.ms", Some("7"), Some("soon"), false),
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
