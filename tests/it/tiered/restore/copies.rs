//! Tests of restoring from a copy or a lagging replica of the bucket.

use std::collections::BTreeMap;
use std::fs::File;
use std::time::{Duration, SystemTime};

use ottla_wire::common::random::Random;
use serde_json::json;
use test_support::files::copy_dir;

use super::fixture::{
    BACKUP, COMPACTED, Clients, await_backup, lose_disks, reported_loss, reported_range, restore,
    restore_and_start, serve,
};
use crate::tiered::fixture::{LATEST_TIERED, TieredCluster, files};

#[test]
fn a_segment_that_arrives_after_a_restore_never_continues_the_partition() {
    let mut tiered = TieredCluster::start(1, &BACKUP);
    tiered.create("t", "1", &[]);
    tiered.produce("t", 0..55);
    tiered.await_offset("t", LATEST_TIERED, 49);
    tiered.take(1).terminate();
    std::fs::remove_dir_all(tiered.data(1)).expect("removed");

    let mut late = Vec::new();
    for path in tiered.objects("t") {
        if path.to_string_lossy().contains(&format!("/{:020}-", 20)) {
            let content = std::fs::read(&path).expect("read");
            std::fs::remove_file(&path).expect("removed");
            late.push((path, content));
        }
    }
    let report = restore_and_start(&mut tiered, &[1]);
    assert_eq!(reported_range(&report, "t"), 0..20);
    tiered.assert_has("t", 0..20);
    await_backup(&tiered, "", |_| true);
    tiered.take(1).terminate();

    for (path, content) in late {
        std::fs::write(path, content).expect("written");
    }
    assert_eq!(reported_range(&restore(&tiered, "--dry-run"), "t"), 0..20);

    // A leader without its log continues at the same offset.
    std::fs::remove_dir_all(tiered.data(1).join("t-0")).expect("removed");
    tiered.start_node(1);
    tiered.await_offset("t", -1, 20);
    tiered.produce("t", 100..101);
    assert_eq!(tiered.read("t", 19..21), [19, 100]);
}

#[test]
#[ignore = "slow"]
fn a_copy_with_shuffled_times_and_missing_objects_restores_what_its_dry_run_states() {
    let mut tiered = TieredCluster::start(2, &BACKUP);
    let topics = ["t", "state"];

    // Only the leader rolls early, so the next leader's segment overlaps the small ones.
    tiered.create(
        "t",
        "1:2",
        &[
            "remote.upload.interval.ms=1000",
            "internal.segment.bytes=1000000",
            "local.retention.bytes=-2",
        ],
    );

    tiered.create("state", "1:2", &COMPACTED);
    let mut written = [BTreeMap::new(), BTreeMap::new()];
    let mut ends = [0, 0];
    let mut settled = Vec::new();
    for (round, counts) in (0..).zip([[3, 3], [3, 70], [3, 3], [3, 3], [3, 70], [3, 70], [3, 3]]) {
        if round == 3 {
            tiered.take(1).terminate();
        }

        let clients = Clients::new(tiered.bootstrap());
        for (at, count) in counts.into_iter().enumerate() {
            let records = clients.write(topics[at], round * 100..round * 100 + count, round != 2);
            written[at].extend(records.into_iter().filter(|_| round != 2));
            ends[at] += count + 1;
        }

        await_backup(&tiered, "", |report| {
            topics.map(|topic| reported_range(report, topic).end) == ends
        });
        if round == 0 {
            settled = files(&tiered.store());
        }
    }

    lose_disks(&mut tiered, &[0, 2]);
    let original = tiered.data(8);
    let mut shortened = [false, false];
    copy_dir(&tiered.store(), &original);

    for seed in 0..10 {
        std::fs::remove_dir_all(tiered.store()).expect("removed");
        copy_dir(&original, &tiered.store());

        let mut random = Random::new(seed);
        let objects = files(&tiered.store());
        let first_metadata = objects
            .iter()
            .find(|path| path.to_string_lossy().contains("/metadata/"));
        for path in &objects {
            if random.below(20) < seed && !settled.contains(path) && Some(path) != first_metadata {
                std::fs::remove_file(path).expect("removed");
            } else {
                let time = SystemTime::now() - Duration::from_secs(random.below(100_000));
                File::options()
                    .write(true)
                    .open(path)
                    .and_then(|file| file.set_modified(time))
                    .expect("set");
            }
        }

        let data = tiered.data(10 + seed as usize).display().to_string();
        let [dry, report] =
            ["--dry-run", ""].map(|flag| restore(&tiered, &format!("--data {data} {flag}")));
        for key in ["partitions", "groups", "tornTransactions", "warnings"] {
            assert_eq!(dry[key], report[key], "seed {seed}");
        }

        let node = serve(
            &tiered,
            &[
                "--data",
                &data,
                "--override",
                "remote.log.manager.task.interval.ms=200",
            ],
        );

        let clients = Clients::new(node.address.to_string());
        for (at, topic) in topics.into_iter().enumerate() {
            let range = reported_range(&report, topic);
            assert!(
                seed > 0 || (range == (0..ends[at]) && reported_loss(&report, topic).0 == 0),
                "{report}"
            );
            shortened[at] |= range.end < ends[at];
            let mut expected = clients.write(topic, 9000..9001, true);
            let found = clients.read(topic, None);

            // Each round is a transaction. Only the last ones may be aborted, and only with notice.
            let is_aborted = (report["tornTransactions"].as_array().into_iter().flatten())
                .filter_map(|torn| torn["aborted"].as_array())
                .any(|names| names.contains(&json!(format!("{topic}-0"))));
            let last_round = found
                .values()
                .map(|number| number / 100)
                .rfind(|&round| round < 90);
            expected.extend(
                written[at]
                    .iter()
                    .filter(|(offset, number)| match is_aborted {
                        true => Some(*number / 100) <= last_round,
                        false => range.contains(offset),
                    }),
            );

            assert!(seed > 0 || !is_aborted, "{report}");
            assert_eq!(found, expected, "seed {seed}: {report}");
        }
        node.kill();
    }

    assert_eq!(shortened, [true, true]);
}
