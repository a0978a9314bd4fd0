//! Backs up and restores the broker configs that control data retention.
//!
//! The metadata has only dynamic configs, so each broker backs up its static values with its
//! replica offsets. Invariant: every restored broker retains at least as much as every old broker
//! did, because it may become the leader of any partition.

use std::collections::{BTreeMap, BTreeSet};

use ottla_log::metadata::config::{self, UpdateMode, synonyms};
use ottla_log::metadata::image::{ConfigResource, MetadataImage};
use ottla_log::metadata::record::VersionedRecord;
use ottla_wire::common::topic_name;
use ottla_wire::common::uuid::Uuid;

use super::cluster::{Backup, Configs, NO_BROKER, brokers_of, config_record, topic_configs};
use super::format::stored;
use super::partition::{RestoredPartition, is_tiered};

type Properties = BTreeMap<String, String>;

const RETENTION_MS: &str = "log.retention.ms";
const LOCAL_RETENTION_MS: &str = "log.local.retention.ms";
const RETENTION_BYTES: &str = "log.retention.bytes";
const CLEANUP_POLICY: &str = "log.cleanup.policy";
const COMPACTION_LAG: &str = "log.cleaner.min.compaction.lag.ms";
const DELETED_TOPIC_RETENTION: &str = "remote.log.deleted.topic.retention.ms";
const YEAR_MS: &str = "31536000000";
/// A backup is fresh for a topic until its age is the topic's retention divided by this.
const FRESH_BACKUP_DIVISOR: i64 = 10;

#[derive(Clone, Copy, PartialEq)]
enum SettingKind {
    /// A retention limit. Higher values retain more, and negative means unlimited.
    Limit,
    /// A local retention limit, which deletes only uploaded records.
    LocalLimit,
    /// A list of cleanup policies.
    Policy,
    /// One of two values.
    Choice,
}

#[derive(Clone, Copy)]
struct RetentionSetting {
    name: &'static str,
    kind: SettingKind,
    /// The value that retains the most data.
    safest: &'static str,
}

const SETTINGS: [RetentionSetting; 11] = [
    RetentionSetting {
        name: RETENTION_MS,
        kind: SettingKind::Limit,
        safest: "-1",
    },
    RetentionSetting {
        name: RETENTION_BYTES,
        kind: SettingKind::Limit,
        safest: "-1",
    },
    RetentionSetting {
        name: LOCAL_RETENTION_MS,
        kind: SettingKind::LocalLimit,
        safest: "-2",
    },
    RetentionSetting {
        name: "log.local.retention.bytes",
        kind: SettingKind::LocalLimit,
        safest: "-2",
    },
    RetentionSetting {
        name: CLEANUP_POLICY,
        kind: SettingKind::Policy,
        safest: "",
    },
    RetentionSetting {
        name: COMPACTION_LAG,
        kind: SettingKind::Limit,
        safest: "9223372036854775807",
    },
    // Not unlimited, because the cleaner writes the delete horizon into batches permanently.
    RetentionSetting {
        name: "log.cleaner.delete.retention.ms",
        kind: SettingKind::Limit,
        safest: YEAR_MS,
    },
    RetentionSetting {
        name: "log.cleaner.enable",
        kind: SettingKind::Choice,
        safest: "false",
    },
    // With `CreateTime`, a record with an old timestamp expires at once.
    RetentionSetting {
        name: "log.message.timestamp.type",
        kind: SettingKind::Choice,
        safest: "LogAppendTime",
    },
    RetentionSetting {
        name: "offsets.retention.minutes",
        kind: SettingKind::Limit,
        safest: "2147483647",
    },
    RetentionSetting {
        name: DELETED_TOPIC_RETENTION,
        kind: SettingKind::Limit,
        safest: YEAR_MS,
    },
];

