//! Tests cases where records that should be in both tiers survive in only one.

use ottla_wire::protocol::error_code::ErrorCode;
use test_support::wait::wait_until;

use super::fixture::{EARLIEST, LATEST_TIERED, TieredCluster, files};

fn uploaded_and_on_disk(brokers: usize) -> TieredCluster {
    let tiered = TieredCluster::start(brokers, &[]);
    tiered.create("t", "1", &["local.retention.bytes=-2"]);
    tiered.produce("t", 0..35);
    tiered.await_offset("t", LATEST_TIERED, 29);
    tiered
}

#[test]
fn a_new_replica_copies_the_records_that_the_store_has_lost() {
    let tiered = uploaded_and_on_disk(2);
    tiered.objects("t")[3..6]
        .iter()
        .for_each(|object| std::fs::remove_file(object).expect("removed"));
    let plan = tiered.dir.path().join("plan.json");
    std::fs::write(
        &plan,
        r#"{"version":1,"partitions":[{"topic":"t","partition":0,"replicas":[2]}]}"#,
    )
    .expect("written");
    tiered.tool(&format!(
        "kafka-reassign-partitions --execute --reassignment-json-file {}",
        plan.display()
    ));
    wait_until("the old replica has gone", || {
        tiered.local_segments(1, "t").is_empty()
    });
    tiered.assert_has("t", 0..35);
}

#[test]
fn readers_wait_at_a_lost_segment_until_the_store_answers() {
    let mut tiered = uploaded_and_on_disk(1);
    tiered.take(1).terminate();
    for file in files(&tiered.data(1).join("t-0"))
        .iter()
        .filter(|path| path.to_string_lossy().contains("/00000000000000000010."))
    {
        std::fs::remove_file(file).expect("removed");
    }
    let away = tiered.dir.path().join("away");
    std::fs::rename(tiered.store(), &away).expect("renamed");
    tiered.start_node(1);
    tiered.assert_has("t", 0..10);
    assert_eq!(
        ErrorCode::from_code(tiered.leader("t").fetch("t", 0, 10).error_code),
        ErrorCode::KafkaStorageError
    );
    std::fs::rename(&away, tiered.store()).expect("renamed");
    tiered.assert_has("t", 0..35);
}

#[test]
fn whitespace_does_not_bypass_the_check_on_disabling_tiering() {
    let tiered = TieredCluster::start(1, &[]);
    tiered.fill("t", "1");
    let file = tiered.dir.path().join("padded.properties");
    std::fs::write(&file, "remote.storage.enable=true \n").expect("written");
    tiered.tool(&format!(
        "kafka-configs --alter --topic t --add-config-file {}",
        file.display()
    ));
    assert!(
        !tiered
            .try_tool("kafka-configs --alter --topic t --delete-config remote.storage.enable")
            .status
            .success()
    );
    assert_eq!(tiered.offset("t", EARLIEST), 0);
}

#[test]
fn a_default_that_compacts_is_reported_because_it_stops_retention() {
    let tiered = uploaded_and_on_disk(1);
    tiered.alter_brokers("log.cleanup.policy=compact");
    tiered.await_log(1, "t-0: retention is not applied");
}
