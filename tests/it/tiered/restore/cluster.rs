//! Tests of restoring a cluster that has lost its disks.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::path::Path;
use std::sync::{Arc, Mutex};

use ottla_client_core::{ClientError, Producer};
use serde_json::json;
use test_support::broker::{Broker, command};
use test_support::files::copy_dir;
use test_support::ports::free_address;

use super::fixture::{
    BACKUP, COMPACTED, Clients, await_backup, content, end, expect_success, lose_disks, new_id,
    ottla, reported_range, restore, restore_and_start, send, serve, try_restore,
};
use crate::tiered::fixture::{LATEST_TIERED, TieredCluster, files, value};

const LOAD_TOPICS: [&str; 3] = ["orders", "payments", "state"];

/// The records of transactions for which a commit was requested, by topic and offset.
type Committed = Arc<Mutex<BTreeMap<&'static str, BTreeMap<i64, i64>>>>;

/// Writes transactions to all topics until the cluster stops, aborting every third transaction.
async fn run_transactional_load(
    producer: Producer,
    first: i64,
    committed: Committed,
) -> Result<(), ClientError> {
    for round in 0..2_000 {
        producer.begin_transaction()?;
        let commits = round % 3 != 0;

        let mut written = Vec::new();
        for at in 0..8 {
            let topic = LOAD_TOPICS[at as usize % 3];
            let number = first + round * 8 + at;
            written.push((topic, send(&producer, topic, number).await?, number));
        }

        for (topic, offset, number) in written.into_iter().filter(|_| commits) {
            committed
                .lock()
                .expect("a lock")
                .entry(topic)
                .or_default()
                .insert(offset, number);
        }
        end(&producer, commits).await?;
    }

    Ok(())
}

fn records_in_range(records: &BTreeMap<i64, i64>, offsets: Range<i64>) -> BTreeMap<i64, i64> {
    records
        .range(offsets)
        .map(|(offset, number)| (*offset, *number))
        .collect()
}

