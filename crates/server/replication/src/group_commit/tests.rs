use std::pin::pin;
use std::sync::mpsc;
use std::task::{Context, Waker};

use ottla_log::metadata::delta::MetadataDelta;
use ottla_log::metadata::image::{PartitionRegistration, Provenance};
use ottla_log::storage::config::LogConfig;
use ottla_log::storage::log::{AppendOrigin, FetchIsolation, LogOptions};
use ottla_wire::common::clock::{ManualClock, SystemClock};
use ottla_wire::common::topic_partition::TopicPartition;
use ottla_wire::common::uuid::Uuid;
use ottla_wire::protocol::batch::BatchBuilder;
use ottla_wire::protocol::compression::Compression;
use ottla_wire::protocol::error_code::ErrorCode;
use ottla_wire::protocol::messages::fetch_response::{EpochEndOffset, PartitionData};
use ottla_wire::protocol::messages::{PartitionRecord, TopicRecord};
use ottla_wire::protocol::records::Records;
use tokio::runtime::{Builder, Runtime};

use super::*;
use crate::fetch_states::{FetchStates, FollowUps};
use crate::host::Host;
use crate::leader::FollowerFetch;
use crate::partition::FetchParams;

const BROKER: i32 = 1;
const TOPIC: Uuid = Uuid::from_u128(1000);
const EPOCH: i32 = 3;

/// A partition on a runtime with a single fsync thread, which the test can block.
struct Fixture {
    runtime: Runtime,
    host: Arc<Host>,
    partition: Arc<Partition>,
    log: Arc<Log>,
    _dir: tempfile::TempDir,
}

impl Fixture {
    fn new(config: LogConfig, leader: i32, replicas: &[i32]) -> Fixture {
        Fixture::with_topic_id(config, leader, replicas, None)
    }

    fn with_topic_id(
        config: LogConfig,
        leader: i32,
        replicas: &[i32],
        topic_id: Option<Uuid>,
    ) -> Fixture {
        let runtime = Builder::new_current_thread()
            .enable_time()
            .max_blocking_threads(1)
            .build()
            .expect("a runtime");

        let mut delta = MetadataDelta::new(Arc::default());
        delta
            .replay(
                &TopicRecord {
                    name: "t".to_owned(),
                    topic_id: TOPIC,
                    ..Default::default()
                }
                .into(),
            )
            .expect("valid");

        let (replicas, isr) = (replicas.to_vec(), replicas.to_vec());
        let record = PartitionRecord {
            partition_id: 0,
            topic_id: TOPIC,
            replicas,
            isr,
            leader,
            leader_epoch: EPOCH,
            ..Default::default()
        };
        delta.replay(&record.into()).expect("valid");

        let registration = Arc::clone(
            delta
                .apply(Provenance::default())
                .topics
                .topic("t")
                .and_then(|topic| topic.partition(0))
                .expect("there"),
        );

        let dir = tempfile::tempdir().expect("a directory");
        let name = TopicPartition::new("t", 0);
        let clock = SystemClock::shared();
        let mut options = LogOptions::new(
            dir.path().join("t-0"),
            name.clone(),
            Arc::new(config),
            Arc::clone(&clock),
        );
        options.topic_id = topic_id;

        let log = Arc::new(Log::open(options).expect("opened"));
        let host = Arc::new(Host::new(BROKER, Arc::clone(&clock), 30_000));
        let partition = Arc::new(Partition::new(
            &host,
            name,
            TOPIC,
            registration,
            Some(Arc::clone(&log)),
        ));
        runtime.block_on(async { GroupCommit::new(clock).serve(&partition) });
        Fixture {
            runtime,
            host,
            partition,
            log,
            _dir: dir,
        }
    }

    /// Blocks all fsyncs until the returned sender is dropped.
    fn hold_syncs(&self) -> mpsc::Sender<()> {
        let (held, gate) = mpsc::channel();
        self.runtime.spawn_blocking(move || gate.recv());
        held
    }

    /// Unblocks the fsyncs and waits for them to finish.
    fn release(&self, held: mpsc::Sender<()>) {
        drop(held);
        self.runtime
            .block_on(self.runtime.spawn_blocking(|| ()))
            .expect("no panic");
    }

