//! Tests that a restore leaves no torn transaction, and no group ahead of its output.

use std::collections::BTreeMap;
use std::ops::Range;

use ottla_client_core::Producer;
use ottla_client_core::consumer::{ConsumerGroupMetadata, OffsetAndMetadata};
use ottla_wire::common::topic_partition::TopicPartition;
use ottla_wire::protocol::messages::DeleteTopicsRequest;
use serde_json::{Value, json};
use test_support::programs::tool;
use test_support::wait::wait_until;

use super::fixture::{
    BACKUP, COMPACTED, Clients, await_backup, end, lose_disks, reported_loss, reported_range,
    restore, restore_and_start, send, serve,
};
use crate::tiered::elections::{break_store, repair_store};
use crate::tiered::fixture::{LATEST_TIERED, TieredCluster, value};

/// The topics of each transaction's records. `slow` fills its segments last.
const TRANSACTION: [&str; 5] = ["fast", "fast", "fast", "slow", "state"];
/// The number of a record that is in no transaction.
const PLAIN: i64 = 1000;

/// Commits a transaction for each number, with that number in its records and the next as offset.
fn process(clients: &Clients, producer: &Producer, numbers: Range<i64>) {
    clients.runtime.block_on(async {
        for number in numbers {
            producer.begin_transaction().expect("begun");
            for topic in TRANSACTION {
                send(producer, topic, number).await.expect("written");
            }

            let next = OffsetAndMetadata::from(number + 1);
            let offsets = BTreeMap::from([(TopicPartition::new("input", 0), next)]);
            producer
                .send_offsets_to_transaction(&offsets, &ConsumerGroupMetadata::new("app"))
                .await
                .expect("sent");
            end(producer, true).await.expect("committed");
        }
    });
}

fn committed(clients: &Clients, group: &str) -> i64 {
    let admin = clients.admin();
    let offsets = clients
        .runtime
        .block_on(admin.list_group_offsets(group, None, true));
    let first = offsets.expect("listed").into_values().next();
    let offset = first.expect("a partition").expect("no error");
    offset.expect("an offset").offset
}

/// Asserts that exactly the first `count` transactions are visible, and the record without one.
#[track_caller]
fn assert_processed(clients: &Clients, count: i64) {
    for (topic, per_transaction) in [("fast", 3), ("slow", 1), ("state", 1)] {
        let (plain, numbers): (Vec<i64>, Vec<i64>) = clients
            .read(topic, None)
            .into_values()
            .partition(|&number| number == PLAIN);
        let expected = (0..count).flat_map(|number| vec![number; per_transaction]);

        assert_eq!(numbers, Vec::from_iter(expected), "{topic}");
        assert_eq!(plain.len(), usize::from(topic == "fast"), "{topic}");
    }
    assert_eq!(committed(clients, "app"), count);
}

/// Creates the topic `input`, whose 30 records are all in the bucket.
fn create_input(tiered: &TieredCluster) {
    tiered.create("input", "1", &["remote.upload.interval.ms=1000"]);
    tiered.produce("input", 0..30);
    tiered.await_offset("input", LATEST_TIERED, 29);
}

/// Waits until the backup has every change that the brokers made before this call.
fn await_checkpoint(tiered: &TieredCluster, clients: &Clients, name: &str) -> Value {
    clients.commit(name, "input", 0);
    await_backup(tiered, "", |report| {
        report["groups"].to_string().contains(name) && report["warnings"] == json!([])
    })
}