#[test]
#[ignore = "slow"]
fn three_brokers_under_transactional_load_lose_all_disks_and_come_back_twice() {
    let mut tiered = TieredCluster::start(3, &BACKUP);
    let all = [0, 1, 2, 3];
    tiered.create("orders", "1:2:3", &["min.insync.replicas=2"]);
    tiered.create("payments", "2:3:1", &[]);
    tiered.create("state", "3:1:2", &COMPACTED);
    let clients = Clients::new(tiered.bootstrap());
    let committed = Committed::default();
    // Like Java's producer, this one keeps its producer id in the restored cluster.
    let zombie = clients.producer_with("zombie", &[("metadata.cluster.check.enable", "false")]);
    let start = |n: i64| {
        clients.runtime.spawn(run_transactional_load(
            clients.producer(&format!("writer-{n}")),
            n * 100_000,
            Arc::clone(&committed),
        ))
    };
    clients.commit("behind", "orders", 20);
    clients.commit("ahead", "orders", 1_000_000);
    let writers = [0, 1].map(start);
    await_backup(&tiered, "", |report| {
        LOAD_TOPICS
            .iter()
            .all(|topic| reported_range(report, topic).end > 60)
            && report["groups"][1].is_object()
    });
    clients.delete_records("payments", 13);
    assert!(!writers.iter().any(|writer| writer.is_finished()));
    lose_disks(&mut tiered, &all);
    writers.iter().for_each(|writer| writer.abort());

    let dry = restore(&tiered, "--dry-run");
    crate::tools::json_samples::assert_matches_sample("ottla restore", &dry.to_string());
    let report = restore_and_start(&mut tiered, &all);
    assert_eq!(
        (
            &report["partitions"],
            reported_range(&report, "payments").start
        ),
        (&dry["partitions"], 13)
    );
    assert_eq!(
        report["groups"],
        json!([{"group": "ahead", "moved": ["orders-0"]}, {"group": "behind", "moved": []}])
    );

    // Each writer's transactions are whole up to the last one of which any record is visible.
    let found = LOAD_TOPICS.map(|topic| clients.read(topic, None));
    let transaction = |number: i64| (number / 100_000, number % 100_000 / 8);
    let visible = BTreeSet::from_iter(found.iter().flatten().map(|(_, it)| transaction(*it)));
    let last_rounds = BTreeMap::from_iter(visible);
    let mut expected = LOAD_TOPICS.map(|topic| {
        let start = reported_range(&report, topic).start;
        let mut records =
            records_in_range(&committed.lock().expect("a lock")[topic], start..i64::MAX);
        records.retain(|_, number| {
            let (writer, round) = transaction(*number);
            Some(&round) <= last_rounds.get(&writer)
        });
        records
    });
    assert_eq!(found, expected);
    assert!(!last_rounds.is_empty());
    assert!(tiered.partition("orders").expect("restored").leader_epoch > 1_000_000);

    // A producer from before the restore is fenced, but a new one can reuse its transactional id.
    zombie.begin_transaction().expect("begun");
    let refusal = format!("{:?}", clients.runtime.block_on(send(&zombie, "orders", 0)));
    assert!(refusal.contains("InvalidProducerIdMapping"), "{refusal}");
    let new = clients.write("orders", 500_000..500_025, true);
    expected[0].extend(new.clone());
    expected[2].extend(clients.write("state", 500_000..500_003, true));
    let described = tiered.tool("kafka-transactions describe --transactional-id writer-0");
    assert!(
        described
            .split_whitespace()
            .any(|word| word.parse::<i64>().is_ok_and(|id| id >> 20 == 1 << 20)),
        "{described}"
    );
    assert_eq!(clients.read("orders", Some("ahead")), new);
    assert_eq!(
        clients.read("orders", Some("behind")),
        records_in_range(&expected[0], 20..i64::MAX)
    );

    // Destroy the restored cluster too, and restore it as a single node.
    tiered.alter_brokers("log.remote.upload.interval.ms=1000");
    await_backup(&tiered, "", |latest| {
        latest["tornTransactions"] == json!([])
            && LOAD_TOPICS.iter().zip(&expected).all(|(topic, records)| {
                records
                    .keys()
                    .all(|offset| offset + 1 < reported_range(latest, topic).end)
            })
    });
    lose_disks(&mut tiered, &all);
    let data = tiered.dir.path().join("single").display().to_string();
    let second = restore(&tiered, &format!("--data {data}"));
    assert_eq!(second["oldClusterId"], report["clusterId"]);
    let node = serve(&tiered, &["--data", &data]);
    let clients = Clients::new(node.address.to_string());
    for (topic, records) in LOAD_TOPICS.iter().zip(&expected) {
        assert_eq!(
            clients.read(topic, None),
            records_in_range(records, reported_range(&second, topic)),
            "{topic}"
        );
    }
    let mut unread = records_in_range(&new, reported_range(&second, "orders"));
    unread.extend(clients.write("orders", 600_000..600_002, true));
    assert_eq!(clients.read("orders", Some("ahead")), unread);
}

#[test]
#[ignore = "slow"]
fn a_transaction_whose_marker_is_lost_is_aborted_in_a_new_quorum_of_three() {
    let mut tiered = TieredCluster::start(1, &BACKUP);
    let clients = Clients::new(tiered.bootstrap());
    for (topic, commits) in [("aborted", false), ("committed", true)] {
        tiered.create(topic, "1", &[]);
        clients.write(topic, 0..15, commits);
        tiered.await_offset(topic, LATEST_TIERED, 9);
    }

    let report = await_backup(&tiered, "", |report| {
        reported_range(report, "committed").end == 10
            && report["tornTransactions"][0]["transactionalId"] == "writer-0"
    });
    assert_eq!(
        report["tornTransactions"][0]["cut"],
        json!([{"partition": "committed-0", "firstOffset": 0}])
    );

    lose_disks(&mut tiered, &[1]);

    let cluster_id = new_id();
    let controllers = [4, 5, 6].map(|id| (id, free_address()));
    let voters = controllers
        .map(|(id, address)| format!("{id}@{address}:{}", new_id()))
        .join(",");
    let servers = controllers
        .map(|(_, address)| address.to_string())
        .join(",");

    let starting = controllers.map(|(id, address)| {
        let file = tiered.properties(id);
        let data = tiered.data(id);
        std::fs::copy(tiered.properties(1), &file).expect("copied");
        let own = format!(
            "node.id={id} log.dirs={0}/a,{0}/b metadata.log.dir={0}/metadata \
             listeners=PLAINTEXT://{1},CONTROLLER://{address} controller.quorum.voters= \
             controller.quorum.bootstrap.servers={servers}",
            data.display(),
            free_address()
        );
        tiered.configure(id, &Vec::from_iter(own.split(' ')));
        restore(
            &tiered,
            &format!(
                "--config {file} --cluster-id {cluster_id} --brokers 4,5,6 --initial-controllers \
                 {voters}"
            ),
        );

        std::thread::spawn(move || Broker::start_command(&mut command(&["--config", &file])))
    });

    let nodes = starting.map(|node| node.join().expect("started"));
    let clients = Clients::new(nodes[0].address.to_string());
    assert_eq!(clients.read("aborted", None), BTreeMap::new());
    assert_eq!(clients.read("committed", None), BTreeMap::new());
}