impl RetentionSetting {
    /// Returns the setting's value under these static properties.
    fn static_value(self, properties: &Properties) -> String {
        let value = |name: &str| {
            let definition = config::broker().get(name)?;
            properties
                .get(name)
                .map_or_else(|| definition.default_value(), |text| definition.parse(text))
                .ok()
        };

        let text = match self.name {
            RETENTION_MS => synonyms::of_topic_config("retention.ms")
                .into_iter()
                .find_map(|(name, factor)| {
                    Some(
                        value(name)?
                            .as_i64()?
                            .saturating_mul(factor)
                            .max(-1)
                            .to_string(),
                    )
                }),
            name => value(name).and_then(|value| value.to_text()),
        };

        text.unwrap_or_else(|| self.safest.to_owned())
    }

    /// Returns the dynamic value for a broker, and the resource that has it. Only the broker can
    /// resolve a reference to a config provider, so that counts as the safest value.
    fn dynamic_value(
        self,
        image: &MetadataImage,
        broker_id: i32,
    ) -> Option<(ConfigResource, String)> {
        let definition = config::broker()
            .get(self.name)
            .filter(|_| self.is_dynamic())?;
        [
            ConfigResource::broker(broker_id),
            ConfigResource::broker_default(),
        ]
        .into_iter()
        .find_map(|resource| {
            let value = definition
                .parse(image.configs.value(&resource, self.name)?)
                .ok()
                .and_then(|value| value.to_text());
            Some((resource, value.unwrap_or_else(|| self.safest.to_owned())))
        })
    }

    fn is_dynamic(self) -> bool {
        config::broker()
            .get(self.name)
            .is_some_and(|definition| definition.update_mode != UpdateMode::ReadOnly)
    }

    /// Returns a value that retains at least as much as both, preferring `first`.
    fn merge(self, first: &str, second: &str) -> String {
        // A negative limit means unlimited, and does not parse as `u64`.
        let limit = |text: &str| text.parse::<u64>().unwrap_or(u64::MAX);
        match self.kind {
            SettingKind::Policy => Vec::from_iter(
                first
                    .split(',')
                    .filter(|policy| second.split(',').any(|other| other == *policy)),
            )
            .join(","),
            SettingKind::Limit | SettingKind::LocalLimit if limit(second) > limit(first) => {
                second.to_owned()
            }
            SettingKind::Choice if second == self.safest => second.to_owned(),
            _ => first.to_owned(),
        }
    }

    fn deletes_more(self, new: &str, old: &str) -> bool {
        self.kind != SettingKind::LocalLimit && self.merge(new, old) != new
    }
}

/// Returns the static retention configs to include in a broker's backup.
pub fn configs_to_back_up(properties: &Properties) -> Configs {
    SETTINGS
        .iter()
        .map(|setting| (setting.name.to_owned(), setting.static_value(properties)))
        .collect()
}

fn find_value<'a>(configs: &'a Configs, name: &str) -> Option<&'a str> {
    configs
        .iter()
        .find(|(other, _)| other == name)
        .map(|(_, value)| value.as_str())
}

/// The retention settings that the new brokers' properties must satisfy.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct RequiredRetention {
    /// Whether the user supplied properties, which the restore then validates instead of
    /// overriding.
    pub(super) has_properties: bool,
    /// The old values of the configs that the restored metadata does not set for every broker.
    pub(super) required: Configs,
}
stored!(RequiredRetention: has_properties, required);

impl RequiredRetention {
    /// Returns the required `NAME=VALUE` for each property that retains less than the old cluster.
    pub fn unmet_settings(&self, properties: &Properties) -> Vec<String> {
        let missing = SETTINGS.iter().filter_map(|setting| {
            let old = find_value(&self.required, setting.name)?;
            setting
                .deletes_more(&setting.static_value(properties), old)
                .then(|| format!("{}={old}", setting.name))
        });
        missing.collect()
    }
}

