//! Tests that a topic that is tiered by default keeps its records in a cluster with Apache Kafka.

use super::*;
use crate::config_names::{CLEANUP_POLICY, LOG_REMOTE_STORAGE_ENABLE, REMOTE_STORAGE_ENABLE};
use crate::configs::config_record;
use crate::tiering_default::{BACKUP_FEATURE, DOWNLOAD_FEATURE};

const TOPIC_RESOURCE: i8 = 2;
const SET: i8 = 0;
const COMPACT: (&str, i8, Option<&str>) = (CLEANUP_POLICY, SET, Some("compact"));

/// Returns a cluster in which broker 1 runs ottla, broker 2 runs Apache Kafka, and the topic `t` is
/// tiered by default.
fn mixed_cluster(replicas: &[i32]) -> Cluster {
    let mut cluster = Cluster::new(&[1, 2]);
    register_as_ottla(&mut cluster, 1);

    let defaults = ConfigResource::broker_default();
    let enabled = Some("true".to_owned());
    cluster.apply(&[config_record(&defaults, LOG_REMOTE_STORAGE_ENABLE, enabled)]);

    let created = cluster.create_one(topic_with_assignment("t", &[(0, replicas)]));
    assert_eq!(created, (ErrorCode::None, None));
    assert!(is_tiered(&cluster));
    cluster
}

fn register_as_ottla(cluster: &mut Cluster, id: i32) {
    let mut request = registration(id, 1, -1);
    for name in [DOWNLOAD_FEATURE, BACKUP_FEATURE] {
        request.features.push(broker_registration_request::Feature {
            name: name.to_owned(),
            ..Default::default()
        });
    }
    let response = cluster.run(|controller| controller.register_broker(&request));
    assert_eq!(response.error_code, 0);
}

fn is_tiered(cluster: &Cluster) -> bool {
    let configs = cluster.controller.configs_of(&ConfigResource::topic("t"));
    configs
        .get(REMOTE_STORAGE_ENABLE)
        .is_some_and(|value| value == "true")
}

/// Changes the configs of `t`, and returns the error message.
fn alter(cluster: &mut Cluster, changes: &[(&str, i8, Option<&str>)]) -> Result<(), String> {
    let request = alter_configs_request(TOPIC_RESOURCE, "t", changes);
    let mut response = cluster.run(|controller| controller.incremental_alter_configs(&request));

    let result = response.responses.remove(0);
    match result.error_code {
        0 => Ok(()),
        _ => Err(result.error_message.unwrap_or_default()),
    }
}

#[test]
fn compaction_is_refused_until_all_replicas_run_ottla() {
    for replicas in [[2, 1], [1, 2]] {
        let mut cluster = mixed_cluster(&replicas);

        let refusal = alter(&mut cluster, &[COMPACT]).expect_err("refused");
        assert!(refusal.contains("broker 2 runs Apache Kafka"), "{refusal}");
        assert!(is_tiered(&cluster));

        register_as_ottla(&mut cluster, 2);
        assert_eq!(alter(&mut cluster, &[COMPACT]), Ok(()));
        assert!(!is_tiered(&cluster));
    }
}

#[test]
fn apache_kafka_without_a_replica_does_not_prevent_compaction() {
    let mut cluster = mixed_cluster(&[1]);

    assert_eq!(alter(&mut cluster, &[COMPACT]), Ok(()));
    assert!(!is_tiered(&cluster));
}

#[test]
fn apache_kafka_prevents_neither_other_changes_nor_an_accepted_loss() {
    let disable = (REMOTE_STORAGE_ENABLE, SET, Some("false"));
    let delete = ("remote.log.delete.on.disable", SET, Some("true"));
    let retention = ("retention.ms", SET, Some("1000"));

    for changes in [&[COMPACT, disable, delete][..], &[COMPACT, delete]] {
        let mut cluster = mixed_cluster(&[2, 1]);
        assert_eq!(alter(&mut cluster, &[retention]), Ok(()));

        assert_eq!(alter(&mut cluster, changes), Ok(()));
        assert!(!is_tiered(&cluster));
    }
}

#[test]
fn an_existing_topic_is_tiered_once_all_its_replicas_have_the_bucket() {
    let mut cluster = Cluster::new(&[1, 2]);
    cluster.create_one(topic_with_assignment("t", &[(0, &[1, 2])]));
    let defaults = ConfigResource::broker_default();
    let enabled = Some("true".to_owned());
    cluster.apply(&[config_record(&defaults, LOG_REMOTE_STORAGE_ENABLE, enabled)]);

    register_as_ottla(&mut cluster, 1);
    assert!(cluster.controller.tier_existing_topics().is_empty());

    register_as_ottla(&mut cluster, 2);
    let records = cluster.controller.tier_existing_topics();
    cluster.apply(&records);
    assert!(is_tiered(&cluster));
    assert!(cluster.controller.tier_existing_topics().is_empty());

    // The topic follows the default as a new one does.
    assert_eq!(alter(&mut cluster, &[COMPACT]), Ok(()));
    assert!(!is_tiered(&cluster));
}
