//! Tests a share group that reads records available only in remote storage.

use test_support::records::values;
use test_support::wait::wait_until;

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
    let (mut member, mut acquired) = (
        Member::join(tiered.node(1), "a"),
        Vec::<(i64, i64, i16)>::new(),
    );
    while acquired.last().is_none_or(|(_, last, _)| *last < 40) {
        acquired.extend(member.fetch(100));
    }
    acquired.iter().for_each(|(first, last, _)| {
        assert_eq!(member.acknowledge(*first, *last, REJECT), ErrorCode::None)
    });
    wait_until("the group has no lag", || {
        describe(&mut connection).is_some_and(|it| it.lag == 0)
    });
    let letters: Vec<i64> = values(&connection.fetch("dlq.g", 0, 0))
        .iter()
        .map(|(_, copy)| copy.parse().expect("a number"))
        .collect();
    assert_eq!(letters, Vec::from_iter((5..8).chain(21..40)));
}
