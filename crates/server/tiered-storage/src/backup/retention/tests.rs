use std::sync::Arc;

use ottla_log::metadata::delta::MetadataDelta;
use ottla_log::metadata::image::BrokerRegistration;
use ottla_log::metadata::record::MetadataRecord;

use super::*;
use crate::backup::cluster::DeletedTopic;
use crate::backup::logs::BackupIndex;

fn properties(text: &str) -> Properties {
    text.split_whitespace()
        .filter_map(|pair| pair.split_once('='))
        .map(|(name, value)| (name.to_owned(), value.to_owned()))
        .collect()
}

/// A cluster to restore, with broker ids starting at 1 and a non-empty topic `t`.
struct OldCluster {
    backup: Backup,
    image: MetadataImage,
    partition: RestoredPartition,
}

impl OldCluster {
    /// `brokers` has each broker's properties, or `None` if they were not backed up. `dynamic` has
    /// (resource, configs) pairs, where the resource is `t`, a broker id, or "" for the cluster.
    fn new(brokers: &[Option<&str>], dynamic: &[(&str, &str)]) -> OldCluster {
        let mut delta = MetadataDelta::new(Arc::default());
        for (name, configs) in dynamic {
            let resource = if *name == "t" {
                ConfigResource::topic("t")
            } else {
                ConfigResource {
                    name: (*name).to_owned(),
                    ..ConfigResource::broker(0)
                }
            };
            properties(configs).iter().for_each(|(name, value)| {
                delta
                    .replay(&config_record(&resource, name, value).record)
                    .expect("valid")
            });
        }

        let mut image = delta.next().clone();
        let mut configs = BTreeMap::new();
        for (id, own) in (1..).zip(brokers) {
            image.cluster.brokers.insert(
                id,
                Arc::new(BrokerRegistration {
                    id,
                    fenced: false,
                    ..Default::default()
                }),
            );
            configs.insert(
                id,
                own.map(|text| configs_to_back_up(&properties(text)))
                    .unwrap_or_default(),
            );
        }

        let backup = Backup {
            configs,
            ..Backup::default()
        };
        OldCluster {
            backup,
            image,
            partition: RestoredPartition {
                topic: "t".to_owned(),
                end_offset: 1,
                ..Default::default()
            },
        }
    }

    fn restore(&self, new_brokers: &[i32], has_properties: bool) -> RestoredConfigs {
        restore_configs(
            &self.backup,
            &self.image,
            std::slice::from_ref(&self.partition),
            new_brokers,
            has_properties,
        )
    }
}

/// Returns the dynamic configs that a restore adds, each as `BROKER/NAME=VALUE`.
fn added_configs(restored: &RestoredConfigs) -> String {
    let configs = restored.records.iter().map(|record| match &record.record {
        MetadataRecord::Config(config) => format!(
            "{}/{}={}",
            config.resource_name,
            config.name,
            config.value.as_deref().expect("a value")
        ),
        other => panic!("{other:?}"),
    });
    Vec::from_iter(configs).join(" ")
}

#[test]
fn each_setting_is_a_broker_config_whose_safest_value_is_valid() {
    for setting in SETTINGS {
        assert!(
            config::broker()
                .get(setting.name)
                .expect("defined")
                .parse(setting.safest)
                .is_ok(),
            "{}",
            setting.name
        );
    }
}

#[test]
fn defaults_and_original_properties_change_nothing() {
    let tuned = "log.retention.minutes=20000 log.cleanup.policy=delete,compact log.local.retention.ms=5 log.cleaner.enable=false";
    for (own, has_properties) in [
        ("", false),
        ("", true),
        ("log.retention.hours=168", false),
        (tuned, true),
    ] {
        let restored =
            OldCluster::new(&[Some(own), Some(own)], &[]).restore(&[1, 2], has_properties);
        assert_eq!(
            (added_configs(&restored), &restored.warnings),
            (String::new(), &Vec::new()),
            "{own}"
        );
        assert_eq!(
            restored.retention.unmet_settings(&properties(own)),
            [""; 0],
            "{own}"
        );
    }
}