    fn append(&self, sequence: i32) -> bool {
        self.partition
            .append_as_leader(&batch(sequence), AppendOrigin::Client, -1)
            .expect("appended")
            .duplicate
    }

    /// Returns whether a record is acknowledged with `acks=1`, and with `acks=all`.
    fn acknowledged(&self, offset: i64) -> Result<(bool, bool), ErrorCode> {
        let is_written =
            !self.partition.awaits_sync() || self.partition.is_settled(offset, EPOCH)?;
        Ok((is_written, self.partition.is_replicated(offset, EPOCH)?))
    }

    /// Makes the next fsync fail when it opens the partition directory.
    fn break_disk(&self) {
        std::fs::remove_dir_all(self.log.dir()).expect("removed");
    }

    /// Returns a fetcher state that has just appended one record from the leader.
    fn copied(&self) -> FetchStates {
        let mut states = FetchStates::new(2, Arc::clone(&self.host), 1000);
        states.follow((TOPIC, 0), Arc::clone(&self.partition), EPOCH);
        let data = PartitionData {
            records: Some(Records::Bytes(batch(0))),
            high_watermark: 0,
            log_start_offset: 0,
            ..Default::default()
        };
        states.apply_response((TOPIC, 0), &data, &mut FollowUps::default());
        assert_eq!(self.log.log_end_offset(), 1);
        states
    }

    /// Runs the truncations that `copies` has started, until their partitions are fetched again.
    fn finish_truncations(&self, states: &mut FetchStates) {
        while states.resume_due().is_some() {
            self.runtime.block_on(tokio::task::yield_now());
        }
    }
}

fn flush_every_record_config() -> LogConfig {
    LogConfig {
        flush_messages: 1,
        ..LogConfig::default()
    }
}

fn batch(sequence: i32) -> bytes::Bytes {
    let mut builder = BatchBuilder::new(Compression::None)
        .producer(7, 0, sequence)
        .partition_leader_epoch(EPOCH);
    builder
        .append(1, None, Some(b"value"), &[])
        .expect("a small record");
    builder.finish().expect("a batch")
}

#[test]
fn neither_a_batch_nor_its_duplicate_is_acknowledged_before_the_sync() {
    let fixture = Fixture::new(flush_every_record_config(), BROKER, &[BROKER]);
    let held = fixture.hold_syncs();
    assert_eq!(
        [fixture.append(0), fixture.append(1), fixture.append(0)],
        [false, false, true]
    );
    assert_eq!(
        (
            fixture.acknowledged(0),
            fixture.partition.is_committed(1, EPOCH)
        ),
        (Ok((false, false)), Ok(false))
    );
    fixture.release(held);
    assert_eq!(fixture.acknowledged(1), Ok((true, true)));
    assert!(!fixture.partition.awaits_sync());
}

#[test]
fn the_only_replica_syncs_for_acks_all_and_hides_the_record_until_then() {
    let fixture = Fixture::new(LogConfig::default(), BROKER, &[BROKER]);
    let append_with_acks_1 = |sequence| {
        let partition = &fixture.partition;
        let appended = partition.append_as_leader(&batch(sequence), AppendOrigin::Client, 1);
        appended.expect("appended");
    };

    let held = fixture.hold_syncs();
    append_with_acks_1(0);
    assert!(!fixture.partition.awaits_sync());
    assert_eq!(fixture.log.high_watermark(), 1);

    fixture.append(1);
    append_with_acks_1(2);
    assert_eq!(fixture.acknowledged(1), Ok((true, false)));
    assert_eq!(fixture.acknowledged(2), Ok((true, false)));
    assert_eq!(fixture.log.high_watermark(), 1);

    fixture.release(held);
    assert_eq!(fixture.log.high_watermark(), 3);
    assert_eq!(fixture.log.dir_health().flushes.read().count(), 1);

    append_with_acks_1(3);
    assert!(!fixture.partition.awaits_sync());
    assert_eq!(fixture.log.high_watermark(), 4);
}

