//! Scans random logs, and compares the rows with a sort of all their records.

use ottla_wire::common::random::Random;

use super::*;

/// A record's timestamp, partition and offset.
type Record = (i64, i32, i64);

/// The batches of each partition.
struct Topic(BTreeMap<i32, Vec<Vec<Record>>>);

const RECORD_BYTES: usize = 700;

impl Topic {
    /// Returns partitions with gaps. With `is_ordered`, timestamps rise within each of them.
    fn random(random: &mut Random, is_ordered: bool) -> Topic {
        let mut partitions = BTreeMap::new();
        for partition in 0..=random.below(4) as i32 {
            let (mut offset, mut time) = (0, 0);
            let mut batches = Vec::new();
            for _ in 0..random.below(40) {
                offset += if random.one_in(15) { 100_000 } else { 0 };
                let batch = (0..=random.below(8)).map(|_| {
                    offset += 1 + random.below(2) as i64;
                    time = if is_ordered { time + 1 } else { 0 } + random.below(9) as i64;
                    (time, partition, offset)
                });
                batches.push(batch.collect());
            }
            partitions.insert(partition, batches);
        }
        Topic(partitions)
    }

    fn ranges(&self) -> BTreeMap<i32, Range<i64>> {
        let end = |batches: &[Vec<Record>]| batches.concat().last().map_or(0, |last| last.2 + 1);
        self.0
            .iter()
            .map(|(partition, batches)| (*partition, 0..end(batches)))
            .collect()
    }

    /// Answers a fetch with one to three whole batches. Every `modulus`-th offset is a row.
    fn serve(&self, scan: &mut Scan<Record>, pending: Pending, modulus: i64, random: &mut Random) {
        let mut fetched = scan.collector(pending.partition).unwrap();
        let batches = self.0[&pending.partition]
            .iter()
            .skip_while(|batch| batch[batch.len() - 1].2 < pending.offset)
            .take(1 + random.below(3) as usize);

        let (mut position, mut bytes) = (0, 0);
        for &record @ (time, _, offset) in batches.flatten() {
            if fetched.is_done(position) {
                break;
            }
            if fetched.visit(offset, time) && offset % modulus == 0 {
                fetched.push(record, 10);
            }
            position = offset + 1;
            bytes += RECORD_BYTES;
        }
        scan.add(fetched, position, bytes);
    }
}

#[test]
fn every_row_is_returned_once_and_in_order_across_resumed_scans() {
    for seed in 0..600 {
        let mut random = Random::new(seed);
        let is_ordered = random.one_in(2);
        let topic = Topic::random(&mut random, is_ordered);
        let direction = [Direction::Older, Direction::Newer][random.below(2) as usize];
        let wait = [Wait::Always, Wait::UntilCaughtUp, Wait::Never][random.below(3) as usize];
        let modulus = 1 + random.below(5) as i64;
        let limits = Limits {
            rows: 1 + random.below(20) as usize,
            row_bytes: 1 + random.below(200) as usize,
            chunk_bytes: 32 << 10,
        };

        let mut ranges = topic.ranges();
        let mut scan = Scan::new(direction, ranges.clone(), limits);
        let mut rows = Vec::new();
        while !scan.is_over() {
            let Some(row) = scan.take(wait) else {
                let pending = scan.pending();
                let chosen = pending[random.below(pending.len() as u64) as usize];
                topic.serve(&mut scan, chosen, modulus, &mut random);

                let buffered = scan.partitions[&chosen.partition].rows.len();
                assert!(buffered <= limits.rows, "seed {seed}");
                assert!(buffered * 10 <= limits.row_bytes + 10, "seed {seed}");
                continue;
            };
            rows.push(row);

            if random.one_in(30) {
                for (range, boundary) in ranges.values_mut().zip(scan.boundaries().into_values()) {
                    match direction {
                        Direction::Older => range.end = boundary,
                        Direction::Newer => range.start = boundary,
                    }
                }
                scan = Scan::new(direction, ranges.clone(), limits);
            }
        }
        assert_eq!(scan.left(), 0, "seed {seed}");

        if direction == Direction::Older {
            rows.reverse();
        }
        if is_ordered && wait != Wait::Never {
            assert!(rows.is_sorted_by_key(|row| row.0), "seed {seed}");
        }

        // The sort is stable, so each partition's rows must have been in offset order.
        rows.sort_by_key(|row| row.1);
        let all = topic.0.values().flatten().flatten().copied();
        let expected: Vec<Record> = all.filter(|record| record.2 % modulus == 0).collect();
        assert_eq!(rows, expected, "seed {seed}");
    }
}

#[test]
fn a_partition_without_rows_holds_back_the_others_as_the_caller_chooses() {
    let limits = Limits {
        rows: 10,
        row_bytes: 100,
        chunk_bytes: FIRST_CHUNK_BYTES,
    };

    // Partition 0 was read up to time 20 without a match, and partition 1 has rows around that.
    let start = || {
        let mut scan = Scan::new(Direction::Newer, [(0, 0..9), (1, 0..2)].into(), limits);
        let mut fetched = scan.collector(0).unwrap();
        fetched.visit(0, 20);
        scan.add(fetched, 1, 1);

        let mut fetched = scan.collector(1).unwrap();
        for (offset, time) in [(0, 10), (1, 30)] {
            fetched.visit(offset, time);
            fetched.push(time, 1);
        }
        scan.add(fetched, 2, 1);
        scan
    };
    let drain = |scan: &mut Scan<i64>, wait| Vec::from_iter(std::iter::from_fn(|| scan.take(wait)));

    assert_eq!(start().take(Wait::Always), None);
    assert_eq!(drain(&mut start(), Wait::UntilCaughtUp), [10]);
    assert_eq!(drain(&mut start(), Wait::Never), [10, 30]);

    let mut abandoned = start();
    abandoned.abandon(0);
    assert_eq!(drain(&mut abandoned, Wait::Always), [10, 30]);
    assert!(abandoned.is_over());
    assert_eq!(abandoned.left(), 8);

    let mut deleted = start();
    assert!(!deleted.confine(0, 1..50));
    assert!(deleted.confine(0, 40..50));
    assert_eq!(drain(&mut deleted, Wait::Always), [10, 30]);
    assert_eq!(deleted.left(), 0);
}
