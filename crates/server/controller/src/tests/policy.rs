//! The topic policy on a separate controller with several brokers.

use std::collections::BTreeMap;

use ottla_wire::protocol::messages::alter_configs_request::{
    AlterConfigsResource, AlterableConfig,
};
use ottla_wire::protocol::messages::alter_partition_reassignments_request::{
    ReassignablePartition, ReassignableTopic,
};
use ottla_wire::protocol::messages::create_partitions_request::CreatePartitionsTopic;

use super::*;
use crate::configs::config_record;

const POLICY_ERROR: ErrorCode = ErrorCode::PolicyViolation;

type Configs = BTreeMap<String, String>;

/// Resolves three configs, which have the same name in every layer.
struct LayeredSchema {
    file: Configs,
}

impl ConfigSchema for LayeredSchema {
    fn is_list(&self, _: ConfigResourceType, _: &str) -> bool {
        false
    }

    fn default_value(&self, _: ConfigResourceType, _: &str) -> Option<String> {
        None
    }

    fn validate(
        &self,
        _: &ConfigResource,
        _: &BTreeMap<String, Option<String>>,
        _: &Configs,
    ) -> Result<(), InvalidConfig> {
        Ok(())
    }

    fn effective_topic_value(
        &self,
        name: &str,
        topic: &Configs,
        broker: &Configs,
        cluster: &Configs,
    ) -> Option<String> {
        self.effective_topic_configs(topic, broker, cluster)
            .into_iter()
            .find(|config| config.name == name)?
            .value
    }

    fn effective_topic_configs(
        &self,
        topic: &Configs,
        broker: &Configs,
        cluster: &Configs,
    ) -> Vec<EffectiveConfig> {
        let resolve = |name: &str| {
            let set = [topic, broker, cluster, &self.file]
                .into_iter()
                .zip(1..)
                .find_map(|(layer, source)| Some((layer.get(name)?.as_str(), source)));
            let (value, source) = set.unwrap_or(("1", 5));
            EffectiveConfig {
                name: name.to_owned(),
                value: Some(value.to_owned()),
                read_only: false,
                source,
                is_sensitive: false,
            }
        };
        vec![
            resolve(config_names::MIN_ISR),
            resolve("retention.ms"),
            resolve("min.compaction.lag.ms"),
        ]
    }

    fn static_min_insync_replicas(&self) -> i32 {
        1
    }

    fn default_num_partitions(&self) -> i32 {
        1
    }

    fn default_replication_factor(&self) -> i16 {
        1
    }
}

fn restart_with(cluster: &mut Cluster, properties: &[(&str, &str)]) {
    let properties = properties
        .iter()
        .map(|&(name, value)| (name.to_owned(), value.to_owned()))
        .collect::<BTreeMap<_, _>>();
    cluster.controller.set_topic_policy(Arc::new(
        topic_policy::TopicPolicy::of(&properties).expect("valid"),
    ));
    cluster.controller.schema = Arc::new(LayeredSchema { file: properties });
}

/// Replaces all configs of the resource with a single config.
fn replace_configs(
    cluster: &mut Cluster,
    resource: ConfigResource,
    name: &str,
    value: &str,
) -> ErrorCode {
    let configs = vec![AlterableConfig {
        name: name.to_owned(),
        value: Some(value.to_owned()),
        ..Default::default()
    }];
    let resource = AlterConfigsResource {
        resource_type: resource.type_.code(),
        resource_name: resource.name,
        configs,
        ..Default::default()
    };
    let request = AlterConfigsRequest {
        resources: vec![resource],
        ..Default::default()
    };
    ErrorCode::from_code(
        cluster
            .run(|controller| controller.alter_configs(&request))
            .responses[0]
            .error_code,
    )
}

fn reassign_to(cluster: &mut Cluster, name: &str, replicas: &[i32]) -> ErrorCode {
    let partitions = vec![ReassignablePartition {
        replicas: Some(replicas.to_vec()),
        ..Default::default()
    }];
    let topics = vec![ReassignableTopic {
        name: name.to_owned(),
        partitions,
        ..Default::default()
    }];
    let request = AlterPartitionReassignmentsRequest {
        topics,
        allow_replication_factor_change: true,
        ..Default::default()
    };
    ErrorCode::from_code(
        cluster
            .run(|controller| controller.alter_partition_reassignments(&request))
            .responses[0]
            .partitions[0]
            .error_code,
    )
}

