//! A model test with random event sequences of a share partition and its coordinator: fetches,
//! acknowledgements, expired locks, failed and lost writes, dead letters, retention, compaction,
//! and crashes after which only the coordinator's log is left. If a check fails, its message
//! contains the seed.

use std::collections::{BTreeMap, BTreeSet};

use ottla_coordinator::runtime::{LogEntry, Shard};
use ottla_coordinator::share::{Effects, ShareCoordinatorConfig, SharePartitionKey, ShareShard};
use ottla_coordinator::timers::Now;
use ottla_wire::common::histories;
use ottla_wire::common::random::Random;
use ottla_wire::common::uuid::Uuid;

use super::*;

const MEMBERS: [&str; 3] = ["a", "b", "c"];
const HISTORIES: u64 = 200;
const STEPS: u64 = 120;

type Entry = (bytes::Bytes, Option<bytes::Bytes>);

struct Simulation {
    random: Random,
    seed: u64,
    now_ms: u64,
    log: Vec<LogBatch>,
    settings: ShareSettings,
    partition: SharePartition,
    leader_epoch: i32,
    shard: ShareShard,
    shard_log: Vec<Entry>,
    /// Pending state writes, oldest first.
    writes: Vec<StateChange>,
    /// Each record's owner and lock expiry, as the members see them.
    held: BTreeMap<i64, (&'static str, u64)>,
    /// Records whose acceptance was reported to their member as persisted.
    accepted: BTreeSet<i64>,
    /// The offsets in each pending accept, by transition id.
    accepting: BTreeMap<u64, Vec<i64>>,
    log_start_offset: i64,
    highest_start_offset: i64,
    highest_persisted_start_offset: i64,
    delivered: BTreeSet<i64>,
    /// The offsets in each pending reject, by transition id. Used only with a dead letter queue.
    rejecting: BTreeMap<u64, Vec<i64>>,
    /// Records whose rejection was reported to their member as persisted.
    rejected: BTreeSet<i64>,
    dead_letters: BTreeSet<i64>,
}

fn key() -> SharePartitionKey {
    SharePartitionKey {
        group_id: "g".to_owned(),
        topic_id: Uuid::from_u128(1),
        partition: 0,
    }
}

fn records_of(batch: &LogBatch) -> impl Iterator<Item = i64> {
    let is_in_gap = |offset: &i64| {
        let mut gaps = batch.gaps.iter();
        gaps.any(|&(first, last)| (first..=last).contains(offset))
    };
    (batch.base_offset..=batch.last_offset).filter(move |offset| !is_in_gap(offset))
}

fn new_shard() -> ShareShard {
    ShareShard::new(ShareCoordinatorConfig {
        update_records_per_snapshot: 4,
        cold_partition_snapshot_interval_ms: 300_000,
    })
}

impl Simulation {
    fn new(seed: u64) -> Simulation {
        let mut random = Random::new(seed);
        let settings = ShareSettings {
            lock_duration_ms: 50,
            max_delivery_count: 2 + random.below(4) as i16,
            max_in_flight_records: 20 + random.below(40) as i64,
            renew_enabled: true,
            has_dead_letter_queue: random.below(2) == 0,
        };

        let mut world = Simulation {
            random,
            seed,
            now_ms: 0,
            log: Vec::new(),
            settings,
            partition: new_partition(0),
            leader_epoch: 0,
            shard: new_shard(),
            shard_log: Vec::new(),
            writes: Vec::new(),
            held: BTreeMap::new(),
            accepted: BTreeSet::new(),
            accepting: BTreeMap::new(),
            log_start_offset: 0,
            highest_start_offset: 0,
            highest_persisted_start_offset: 0,
            delivered: BTreeSet::new(),
            rejecting: BTreeMap::new(),
            rejected: BTreeSet::new(),
            dead_letters: BTreeSet::new(),
        };

        let effects = world
            .shard
            .initialize_and_fence(world.now(), key(), 0, 0, true)
            .expect("initialized");
        world.append(effects);
        world.load();
        world
    }

    fn now(&self) -> Now {
        Now {
            wall_ms: self.now_ms as i64,
            monotonic_ms: self.now_ms,
        }
    }

    fn append(&mut self, effects: Effects) {
        for record in effects.records {
            let (key, value) = ShareShard::encode(&record).expect("encoded");
            let offset = self.shard_log.len() as i64;
            self.shard_log.push((key.clone(), value.clone()));
            self.shard.load(LogEntry::Record {
                offset,
                producer_id: None,
                key,
                value,
            });
        }
    }

