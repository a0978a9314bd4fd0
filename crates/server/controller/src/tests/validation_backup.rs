//! Tests that schema validation configs survive Apache Kafka's snapshots and controllers.

use ottla_log::metadata::snapshot;
use ottla_wire::common::validation_configs;

use super::*;
use crate::configs::config_record;
use crate::decision::Decision;
use crate::validation_backup::{is_backup, topic_configs};

const ENABLE_CONFIG: &str = "confluent.value.schema.validation";
const MODE_CONFIG: &str = "value.schema.validation.mode";
const FULL_VALIDATION_CONFIGS: [(&str, &str); 2] = [(ENABLE_CONFIG, "true"), (MODE_CONFIG, "full")];
const TOPIC_RESOURCE: i8 = 2;
const SET: i8 = 0;
const DELETE: i8 = 1;

fn topic_with_configs(name: &str, configs: &[(&str, &str)]) -> CreatableTopic {
    let configs = configs.iter().map(|&(name, value)| CreatableTopicConfig {
        name: name.to_owned(),
        value: Some(value.to_owned()),
        ..Default::default()
    });
    CreatableTopic {
        configs: configs.collect(),
        ..topic(name, 1, 1)
    }
}

fn config_map(configs: &[(&str, &str)]) -> BTreeMap<String, String> {
    configs
        .iter()
        .map(|&(name, value)| (name.to_owned(), value.to_owned()))
        .collect()
}

impl Cluster {
    /// Creates a cluster with full value validation on topic `a`.
    fn with_validated_topic() -> Cluster {
        let mut cluster = Cluster::new(&[]);
        let mut request = registration(1, 1, -1);
        request.features.push(broker_registration_request::Feature {
            name: schema_validation::VALIDATION_FEATURE.to_owned(),
            ..Default::default()
        });
        cluster.run(|controller| controller.register_broker(&request));
        cluster.heartbeat(1, false);
        assert_eq!(
            cluster.create_one(topic_with_configs("a", &FULL_VALIDATION_CONFIGS)),
            (ErrorCode::None, None)
        );
        cluster
    }

    /// Returns the image that a snapshot written by Apache Kafka would produce.
    fn image_from_kafka_snapshot(&self) -> Arc<MetadataImage> {
        let mut delta = MetadataDelta::new(Arc::default());
        for VersionedRecord { record, .. } in snapshot::records(self.controller.image()) {
            match &record {
                MetadataRecord::Config(config)
                    if config.resource_type == TOPIC_RESOURCE
                        && validation_configs::contains(&config.name) =>
                {
                    continue;
                }
                MetadataRecord::Config(config)
                    if config.resource_type != TOPIC_RESOURCE
                        && !config.resource_name.is_empty() =>
                {
                    let id: i32 = config
                        .resource_name
                        .parse()
                        .expect("an id that Apache Kafka's controller can parse");
                    assert!(id < 0 && id.to_string() == config.resource_name);
                }
                _ => {}
            }

            delta.replay(&record).expect("replayed");
        }

        Arc::new(delta.next().clone())
    }

    /// Fails over to a controller that starts from `image`. Returns its log line.
    fn fail_over_with_image(&mut self, image: Arc<MetadataImage>) -> Option<String> {
        self.controller
            .load_snapshot(image, self.controller.next_offset());
        let records = self.controller.reconcile_backups();
        let decision = Decision::from_restored_configs(&self.controller, &records);
        self.apply(&records);
        assert_eq!(self.controller.reconcile_backups(), []);
        decision.map(|decision| decision.text)
    }

    fn change(&mut self, topic: &str, changes: &[(&str, i8, Option<&str>)]) -> ErrorCode {
        let response = self.run(|controller| {
            controller.incremental_alter_configs(&alter_configs_request(
                TOPIC_RESOURCE,
                topic,
                changes,
            ))
        });
        ErrorCode::from_code(response.responses[0].error_code)
    }

    /// Sets a config without its backup entry, like an older controller.
    fn change_without_backup(&mut self, topic: &str, name: &str, value: &str) {
        self.apply(&[config_record(
            &ConfigResource::topic(topic),
            name,
            Some(value.to_owned()),
        )]);
    }

    fn configs_after_kafka_snapshot(&self, topic: &str) -> BTreeMap<String, String> {
        topic_configs(&self.image_from_kafka_snapshot(), topic).into_owned()
    }

    fn backed_up_configs(&self) -> usize {
        self.controller
            .image()
            .configs
            .iter()
            .filter(|(resource, _)| is_backup(resource))
            .map(|(_, configs)| configs.len())
            .sum()
    }
}

