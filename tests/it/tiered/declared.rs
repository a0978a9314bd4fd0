//! Tests that `log.remote.storage.enable` behaves as a default for tools that declare topics.

use ottla_wire::protocol::error_code::ErrorCode;
use ottla_wire::protocol::messages::alter_configs_request::{
    AlterConfigsResource, AlterableConfig,
};
use ottla_wire::protocol::messages::create_topics_request::{CreatableTopic, CreatableTopicConfig};
use ottla_wire::protocol::messages::describe_configs_request::DescribeConfigsResource;
use ottla_wire::protocol::messages::{
    AlterConfigsRequest, CreateTopicsRequest, DescribeConfigsRequest,
};
use test_support::wait::wait_until;

use super::fixture::{EARLIEST_LOCAL, LATEST_TIERED, TieredCluster};

const DEFAULT: &str = "log.remote.storage.enable=true";
const AN_HOUR_ON_DISK: &str = "log.local.retention.ms=3600000";
const TIERED: &str = "remote.storage.enable=true";
const COMPACT: &str = "cleanup.policy=compact";
const TOPIC_RESOURCE: i8 = 2;
const TOPIC_SOURCE: i8 = 1;
const FILE_SOURCE: i8 = 4;

/// Returns each config of topic `t` as `NAME=VALUE`, with its source.
fn describe(tiered: &TieredCluster) -> Vec<(String, i8)> {
    let request = DescribeConfigsRequest {
        resources: vec![DescribeConfigsResource {
            resource_type: TOPIC_RESOURCE,
            resource_name: "t".to_owned(),
            configuration_keys: None,
            ..Default::default()
        }],
        ..Default::default()
    };
    let mut response = tiered.node(1).connect().call(&request, 4);

    let configs = response.results.remove(0).configs.into_iter();
    let mut configs: Vec<_> = configs
        .map(|config| {
            let line = format!("{}={}", config.name, config.value.unwrap_or_default());
            (line, config.config_source)
        })
        .collect();
    configs.sort();
    configs
}

/// Waits until the topic's own configs are `declared`, and `inherited` come from the broker's file.
#[track_caller]
fn await_configs(tiered: &TieredCluster, declared: &[&str], inherited: &[&str]) {
    wait_until(format!("{declared:?} and {inherited:?}"), || {
        let configs = describe(tiered);
        let own = configs.iter().filter(|(_, source)| *source == TOPIC_SOURCE);
        let is_inherited = |line: &&str| configs.contains(&((*line).to_owned(), FILE_SOURCE));
        own.map(|(line, _)| line.as_str())
            .eq(declared.iter().copied())
            && inherited.iter().all(is_inherited)
    });
}

/// Replaces the topic's configs with the old AlterConfigs, as Ansible and Terraform do.
fn replace(tiered: &TieredCluster, declared: &[&str]) -> ErrorCode {
    let configs = declared.iter().map(|line| {
        let (name, value) = line.split_once('=').expect("NAME=VALUE");
        AlterableConfig {
            name: name.to_owned(),
            value: Some(value.to_owned()),
            ..Default::default()
        }
    });
    let request = AlterConfigsRequest {
        resources: vec![AlterConfigsResource {
            resource_type: TOPIC_RESOURCE,
            resource_name: "t".to_owned(),
            configs: configs.collect(),
            ..Default::default()
        }],
        ..Default::default()
    };

    let response = tiered.node(1).connect().call(&request, 2);
    ErrorCode::from_code(response.responses[0].error_code)
}

