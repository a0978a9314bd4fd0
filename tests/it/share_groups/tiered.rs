//! Tests a share group that reads records available only in remote storage.

use test_support::records::values;
use test_support::wait::wait_until;

use super::compaction::produce_keys;
use super::*;
use crate::tiered::fixture::{EARLIEST_LOCAL, TieredCluster, value};

const REJECT: i8 = 3;

#[test]
fn a_group_begins_by_time_in_the_bucket_skips_aborted_records_and_copies_dead_letters() {
    let tiered = TieredCluster::start(1, &["group.share.assignment.interval.ms=0"]);
    tiered.create("t", "1", &[]);

    // These records have old timestamps.
    tiered.produce("t", 0..5);

    let mut connection = tiered.leader("t");
    let mut producer = Producer::new(&mut connection, "id", true);
    for (offsets, commits) in [(5..8, true), (9..20, false), (21..40, true)] {
        offsets
            .for_each(|offset| assert_eq!(producer.send("t", 0, &value(offset)), ErrorCode::None));
        producer.finish(commits);
    }

    wait_until("the records leave the disk", || {
        tiered.offset("t", EARLIEST_LOCAL) >= 30
    });
    tiered.tool("kafka-features upgrade --feature share.version=2");
    connection.await_coordinator(0, GROUP);

    connection.create_topic_with(
        "dlq.g",
        1,
        &[
            ("errors.deadletterqueue.group.enable", "true"),
            ("remote.storage.enable", "false"),
        ],
    );

    for (name, value) in [
        ("share.auto.offset.reset", "by_duration:PT1H"),
        ("share.isolation.level", "read_committed"),
        ("errors.deadletterqueue.topic.name", "dlq.g"),
        ("errors.deadletterqueue.copy.record.enable", "true"),
    ] {
        set_group_config(&mut connection, name, value);
    }

    let mut member = Member::join(tiered.node(1), "a");
    let mut acquired = Vec::<(i64, i64, i16)>::new();
    while acquired.last().is_none_or(|(_, last, _)| *last < 39) {
        acquired.extend(member.fetch(100));
    }

    acquired.iter().for_each(|(first, last, _)| {
        assert_eq!(member.acknowledge(*first, *last, REJECT), ErrorCode::None)
    });
    wait_until("the group has no lag", || {
        assert_eq!(member.poll(), []);
        describe(&mut connection).is_some_and(|state| state.lag == 0)
    });

    let letters: Vec<i64> = values(&connection.fetch("dlq.g", 0, 0))
        .iter()
        .map(|(_, copy)| copy.parse().expect("a number"))
        .collect();
    assert_eq!(letters, Vec::from_iter((5..8).chain(21..40)));
}

#[test]
fn a_group_crosses_gaps_in_a_topic_that_was_compacted_before_it_was_tiered() {
    let tiered = TieredCluster::start(
        1,
        &[
            "group.share.assignment.interval.ms=0",
            "log.cleaner.backoff.ms=50",
        ],
    );
    let mut connection = tiered.node(1).connect();
    let configs = [
        ("cleanup.policy", "compact"),
        ("min.cleanable.dirty.ratio", "0"),
        ("internal.segment.bytes", "1024"),
        ("remote.storage.enable", "false"),
    ];
    connection.create_topic_with("t", 1, &configs);
    produce_keys(&mut connection, &["first"], b"value");
    for _ in 0..50 {
        produce_keys(&mut connection, &["same"; 40], b"value");
    }
    produce_keys(&mut connection, &["last"], &[b'x'; 900]);
    let kept = [0, 2000, 2001];
    wait_until("the topic is compacted", || {
        connection.everything("t").len() == kept.len()
    });

    tiered.alter(
        "t",
        "cleanup.policy=delete,retention.ms=-1,remote.storage.enable=true,local.retention.bytes=1",
    );
    wait_until("the gaps leave the disk", || {
        tiered.offset("t", EARLIEST_LOCAL) >= 2001
    });
    connection.await_coordinator(0, GROUP);
    set_group_config(&mut connection, "share.auto.offset.reset", "earliest");

    let mut member = Member::join(tiered.node(1), "a");
    for offset in kept {
        assert_eq!(member.fetch(1), [(offset, offset, 1)]);
    }
}