pub(super) struct RestoredConfigs {
    pub(super) retention: RequiredRetention,
    /// The dynamic configs to add to the metadata.
    pub(super) records: Vec<VersionedRecord>,
    pub(super) warnings: Vec<String>,
}

/// Computes the configs with which `new_brokers` retain all that the old brokers did.
pub(super) fn restore_configs(
    backup: &Backup,
    image: &MetadataImage,
    partitions: &[RestoredPartition],
    new_brokers: &[i32],
    has_properties: bool,
) -> RestoredConfigs {
    let old_brokers = brokers_of(image);
    let protections = protective_configs(backup, image, partitions);
    let mut required = Configs::new();
    let mut records = Vec::new();
    let mut notes = RetentionNotices::default();

    for setting in SETTINGS {
        let name = setting.name;
        let values: Vec<_> = old_brokers
            .iter()
            .map(|&id| (id, old_value(setting, backup, image, id)))
            .collect();
        let unknown: Vec<i32> = values
            .iter()
            .filter(|(_, value)| value.is_none())
            .map(|(id, _)| *id)
            .collect();
        // If an old broker's value is unknown, use one that keeps the restored records.
        let protection = protections
            .get(name)
            .filter(|_| !unknown.is_empty())
            .map(|value| value.unwrap_or(setting.safest).to_owned());
        notes.unknown_brokers.extend(unknown);

        let is_protection = protection.is_some();
        let known = protection
            .into_iter()
            .chain(values.into_iter().filter_map(|(_, value)| value));
        let Some(old) = known.reduce(|first, second| setting.merge(&first, &second)) else {
            continue;
        };

        let dynamic: BTreeSet<_> = new_brokers
            .iter()
            .map(|&id| setting.dynamic_value(image, id))
            .collect();
        for (resource, value) in dynamic
            .iter()
            .flatten()
            .filter(|(_, value)| setting.deletes_more(value, &old))
        {
            records.push(config_record(resource, name, &old));
            let whose = if resource.name.is_empty() {
                "all brokers".to_owned()
            } else {
                format!("broker {}", resource.name)
            };
            notes
                .raised
                .push(format!("{name} of {whose} from {value} to {old}"));
        }

        let all_have_dynamic_value = !dynamic.contains(&None);
        if all_have_dynamic_value {
            continue;
        }

        let default = setting.static_value(&Properties::new());
        let pair = (name.to_owned(), old.clone());

        // Do not restore a limit below the default, which could expire old records immediately.
        let is_needed = setting.deletes_more(&default, &old)
            || (matches!(setting.kind, SettingKind::Policy | SettingKind::LocalLimit)
                && old != default);
        if is_protection || (is_needed && !has_properties && setting.is_dynamic()) {
            records.push(config_record(&ConfigResource::broker_default(), name, &old));
            if is_protection {
                notes.protected.push(pair);
            } else {
                notes.restored.push(pair);
            }
            continue;
        }

        if is_needed && !has_properties {
            notes.overrides.push(pair.clone());
        } else if !has_properties
            && [RETENTION_MS, RETENTION_BYTES].contains(&name)
            && setting.deletes_more(&old, &default)
        {
            notes.left_out.push(pair.clone());
        }
        required.push(pair);
    }

    RestoredConfigs {
        retention: RequiredRetention {
            has_properties,
            required,
        },
        records,
        warnings: notes.warnings(),
    }
}