#[test]
fn a_topic_has_exactly_the_declared_configs_after_each_change() {
    let tiered = TieredCluster::start(1, &[DEFAULT, AN_HOUR_ON_DISK]);
    let capped = [TIERED, "local.retention.ms=-2"];
    let request = CreateTopicsRequest {
        topics: vec![CreatableTopic {
            name: "t".to_owned(),
            num_partitions: 1,
            replication_factor: 1,
            configs: vec![CreatableTopicConfig {
                name: "retention.ms".to_owned(),
                value: Some("1000".to_owned()),
                ..Default::default()
            }],
            ..Default::default()
        }],
        timeout_ms: 60_000,
        ..Default::default()
    };

    let response = tiered.node(1).connect().call(&request, 7);
    let configs = response.topics[0].configs.iter().flatten();
    let own = configs.filter(|config| config.config_source == TOPIC_SOURCE);
    assert!(own.map(|config| config.name.as_str()).eq(["retention.ms"]));
    await_configs(&tiered, &["retention.ms=1000"], &capped);

    let steps: [(&[&str], &[&str]); 6] = [
        (&[], &[TIERED, "local.retention.ms=3600000"]),
        (&[TIERED], &[]),
        (&["local.retention.ms=-2"], &[TIERED]),
        (&["remote.log.delete.on.disable=true"], &[TIERED]),
        (&["retention.ms=2000"], &capped),
        (&[COMPACT, "retention.ms=2000"], &["local.retention.ms=-2"]),
    ];
    for (declared, inherited) in steps {
        assert_eq!(replace(&tiered, declared), ErrorCode::None, "{declared:?}");
        await_configs(&tiered, declared, inherited);
    }

    // IncrementalAlterConfigs follows the same rules.
    tiered.tool("kafka-configs --alter --topic t --delete-config cleanup.policy");
    await_configs(&tiered, &["retention.ms=2000"], &capped);
    assert!(
        describe(&tiered)
            .iter()
            .any(|(line, _)| line == "remote.log.delete.on.disable=false")
    );

    tiered.alter("t", TIERED);
    await_configs(&tiered, &[TIERED, "retention.ms=2000"], &capped[1..]);
    assert_eq!(
        replace(&tiered, &[COMPACT, TIERED]),
        ErrorCode::InvalidConfig
    );

    tiered
        .tool("kafka-configs --alter --topic t --delete-config remote.storage.enable,retention.ms");
    await_configs(&tiered, &[], &[TIERED]);
}

#[test]
fn a_topic_stays_tiered_without_the_default() {
    let tiered = TieredCluster::start(1, &[DEFAULT]);
    tiered.tool("kafka-topics --create --topic t");
    assert_eq!(replace(&tiered, &["segment.ms=60000"]), ErrorCode::None);

    // The broker then sees the stored configs as Apache Kafka does.
    tiered.alter_brokers("log.remote.storage.enable=false");

    await_configs(&tiered, &[TIERED, "segment.ms=60000"], &[]);
    assert_eq!(replace(&tiered, &[]), ErrorCode::InvalidConfig);
}

#[test]
fn a_topic_becomes_compacted_only_with_its_remote_records() {
    let tiered = TieredCluster::start(1, &[DEFAULT, "log.cleaner.enable=false"]);
    tiered.fill("t", "1");
    tiered.tool("kafka-configs --alter --topic t --delete-config remote.storage.enable");

    let refused = tiered.try_tool(&format!(
        "kafka-configs --alter --topic t --add-config {COMPACT}"
    ));
    let said = String::from_utf8_lossy(&refused.stderr);
    assert!(
        !refused.status.success() && said.contains("also set local.retention.bytes=-2"),
        "{refused:?}"
    );
    assert_eq!(
        replace(&tiered, &[COMPACT, "local.retention.bytes=1"]),
        ErrorCode::InvalidConfig
    );

    // This also removes the limit on disk, and the records are older than the default retention.
    assert_eq!(replace(&tiered, &[COMPACT]), ErrorCode::None);

    await_configs(&tiered, &[COMPACT], &[]);
    tiered.await_offset("t", LATEST_TIERED, -1);
    tiered.await_offset("t", EARLIEST_LOCAL, 0);
    tiered.assert_has("t", 0..35);
}

#[test]
fn a_default_limit_on_disk_prevents_compaction_unless_the_loss_is_accepted() {
    let tiered = TieredCluster::start(1, &[DEFAULT, AN_HOUR_ON_DISK]);
    tiered.tool("kafka-topics --create --topic t");
    let accepted = [COMPACT, "remote.log.delete.on.disable=true"];

    assert_eq!(replace(&tiered, &[COMPACT]), ErrorCode::InvalidConfig);
    assert_eq!(replace(&tiered, &accepted), ErrorCode::None);
    await_configs(&tiered, &accepted, &[]);

    // An earlier request has not accepted this loss.
    assert_eq!(replace(&tiered, &accepted[1..]), ErrorCode::None);
    await_configs(&tiered, &accepted[1..], &[TIERED]);
    assert_eq!(replace(&tiered, &accepted), ErrorCode::InvalidConfig);
}