    /// Reloads the persisted state, simulating a leader change.
    fn load(&mut self) {
        let (read, effects) = self
            .shard
            .read_state(self.now(), key(), self.leader_epoch, true)
            .expect("read");
        self.append(effects);
        self.partition = SharePartition::new(self.leader_epoch, read.start_offset, &read)
            .expect("a valid state");
    }

    fn produce(&mut self) {
        let mut next = self.log.last().map_or(0, |batch| batch.last_offset + 1);
        for _ in 0..=self.random.below(3) {
            // Occasionally simulate an offset gap left by compaction.
            if self.random.below(8) == 0 {
                let max_size = [3, 100, 10_000_000][self.random.below(3) as usize];
                next += 1 + self.random.below(max_size) as i64;
            }
            let last_offset = next + self.random.below(8) as i64;
            let aborted = self.random.below(12) == 0;
            self.log.push(LogBatch {
                base_offset: next,
                last_offset,
                gaps: Vec::from_iter(aborted.then_some((next, last_offset))),
            });
            next = last_offset + 1;
        }
    }

    /// Removes records and whole batches in any delivery state. The last batch always stays.
    fn compact(&mut self) {
        let end = self.log.last().map(|batch| batch.last_offset);
        let kept_quarters = self.random.below(4);
        let begin = self.random.below(self.log.len() as u64 + 1) as usize;
        for batch in self.log.iter_mut().skip(begin).take(8) {
            let kept: Vec<i64> = records_of(batch)
                .filter(|_| self.random.below(4) < kept_quarters)
                .collect();
            batch.gaps = (batch.base_offset..=batch.last_offset)
                .filter(|offset| !kept.contains(offset))
                .map(|offset| (offset, offset))
                .collect();
        }

        self.log.retain(|batch| {
            let is_needed = records_of(batch).next().is_some() || Some(batch.last_offset) == end;
            is_needed || self.random.below(2) == 0
        });
    }

    fn fetch(&mut self) {
        let name = MEMBERS[self.random.below(3) as usize];
        if self.partition.next_fetch_offset() < self.log_start_offset {
            self.partition
                .advance_log_start_offset(&self.settings, self.log_start_offset);
        }

        if !self.partition.can_acquire(&self.settings) {
            return;
        }

        let fetch_offset = self.partition.next_fetch_offset();
        let max_records = 1 + self.random.below(30) as i64;
        let mut batches: Vec<LogBatch> = self
            .log
            .iter()
            .filter(|batch| batch.last_offset >= fetch_offset)
            .cloned()
            .collect();
        batches.truncate(1 + self.random.below(5) as usize);

        let mode = if self.random.below(2) == 0 {
            AcquireMode::BatchOptimized
        } else {
            AcquireMode::RecordLimit
        };
        let member_id = member(name);
        let batch_size = 1 + self.random.below(20) as i64;
        let params = AcquireParams {
            member_id: &member_id,
            mode,
            batch_size,
            max_records,
            fetch_offset,
        };

        let acquired = self
            .partition
            .acquire(self.now_ms, &self.settings, &params, &batches);
        assert!(
            batches.is_empty()
                || !acquired.is_empty()
                || self.partition.next_fetch_offset() > fetch_offset,
            "seed {}: no progress from {fetch_offset}",
            self.seed
        );

        let total: i64 = acquired
            .iter()
            .map(|range| range.last_offset - range.first_offset + 1)
            .sum();
        assert!(
            mode == AcquireMode::BatchOptimized || total <= max_records,
            "seed {}: {total} of {max_records}",
            self.seed
        );
        assert!(
            acquired
                .windows(2)
                .all(|pair| pair[0].last_offset < pair[1].first_offset),
            "seed {}",
            self.seed
        );

        let records: BTreeSet<i64> = batches.iter().flat_map(records_of).collect();
        for range in acquired {
            self.delivery_count_is_bounded(range);
            for offset in range.first_offset..=range.last_offset {
                assert!(
                    records.contains(&offset),
                    "seed {}: {offset} is no record",
                    self.seed
                );
                self.accepted_records_are_never_delivered_again(offset);
                self.assert_not_acquired(offset, name);
                self.held
                    .insert(offset, (name, self.now_ms + self.settings.lock_duration_ms));
                self.delivered.insert(offset);
            }
        }
    }