fn aborts_what_one_partition_lacks(transaction_version: i16) {
    let mut tiered = TieredCluster::start(1, &BACKUP);
    let feature = format!("transaction.version={transaction_version}");
    tool(
        "kafka-features",
        &[
            "--bootstrap-server",
            &tiered.bootstrap(),
            "downgrade",
            "--feature",
            &feature,
        ],
    );
    create_input(&tiered);
    tiered.create("fast", "1", &[]);
    tiered.create("slow", "1", &[]);
    tiered.create("state", "1", &COMPACTED);

    // The first segment of `slow` has nine transactions, and its second is never uploaded.
    let clients = Clients::new(tiered.bootstrap());
    let producer = clients.producer("app-0");
    process(&clients, &producer, 0..9);
    await_checkpoint(&tiered, &clients, "first");
    process(&clients, &producer, 9..11);
    tiered.produce("fast", PLAIN..PLAIN + 1);
    process(&clients, &producer, 11..16);

    await_checkpoint(&tiered, &clients, "second");
    let report = await_backup(&tiered, "", |report| {
        reported_range(report, "fast").end > 50 && reported_range(report, "slow").end == 18
    });
    assert_eq!(report["tornTransactions"][0]["transactionalId"], "app-0");
    assert_eq!(
        report["rewoundOffsets"],
        json!([{"group": "app", "partition": "input-0", "lastOffset": 16, "restoredOffset": 9}])
    );
    lose_disks(&mut tiered, &[1]);

    // The first restored cluster is lost before it can replace the old markers in the bucket.
    let unused = tiered.data(8).display().to_string();
    let first = restore(&tiered, &format!("--data {unused}"));
    let first_id = first["clusterId"].as_str().expect("an id");
    let data = tiered.data(9).display().to_string();
    restore(&tiered, &format!("--data {data} --of-cluster {first_id}"));

    let quick = ["--override", "log.remote.upload.interval.ms=1000"];
    let node = serve(&tiered, &[&["--data", &data], &quick[..]].concat());
    let clients = Clients::new(node.address.to_string());
    assert_processed(&clients, 9);

    // The application continues, and its records reach the bucket.
    process(&clients, &clients.producer("app-0"), 9..12);
    assert_processed(&clients, 12);
    assert_eq!(node.terminate(), Some(0));

    tiered.configure(1, &["remote.log.deleted.topic.retention.ms=86400000"]);
    let last = restore_and_start(&mut tiered, &[1]);
    assert_eq!(last["tornTransactions"], json!([]), "{last}");
    assert_processed(&Clients::new(tiered.bootstrap()), 12);
}

#[test]
#[ignore = "slow"]
fn transactions_that_one_partition_lacks_are_aborted_in_all() {
    aborts_what_one_partition_lacks(2);
}

#[test]
#[ignore = "slow"]
fn transactions_that_share_a_producer_epoch_are_aborted_too() {
    aborts_what_one_partition_lacks(1);
}

/// Commits a record in `output` together with offset 1 of `input`, for a group of that name.
fn pass_on(clients: &Clients, producer: &Producer, input: &str, output: &str) {
    clients.runtime.block_on(async {
        producer.begin_transaction().expect("begun");
        send(producer, output, 0).await.expect("written");
        let offsets = BTreeMap::from([(TopicPartition::new(input, 0), 1.into())]);
        producer
            .send_offsets_to_transaction(&offsets, &ConsumerGroupMetadata::new(input))
            .await
            .expect("sent");
        end(producer, true).await.expect("committed");
    });
}

fn purge(tiered: &TieredCluster, topic: &str) {
    let servers = tiered.bootstrap();
    tool(
        "ottla",
        &["topics", "purge", topic, "--yes", "-b", &servers],
    );
}

#[test]
#[ignore = "slow"]
fn a_repartition_topic_that_was_read_and_purged_tears_no_transaction() {
    let mut tiered = TieredCluster::start(1, &BACKUP);
    create_input(&tiered);
    tiered.create("app-repartition", "1", &[]);
    tiered.create("counts", "1", &COMPACTED);

    let clients = Clients::new(tiered.bootstrap());
    let producer = clients.producer("app-0");
    pass_on(&clients, &producer, "input", "app-repartition");
    pass_on(&clients, &producer, "app-repartition", "counts");
    await_checkpoint(&tiered, &clients, "first");
    purge(&tiered, "app-repartition");
    await_checkpoint(&tiered, &clients, "second");
    await_checkpoint(&tiered, &clients, "third");
    lose_disks(&mut tiered, &[1]);

    let report = restore_and_start(&mut tiered, &[1]);
    let clients = Clients::new(tiered.bootstrap());
    assert_eq!(clients.read("counts", None).len(), 1, "{report}");
    assert_eq!(committed(&clients, "input"), 1, "{report}");
}

#[test]
#[ignore = "slow"]
fn later_stages_abort_what_they_made_of_aborted_records_but_not_of_lost_ones() {
    let mut tiered = TieredCluster::start(1, &BACKUP);
    create_input(&tiered);
    for topic in ["middle", "source"] {
        tiered.create(topic, "1", &[]);
    }
    for topic in ["late", "last", "derived", "final"] {
        tiered.create(topic, "1", &COMPACTED);
    }

    let clients = Clients::new(tiered.bootstrap());
    let stages = [
        ("input", "middle"),
        ("middle", "late"),
        ("late", "last"),
        ("source", "derived"),
        ("derived", "final"),
    ];
    let producers = stages.map(|(input, _)| clients.producer(input));
    await_checkpoint(&tiered, &clients, "first");

    // `middle` and `source` fill no segment, so they lose everything.
    tiered.produce("source", 0..1);
    for ((input, output), producer) in stages.into_iter().zip(&producers) {
        pass_on(&clients, producer, input, output);
    }
    await_checkpoint(&tiered, &clients, "second");
    await_checkpoint(&tiered, &clients, "third");
    lose_disks(&mut tiered, &[1]);

    let report = restore_and_start(&mut tiered, &[1]);
    let clients = Clients::new(tiered.bootstrap());
    let counts = stages.map(|(_, output)| clients.read(output, None).len());
    assert_eq!(counts, [0, 0, 0, 1, 1], "{report}");
    assert_eq!(report["warnings"], json!([]));
}

