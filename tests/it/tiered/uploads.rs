//! Tests a broker's store requests, using an in-memory store that counts them and injects faults.

use std::ops::Range;

use ottla::broker::TemporaryBroker;
use ottla_object_storage::{ErrorKind, Fault, Memory, Operation};
use test_support::connection::Connection;
use test_support::files::data_dir;
use test_support::records::batch;
use test_support::wait::wait_until;

use super::fixture::{EARLIEST, EARLIEST_LOCAL, LATEST_TIERED, list_offset, value};

fn start(store: &str, more: &[(&str, &str)]) -> (TemporaryBroker, Connection) {
    let url = format!("memory://{store}");
    let settings = [
        ("remote.log.storage.system.enable", "true"),
        ("log.remote.storage.enable", "true"),
        ("rsm.config.storage.url", url.as_str()),
        ("rlmm.config.remote.log.metadata.topic.num.partitions", "1"),
        ("remote.log.manager.task.interval.ms", "20"),
        ("remote.log.delete.delay.ms", "0"),
        ("log.retention.ms", "-1"),
    ];
    let broker = TemporaryBroker::start_with(&[&settings[..], more].concat()).expect("started");
    let connection = Connection::open(broker.address().parse().expect("an address"));
    (broker, connection)
}

fn produce(broker: &mut Connection, numbers: Range<i64>) {
    numbers.for_each(|number| {
        assert_eq!(
            broker
                .produce("t", 0, batch(&[&value(number)]), -1)
                .error_code,
            0
        )
    });
}

#[test]
fn kafka_17062_failed_uploads_lose_nothing_and_failed_deletes_block_no_upload() {
    let store = Memory::named("failing");
    let (_dir, data) = data_dir();
    let dirs = ("log.dirs", data.to_str().expect("text"));
    let (node, mut broker) = start("failing", &[dirs]);
    broker.create_topic_with(
        "t",
        1,
        &[
            ("internal.segment.bytes", "11000"),
            ("local.retention.bytes", "1"),
            ("retention.bytes", "40000"),
        ],
    );

    produce(&mut broker, 0..25);
    wait_until("two segments have left the disk", || {
        list_offset(&mut broker, "t", EARLIEST_LOCAL) == Some(20)
    });
    let mut losses = 0..5;
    store.set_faults(move |operation, key| match operation {
        Operation::Put if key.ends_with("manifest") => losses.next().map(|_| Fault::LoseAnswer),
        Operation::Delete => Some(Fault::Fail(ErrorKind::Denied)),
        _ => None,
    });
    produce(&mut broker, 25..35);
    wait_until("the third has left the disk", || {
        list_offset(&mut broker, "t", EARLIEST_LOCAL) == Some(30)
    });

    let objects = || {
        store
            .objects()
            .keys()
            .filter(|key| key.starts_with("t-"))
            .count()
    };
    assert_eq!(objects(), 3 * (3 + 5));

    let all = store.objects();
    store.clear_faults();
    wait_until("the failed uploads are deleted", || objects() == 3 * 3);
    assert_eq!(list_offset(&mut broker, "t", EARLIEST), Some(0));

    // The old leader's writes land late, while the next leader is otherwise idle.
    drop(node);
    all.into_iter()
        .filter(|(key, _)| key.starts_with("t-"))
        .for_each(|(key, bytes)| store.insert(&key, bytes));
    let _node = start("failing", &[dirs, ("remote.log.sweep.interval.ms", "20")]);
    wait_until("they are swept", || objects() == 3 * 3);
}

#[test]
fn a_new_leader_runs_its_predecessors_pending_orphan_cleanup() {
    let store = Memory::named("unswept");
    let (_dir, data) = data_dir();
    let dirs = ("log.dirs", data.to_str().expect("text"));
    let (node, mut broker) = start("unswept", &[dirs]);
    broker.create_topic_with(
        "t",
        1,
        &[
            ("internal.segment.bytes", "11000"),
            ("local.retention.bytes", "1"),
        ],
    );

    produce(&mut broker, 0..25);
    wait_until("two segments have left the disk", || {
        list_offset(&mut broker, "t", EARLIEST_LOCAL) == Some(20)
    });
    drop(node);

    // The segment metadata lacks this upload, as after an unclean election in the metadata topic.
    let (listed, bytes) = store
        .objects()
        .into_iter()
        .find(|(key, _)| key.starts_with("t-"))
        .expect("an object");
    let unlisted = format!(
        "{}/{:020}-NbEnuYotRXmaCYoPCJcQKQ.log",
        listed.rsplit_once('/').expect("a folder").0,
        0
    );
    store.insert(&unlisted, bytes);

    let _node = start("unswept", &[dirs, ("remote.log.sweep.interval.ms", "20")]);
    wait_until("it is swept", || !store.objects().contains_key(&unlisted));
    assert!(store.objects().contains_key(&listed));
}

#[test]
fn an_idle_partition_causes_no_request_not_even_at_a_start() {
    let store = Memory::named("idle");
    let (_dir, data) = data_dir();
    let settings = [("log.dirs", data.to_str().expect("text"))];
    let (node, mut broker) = start("idle", &settings);
    broker.create_topic_with(
        "t",
        3,
        &[
            ("internal.segment.bytes", "11000"),
            ("local.retention.bytes", "15000"),
        ],
    );

    produce(&mut broker, 0..35);
    wait_until("all is done", || {
        [EARLIEST_LOCAL, LATEST_TIERED].map(|timestamp| list_offset(&mut broker, "t", timestamp))
            == [Some(20), Some(29)]
    });
    drop(node);

    let requests = || {
        [
            Operation::Get,
            Operation::Head,
            Operation::Put,
            Operation::List,
            Operation::Delete,
        ]
        .map(|operation| store.requests(operation))
    };

    let before = requests();
    let (_node, mut broker) = start("idle", &settings);
    wait_until("the list is loaded", || {
        list_offset(&mut broker, "t", LATEST_TIERED) == Some(29)
    });

    // Wait twenty task intervals. A slow machine cannot cause a false failure here.
    std::thread::sleep(std::time::Duration::from_millis(400));
    assert_eq!(requests(), before);
}