#[test]
fn a_read_only_copy_leaves_the_bucket_alone() {
    let mut tiered = TieredCluster::start(1, &BACKUP);
    tiered.create("t", "1", &["retention.ms=9000000000000"]);
    tiered.produce("t", 0..125);
    await_backup(&tiered, "", |report| reported_range(report, "t").end == 120);
    tiered.take(1).kill();

    let before = content(&tiered.store());
    let data = tiered.data(9).display().to_string();
    expect_success(try_restore(
        &tiered,
        &format!("--data {data} --read-only --keep-expired"),
    ));

    let node = serve(&tiered, &["--data", &data]);
    assert_eq!(
        Clients::new(node.address.to_string()).read("t", None),
        (0..120).map(|number| (number, number)).collect()
    );
    assert!(
        expect_success(ottla(&format!(
            "configs --describe --topic t --bootstrap-server {}",
            node.address
        )))
        .contains(" retention.ms=-1")
    );

    node.terminate();
    assert!(content(&tiered.store()) == before);
}

#[test]
fn a_share_group_resumes_at_the_end_of_a_restored_log() {
    let mut tiered = TieredCluster::start(1, &BACKUP);
    tiered.create("t", "1", &[]);
    tiered.produce("t", 0..25);
    tiered
        .tool("kafka-configs --alter --group queue --add-config share.auto.offset.reset=earliest");

    let consume = |count: usize| {
        format!(
            "kafka-console-share-consumer --topic t --group queue --timeout-ms 60000 \
             --max-messages {count}"
        )
    };
    tiered.tool(&consume(25));
    await_backup(&tiered, "", |report| {
        reported_range(report, "t").end == 20
            && report["groups"] == json!([{"group": "queue", "moved": ["t-0"]}])
            && report["warnings"] == json!([])
    });
    lose_disks(&mut tiered, &[1]);
    restore_and_start(&mut tiered, &[1]);
    tiered.produce("t", 100..101);
    assert_eq!(tiered.tool(&consume(1)).trim(), value(100));
}

#[test]
fn the_first_format_is_readable_and_a_corrupt_backup_falls_back_to_the_previous() {
    let mut tiered = TieredCluster::formatted(1, &BACKUP);
    std::fs::remove_dir_all(tiered.data(1)).expect("removed");
    copy_dir(
        &Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/golden/backup-v1"),
        &tiered.store(),
    );

    let warnings = restore(&tiered, "--dry-run")["warnings"].take();
    let are_of_retention = warnings
        .as_array()
        .expect("a list")
        .iter()
        .all(|warning| warning.to_string().contains("retention"));
    assert!(
        are_of_retention
            && warnings[0]
                .to_string()
                .contains("lacks the retention settings"),
        "{warnings}"
    );

    let newest = files(&tiered.store())
        .into_iter()
        .rfind(|path| path.to_string_lossy().contains("/metadata/"))
        .expect("a backup");
    std::fs::write(newest, "ottla-backup").expect("written");
    assert!(
        restore_and_start(&mut tiered, &[1])["warnings"]
            .to_string()
            .contains("an older version is used")
    );

    tiered.assert_has("state", 0..5);
    assert_eq!(
        Clients::new(tiered.bootstrap()).read("t", Some("readers")),
        BTreeMap::from([(3, 3), (4, 4)])
    );
}
