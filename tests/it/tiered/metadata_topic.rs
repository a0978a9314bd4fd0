//! Tests of `__remote_log_metadata`: write protection, recovery and authentication.

use ottla_client_core::producer::partition_for_key;
use ottla_tiered_storage::SegmentMetadata;
use ottla_tiered_storage::list::SegmentList;
use ottla_tiered_storage::records::{
    Event, METADATA_TOPIC, OWNER_TOPIC, SegmentState, partitioning_key,
};
use ottla_wire::common::uuid::Uuid;
use ottla_wire::protocol::batch::BatchBuilder;
use ottla_wire::protocol::compression::Compression;
use ottla_wire::protocol::error_code::ErrorCode;
use test_support::ports::free_address;
use test_support::records::batch;
use test_support::wait::wait_until;

use super::fixture::{EARLIEST, EARLIEST_LOCAL, TieredCluster};

const ONE_PARTITION: &str = "rlmm.config.remote.log.metadata.topic.num.partitions=1";

#[test]
fn records_go_to_the_partition_that_kafka_chooses() {
    let key = partitioning_key("e9zgLXAPQ4WIEAODV1D62g".parse().expect("an id"), 0);
    assert_eq!([7, 50].map(|count| partition_for_key(&key, count)), [0, 15]);
}

#[test]
fn a_segment_takes_less_than_150_bytes() {
    // The last count is the worst case: the id table has just doubled.
    for count in [1000, 20_000, 28_700] {
        let mut list = SegmentList::default();
        let held = allocation_counter::measure(|| {
            for offset in 0..count {
                let id = Uuid::from_u128(offset as u128);
                let leader_epochs = vec![(0, offset)];
                let segment = SegmentMetadata {
                    id,
                    start_offset: offset,
                    end_offset: offset,
                    leader_epochs,
                    ..Default::default()
                };
                list.apply(&Event::new(&segment, SegmentState::CopyStarted));
            }
        });

        assert!(
            (count * 64..count * 150).contains(&held.bytes_current),
            "{count}: {held:?}"
        );
    }
}

#[test]
fn the_topics_cannot_be_written_deleted_cut_or_repartitioned() {
    let tiered = TieredCluster::start(1, &[]);
    tiered.fill("t", "1");

    for topic in [METADATA_TOPIC, OWNER_TOPIC] {
        for line in [
            "kafka-topics --delete",
            "kafka-topics --alter --partitions 9",
            "kafka-configs --alter --add-config retention.bytes=1",
            "kafka-configs --alter --delete-config retention.ms",
        ] {
            let refused = tiered.try_tool(&format!("{line} --topic {topic}"));
            assert!(
                !refused.status.success()
                    && format!("{refused:?}").contains("Tiered storage needs topic"),
                "{line}: {refused:?}"
            );
        }

        assert_eq!(tiered.delete_records(topic, -1), ErrorCode::PolicyViolation);
        assert_eq!(
            tiered
                .leader(topic)
                .produce(topic, 0, batch(&["a copy"]), -1)
                .error_code,
            ErrorCode::InvalidTopicException.code()
        );
    }

    tiered.alter_brokers("log.retention.ms=1000,log.retention.bytes=1000");
}

#[test]
#[ignore = "slow"]
fn records_before_the_oldest_listed_segment_are_deleted() {
    use SegmentState::{CopyFinished, CopyStarted, DeleteFinished, DeleteStarted};

    let mut tiered = TieredCluster::start(2, &[ONE_PARTITION, "remote.log.sweep.interval.ms=200"]);
    tiered.fill("expired", "1");
    tiered.fill("oldest", "1");
    assert_eq!(tiered.delete_records("expired", 30), ErrorCode::None);

    tiered.await_offset(METADATA_TOPIC, -1, 18);

    let mut events = Vec::new();
    for id in 0..2500 {
        let segment = SegmentMetadata {
            id: Uuid::from_u128(id),
            leader_epochs: vec![(0, 0)],
            ..Default::default()
        };

        for state in [CopyStarted, CopyFinished, DeleteStarted, DeleteFinished] {
            events.push(Event::new(&segment, state));
        }
    }
    append_events(&tiered, &events);

    tiered.fill("t", "1:2");
    assert_eq!(tiered.offset(METADATA_TOPIC, EARLIEST), 0);
    tiered.tool("kafka-topics --delete --topic oldest");
    tiered.await_offset(METADATA_TOPIC, EARLIEST, 10_018);

    // Three uploads, three deletions, and the four events of the last segment of `expired` remain.
    tiered.await_offset(METADATA_TOPIC, -1, 10_018 + 6 + 6 + 4);
    tiered.take(1).terminate();
    tiered.assert_has("t", 0..35);
    assert!(
        [1, 2]
            .iter()
            .all(|&id| !tiered.log(id).contains("segments of the store"))
    );
}