#[test]
fn a_backup_follows_each_change() {
    let mut cluster = Cluster::with_validated_topic();
    assert_eq!(
        cluster
            .image_from_kafka_snapshot()
            .configs
            .resource(&ConfigResource::topic("a")),
        None
    );
    assert_eq!(
        cluster.configs_after_kafka_snapshot("a"),
        config_map(&FULL_VALIDATION_CONFIGS)
    );
    assert_eq!(
        cluster.change(
            "a",
            &[
                (MODE_CONFIG, DELETE, None),
                (ENABLE_CONFIG, SET, Some("false"))
            ]
        ),
        ErrorCode::None
    );

    assert_eq!(
        cluster.configs_after_kafka_snapshot("a"),
        config_map(&[(ENABLE_CONFIG, "false")])
    );
}

#[test]
fn each_topic_of_a_request_gets_its_own_backup() {
    let mut cluster = Cluster::with_validated_topic();
    let all: Vec<_> = [
        validation_configs::KEY_CONFIGS,
        validation_configs::VALUE_CONFIGS,
    ]
    .into_iter()
    .flat_map(|names| names.into_iter().zip(["true", "RecordNameStrategy", "id"]))
    .collect();

    let wanted: [(&str, &[(&str, &str)]); 3] = [
        ("b", &all),
        ("c", &[("retention.ms", "5")]),
        ("d", &FULL_VALIDATION_CONFIGS),
    ];
    cluster.create(
        wanted
            .iter()
            .map(|(name, configs)| topic_with_configs(name, configs))
            .collect(),
    );

    for (name, configs) in wanted {
        assert_eq!(
            cluster.configs_after_kafka_snapshot(name),
            config_map(configs)
        );
    }
    assert_eq!(cluster.backed_up_configs(), 10);
}

#[test]
fn a_controller_behaves_the_same_after_an_apache_snapshot() {
    let mut cluster = Cluster::with_validated_topic();
    let said = cluster.fail_over_with_image(cluster.image_from_kafka_snapshot());
    assert_eq!(
        said,
        Some(format!(
            "set the config {ENABLE_CONFIG} of topic a to true, {MODE_CONFIG} of topic a to full"
        ))
    );
    assert_eq!(
        cluster.change("a", &[(ENABLE_CONFIG, DELETE, None)]),
        ErrorCode::InvalidConfig,
        "the mode would stay behind"
    );

    let resource = alter_configs_request::AlterConfigsResource {
        resource_type: TOPIC_RESOURCE,
        resource_name: "a".to_owned(),
        ..Default::default()
    };
    cluster.run(|controller| {
        controller.alter_configs(&AlterConfigsRequest {
            resources: vec![resource],
            ..Default::default()
        })
    });
    assert_eq!(
        (
            topic_configs(cluster.controller.image(), "a").len(),
            cluster.backed_up_configs()
        ),
        (0, 0)
    );
}

#[test]
fn configs_set_by_an_older_controller_win_and_are_backed_up() {
    let mut cluster = Cluster::with_validated_topic();
    cluster.create_one(topic("b", 1, 1));
    cluster.change_without_backup("a", MODE_CONFIG, "id");
    cluster.change_without_backup("b", ENABLE_CONFIG, "true");
    let changed = config_map(&[(ENABLE_CONFIG, "true"), (MODE_CONFIG, "id")]);
    assert_eq!(*topic_configs(cluster.controller.image(), "a"), changed);

    assert_eq!(
        cluster.fail_over_with_image(Arc::clone(cluster.controller.image())),
        None
    );
    assert_eq!(
        (
            cluster.configs_after_kafka_snapshot("a"),
            cluster.configs_after_kafka_snapshot("b")
        ),
        (changed, config_map(&[(ENABLE_CONFIG, "true")]))
    );
}

#[test]
fn deleting_a_topic_deletes_its_config_backup() {
    let mut cluster = Cluster::with_validated_topic();
    let request = DeleteTopicsRequest {
        topic_names: vec!["a".to_owned()],
        ..Default::default()
    };
    cluster.run(|controller| controller.delete_topics(&request, &mut unlimited));
    assert_eq!(cluster.backed_up_configs(), 0);
}