    fn acknowledge(&mut self) {
        let at = self.random.below(self.held.len().max(1) as u64) as usize;
        let Some((&first, &(name, _))) = self.held.iter().nth(at) else {
            return;
        };

        let mut last = first;
        while self.random.below(6) != 0
            && self
                .held
                .get(&(last + 1))
                .is_some_and(|(holder, _)| *holder == name)
        {
            last += 1;
        }

        let kind = |random: &mut Random| {
            [ACCEPT, ACCEPT, ACCEPT, RELEASE, REJECT, GAP, RENEW][random.below(7) as usize]
        };
        let types: Vec<i8> = match self.random.below(2) {
            0 => vec![kind(&mut self.random)],
            _ => (first..=last).map(|_| kind(&mut self.random)).collect(),
        };
        let type_of = |offset: i64| {
            if types.len() == 1 {
                types[0]
            } else {
                types[(offset - first) as usize]
            }
        };

        let batch = AcknowledgementBatch {
            first_offset: first,
            last_offset: last,
            acknowledge_types: types.clone(),
        };

        let Ok(change) = self
            .partition
            .acknowledge(self.now_ms, &self.settings, name, &[batch])
        else {
            return;
        };

        for offset in first..=last {
            if type_of(offset) == RENEW {
                self.held
                    .insert(offset, (name, self.now_ms + self.settings.lock_duration_ms));
            } else {
                self.held.remove(&offset);
            }
        }

        if let Some(change) = change {
            let start_offset = self.partition.start_offset();
            let accepted = (first..=last)
                .filter(|&offset| type_of(offset) == ACCEPT && offset >= start_offset);
            self.accepting.insert(change.transition, accepted.collect());
            if self.settings.has_dead_letter_queue {
                let rejected = (first..=last)
                    .filter(|&offset| type_of(offset) == REJECT && offset >= start_offset);
                self.rejecting.insert(change.transition, rejected.collect());
            }
            self.writes.push(change);
        }
    }

    fn leave(&mut self) {
        let name = MEMBERS[self.random.below(3) as usize];
        self.held.retain(|_, (holder, _)| *holder != name);
        if let Some(change) = self.partition.release_acquired(&self.settings, name) {
            self.writes.push(change);
        }
    }

    fn expire(&mut self) {
        self.now_ms += self.random.below(60);
        let states = self.partition.expire_locks(self.now_ms, &self.settings);
        let now_ms = self.now_ms;
        self.held
            .retain(|_, (_, expires_at_ms)| *expires_at_ms > now_ms);
        if !states.is_empty() && self.random.below(4) != 0 {
            self.write(states);
        }
    }

    fn write(&mut self, states: Vec<StateBatch>) {
        let write = self.partition.write_state(states);
        let effects = self
            .shard
            .write_state(self.now(), key(), write, true)
            .expect("written");
        self.append(effects);
    }

    /// Merges the oldest pending writes into one, which succeeds, fails or loses its response.
    fn persist(&mut self) {
        let together = (1 + self.random.below(3) as usize).min(self.writes.len());
        if together == 0 {
            return;
        }

        let changes: Vec<StateChange> = self.writes.drain(..together).collect();
        let outcome = self.random.below(10);
        if outcome != 0 {
            self.write(
                changes
                    .iter()
                    .flat_map(|change| change.state_batches.iter().copied())
                    .collect(),
            );
        }

        let persisted = outcome > 1;
        for change in changes {
            let accepted = self
                .accepting
                .remove(&change.transition)
                .unwrap_or_default();
            if persisted {
                self.accepted.extend(accepted);
                self.rejected.extend(
                    self.rejecting
                        .remove(&change.transition)
                        .unwrap_or_default(),
                );
            }
            self.partition
                .complete(self.now_ms, &self.settings, change.transition, persisted);
        }
    }

    /// Writes some dead letters, randomly losing the produce response or the state write.
    fn write_dead_letters(&mut self) {
        let records = self
            .partition
            .dead_records(&self.settings, 1 + self.random.below(8) as usize);
        for record in &records {
            assert!(
                self.settings.has_dead_letter_queue && !self.accepted.contains(&record.offset),
                "seed {}: {record:?}",
                self.seed
            );
            self.dead_letters.insert(record.offset);
        }
        if !records.is_empty() && self.random.below(5) != 0 {
            let states = self.partition.archive_dead(&records);
            if self.random.below(4) != 0 {
                self.write(states);
            }
        }
    }

    fn crash(&mut self) {
        self.writes.clear();
        self.accepting.clear();
        self.rejecting.clear();
        self.held.clear();
        self.leader_epoch += 1;
        if self.random.below(2) == 0 {
            self.shard = new_shard();
            for (offset, (key, value)) in self.shard_log.iter().enumerate() {
                self.shard.load(LogEntry::Record {
                    offset: offset as i64,
                    producer_id: None,
                    key: key.clone(),
                    value: value.clone(),
                });
            }
        }
        self.load();
        // A crash may lose what was only in memory, but never what was persisted.
        self.highest_start_offset = self.partition.start_offset();
    }

    fn retention(&mut self) {
        if self.log.len() > 4 {
            self.log.remove(0);
            self.log_start_offset = self.log[0].base_offset;
        }
    }