#[test]
fn a_longer_retention_is_restored_or_required() {
    for (own, stored) in [
        ("log.retention.hours=-1", "log.retention.ms=-1"),
        (
            "log.retention.hours=1 log.retention.minutes=20000",
            "log.retention.ms=1200000000",
        ),
        ("log.cleanup.policy=compact", "log.cleanup.policy=compact"),
        ("log.cleanup.policy=", "log.cleanup.policy="),
        (
            "log.cleaner.min.compaction.lag.ms=5",
            "log.cleaner.min.compaction.lag.ms=5",
        ),
        (
            "log.cleaner.delete.retention.ms=86400001",
            "log.cleaner.delete.retention.ms=86400001",
        ),
        (
            "log.message.timestamp.type=LogAppendTime",
            "log.message.timestamp.type=LogAppendTime",
        ),
        (
            "remote.log.deleted.topic.retention.ms=86400001",
            "remote.log.deleted.topic.retention.ms=86400001",
        ),
    ] {
        let old = OldCluster::new(&[Some(own)], &[]);
        let alone = old.restore(&[1], false);
        let configured = old.restore(&[1], true);
        assert_eq!(
            (
                added_configs(&alone),
                alone.retention.unmet_settings(&Properties::new())
            ),
            (format!("/{stored}"), Vec::new())
        );
        assert_eq!(
            (
                added_configs(&configured),
                configured.retention.unmet_settings(&Properties::new())
            ),
            (String::new(), vec![stored.to_owned()])
        );
        assert_eq!(
            configured.retention.unmet_settings(&properties(stored)),
            [""; 0]
        );
    }
}

#[test]
fn a_static_config_must_be_set_at_startup() {
    let restored = OldCluster::new(
        &[Some(
            "offsets.retention.minutes=99999 log.cleaner.enable=FALSE",
        )],
        &[],
    )
    .restore(&[1], false);
    assert_eq!(added_configs(&restored), "");
    assert_eq!(
        restored.retention.unmet_settings(&Properties::new()),
        [
            "log.cleaner.enable=false",
            "offsets.retention.minutes=99999"
        ]
    );
    assert!(
        restored.warnings[0].contains("at every start"),
        "{:?}",
        restored.warnings
    );
}

#[test]
fn a_shorter_retention_only_warns_except_for_local_retention() {
    let restored = OldCluster::new(
        &[Some(
            "log.retention.hours=1 log.retention.bytes=9 log.local.retention.ms=5",
        )],
        &[],
    )
    .restore(&[1], false);
    assert_eq!(added_configs(&restored), "/log.local.retention.ms=5");
    assert!(
        restored.warnings[1].contains("had log.retention.ms=3600000 log.retention.bytes=9;"),
        "{:?}",
        restored.warnings
    );
}

#[test]
fn properties_that_delete_more_than_the_defaults_are_found() {
    let retention = OldCluster::new(&[Some("")], &[])
        .restore(&[1], true)
        .retention;
    let new = properties(
        "log.retention.hours=1 log.retention.bytes=9 log.cleanup.policy=compact,delete log.local.retention.ms=5",
    );
    assert_eq!(
        retention.unmet_settings(&new),
        [
            "log.retention.ms=604800000",
            "log.retention.bytes=-1",
            "log.cleanup.policy=delete"
        ]
    );
}

#[test]
fn the_longest_retention_among_brokers_wins() {
    let brokers = [
        Some("log.retention.hours=1 log.cleanup.policy=compact log.local.retention.ms=5"),
        Some("log.retention.hours=200"),
    ];
    assert_eq!(
        added_configs(&OldCluster::new(&brokers, &[]).restore(&[1, 2], false)),
        "/log.retention.ms=720000000 /log.cleanup.policy="
    );
    let old = OldCluster::new(
        &[Some("log.retention.hours=-1"), Some("")],
        &[("2", "log.retention.ms=5")],
    );
    assert_eq!(
        added_configs(&old.restore(&[1, 2], false)),
        "2/log.retention.ms=-1 /log.retention.ms=-1"
    );
}

#[test]
fn a_dynamic_config_hides_the_properties_and_outlasts_its_broker() {
    let hidden = OldCluster::new(
        &[Some("log.retention.hours=-1")],
        &[("", "log.retention.ms=5")],
    )
    .restore(&[1], true);
    assert_eq!(
        (
            added_configs(&hidden),
            hidden.retention.unmet_settings(&Properties::new())
        ),
        (String::new(), Vec::new())
    );

    for value in ["-1", "${file:/retention:ms}"] {
        let old = OldCluster::new(&[Some("")], &[("1", &format!("log.retention.ms={value}"))]);
        assert_eq!(
            (
                added_configs(&old.restore(&[1], false)),
                added_configs(&old.restore(&[7], false))
            ),
            (String::new(), "/log.retention.ms=-1".to_owned())
        );
    }
}