#[test]
fn min_replicas_is_enforced_but_existing_topics_can_be_reassigned() {
    let mut cluster = Cluster::new(&[1, 2, 3]);
    cluster.create_one(topic_with_assignment("old", &[(0, &[1])]));
    restart_with(
        &mut cluster,
        &[("topic.policy.min.replication.factor", "3")],
    );

    for wanted in [
        topic("a", 1, 2),
        topic("a", 1, -1),
        topic_with_assignment("a", &[(0, &[1, 2])]),
    ] {
        let (code, message) = cluster.create_one(wanted);
        assert_eq!(code, POLICY_ERROR);
        assert!(
            message
                .expect("a message")
                .contains("topic.policy.min.replication.factor=3")
        );
    }

    assert_eq!(cluster.create_one(topic("a", 1, 3)).0, ErrorCode::None);
    assert_eq!(reassign_to(&mut cluster, "a", &[1, 2]), POLICY_ERROR);
    assert_eq!(reassign_to(&mut cluster, "old", &[2]), ErrorCode::None);
}

#[test]
fn min_isr_policy_applies_to_every_config_source() {
    let mut cluster = Cluster::new(&[1, 2, 3]);
    cluster.create_one(topic("old", 1, 3));
    restart_with(&mut cluster, &[("topic.policy.min.insync.replicas", "2")]);
    assert_eq!(cluster.create_one(topic("a", 1, 3)).0, POLICY_ERROR);
    assert_eq!(
        replace_configs(
            &mut cluster,
            ConfigResource::topic("old"),
            "retention.ms",
            "5"
        ),
        ErrorCode::None
    );
    assert_eq!(
        replace_configs(
            &mut cluster,
            ConfigResource::topic("old"),
            config_names::MIN_ISR,
            "2"
        ),
        ErrorCode::None
    );

    assert_eq!(
        replace_configs(
            &mut cluster,
            ConfigResource::topic("old"),
            "retention.ms",
            "5"
        ),
        POLICY_ERROR
    );
    assert_eq!(
        replace_configs(
            &mut cluster,
            ConfigResource::broker_default(),
            config_names::MIN_ISR,
            "2"
        ),
        ErrorCode::None
    );
    assert_eq!(cluster.create_one(topic("a", 1, 1)).0, POLICY_ERROR);
    assert_eq!(cluster.create_one(topic("a", 1, 3)).0, ErrorCode::None);

    for resource in [ConfigResource::topic("a"), ConfigResource::broker_default()] {
        assert_eq!(
            replace_configs(&mut cluster, resource, config_names::MIN_ISR, "1"),
            POLICY_ERROR
        );
    }
}

#[test]
fn a_separate_controller_does_not_guess_the_retention_of_the_brokers() {
    const MONTH_MS: &str = "2592000000";

    let protected = ("topic.policy.protected.pattern", ".*");
    let mut cluster = Cluster::new(&[1]);
    cluster.create(vec![topic("a", 1, 1), topic("b", 1, 1)]);
    restart_with(&mut cluster, &[protected]);
    assert_eq!(
        replace_configs(
            &mut cluster,
            ConfigResource::topic("a"),
            "retention.ms",
            MONTH_MS
        ),
        POLICY_ERROR
    );
    assert_eq!(
        replace_configs(
            &mut cluster,
            ConfigResource::topic("b"),
            "retention.ms",
            "-1"
        ),
        ErrorCode::None
    );

    restart_with(&mut cluster, &[protected, ("retention.ms", "1000")]);
    assert_eq!(
        replace_configs(
            &mut cluster,
            ConfigResource::topic("a"),
            "retention.ms",
            MONTH_MS
        ),
        ErrorCode::None
    );
}

#[test]
fn a_separate_controller_does_not_guess_the_compaction_lag_of_the_brokers() {
    const COMPACTION_LAG: &str = "min.compaction.lag.ms";

    let protected = ("topic.policy.protected.pattern", ".*");
    let mut cluster = Cluster::new(&[1]);
    cluster.create_one(topic("a", 1, 1));
    restart_with(&mut cluster, &[protected]);
    assert_eq!(
        replace_configs(
            &mut cluster,
            ConfigResource::topic("a"),
            COMPACTION_LAG,
            "5000"
        ),
        POLICY_ERROR
    );

    restart_with(&mut cluster, &[protected, (COMPACTION_LAG, "1000")]);
    assert_eq!(
        replace_configs(
            &mut cluster,
            ConfigResource::topic("a"),
            COMPACTION_LAG,
            "5000"
        ),
        ErrorCode::None
    );
}