/// Returns the topic configs that keep retention from deleting the records of a backup that is no
/// longer fresh, and a warning that says how to undo them.
pub(super) fn suspend_retention(
    backup: &Backup,
    image: &MetadataImage,
    topic: &str,
    configs: &Configs,
    age_ms: i64,
) -> Option<(Configs, String)> {
    let effective = |name: &str, default: &str| {
        let setting = SETTINGS.into_iter().find(|known| known.name == default)?;
        let defaults = brokers_of(image)
            .into_iter()
            .filter_map(|id| old_value(setting, backup, image, id));
        match find_value(configs, name) {
            Some(own) => Some(own.trim().to_owned()),
            None => defaults.reduce(|first, second| setting.merge(&first, &second)),
        }
    };

    let retention = effective("retention.ms", RETENTION_MS)?;
    let deletes = effective("cleanup.policy", CLEANUP_POLICY)?.contains("delete");
    let retention_ms: i64 = retention.parse().ok()?;
    if !deletes || retention_ms < 0 || age_ms <= retention_ms / FRESH_BACKUP_DIVISOR {
        return None;
    }

    // Only the bucket may grow, and not the disks.
    let mut changes = vec![("retention.ms".to_owned(), "-1".to_owned())];
    let local = effective("local.retention.ms", LOCAL_RETENTION_MS);
    if is_tiered(topic, configs) && local.is_none_or(|local| local == "-2") {
        changes.push(("local.retention.ms".to_owned(), retention.clone()));
    }

    let mut added = Vec::new();
    let mut deleted = Vec::new();
    for (name, _) in &changes {
        match find_value(configs, name) {
            Some(value) => added.push(format!("{name}={}", value.trim())),
            None => deleted.push(name.clone()),
        }
    }

    let mut warning = format!(
        "{topic} gets retention.ms=-1, because its retention of {retention} ms would delete \
         restored records. When they may expire, run: ottla configs --bootstrap-server HOST:PORT \
         --alter --topic {topic}"
    );
    for (flag, list) in [("--add-config", added), ("--delete-config", deleted)] {
        if !list.is_empty() {
            warning += &format!(" {flag} {}", list.join(","));
        }
    }
    Some((changes, warning))
}

/// Returns the value that was in effect on an old broker, if the backup has it.
fn old_value(
    setting: RetentionSetting,
    backup: &Backup,
    image: &MetadataImage,
    broker_id: i32,
) -> Option<String> {
    // A restored cluster that never ran has only the configs saved by its restore.
    let has_run = backup.configs.keys().any(|id| *id != NO_BROKER);
    let stored = || {
        find_value(
            backup
                .configs
                .get(&if has_run { broker_id } else { NO_BROKER })?,
            setting.name,
        )
        .map(str::to_owned)
    };

    // Older backups lack the config, but a deleted topic's grace period reveals its value.
    let of_deleted = || {
        let periods = backup
            .metadata
            .deleted
            .iter()
            .map(|topic| topic.grace_ms().max(0));
        periods
            .max()
            .filter(|_| setting.name == DELETED_TOPIC_RETENTION)
            .map(|ms| ms.to_string())
    };

    setting
        .dynamic_value(image, broker_id)
        .map(|(_, value)| value)
        .or_else(stored)
        .or_else(of_deleted)
}

/// Returns the broker configs that restored topics inherit and that could delete their records,
/// each with the value that prevents this (`None` for the safest value).
fn protective_configs(
    backup: &Backup,
    image: &MetadataImage,
    partitions: &[RestoredPartition],
) -> BTreeMap<&'static str, Option<&'static str>> {
    let with_records = partitions
        .iter()
        .filter(|partition| partition.has_records() && !topic_name::is_internal(&partition.topic));
    let with_records: BTreeSet<(&str, bool)> = with_records
        .map(|partition| (partition.topic.as_str(), partition.index.is_some()))
        .collect();
    let compacted: BTreeSet<Uuid> = backup
        .positions
        .values()
        .filter(|(_, position)| position.is_compacted)
        .map(|(_, position)| position.topic_id)
        .collect();
    let deleted = backup
        .metadata
        .deleted
        .iter()
        .map(|topic| (topic.configs.clone(), compacted.contains(&topic.id)));

    let mut needed = BTreeMap::new();
    for (configs, is_compacted) in with_records
        .into_iter()
        .map(|(name, is_compacted)| (topic_configs(image, name), is_compacted))
        .chain(deleted)
    {
        let inherits = |name: &str| find_value(&configs, name).is_none();
        let may_expire =
            find_value(&configs, "cleanup.policy").is_none_or(|policy| policy.contains("delete"));
        let cases = [
            (may_expire && inherits("retention.ms"), RETENTION_MS, None),
            (
                may_expire && inherits("retention.bytes"),
                RETENTION_BYTES,
                None,
            ),
            (
                is_compacted && inherits("min.compaction.lag.ms"),
                COMPACTION_LAG,
                None,
            ),
            // The topic must stay compacted, because only compacted topics are backed up.
            (
                is_compacted && inherits("cleanup.policy"),
                CLEANUP_POLICY,
                Some("compact"),
            ),
        ];

        needed.extend(
            cases
                .into_iter()
                .filter(|(applies, ..)| *applies)
                .map(|(_, name, value)| (name, value)),
        );
    }

    needed
}