#[test]
fn a_group_that_would_have_to_read_purged_records_again_gets_a_warning() {
    let tiered = TieredCluster::start(1, &BACKUP);
    create_input(&tiered);
    tiered.create("output", "1", &[]);
    let clients = Clients::new(tiered.bootstrap());
    clients.commit("app", "input", 5);
    await_checkpoint(&tiered, &clients, "first");
    await_checkpoint(&tiered, &clients, "second");

    tiered.produce("output", 0..1);
    clients.commit("app", "input", 20);
    purge(&tiered, "input");

    let warning = "group app may lack records that it cannot read again from input";
    await_backup(&tiered, "", |report| {
        report["warnings"].to_string().contains(warning)
    });
}

#[test]
#[ignore = "slow"]
fn a_deleted_topic_gets_no_part_of_a_transaction() {
    let tiered = TieredCluster::start(1, &BACKUP);
    tiered.create("t", "1", &[]);
    let clients = Clients::new(tiered.bootstrap());
    let whole = clients.write("t", 0..3, true);
    clients.write("t", 3..15, true);
    await_backup(&tiered, "", |report| reported_loss(report, "t").0 == 6);

    // The deletion's upload fails.
    break_store(&tiered);
    let of_topic = format!("--topic t --bootstrap-server {}", tiered.bootstrap());
    let request = DeleteTopicsRequest {
        topic_names: vec!["t".to_owned()],
        timeout_ms: 2000,
        ..Default::default()
    };
    tiered.node(1).connect().call(&request, 5);
    wait_until("the topic is gone", || tiered.partition("t").is_none());
    repair_store(&tiered);

    await_backup(&tiered, &of_topic, |_| true);
    let report = restore(&tiered, &of_topic);
    assert_eq!(report["tornTransactions"][0]["aborted"], json!(["t-0"]));
    assert_eq!(clients.read("t", None), whole);

    let later = clients.write("t", 20..22, true);
    assert_eq!(clients.read("t", None).len(), whole.len() + later.len());
}

#[test]
#[ignore = "slow"]
fn groups_go_back_to_before_the_first_lost_record_of_another_topic() {
    let mut tiered = TieredCluster::start(1, &BACKUP);
    create_input(&tiered);
    tiered.create("output", "1", &[]);
    tiered.create("local", "1", &COMPACTED[..2]);
    tiered.produce("local", 0..1);
    tiered
        .tool("kafka-configs --alter --group queue --add-config share.auto.offset.reset=earliest");

    let share = |tiered: &TieredCluster, count: usize| {
        tiered.tool(&format!(
            "kafka-console-share-consumer --topic input --group queue --timeout-ms 60000 \
             --max-messages {count}"
        ))
    };
    let clients = Clients::new(tiered.bootstrap());
    share(&tiered, 5);
    for group in ["app", "idle", "reset"] {
        clients.commit(group, "input", 5);
    }

    // Nothing is lost yet, except in a topic that has no backup.
    await_checkpoint(&tiered, &clients, "first");
    let report = await_checkpoint(&tiered, &clients, "second");
    assert_eq!(report["rewoundOffsets"], json!([]));

    tiered.produce("output", 0..3);
    share(&tiered, 5);
    for (group, offset) in [("app", 20), ("new", 20), ("reset", 2), ("reset", 9)] {
        clients.commit(group, "input", offset);
    }
    await_checkpoint(&tiered, &clients, "third");
    lose_disks(&mut tiered, &[1]);

    let report = restore_and_start(&mut tiered, &[1]);
    let clients = Clients::new(tiered.bootstrap());
    for (group, offset) in [("app", 5), ("idle", 5), ("new", 0), ("reset", 2)] {
        assert_eq!(committed(&clients, group), offset, "{group}: {report}");
    }
    assert_eq!(share(&tiered, 1).trim(), value(5));
}