    fn step(&mut self) {
        match self.random.below(44) {
            0..4 => self.produce(),
            4..16 => self.fetch(),
            16..26 => self.acknowledge(),
            26..34 => self.persist(),
            34..37 => self.expire(),
            37 => self.leave(),
            38 => self.retention(),
            39..41 => self.write_dead_letters(),
            41..43 => self.compact(),
            _ => self.crash(),
        }
        self.start_offset_never_goes_back();
        self.no_record_is_lost();
        self.rejected_records_get_a_dead_letter();
    }

    fn rejected_records_get_a_dead_letter(&self) {
        let lost = self
            .rejected
            .range(..self.partition.start_offset())
            .find(|offset| !self.dead_letters.contains(offset));
        assert_eq!(lost, None, "seed {}", self.seed);
    }

    fn accepted_records_are_never_delivered_again(&self, offset: i64) {
        assert!(
            !self.accepted.contains(&offset),
            "seed {}: {offset} was accepted",
            self.seed
        );
        assert!(
            !self.rejected.contains(&offset),
            "seed {}: {offset} was rejected",
            self.seed
        );
    }

    fn assert_not_acquired(&self, offset: i64, name: &str) {
        // A locked record must not be redelivered, even to its holder, which would count it twice.
        let holder = self
            .held
            .get(&offset)
            .filter(|(_, expires_at_ms)| *expires_at_ms > self.now_ms);
        assert!(
            holder.is_none(),
            "seed {}: {offset} for {name} is {holder:?}'s",
            self.seed
        );
    }

    fn delivery_count_is_bounded(&self, range: AcquiredRange) {
        assert!(
            (1..=self.settings.max_delivery_count).contains(&range.delivery_count),
            "seed {}: {range:?}",
            self.seed
        );
    }

    fn start_offset_never_goes_back(&mut self) {
        let now = self.partition.start_offset();
        assert!(
            now >= self.highest_start_offset,
            "seed {}: {now} after {}",
            self.seed,
            self.highest_start_offset
        );
        self.highest_start_offset = now;
        let persisted = self.shard.state(&key()).expect("a state").start_offset;
        assert!(
            persisted >= self.highest_persisted_start_offset,
            "seed {}: {persisted} persisted",
            self.seed
        );
        self.highest_persisted_start_offset = persisted;
    }

    /// Every record below the fetch offset was delivered, and the runs cover the in-flight window.
    fn no_record_is_lost(&self) {
        let fetch_offset = self.partition.next_fetch_offset();
        let mut records = self.log.iter().flat_map(records_of);
        let skipped =
            records.find(|offset| *offset < fetch_offset && !self.delivered.contains(offset));
        assert_eq!(skipped, None, "seed {}", self.seed);

        let mut next_offset = self.partition.start_offset();
        for (first, run) in self.partition.in_flight.runs() {
            assert_eq!(first, next_offset, "seed {}", self.seed);
            next_offset = run.last_offset + 1;
        }
        assert_eq!(
            next_offset,
            self.partition.first_new_offset(),
            "seed {}",
            self.seed
        );
    }

    /// Checks that every record is eventually delivered once members and writes stop failing.
    fn drain(&mut self) {
        for _ in 0..400 {
            self.now_ms += self.settings.lock_duration_ms;
            let states = self.partition.expire_locks(self.now_ms, &self.settings);
            self.held.clear();
            if !states.is_empty() {
                self.write(states);
            }

            while !self.writes.is_empty() {
                self.persist();
            }

            self.write_dead_letters();
            self.fetch();

            while let Some((first, (name, _))) = self.held.pop_first() {
                let batch = AcknowledgementBatch {
                    first_offset: first,
                    last_offset: first,
                    acknowledge_types: vec![ACCEPT],
                };
                if let Ok(Some(change)) =
                    self.partition
                        .acknowledge(self.now_ms, &self.settings, name, &[batch])
                {
                    self.writes.push(change);
                }
            }
        }

        self.rejected_records_get_a_dead_letter();
        let end = self.log.last().map_or(0, |batch| batch.last_offset + 1);
        assert!(
            self.partition.start_offset() >= end,
            "seed {}: {} of {end}",
            self.seed,
            self.partition.start_offset()
        );
        self.no_record_is_lost();
    }
}

#[test]
#[ignore = "slow"]
fn random_histories_preserve_share_partition_invariants() {
    let test = "broker::share::share_partition::tests::model::random_histories_preserve_share_partition_invariants";
    histories::play(test, HISTORIES, |seed| {
        let mut world = Simulation::new(seed);
        for _ in 0..STEPS {
            world.step();
        }
        world.drain();
    });
}
