//! Tests that schema validation configs survive Apache Kafka's snapshots and controllers.

use ottla_log::metadata::snapshot;
use ottla_wire::internal::validation_configs;

use super::*;
use crate::configs::config_record;
use crate::decision::Decision;
use crate::validation_backup::{is_backup, topic_configs};

const SWITCH: &str = "confluent.value.schema.validation";
const MODE: &str = "value.schema.validation.mode";
const FULL: [(&str, &str); 2] = [(SWITCH, "true"), (MODE, "full")];
const TOPIC: i8 = 2;
const SET: i8 = 0;
const DELETE: i8 = 1;

fn configured(name: &str, configs: &[(&str, &str)]) -> CreatableTopic {
    let configs = configs.iter().map(|&(name, value)| CreatableTopicConfig {
        name: name.to_owned(),
        value: Some(value.to_owned()),
        ..Default::default()
    });
    CreatableTopic { configs: configs.collect(), ..topic(name, 1, 1) }
}

fn map(configs: &[(&str, &str)]) -> BTreeMap<String, String> {
    configs.iter().map(|&(name, value)| (name.to_owned(), value.to_owned())).collect()
}

impl Cluster {
    /// Returns a cluster whose topic `a` checks whole values.
    fn validating() -> Cluster {
        let mut cluster = Cluster::new(&[]);
        let mut request = registration(1, 1, -1);
        request.features.push(broker_registration_request::Feature { name: schema_validation::FEATURE.to_owned(), ..Default::default() });
        cluster.run(|controller| controller.register_broker(&request));
        cluster.heartbeat(1, false);
        assert_eq!(cluster.create_one(configured("a", &FULL)), (ErrorCode::None, None));
        cluster
    }

    /// Returns what a node has after it has loaded Apache Kafka's snapshot of this cluster.
    fn apaches_image(&self) -> Arc<MetadataImage> {
        let mut delta = MetadataDelta::new(Arc::default());
        for VersionedRecord { record, .. } in snapshot::records(self.controller.image()) {
            match &record {
                MetadataRecord::Config(config) if config.resource_type == TOPIC && validation_configs::contains(&config.name) => continue,
                MetadataRecord::Config(config) if config.resource_type != TOPIC && !config.resource_name.is_empty() => {
                    let id: i32 = config.resource_name.parse().expect("an id that Apache Kafka's controller can parse");
                    assert!(id < 0 && id.to_string() == config.resource_name);
                }
                _ => {}
            }
            delta.replay(&record).expect("replayed");
        }
        Arc::new(delta.next().clone())
    }

    /// Lets a controller take over that has `image`. Returns the line that it logs.
    fn take_over(&mut self, image: Arc<MetadataImage>) -> Option<String> {
        self.controller.load_snapshot(image, self.controller.next_offset());
        let records = self.controller.reconcile_backups();
        let decision = Decision::of_restored_configs(&self.controller, &records);
        self.apply(&records);
        assert_eq!(self.controller.reconcile_backups(), []);
        decision.map(|decision| decision.text)
    }

    fn change(&mut self, topic: &str, changes: &[(&str, i8, Option<&str>)]) -> ErrorCode {
        let response = self.run(|controller| controller.incremental_alter_configs(&alter(TOPIC, topic, changes)));
        ErrorCode::from_code(response.responses[0].error_code)
    }

    /// Sets a config as a controller does that knows no backups.
    fn change_without_backup(&mut self, topic: &str, name: &str, value: &str) {
        self.apply(&[config_record(&ConfigResource::topic(topic), name, Some(value.to_owned()))]);
    }

    fn configs_after_apache(&self, topic: &str) -> BTreeMap<String, String> {
        topic_configs(&self.apaches_image(), topic).into_owned()
    }

    fn backed_up_configs(&self) -> usize {
        self.controller.image().configs.iter().filter(|(resource, _)| is_backup(resource)).map(|(_, configs)| configs.len()).sum()
    }
}

#[test]
fn a_backup_follows_each_change() {
    let mut cluster = Cluster::validating();
    assert_eq!(cluster.apaches_image().configs.resource(&ConfigResource::topic("a")), None);
    assert_eq!(cluster.configs_after_apache("a"), map(&FULL));
    assert_eq!(cluster.change("a", &[(MODE, DELETE, None), (SWITCH, SET, Some("false"))]), ErrorCode::None);
    assert_eq!(cluster.configs_after_apache("a"), map(&[(SWITCH, "false")]));
}

#[test]
fn each_topic_of_a_request_gets_its_own_backup() {
    let mut cluster = Cluster::validating();
    let all: Vec<_> = [validation_configs::KEY_CONFIGS, validation_configs::VALUE_CONFIGS]
        .into_iter()
        .flat_map(|names| names.into_iter().zip(["true", "RecordNameStrategy", "id"]))
        .collect();
    let wanted: [(&str, &[(&str, &str)]); 3] = [("b", &all), ("c", &[("retention.ms", "5")]), ("d", &FULL)];
    cluster.create(wanted.iter().map(|(name, configs)| configured(name, configs)).collect());
    for (name, configs) in wanted {
        assert_eq!(cluster.configs_after_apache(name), map(configs));
    }
    assert_eq!(cluster.backed_up_configs(), 10);
}