#[test]
fn a_leader_syncs_only_once_it_is_alone_in_the_isr() {
    let fixture = Fixture::new(LogConfig::default(), BROKER, &[BROKER, 2]);
    let held = fixture.hold_syncs();
    fixture.append(0);
    assert!(!fixture.partition.awaits_sync());

    let mut registration = PartitionRegistration::clone(&fixture.partition.registration());
    registration.isr = vec![BROKER];
    registration.partition_epoch += 1;
    fixture.partition.update(&Arc::new(registration));
    assert_eq!(fixture.acknowledged(0), Ok((true, false)));

    fixture.release(held);
    assert_eq!(fixture.acknowledged(0), Ok((true, true)));
}

#[test]
fn the_only_replica_does_not_sync_if_its_config_says_so() {
    let config = LogConfig {
        syncs_sole_replica: false,
        ..LogConfig::default()
    };
    let fixture = Fixture::new(config, BROKER, &[BROKER]);
    fixture.append(0);
    assert_eq!(fixture.acknowledged(0), Ok((true, true)));
    assert_eq!(fixture.log.dir_health().flushes.read().count(), 0);
}

#[test]
fn the_high_watermark_waits_for_the_leader_although_the_followers_have_the_records() {
    let fixture = Fixture::new(flush_every_record_config(), BROKER, &[BROKER, 2]);
    let fetch = |fetch_offset| {
        let isolation = FetchIsolation::LogEnd;
        let params = FetchParams {
            fetch_offset,
            current_leader_epoch: EPOCH,
            last_fetched_epoch: -1,
            max_bytes: 1,
            min_one_message: true,
            isolation,
        };

        let follower = FollowerFetch {
            replica_id: 2,
            broker_epoch: -1,
            log_start_offset: 0,
        };
        fixture
            .partition
            .fetch_as_follower(&params, &follower, true)
            .expect("fetched");
    };

    let held = fixture.hold_syncs();
    fixture.append(0);
    fixture.append(1);
    fetch(1);
    assert_eq!(fixture.acknowledged(0), Ok((false, false)));

    fixture.release(held);
    assert_eq!(
        (fixture.acknowledged(0), fixture.acknowledged(1)),
        (Ok((true, true)), Ok((true, false)))
    );

    fetch(2);
    assert_eq!(fixture.acknowledged(1), Ok((true, true)));
}

#[test]
fn a_failed_sync_acknowledges_nothing() {
    let fixture = Fixture::new(flush_every_record_config(), BROKER, &[BROKER]);
    let held = fixture.hold_syncs();
    fixture.append(0);
    fixture.break_disk();
    fixture.release(held);
    assert_eq!(
        (fixture.acknowledged(0), fixture.log.high_watermark()),
        (Err(ErrorCode::KafkaStorageError), 0)
    );
}

#[test]
fn a_follower_reports_an_offset_only_after_its_sync() {
    for is_broken in [false, true] {
        let fixture = Fixture::new(flush_every_record_config(), 2, &[BROKER, 2]);
        let held = fixture.hold_syncs();
        let mut states = fixture.copied();
        {
            let mut synced = pin!(states.wait_for_syncs());
            assert!(
                synced
                    .as_mut()
                    .poll(&mut Context::from_waker(Waker::noop()))
                    .is_pending()
            );
            if is_broken {
                fixture.break_disk();
            }
            fixture.release(held);
            fixture.runtime.block_on(synced);
        }

        assert_eq!(
            states
                .session
                .position((TOPIC, 0))
                .map(|position| position.fetch_offset),
            (!is_broken).then_some(1)
        );
        assert_eq!(fixture.log.high_watermark(), 0, "only the leader commits");
    }
}

#[test]
fn flush_ms_needs_no_scheduler_and_delays_no_answer() {
    let fixture = Fixture::new(
        LogConfig {
            flush_ms: 1,
            syncs_sole_replica: false,
            ..LogConfig::default()
        },
        BROKER,
        &[BROKER],
    );

    for sequence in 0..3 {
        fixture.append(sequence);
        assert_eq!(fixture.acknowledged(sequence.into()), Ok((true, true)));
        let flushed = async {
            while fixture.log.recovery_point() <= sequence.into() {
                tokio::time::sleep(Duration::from_millis(1)).await;
            }
        };
        // The timeout is generous, and only guards against a hang.
        fixture
            .runtime
            .block_on(async { tokio::time::timeout(Duration::from_secs(60), flushed).await })
            .expect("flushed");
    }
}