#[test]
fn a_setting_lowers_the_minimum_of_obsolete_records() {
    let tiered = TieredCluster::start(2, &[ONE_PARTITION, "remote.log.sweep.interval.ms=200"]);
    tiered.fill("deleted", "1");
    tiered.tool("kafka-topics --delete --topic deleted");
    // Three uploads and three deletions.
    tiered.await_offset(METADATA_TOPIC, -1, 12);
    assert_eq!(tiered.offset(METADATA_TOPIC, EARLIEST), 0);

    tiered.alter_brokers("remote.log.metadata.min.obsolete.records=12");
    tiered.await_offset(METADATA_TOPIC, EARLIEST, 12);
}

/// Returns the segment of `t` with the offsets 10 to 19, and one for 12 to 15 that the store lacks.
fn stored_and_deleted_segment(tiered: &TieredCluster) -> (SegmentMetadata, SegmentMetadata) {
    let objects = tiered.objects("t");
    let ids = objects.iter().find_map(|object| {
        let id = object.file_stem()?.to_str()?;
        let folder = object.parent()?.parent()?.file_name()?.to_str()?;
        let topic_id = folder.strip_prefix("t-")?;
        Some((topic_id, id.strip_prefix("00000000000000000010-")?))
    });
    let (topic_id, id) = ids.expect("the second segment");

    let stored = SegmentMetadata {
        topic: "t".into(),
        topic_id: topic_id.parse().expect("an id"),
        id: id.parse().expect("an id"),
        start_offset: 10,
        end_offset: 19,
        leader_epochs: vec![(0, 10)],
        ..Default::default()
    };
    let deleted = SegmentMetadata {
        id: Uuid::from_u128(7),
        start_offset: 12,
        end_offset: 15,
        leader_epochs: vec![(0, 12)],
        ..stored.clone()
    };
    (stored, deleted)
}

/// Appends the events to the only partition of the metadata topic, in one batch.
fn append_events(tiered: &TieredCluster, events: &[Event]) {
    let mut builder = BatchBuilder::new(Compression::None);
    for event in events {
        let value = event.encode().expect("valid");
        builder
            .append(0, None, Some(&value[..]), &[])
            .expect("appended");
    }

    let mut writer = tiered.leader(METADATA_TOPIC);
    writer.client_id = "__remote_log_metadata_client_7_producer";
    let response = writer.produce(METADATA_TOPIC, 0, builder.finish().expect("a batch"), -1);
    assert_eq!(response.error_code, 0);
}

#[test]
fn a_segment_whose_deletion_was_lost_does_not_hide_the_one_that_fills_a_hole() {
    use SegmentState::{CopyFinished, CopyStarted, DeleteFinished, DeleteStarted};

    let tiered = TieredCluster::start(1, &[ONE_PARTITION]);
    tiered.fill("t", "1");
    let (stored, deleted) = stored_and_deleted_segment(&tiered);
    append_events(
        &tiered,
        &[
            Event::new(&deleted, CopyStarted),
            Event::new(&deleted, CopyFinished),
            Event::new(&stored, DeleteStarted),
            Event::new(&stored, DeleteFinished),
        ],
    );

    // Three uploads, the four events, the repair of the hole, and the deletion of the duplicate.
    tiered.await_offset(METADATA_TOPIC, -1, 6 + 4 + 2 + 2);
    tiered.assert_has("t", 12..35);
    assert_eq!(tiered.remote_segments("t"), [0, 10, 20]);
}