#[test]
fn a_topic_that_apache_kafka_creates_again_inherits_nothing() {
    let mut cluster = Cluster::with_validated_topic();
    let topic_id = cluster
        .controller
        .image()
        .topics
        .topic("a")
        .expect("a topic")
        .id;
    cluster.apply(&[VersionedRecord::new(
        RemoveTopicRecord {
            topic_id,
            ..Default::default()
        },
        0,
    )]);
    cluster.create_one(topic("a", 1, 1));
    assert_eq!(
        (
            cluster.configs_after_kafka_snapshot("a").len(),
            cluster.backed_up_configs()
        ),
        (0, 2)
    );

    assert_eq!(
        cluster.fail_over_with_image(cluster.image_from_kafka_snapshot()),
        None
    );
    assert_eq!(
        (
            cluster.configs_after_kafka_snapshot("a").len(),
            cluster.backed_up_configs()
        ),
        (0, 0)
    );
}

#[test]
fn backups_in_one_broker_resource_do_not_collide() {
    let mut cluster = Cluster::new(&[1]);
    for (name, id, value) in [("a", 1 << 64, "true"), ("b", 2 << 64, "false")] {
        let record = TopicRecord {
            name: name.to_owned(),
            topic_id: Uuid::from_u128(id),
            ..Default::default()
        };
        cluster.apply(&[VersionedRecord::new(record, 0)]);
        cluster.change_without_backup(name, ENABLE_CONFIG, value);
    }
    cluster.fail_over_with_image(Arc::clone(cluster.controller.image()));
    assert_eq!(
        cluster
            .controller
            .image()
            .configs
            .iter()
            .filter(|(resource, _)| is_backup(resource))
            .count(),
        1
    );
    assert_eq!(
        cluster.configs_after_kafka_snapshot("b"),
        config_map(&[(ENABLE_CONFIG, "false")])
    );

    let request = DeleteTopicsRequest {
        topic_names: vec!["b".to_owned()],
        ..Default::default()
    };
    cluster.run(|controller| controller.delete_topics(&request, &mut unlimited));
    assert_eq!(
        cluster.configs_after_kafka_snapshot("a"),
        config_map(&[(ENABLE_CONFIG, "true")])
    );
}

#[test]
fn no_request_changes_a_backup() {
    let mut cluster = Cluster::with_validated_topic();
    let image = Arc::clone(cluster.controller.image());
    let (holder, configs) = image
        .configs
        .iter()
        .find(|(resource, _)| is_backup(resource))
        .expect("a backup");
    let deletions: Vec<_> = configs
        .keys()
        .map(|name| (name.as_str(), DELETE, None))
        .collect();
    assert_eq!(
        cluster
            .controller
            .incremental_alter_configs(&alter_configs_request(
                holder.type_.code(),
                &holder.name,
                &deletions
            ))
            .records,
        []
    );
}

#[test]
fn backup_records_do_not_count_toward_the_request_limit() {
    let mut cluster = Cluster::with_validated_topic();
    // Each topic needs four records: the topic, its partition and two configs.
    let count = MAX_RECORDS_PER_OPERATION / 4;
    cluster.create(
        (0..count)
            .map(|index| topic_with_configs(&format!("t{index}"), &FULL_VALIDATION_CONFIGS))
            .collect(),
    );
    assert_eq!(cluster.backed_up_configs(), 2 * (count + 1));
}

#[test]
fn a_config_that_only_brokers_may_have_can_be_deleted() {
    let mut cluster = Cluster::with_validated_topic();
    let deletions = alter_configs_request(
        TOPIC_RESOURCE,
        "a",
        &[
            ("confluent.key.schema.validation", DELETE, None),
            ("retention.ms", DELETE, None),
        ],
    );

    let records = cluster
        .controller
        .incremental_alter_configs(&deletions)
        .records;
    assert_eq!(
        records,
        [config_record(
            &ConfigResource::topic("a"),
            "confluent.key.schema.validation",
            None
        )]
    );
}

#[test]
fn no_request_can_forge_a_backup() {
    let mut cluster = Cluster::with_validated_topic();
    let id = cluster
        .controller
        .image()
        .topics
        .topic("a")
        .expect("the topic")
        .id;

    for (broker, name) in [
        ("-0", "confluent.key.schema.validation"),
        ("-5", "cleanup.policy"),
    ] {
        let resource = ConfigResource {
            type_: ConfigResourceType::Broker,
            name: broker.to_owned(),
        };
        cluster.apply(&[config_record(
            &resource,
            &format!("ottla.topic.{id}.{name}"),
            Some("true".to_owned()),
        )]);
    }

    assert_eq!(cluster.controller.reconcile_backups(), []);
}
