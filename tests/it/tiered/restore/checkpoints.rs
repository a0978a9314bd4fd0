//! Tests that small changes of many partitions share their requests, and are still restored.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use ottla_object_storage::Operation;
use ottla_tiered_storage::backup::{Store, topic};
use ottla_tiered_storage::{Layout, RemoteStorage};
use ottla_wire::common::topic_partition::TopicPartition;
use ottla_wire::protocol::batch::BatchBuilder;
use ottla_wire::protocol::compression::Compression;
use test_support::wait::wait_until;

use super::fixture::{
    BACKUP, COMPACTED, Clients, await_backup, expect_success, lose_disks, ottla, reported_range,
    restore_and_start,
};
use crate::tiered::fixture::{TieredCluster, value};
use crate::tiered::in_memory::Node;

const PARTITIONS: i32 = 20;

/// Counts the writes and listings of keys that contain `part`, from now on.
fn count_requests(node: &Node, part: &'static str) -> Arc<AtomicUsize> {
    let count = Arc::new(AtomicUsize::new(0));
    let counter = Arc::clone(&count);
    node.store.set_faults(move |operation, key| {
        counter.fetch_add(
            usize::from(
                matches!(operation, Operation::Put | Operation::List) && key.contains(part),
            ),
            Ordering::Relaxed,
        );
        None
    });
    count
}

fn storage(node: &Node) -> RemoteStorage {
    RemoteStorage::with_bucket(node.store.bucket(), Layout::Aiven, &Default::default())
        .expect("a store")
}

fn keyed(key: &str, value: &str) -> bytes::Bytes {
    let mut batch = BatchBuilder::new(Compression::None);
    batch
        .append(1, Some(key.as_bytes()), Some(value.as_bytes()), &[])
        .expect("a record");
    batch.finish().expect("a batch")
}

#[test]
fn small_changes_of_compacted_partitions_get_no_objects_of_their_own() {
    let node = Node::start(&[
        ("remote.backup.enable", "true"),
        ("remote.backup.interval.ms", "100"),
    ]);
    let mut broker = node.connect();
    let store = Store::new(storage(&node));
    let runtime = Clients::new(String::new()).runtime;
    broker.create_topic_with("state", PARTITIONS, &[("cleanup.policy", "compact")]);

    let objects = [1, 2, 3].map(|end| {
        (0..PARTITIONS).for_each(|partition| {
            assert_eq!(
                broker
                    .produce("state", partition, keyed("k", "v"), -1)
                    .error_code,
                0
            )
        });

        wait_until("all are backed up", || {
            let found = runtime
                .block_on(topic::find_compacted(&store, &|name, _| name == "state"))
                .unwrap_or_default();
            found
                .iter()
                .filter(|partition| partition.end_offset == end)
                .count()
                == PARTITIONS as usize
        });
        Vec::from_iter(
            node.store
                .objects()
                .into_keys()
                .filter(|key| key.contains("backup/logs/")),
        )
    });

    assert_eq!(objects[0], objects[2]);
}

#[test]
#[ignore = "slow"]
fn the_partitions_of_a_delete_records_request_share_an_object() {
    let node = Node::start_with_records(PARTITIONS, &[]);
    let clients = Clients::new(node.broker.address().to_owned());
    let storage = storage(&node);
    let requests = count_requests(&node, "log-start");

    for offset in 1..=5 {
        let offsets = (0..PARTITIONS)
            .map(|partition| (TopicPartition::new("t", partition), offset))
            .collect();
        assert!(
            clients
                .runtime
                .block_on(clients.admin().delete_records(&offsets))
                .values()
                .all(Result::is_ok)
        );
    }

    // Separate objects would take two requests each. A concurrent tiering round can store a few.
    assert!(
        requests.load(Ordering::Relaxed) < 5 * PARTITIONS as usize,
        "{requests:?}"
    );

    let histories = async {
        storage
            .without_deleted_records(storage.histories(&storage.list(None).await?).await?)
            .await
    };

    let starts = Vec::from_iter(
        clients
            .runtime
            .block_on(histories)
            .expect("read")
            .iter()
            .map(|history| history.start_offset()),
    );
    assert_eq!(starts, [5; PARTITIONS as usize]);
}

#[test]
fn a_tail_outlasts_its_replica_and_can_be_consumed_from_the_bucket() {
    let mut tiered = TieredCluster::start(1, &BACKUP);
    tiered.create("state", "1", &COMPACTED);

    for (numbers, end) in [(0..2, 3), (2..4, 6)] {
        Clients::new(tiered.bootstrap()).write("state", numbers, true);
        await_backup(&tiered, "", |report| {
            reported_range(report, "state").end == end
        });
    }

    tiered.take(1).kill();
    std::fs::remove_dir_all(tiered.data(1).join("state-0")).expect("removed");
    tiered.start_node(1);

    // Replace both versions of the checkpoint.
    tiered.create("local", "1", &COMPACTED[..2]);

    for end in 1..=3 {
        tiered.produce("local", 0..1);
        await_backup(&tiered, "", |report| {
            reported_range(report, "local").end == end
        });
    }

    for (options, numbers) in [
        ("state", 0..4),
        ("state --tail 1", 3..4),
        ("--include st.* --max-messages 3", 0..3),
    ] {
        let printed = expect_success(ottla(&format!(
            "consume --remote {} {options}",
            tiered.store().display()
        )));
        assert_eq!(
            Vec::from_iter(printed.lines()),
            Vec::from_iter(numbers.map(value)),
            "{options}"
        );
    }
}

#[test]
fn a_restored_registry_skips_ids_unless_the_cluster_stopped_cleanly() {
    let mut tiered = TieredCluster::start(1, &BACKUP);
    tiered.create("registry", "1", &COMPACTED);
    let schema = keyed(
        r#"{"keytype":"SCHEMA","subject":"s","version":1,"magic":1}"#,
        r#"{"id":7}"#,
    );
    assert_eq!(
        tiered
            .leader("registry")
            .produce("registry", 0, schema, -1)
            .error_code,
        0
    );

    await_backup(&tiered, "", |report| {
        reported_range(report, "registry").end == 1
    });
    tiered.take(1).terminate();
    assert_eq!(
        await_backup(&tiered, "", |_| true)["warnings"],
        serde_json::json!([])
    );

    tiered.start_node(1);
    lose_disks(&mut tiered, &[1]);
    assert!(
        restore_and_start(&mut tiered, &[1])["warnings"]
            .to_string()
            .contains("with the id 100008")
    );

    let printed = tiered.tool(
        "kafka-console-consumer --topic registry --partition 0 --offset 1 --max-messages 1 \
         --property print.key=true",
    );
    assert!(
        printed.contains("\"highestIdOf\":\"*\"}\t{\"id\":100007}"),
        "{printed}"
    );
}