fn next_fetch_offset(states: &FetchStates, index: i32) -> Option<i64> {
    let position = states.session.position((TOPIC, index));
    position.map(|position| position.fetch_offset)
}

/// Returns a response with the record at `offset`, and the high watermark before it.
fn response_at(offset: i64) -> PartitionData {
    let mut records = batch(offset as i32).to_vec();
    records[..8].copy_from_slice(&offset.to_be_bytes());
    PartitionData {
        records: Some(Records::Bytes(records.into())),
        high_watermark: offset,
        ..Default::default()
    }
}

/// Returns the response of a leader that has none of the follower's records.
fn diverging_response() -> PartitionData {
    PartitionData {
        diverging_epoch: EpochEndOffset {
            epoch: EPOCH,
            end_offset: 0,
            ..Default::default()
        },
        ..Default::default()
    }
}

#[test]
fn other_partitions_are_replicated_during_a_truncation_or_a_reset() {
    for (is_reset, end_offset) in [(false, 0), (true, 5)] {
        let [fixture, other] =
            [(); 2].map(|()| Fixture::new(LogConfig::default(), 2, &[BROKER, 2]));
        let _entered = fixture.runtime.enter();
        let mut states = fixture.copied();
        other.log.append_as_follower(&batch(0)).expect("appended");
        states.follow((TOPIC, 1), Arc::clone(&other.partition), EPOCH);

        let held = fixture.hold_syncs();
        if is_reset {
            states.reset((TOPIC, 0), Ok(5), Ok(9));
        } else {
            states.apply_response((TOPIC, 0), &diverging_response(), &mut FollowUps::default());
        }
        states.apply_response((TOPIC, 1), &response_at(1), &mut FollowUps::default());
        assert!(states.resume_due().is_some());
        assert_eq!(next_fetch_offset(&states, 0), None);
        assert_eq!(next_fetch_offset(&states, 1), Some(2));
        assert_eq!(fixture.log.log_end_offset(), 1);

        drop(held);
        fixture.finish_truncations(&mut states);
        assert_eq!(fixture.log.log_end_offset(), end_offset);
        assert_eq!(next_fetch_offset(&states, 0), Some(end_offset));
    }
}

#[test]
fn the_backoff_grows_until_a_fetch_succeeds() {
    let fixture = Fixture::new(LogConfig::default(), 2, &[BROKER, 2]);
    let _entered = fixture.runtime.enter();
    let mut states = fixture.copied();
    let rejection = PartitionData {
        error_code: ErrorCode::NotLeaderOrFollower.code(),
        ..Default::default()
    };

    for failures in 1..=3 {
        states.apply_response((TOPIC, 0), &rejection, &mut FollowUps::default());
        while states.resume_due().is_some() {
            std::thread::yield_now();
        }
        assert_eq!(states.failures((TOPIC, 0)), failures);
    }

    let no_records = PartitionData::default();
    states.apply_response((TOPIC, 0), &no_records, &mut FollowUps::default());
    assert_eq!(states.failures((TOPIC, 0)), 0);
}

#[test]
fn a_new_log_is_synced_beside_the_fetcher_and_fetched_again_only_if_its_records_are_large() {
    for (size_bytes, end_offset) in [(batch(0).len(), 1), (17 << 20, 0)] {
        let fixture = Fixture::with_topic_id(LogConfig::default(), 2, &[BROKER, 2], Some(TOPIC));
        let _entered = fixture.runtime.enter();
        let mut states = FetchStates::new(2, Arc::clone(&fixture.host), 1000);
        states.follow((TOPIC, 0), Arc::clone(&fixture.partition), EPOCH);

        let mut records = batch(0).to_vec();
        records.resize(size_bytes, 0);
        let data = PartitionData {
            records: Some(Records::Bytes(records.into())),
            ..Default::default()
        };

        let held = fixture.hold_syncs();
        states.apply_response((TOPIC, 0), &data, &mut FollowUps::default());
        assert_eq!(next_fetch_offset(&states, 0), None);
        assert!(fixture.log.has_unsynced_id());

        drop(held);
        fixture.finish_truncations(&mut states);
        assert!(!fixture.log.has_unsynced_id());
        assert_eq!(next_fetch_offset(&states, 0), Some(end_offset));
    }
}