/// The restored configs to report to the user.
#[derive(Default)]
struct RetentionNotices {
    unknown_brokers: BTreeSet<i32>,
    /// Safe dynamic defaults that were set because the old values are unknown.
    protected: Configs,
    /// Dynamic defaults with the old values.
    restored: Configs,
    /// Old values that cannot be set as dynamic configs.
    overrides: Configs,
    left_out: Configs,
    raised: Vec<String>,
}

impl RetentionNotices {
    fn warnings(self) -> Vec<String> {
        let listed = |configs: &Configs| {
            Vec::from_iter(
                configs
                    .iter()
                    .map(|(name, value)| format!("{name}={value}")),
            )
            .join(" ")
        };

        let removal = |configs: &Configs| {
            let names = Vec::from_iter(configs.iter().map(|(name, _)| name.as_str())).join(",");
            format!(
                "ottla configs --bootstrap-server HOST:PORT --alter --broker-defaults \
                 --delete-config {names}"
            )
        };

        let RetentionNotices {
            unknown_brokers,
            protected,
            restored,
            overrides,
            left_out,
            raised,
        } = self;

        let mut warnings = Vec::new();
        if !unknown_brokers.is_empty() {
            let noun = if unknown_brokers.len() == 1 {
                "broker"
            } else {
                "brokers"
            };
            warnings.push(format!(
                "the backup lacks the retention settings of {noun} {}, which earlier releases did \
                 not store; start the brokers with the old properties, such as log.retention.hours \
                 and offsets.retention.minutes. If this is a copy of the bucket, copy \
                 ottla/backup/ again before you restore: a missing checkpoint also holds up to six \
                 hours of compacted records and group offsets",
                Vec::from_iter(unknown_brokers.iter().map(i32::to_string)).join(", ")
            ));
        }

        if !protected.is_empty() {
            warnings.push(format!(
                "to keep the restored records, all brokers get the dynamic configs {}, so their \
                 disks can fill up. First set the retention that you want in their properties and \
                 restart them, because the default deletes records after 7 days. Then apply it \
                 with: {}",
                listed(&protected),
                removal(&protected)
            ));
        }

        if !restored.is_empty() {
            warnings.push(format!(
                "all brokers get the old retention settings {} as dynamic configs, which override \
                 their properties. Removing them deletes older records, unless the properties have \
                 the settings too. Only then you can run: {}",
                listed(&restored),
                removal(&restored)
            ));
        }

        if !overrides.is_empty() {
            warnings.push(format!(
                "the old brokers had {}, which the new ones need at every start",
                listed(&overrides)
            ));
        }

        if !left_out.is_empty() {
            warnings.push(format!(
                "the old brokers had {}; the new ones keep more records until you set that again",
                listed(&left_out)
            ));
        }

        if !raised.is_empty() {
            warnings.push(format!(
                "another old broker may have kept more records, so the restore changes {}",
                raised.join(", and ")
            ));
        }

        warnings
    }
}

#[cfg(test)]
mod tests;