#[test]
fn unknown_retention_is_overridden_only_if_records_depend_on_it() {
    let unlimited = "/log.retention.ms=-1 /log.retention.bytes=-1";
    let lag = "/log.cleaner.min.compaction.lag.ms=9223372036854775807";
    for (dynamic, is_compacted, expected) in [
        (("t", ""), false, unlimited.to_owned()),
        (
            ("t", "retention.ms=5 retention.bytes=5"),
            false,
            String::new(),
        ),
        (
            ("", "log.retention.ms=5"),
            false,
            "/log.retention.bytes=-1".to_owned(),
        ),
        (("t", "cleanup.policy=compact"), true, lag.to_owned()),
        (
            ("t", ""),
            true,
            format!("{unlimited} /log.cleanup.policy=compact {lag}"),
        ),
    ] {
        for has_properties in [false, true] {
            let mut old = OldCluster::new(&[None], &[dynamic]);
            old.partition.index = is_compacted.then(BackupIndex::default);
            let restored = old.restore(&[1], has_properties);
            assert_eq!(added_configs(&restored), expected, "{dynamic:?}");
            assert!(
                restored.warnings[0].contains("lacks the retention settings of broker 1,"),
                "{:?}",
                restored.warnings
            );
        }
    }
}

#[test]
fn retention_is_unknown_if_any_broker_ran_an_older_release() {
    let restored = OldCluster::new(&[Some(""), None], &[]).restore(&[1, 2], true);
    assert_eq!(
        added_configs(&restored),
        "/log.retention.ms=-1 /log.retention.bytes=-1"
    );
    assert!(
        restored.warnings[0].contains("of broker 2,"),
        "{:?}",
        restored.warnings
    );
}

#[test]
fn restored_retention_also_protects_deleted_topics() {
    let mut old = OldCluster::new(&[None], &[("t", "retention.ms=5 retention.bytes=5")]);
    old.backup.metadata.deleted.push(DeletedTopic {
        deleted_ms: 1,
        kept_until_ms: 90_000_001,
        ..Default::default()
    });
    assert_eq!(
        added_configs(&old.restore(&[1], false)),
        format!("/log.retention.ms=-1 /log.retention.bytes=-1 /{DELETED_TOPIC_RETENTION}=90000000")
    );
}

#[test]
fn a_restored_cluster_that_never_ran_passes_its_requirements_on() {
    let mut old = OldCluster::new(&[Some("log.retention.hours=-1")], &[]);
    old.backup.configs = [(NO_BROKER, old.restore(&[1], true).retention.required)].into();
    let again = old.restore(&[1], false);
    assert_eq!(
        (added_configs(&again).as_str(), again.warnings.len()),
        ("/log.retention.ms=-1", 1)
    );
}

#[test]
fn retention_is_suspended_only_where_the_backup_is_no_longer_fresh() {
    const HOUR_MS: i64 = 3_600_000;
    let tiered = "remote.storage.enable=true";
    let on_disk = "retention.ms=-1 local.retention.ms=604800000";

    for (broker, topic, age_ms, expected) in [
        ("", tiered, 16 * HOUR_MS, ""),
        ("", tiered, 17 * HOUR_MS, on_disk),
        ("", tiered, -HOUR_MS, ""),
        (
            "log.local.retention.ms=5",
            tiered,
            17 * HOUR_MS,
            "retention.ms=-1",
        ),
        ("log.retention.hours=-1", tiered, i64::MAX, ""),
        (
            "log.retention.hours=-1",
            "retention.ms=10",
            2,
            "retention.ms=-1",
        ),
        ("log.retention.hours=1", "", HOUR_MS, "retention.ms=-1"),
        ("", "cleanup.policy=compact", i64::MAX, ""),
        (
            "",
            "cleanup.policy=compact,delete",
            i64::MAX,
            "retention.ms=-1",
        ),
    ] {
        let old = OldCluster::new(&[Some(broker)], &[]);
        let configs = Configs::from_iter(properties(topic));

        let suspended = suspend_retention(&old.backup, &old.image, "t", &configs, age_ms);
        let changes = Properties::from_iter(suspended.unwrap_or_default().0);
        assert_eq!(changes, properties(expected), "{broker} {topic} {age_ms}");
    }
}