#[test]
fn a_fetcher_rolls_only_the_first_log_of_a_burst_itself() {
    // Each batch fills a segment, except in the third log.
    let [first, queued, unrolled, later] = [100, 100, 1000, 100].map(|segment_bytes| {
        let config = LogConfig {
            segment_bytes,
            ..LogConfig::default()
        };
        Fixture::new(config, 2, &[BROKER, 2])
    });
    let _entered = queued.runtime.enter();
    let clock = Arc::new(ManualClock::new(0));
    let host = Arc::new(Host::new(BROKER, clock.clone(), 30_000));
    let mut states = FetchStates::new(2, host, 1000);

    let mut copy_second_record = |index: i32, fixture: &Fixture| {
        fixture.log.append_as_follower(&batch(0)).expect("appended");
        states.follow((TOPIC, index), Arc::clone(&fixture.partition), EPOCH);
        states.apply_response((TOPIC, index), &response_at(1), &mut FollowUps::default());
        next_fetch_offset(&states, index)
    };

    let held = queued.hold_syncs();
    assert_eq!(copy_second_record(0, &first), Some(2));
    assert_eq!(copy_second_record(1, &queued), None);
    assert_eq!(copy_second_record(2, &unrolled), Some(2));
    clock.advance(1000);
    assert_eq!(copy_second_record(3, &later), Some(2));
    assert_eq!(queued.log.log_end_offset(), 1);

    drop(held);
    queued.finish_truncations(&mut states);
    assert_eq!(next_fetch_offset(&states, 1), Some(2));
    assert_eq!(queued.log.segment_count(), 2);
    assert_eq!(queued.log.high_watermark(), 1);
}

#[test]
fn a_queued_append_is_fenced_by_a_new_leader_epoch() {
    let fixture = Fixture::with_topic_id(LogConfig::default(), 2, &[BROKER, 2], Some(TOPIC));
    let _entered = fixture.runtime.enter();
    let mut states = FetchStates::new(2, Arc::clone(&fixture.host), 1000);
    states.follow((TOPIC, 0), Arc::clone(&fixture.partition), EPOCH);
    let held = fixture.hold_syncs();
    states.apply_response((TOPIC, 0), &response_at(0), &mut FollowUps::default());

    let mut registration = fixture.partition.registration();
    Arc::make_mut(&mut registration).leader_epoch = EPOCH + 1;
    fixture.partition.update(&registration);
    states.follow((TOPIC, 0), Arc::clone(&fixture.partition), EPOCH + 1);

    drop(held);
    fixture.finish_truncations(&mut states);
    assert_eq!(fixture.log.log_end_offset(), 0);
    assert_eq!(next_fetch_offset(&states, 0), Some(0));
}

#[test]
fn a_partition_that_is_assigned_again_waits_for_its_truncation_which_a_new_epoch_fences() {
    for (leader_epoch, end_offset) in [(EPOCH, 0), (EPOCH + 1, 1)] {
        let fixture = Fixture::new(LogConfig::default(), 2, &[BROKER, 2]);
        let _entered = fixture.runtime.enter();
        let mut states = fixture.copied();
        let held = fixture.hold_syncs();
        states.apply_response((TOPIC, 0), &diverging_response(), &mut FollowUps::default());

        let mut registration = fixture.partition.registration();
        Arc::make_mut(&mut registration).leader_epoch = leader_epoch;
        fixture.partition.update(&registration);
        states.follow((TOPIC, 0), Arc::clone(&fixture.partition), leader_epoch);
        assert_eq!(next_fetch_offset(&states, 0), None);

        drop(held);
        fixture.finish_truncations(&mut states);
        assert_eq!(fixture.log.log_end_offset(), end_offset);
        assert_eq!(next_fetch_offset(&states, 0), Some(end_offset));
    }
}