#[test]
fn a_lower_sweep_interval_brings_back_a_replacement_that_the_list_has_lost() {
    use SegmentState::{CopyFinished, CopyStarted, DeleteFinished, DeleteStarted};

    let mut tiered = TieredCluster::start(1, &[ONE_PARTITION]);
    tiered.fill("t", "1");
    let (stored, deleted) = stored_and_deleted_segment(&tiered);
    let first_upload = SegmentMetadata {
        id: deleted.id,
        ..stored.clone()
    };
    append_events(
        &tiered,
        &[
            Event::new(&first_upload, CopyStarted),
            Event::new(&first_upload, CopyFinished),
            Event::new(&stored, DeleteStarted),
            Event::new(&stored, DeleteFinished),
        ],
    );
    tiered.take(1).terminate();
    tiered.start_node(1);
    wait_until("the read fails", || {
        tiered.leader("t").fetch("t", 0, 10).error_code == ErrorCode::KafkaStorageError.code()
    });

    tiered.alter_brokers("remote.log.sweep.interval.ms=200");

    tiered.assert_has("t", 0..35);
}

#[test]
fn the_sweep_removes_a_deleted_duplicate_but_not_the_only_segment_of_some_records() {
    use SegmentState::{CopyFinished, CopyStarted};

    let mut tiered = TieredCluster::start(1, &[ONE_PARTITION]);
    tiered.fill("t", "1");
    let (_, deleted) = stored_and_deleted_segment(&tiered);
    let events = [CopyStarted, CopyFinished].map(|state| Event::new(&deleted, state));
    append_events(&tiered, &events);
    tiered.take(1).terminate();

    let mut first_segment = tiered.objects("t");
    first_segment.retain(|object| object.to_string_lossy().contains("00000000000000000000-"));
    let contents: Vec<_> = first_segment.iter().map(std::fs::read).collect();
    for object in &first_segment {
        std::fs::remove_file(object).expect("removed");
    }

    tiered.configure(1, &["remote.log.sweep.interval.ms=200"]);
    tiered.start_node(1);

    // Three uploads, and the registration and the deletion of the duplicate.
    tiered.await_offset(METADATA_TOPIC, -1, 6 + 2 + 2);
    tiered.assert_has("t", 12..35);

    for (object, content) in first_segment.iter().zip(contents) {
        std::fs::write(object, content.expect("read")).expect("written");
    }
    tiered.assert_has("t", 0..35);
    assert_eq!(tiered.offset(METADATA_TOPIC, -1), 6 + 2 + 2);
}

/// Returns a filled cluster whose controller, like Apache Kafka's, does not guard the topic.
fn start_unprotected() -> TieredCluster {
    let mut tiered = TieredCluster::start(2, &[ONE_PARTITION]);
    tiered.fill("t", "1:2");
    tiered.take(0).terminate();
    tiered.configure(0, &["remote.log.storage.system.enable=false"]);
    tiered.start_node(0);
    tiered
}

fn assert_rebuilt(mut tiered: TieredCluster) {
    tiered.await_log(1, "added 3 segments");
    tiered.produce("t", 35..45);
    tiered.await_offset("t", EARLIEST_LOCAL, 40);
    tiered.take(1).terminate();
    tiered.assert_has("t", 0..45);
    assert_eq!(
        (tiered.offset("t", EARLIEST), tiered.remote_segments("t")),
        (0, vec![0, 10, 20, 30])
    );
}

#[test]
#[ignore = "slow"]
fn a_deleted_topic_is_rebuilt_from_the_manifests() {
    let tiered = start_unprotected();
    tiered.tool(&format!("kafka-topics --delete --topic {METADATA_TOPIC}"));
    assert_rebuilt(tiered);
}

#[test]
#[ignore = "slow"]
fn a_topic_that_retention_has_cut_is_rebuilt() {
    let tiered = start_unprotected();
    tiered.alter(METADATA_TOPIC, "retention.ms=1");
    wait_until("the topic is cut", || {
        tiered.offset(METADATA_TOPIC, EARLIEST) > 0
    });
    tiered.alter(METADATA_TOPIC, "retention.ms=-1");
    assert_rebuilt(tiered);
}

#[test]
#[ignore = "slow"]
fn a_repartitioned_topic_is_rebuilt() {
    let tiered = start_unprotected();
    let description = tiered.tool("kafka-topics --describe --topic t");
    let id = description
        .split_whitespace()
        .skip_while(|word| *word != "TopicId:")
        .nth(1)
        .expect("an id");
    let key = partitioning_key(id.parse().expect("an id"), 0);
    let count = (2..99)
        .find(|&count| partition_for_key(&key, count) != 0)
        .expect("a count that moves the records");
    tiered.tool(&format!(
        "kafka-topics --alter --topic {METADATA_TOPIC} --partitions {count}"
    ));
    assert_rebuilt(tiered);
}

