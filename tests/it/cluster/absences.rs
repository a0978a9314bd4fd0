//! Tests of a broker that returns after the others have compacted or deleted what it has.

use std::os::unix::fs::MetadataExt;

use ottla_client_core::Producer;
use ottla_wire::protocol::batch::Batches;
use rustix::process::Signal;
use test_support::cluster::Cluster;
use test_support::wait::wait_until_async;

use super::moves::run_ok;
use super::placement::{await_output, create, run_tool};
use super::*;

const QUICK_COMPACTION: &str = "log.roll.ms=100\nlog.cleaner.backoff.ms=50\n\
                                log.cleaner.min.cleanable.ratio=0.001\n\
                                log.cleanup.policy=compact\nbroker.session.timeout.ms=5000";

async fn put(producer: &Producer, key: &str, value: Option<&str>) {
    let record = ProducerRecord {
        topic: "t",
        key: Some(key.as_bytes()),
        value: value.map(str::as_bytes),
        ..Default::default()
    };
    let delivery = producer.send(record).await.expect("accepted");
    delivery.wait().await.expect("delivered");
}

async fn connect(cluster: &Cluster, properties: &[(&str, &str)]) -> Producer {
    let config = cluster.config(ClientKind::Producer, properties);
    Producer::connect(&config).await.expect("connects")
}

fn log_dir(cluster: &Cluster, node: i32) -> PathBuf {
    cluster.dir.path().join(format!("data-{node}/t-0"))
}

/// Overwrites a key until the leader's log has no record left at `offsets`.
async fn compact_away(cluster: &Cluster, offsets: std::ops::Range<i64>) {
    let producer = connect(cluster, &[]).await;
    let has_record = |segment: &[u8]| {
        let mut batches = Batches::new(segment).map_while(Result::ok);
        batches.any(|batch| {
            batch.header().record_count > 0 && offsets.contains(&batch.header().base_offset)
        })
    };

    wait_until_async("the records are compacted away", async || {
        put(&producer, "filler", Some("filler")).await;
        let files = std::fs::read_dir(log_dir(cluster, 1)).expect("listed");
        let paths = files.map(|entry| entry.expect("an entry").path());
        let mut segments = paths.filter(|path| path.extension().is_some_and(|end| end == "log"));
        // A segment that cannot be read is being replaced.
        segments.all(|path| std::fs::read(path).is_ok_and(|segment| !has_record(&segment)))
    })
    .await;
}

/// Lets node 3 lead, and returns the committed values that it serves besides the filler.
async fn values_on_third_node(cluster: &mut Cluster) -> Vec<String> {
    cluster.whole("t").await;
    assert_eq!(cluster.take(2).terminate(), Some(0));
    cluster.start_nodes(&[2]);
    cluster.whole("t").await;
    assert_eq!(cluster.take(1).terminate(), Some(0));
    cluster.start_nodes(&[1]);
    assert_eq!(cluster.whole("t").await[&0], 3);

    put(&connect(cluster, &[]).await, "last", Some("last")).await;
    let consume = "ottla consume t --isolation-level read_committed";
    await_output(cluster, consume, |said| said.ends_with("last\n"));
    let values = run_ok(cluster, consume);
    let values = values.lines().filter(|value| *value != "filler");
    values.map(str::to_owned).collect()
}

/// Node 3 misses a tombstone and an abort marker, because it is killed or else paused.
async fn assert_absent_replica_is_copied(is_killed: bool) {
    let retention = "log.cleaner.delete.retention.ms=500";
    let mut cluster = Cluster::start_with(&format!("{QUICK_COMPACTION}\n{retention}"));
    create(&cluster, "t", "1:3:2");
    let plain = connect(&cluster, &[]).await;
    put(&plain, "kept", Some("kept")).await;
    put(&plain, "deleted", Some("deleted")).await;
    let transactional = connect(&cluster, &[("transactional.id", "id")]).await;
    transactional
        .init_transactions()
        .await
        .expect("initialized");
    transactional.begin_transaction().expect("begun");
    put(&transactional, "kept", Some("aborted")).await;

    let absent = cluster.take(3);
    absent.signal(if is_killed {
        Signal::KILL
    } else {
        Signal::STOP
    });
    await_output(&cluster, "kafka-topics --describe --topic t", |said| {
        said.contains("Isr: 1,2\t")
    });
    transactional.abort_transaction().await.expect("aborted");
    put(&plain, "deleted", None).await;
    transactional.begin_transaction().expect("begun");
    put(&transactional, "later", Some("later")).await;
    transactional.commit_transaction().await.expect("committed");
    compact_away(&cluster, 1..5).await;

    if is_killed {
        drop(absent);
        cluster.start_nodes(&[3]);
    } else {
        absent.signal(Signal::CONT);
        cluster.nodes[2].process = Some(absent);
    }
    let values = values_on_third_node(&mut cluster).await;
    assert_eq!(values, ["kept", "later", "last"]);
    let (is_success, report, _) = run_tool(&cluster, "ottla health --wait");
    assert!(is_success && !report.contains("quarantine"), "{report}");
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn a_replica_that_was_down_serves_no_aborted_record_and_no_deleted_key() {
    assert_absent_replica_is_copied(true).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn a_replica_that_was_paused_serves_no_aborted_record_and_no_deleted_key() {
    assert_absent_replica_is_copied(false).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_short_restart_keeps_the_log_even_if_its_records_look_old() {
    let mut cluster = Cluster::start_with(QUICK_COMPACTION);
    create(&cluster, "t", "1:3:2");
    let producer = connect(&cluster, &[]).await;
    let old = ProducerRecord {
        topic: "t",
        key: Some(b"old"),
        value: Some(b"old"),
        timestamp: Some(1_000_000),
        ..Default::default()
    };
    let delivery = producer.send(old).await.expect("accepted");
    delivery.wait().await.expect("delivered");

    // A refill would delete the other name of this file.
    let segment = log_dir(&cluster, 3).join("00000000000000000000.log");
    let link = cluster.dir.path().join("link");
    assert_eq!(cluster.take(3).terminate(), Some(0));
    std::fs::hard_link(&segment, &link).expect("linked");
    compact_away(&cluster, 1..2).await;
    cluster.nodes[2].add_properties("log.cleaner.enable=false");
    cluster.start_nodes(&[3]);

    cluster.whole("t").await;
    assert_eq!(link.metadata().expect("a file").nlink(), 2);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_group_reads_a_recreated_topic_whose_deletion_its_coordinator_has_missed() {
    let mut cluster = Cluster::start_with("offsets.topic.num.partitions=1");
    create(&cluster, "__consumer_offsets", "3");
    create(&cluster, "t", "1");
    let consume_one =
        "kafka-console-consumer --topic t --group g --from-beginning --max-messages 1";
    put(&connect(&cluster, &[]).await, "key", Some("old")).await;
    assert_eq!(run_ok(&cluster, consume_one), "old\n");

    assert_eq!(cluster.take(3).terminate(), Some(0));
    run_ok(&cluster, "kafka-topics --delete --topic t");
    create(&cluster, "t", "1");
    cluster.start_nodes(&[3]);

    let producer = connect(&cluster, &[]).await;
    put(&producer, "key", Some("first")).await;
    put(&producer, "key", Some("second")).await;
    assert_eq!(run_ok(&cluster, consume_one), "first\n");
}