#[test]
fn a_protected_topic_keeps_its_retention_on_brokers_that_join_later() {
    for is_new in [false, true] {
        let mut cluster = Cluster::new(&[1, 2]);
        cluster.create_one(topic_with_assignment("a", &[(0, &[2])]));
        restart_with(
            &mut cluster,
            &[
                ("topic.policy.protected.pattern", "a"),
                ("retention.ms", if is_new { "5" } else { "-1" }),
            ],
        );
        assert_eq!(
            replace_configs(
                &mut cluster,
                ConfigResource::topic("a"),
                "retention.ms",
                "-1"
            ),
            ErrorCode::None
        );
        assert_eq!(
            replace_configs(
                &mut cluster,
                ConfigResource::broker(1),
                "retention.ms",
                "-1"
            ),
            ErrorCode::None
        );

        assert_eq!(
            replace_configs(
                &mut cluster,
                ConfigResource::broker(2),
                "retention.ms",
                if is_new { "-1" } else { "5" }
            ),
            ErrorCode::None
        );

        Arc::make_mut(&mut cluster.controller.image)
            .cluster
            .brokers
            .remove(&2);
        assert_eq!(
            replace_configs(&mut cluster, ConfigResource::topic("a"), "segment.ms", "5"),
            POLICY_ERROR
        );
    }
}

#[test]
fn min_isr_policy_covers_future_brokers_but_not_removed_ones() {
    for (default, wanted) in [("1", POLICY_ERROR), ("2", ErrorCode::None)] {
        let mut cluster = Cluster::new(&[1, 2, 3]);
        restart_with(&mut cluster, &[("topic.policy.min.insync.replicas", "2")]);

        // A request can set per-broker values only while ELR is disabled.
        for (broker, value) in [("", default), ("1", "2"), ("2", "2"), ("3", "1")] {
            let resource = ConfigResource {
                type_: ConfigResourceType::Broker,
                name: broker.to_owned(),
            };
            cluster.apply(&[config_record(
                &resource,
                config_names::MIN_ISR,
                Some(value.to_owned()),
            )]);
        }

        Arc::make_mut(&mut cluster.controller.image)
            .cluster
            .brokers
            .remove(&3);
        assert_eq!(cluster.create_one(topic("a", 1, 2)).0, wanted);
    }
}

#[test]
fn a_protected_topic_cannot_move_to_brokers_with_lower_retention() {
    let mut cluster = Cluster::new(&[1, 2]);
    cluster.create_one(topic_with_assignment("a", &[(0, &[1])]));
    restart_with(
        &mut cluster,
        &[
            ("topic.policy.protected.pattern", "a"),
            ("retention.ms", "5"),
        ],
    );
    assert_eq!(
        replace_configs(
            &mut cluster,
            ConfigResource::broker(1),
            "retention.ms",
            "-1"
        ),
        ErrorCode::None
    );
    assert_eq!(reassign_to(&mut cluster, "a", &[2]), POLICY_ERROR);

    let topics = vec![CreatePartitionsTopic {
        name: "a".to_owned(),
        count: 5,
        assignments: None,
        ..Default::default()
    }];
    let request = CreatePartitionsRequest {
        topics,
        ..Default::default()
    };
    assert_eq!(
        cluster
            .run(|controller| controller.create_partitions(&request, &mut |_| true))
            .results[0]
            .error_code,
        POLICY_ERROR.code()
    );
    assert_eq!(
        replace_configs(
            &mut cluster,
            ConfigResource::topic("a"),
            "retention.ms",
            "-1"
        ),
        ErrorCode::None
    );
    assert_eq!(reassign_to(&mut cluster, "a", &[2]), ErrorCode::None);
}

#[test]
fn conflicting_reassignments_in_one_request_are_rejected() {
    let mut cluster = Cluster::new(&[1, 2, 3, 4]);
    cluster.create_one(topic_with_assignment("a", &[(0, &[1, 2])]));

    let topics = [vec![3, 4], vec![1, 2, 3]].map(|replicas| {
        let partitions = vec![ReassignablePartition {
            replicas: Some(replicas),
            ..Default::default()
        }];
        ReassignableTopic {
            name: "a".to_owned(),
            partitions,
            ..Default::default()
        }
    });

    let request = AlterPartitionReassignmentsRequest {
        topics: topics.into(),
        allow_replication_factor_change: true,
        ..Default::default()
    };
    let responses = cluster
        .run(|controller| controller.alter_partition_reassignments(&request))
        .responses;
    assert_eq!(
        Vec::from_iter(responses.iter().map(|topic| topic.partitions[0].error_code)),
        [ErrorCode::InvalidRequest.code(); 2]
    );
}

#[test]
fn the_controller_reads_a_padded_min_insync_replicas_as_brokers_do() {
    let mut cluster = Cluster::new(&[1, 2, 3]);
    cluster.create_one(topic("a", 1, 3));
    restart_with(&mut cluster, &[]);
    assert_eq!(
        replace_configs(
            &mut cluster,
            ConfigResource::topic("a"),
            config_names::MIN_ISR,
            "2 "
        ),
        ErrorCode::None
    );
    assert_eq!(
        cluster
            .controller
            .min_isr(cluster.controller.image.topics.topic("a").expect("created")),
        2
    );
}
