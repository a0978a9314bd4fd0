//! Tests of fetches whose records are not in the page cache.

use std::fs::File;

use ottla_wire::protocol::messages::FetchRequest;
use rustix::fs::{Advice, fadvise};
use test_support::broker::Broker;
use test_support::connection::fetch_request;
use test_support::files::data_dir;
use test_support::records::{batch, values};

#[test]
fn a_fetch_without_a_wait_returns_the_evicted_records_of_all_partitions() {
    let (_keep, dir) = data_dir();
    let broker = Broker::start_in(&dir);
    let mut connection = broker.connect();
    let value = |partition: i32, offset: i64| format!("{partition} {offset:02} ").repeat(8000);
    connection.create_topic_with("t", 3, &[("segment.bytes", "1048576")]);

    for (offset, partition) in
        (0..50).flat_map(|offset| [0, 1, 2].map(|partition| (offset, partition)))
    {
        assert_eq!(
            connection
                .produce("t", partition, batch(&[&value(partition, offset)]), 1)
                .error_code,
            0
        );
    }

    // These are in a closed segment, in the active one, and in the last batch.
    for offset in [5, 30, 49] {
        let entries = (0..3).flat_map(|partition| {
            std::fs::read_dir(dir.join(format!("t-{partition}"))).expect("a partition")
        });
        for file in entries.filter_map(|entry| File::open(entry.ok()?.path()).ok()) {
            file.sync_all().expect("synced");
            fadvise(&file, 0, None, Advice::DontNeed).expect("evicted");
        }

        let topics = (0..3)
            .flat_map(|partition| fetch_request("t", partition, offset).topics)
            .collect();
        let response = connection.call(
            &FetchRequest {
                topics,
                max_wait_ms: 0,
                max_bytes: 10 << 20,
                ..fetch_request("t", 0, 0)
            },
            12,
        );

        let first = response
            .responses
            .iter()
            .flat_map(|topic| &topic.partitions)
            .map(|data| values(data).into_iter().next());
        assert!(
            first.eq((0..3).map(|partition| Some((offset, value(partition, offset))))),
            "offset {offset}"
        );
    }
}