#[test]
fn empty_metadata_and_an_empty_store_do_not_move_the_log_start() {
    let tiered = start_unprotected();
    let folder = tiered.objects("t")[0]
        .parent()
        .expect("a folder")
        .to_owned();
    let aside = tiered.dir.path().join("aside");
    std::fs::rename(&folder, &aside).expect("moved");
    tiered.tool(&format!("kafka-topics --delete --topic {METADATA_TOPIC}"));
    tiered.await_log(1, "lacks the offsets 0 to 29 of t-0");
    assert_eq!(tiered.offset("t", EARLIEST), 0);
    std::fs::rename(&aside, &folder).expect("moved");
    assert_rebuilt(tiered);
}

#[test]
#[ignore = "slow"]
fn kafka_15181_nothing_is_decided_while_the_topic_is_offline() {
    let mut tiered = TieredCluster::start(2, &[]);
    tiered.tool(&format!(
        "kafka-topics --create --topic {METADATA_TOPIC} --replica-assignment 2 --config \
         retention.ms=-1"
    ));

    let mut apache = tiered.leader(METADATA_TOPIC);
    apache.client_id = "__remote_log_metadata_client_7_producer";
    assert_eq!(
        apache
            .produce(METADATA_TOPIC, 0, batch(&["not a record of Kafka's"]), -1)
            .error_code,
        0
    );

    tiered.fill("t", "1");
    tiered.take(2).terminate();
    tiered.take(1).terminate();
    tiered.start_node(1);
    tiered.produce("t", 35..45);
    tiered.await_log(1, "__remote_log_metadata-0 has no leader");
    assert_eq!(
        ErrorCode::from_code(tiered.leader("t").fetch("t", 0, 0).error_code),
        ErrorCode::ReplicaNotAvailable
    );
    assert_eq!(
        (tiered.offset("t", EARLIEST), tiered.local_segments(1, "t")),
        (0, vec![30, 40])
    );

    tiered.start_node(2);
    tiered.await_offset("t", EARLIEST_LOCAL, 40);
    tiered.assert_has("t", 0..45);
}

#[test]
fn brokers_log_in_as_themselves_or_as_the_configured_client() {
    let login = "org.apache.kafka.common.security.plain.PlainLoginModule required password=\"p\" \
                 user_node=\"p\" user_list=\"p\" username=";

    let mut tiered = TieredCluster::formatted(
        2,
        &[
            "authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer",
            "super.users=User:ANONYMOUS;User:node",
            "listener.security.protocol.map=PLAINTEXT:PLAINTEXT,CONTROLLER:PLAINTEXT,INNER:SASL_PLAINTEXT",
        ],
    );

    for id in 1..=2 {
        let listeners = format!(
            "listeners=PLAINTEXT://{},INNER://{}",
            free_address(),
            free_address()
        );
        tiered.configure(
            id,
            &[
                &listeners,
                &format!("listener.name.inner.plain.sasl.jaas.config={login}\"node\";"),
            ],
        );

        tiered.configure(
            id,
            &[
                "inter.broker.listener.name=INNER",
                "sasl.enabled.mechanisms=PLAIN",
                "sasl.mechanism.inter.broker.protocol=PLAIN",
            ],
        );
    }

    for setting in [
        "security.protocol=SASL_PLAINTEXT",
        "sasl.mechanism=PLAIN",
        &format!("sasl.jaas.config={login}\"list\";"),
    ] {
        tiered.configure(
            2,
            &[&format!(
                "rlmm.config.remote.log.metadata.common.client.{setting}"
            )],
        );
    }

    (0..=2).for_each(|id| tiered.start_node(id));

    // The first upload needs every metadata partition, and each broker leads some of them.
    tiered.fill("t", "1");
    tiered.await_log(2, "may not use the topic __remote_log_metadata");
    tiered.tool(&format!(
        "kafka-acls --add --allow-principal User:list --operation Read --operation Write --topic \
         {METADATA_TOPIC}"
    ));
    tiered.create("u", "2:1", &[]);
    tiered.produce("u", 0..15);
    wait_until("both disks have let go", || {
        [1, 2]
            .iter()
            .all(|&id| tiered.local_segments(id, "u") == [10])
    });
}