#[test]
fn a_controller_behaves_the_same_after_an_apache_snapshot() {
    let mut cluster = Cluster::validating();
    let said = cluster.take_over(cluster.apaches_image());
    assert_eq!(said, Some(format!("set the config {SWITCH} of topic a to true, {MODE} of topic a to full")));
    assert_eq!(cluster.change("a", &[(SWITCH, DELETE, None)]), ErrorCode::InvalidConfig, "the mode would stay behind");

    let resource =
        alter_configs_request::AlterConfigsResource { resource_type: TOPIC, resource_name: "a".to_owned(), ..Default::default() };
    cluster.run(|controller| controller.alter_configs(&AlterConfigsRequest { resources: vec![resource], ..Default::default() }));
    assert_eq!((topic_configs(cluster.controller.image(), "a").len(), cluster.backed_up_configs()), (0, 0));
}

#[test]
fn configs_set_by_an_older_controller_win_and_are_backed_up() {
    let mut cluster = Cluster::validating();
    cluster.create_one(topic("b", 1, 1));
    cluster.change_without_backup("a", MODE, "id");
    cluster.change_without_backup("b", SWITCH, "true");
    let changed = map(&[(SWITCH, "true"), (MODE, "id")]);
    assert_eq!(*topic_configs(cluster.controller.image(), "a"), changed);

    assert_eq!(cluster.take_over(Arc::clone(cluster.controller.image())), None);
    assert_eq!((cluster.configs_after_apache("a"), cluster.configs_after_apache("b")), (changed, map(&[(SWITCH, "true")])));
}

#[test]
fn a_backup_ends_with_its_topic() {
    let mut cluster = Cluster::validating();
    let request = DeleteTopicsRequest { topic_names: vec!["a".to_owned()], ..Default::default() };
    cluster.run(|controller| controller.delete_topics(&request, &mut unlimited));
    assert_eq!(cluster.backed_up_configs(), 0);
}

#[test]
fn a_topic_that_apache_kafka_creates_again_inherits_nothing() {
    let mut cluster = Cluster::validating();
    let topic_id = cluster.controller.image().topics.topic("a").expect("a topic").id;
    cluster.apply(&[VersionedRecord::new(RemoveTopicRecord { topic_id, ..Default::default() }, 0)]);
    cluster.create_one(topic("a", 1, 1));
    assert_eq!((cluster.configs_after_apache("a").len(), cluster.backed_up_configs()), (0, 2));

    assert_eq!(cluster.take_over(cluster.apaches_image()), None);
    assert_eq!((cluster.configs_after_apache("a").len(), cluster.backed_up_configs()), (0, 0));
}

#[test]
fn topics_whose_backups_share_a_broker_stay_apart() {
    let mut cluster = Cluster::new(&[1]);
    for (name, id, value) in [("a", 1 << 64, "true"), ("b", 2 << 64, "false")] {
        let record = TopicRecord { name: name.to_owned(), topic_id: Uuid::from_u128(id), ..Default::default() };
        cluster.apply(&[VersionedRecord::new(record, 0)]);
        cluster.change_without_backup(name, SWITCH, value);
    }
    cluster.take_over(Arc::clone(cluster.controller.image()));
    assert_eq!(cluster.controller.image().configs.iter().filter(|(resource, _)| is_backup(resource)).count(), 1);
    assert_eq!(cluster.configs_after_apache("b"), map(&[(SWITCH, "false")]));

    let request = DeleteTopicsRequest { topic_names: vec!["b".to_owned()], ..Default::default() };
    cluster.run(|controller| controller.delete_topics(&request, &mut unlimited));
    assert_eq!(cluster.configs_after_apache("a"), map(&[(SWITCH, "true")]));
}

#[test]
fn no_request_changes_a_backup() {
    let mut cluster = Cluster::validating();
    let image = Arc::clone(cluster.controller.image());
    let (holder, configs) = image.configs.iter().find(|(resource, _)| is_backup(resource)).expect("a backup");
    let deletions: Vec<_> = configs.keys().map(|name| (name.as_str(), DELETE, None)).collect();
    assert_eq!(cluster.controller.incremental_alter_configs(&alter(holder.type_.code(), &holder.name, &deletions)).records, []);
}

#[test]
fn backups_do_not_lower_the_limit_of_a_request() {
    let mut cluster = Cluster::validating();
    // A topic takes a record, and so do its partition and its two configs.
    let count = MAX_RECORDS_PER_OPERATION / 4;
    cluster.create((0..count).map(|index| configured(&format!("t{index}"), &FULL)).collect());
    assert_eq!(cluster.backed_up_configs(), 2 * (count + 1));
}

#[test]
fn a_config_that_only_brokers_may_have_can_be_deleted() {
    let mut cluster = Cluster::validating();
    let deletions = alter(TOPIC, "a", &[("confluent.key.schema.validation", DELETE, None), ("retention.ms", DELETE, None)]);
    let records = cluster.controller.incremental_alter_configs(&deletions).records;
    assert_eq!(records, [config_record(&ConfigResource::topic("a"), "confluent.key.schema.validation", None)]);
}

#[test]
fn no_request_can_forge_a_backup() {
    let mut cluster = Cluster::validating();
    let id = cluster.controller.image().topics.topic("a").expect("the topic").id;
    for (broker, name) in [("-0", "confluent.key.schema.validation"), ("-5", "cleanup.policy")] {
        let resource = ConfigResource { type_: ConfigResourceType::Broker, name: broker.to_owned() };
        cluster.apply(&[config_record(&resource, &format!("ottla.topic.{id}.{name}"), Some("true".to_owned()))]);
    }
    assert_eq!(cluster.controller.reconcile_backups(), []);
}
