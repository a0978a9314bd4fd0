//! Tests of the shard with a log in memory. The tests control its commits and markers.

use std::sync::atomic::{AtomicBool, AtomicI16, AtomicI64, Ordering};

use parking_lot::Mutex;

use super::metadata::{NO_PRODUCER_EPOCH, NO_PRODUCER_ID};
use super::*;
use crate::runtime::{TransactionMarker, retry_delay_ms};

/// A fake broker that records the shard's calls.
pub(super) struct TestEnvironment {
    next_producer_id: AtomicI64,
    pub(super) is_out_of_ids: AtomicBool,
    version: AtomicI16,
    markers: Mutex<Vec<TransactionMarkers>>,
}

impl Environment for TestEnvironment {
    fn next_producer_id(&self) -> Result<i64, ErrorCode> {
        if self.is_out_of_ids.load(Ordering::Relaxed) {
            return Err(ErrorCode::CoordinatorLoadInProgress);
        }
        Ok(self.next_producer_id.fetch_add(1, Ordering::Relaxed))
    }

    fn transaction_version(&self) -> i16 {
        self.version.load(Ordering::Relaxed)
    }

    fn write_markers(&self, markers: TransactionMarkers) {
        self.markers.lock().push(markers);
    }
}

/// The result of appending an operation's records.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum AppendResult {
    Committed,
    /// In the log but not committed until [`Harness::release`].
    Held,
    Refused(ErrorCode),
}

pub(super) struct Harness {
    pub(super) config: TransactionCoordinatorConfig,
    pub(super) environment: Arc<TestEnvironment>,
    pub(super) shard: TransactionShard,
    pub(super) now: Now,
    pub(super) leader_epoch: i32,
    pub(super) log: Vec<(Bytes, Option<Bytes>)>,
    /// Records below this offset are committed.
    pub(super) committed: usize,
    /// The steps that wait for a commit, while commits are held back.
    pub(super) held: Option<Vec<AfterCommit>>,
    pub(super) refuse: Option<ErrorCode>,
    /// The log may have lost records that followed those below this offset.
    loss_offset: i64,
    has_crashed: bool,
}

impl Harness {
    pub(super) fn new(version: i16) -> Harness {
        Harness::with_config(TransactionCoordinatorConfig::default(), version)
    }

    pub(super) fn with_config(config: TransactionCoordinatorConfig, version: i16) -> Harness {
        let environment = Arc::new(TestEnvironment {
            next_producer_id: AtomicI64::new(100),
            is_out_of_ids: AtomicBool::new(false),
            version: AtomicI16::new(version),
            markers: Mutex::default(),
        });

        let mut harness = Harness {
            shard: TransactionShard::new(config.clone(), Arc::clone(&environment) as _),
            config,
            environment,
            now: Now {
                wall_ms: 1_000_000,
                monotonic_ms: 0,
            },
            leader_epoch: 0,
            log: Vec::new(),
            committed: 0,
            held: None,
            refuse: None,
            loss_offset: 0,
            has_crashed: false,
        };
        harness.restart();
        harness
    }

    /// Simulates a failover by reloading the shard from the log.
    pub(super) fn restart(&mut self) {
        self.leader_epoch += 1;
        self.held = None;
        self.refuse = None;
        self.committed = self.log.len();
        self.shard = self.loaded();
        let effects = self.shard.on_loaded(self.now);
        self.apply(effects);
    }

    /// Bumps the leader epoch without changing the leader.
    pub(super) fn continue_in_next_epoch(&mut self) {
        self.leader_epoch += 1;
        self.shard.continue_in_epoch(self.leader_epoch);
    }

    pub(super) fn loaded(&self) -> TransactionShard {
        let mut shard =
            TransactionShard::new(self.config.clone(), Arc::clone(&self.environment) as _);
        shard.begin_epoch(self.leader_epoch);
        shard.suspect_loss(self.loss_offset);
        if self.has_crashed {
            shard.note_crash();
        }
        for (offset, (key, value)) in self.log.iter().cloned().enumerate() {
            shard.load(LogEntry::Record {
                offset: offset as i64,
                producer_id: None,
                key,
                value,
            });
        }
        shard
    }

    pub(super) fn apply(&mut self, effects: Effects) -> AppendResult {
        if !effects.records.is_empty() {
            if let Some(error) = self.refuse {
                if let Some(after) = effects.after_commit {
                    let effects = self.shard.committed(after, Err(error), self.now);
                    self.apply(effects);
                }
                return AppendResult::Refused(error);
            }
            assert!(effects.replay, "every record of a transaction is state");
        }

        for record in effects.records {
            self.log
                .push(record.encode().expect("a record that can be written"));
            self.shard.replay(self.log.len() as i64 - 1, record);
        }

        match (&mut self.held, effects.after_commit) {
            (Some(held), after) => {
                held.extend(after);
                AppendResult::Held
            }
            (None, after) => {
                self.committed = self.log.len();
                if let Some(after) = after {
                    let effects = self.shard.committed(after, Ok(()), self.now);
                    self.apply(effects);
                }
                AppendResult::Committed
            }
        }
    }

    /// Completes the delayed commits. With an error, their outcome is unknown.
    pub(super) fn release(&mut self, result: Result<(), ErrorCode>) {
        let held = self.held.take().unwrap_or_default();
        if result.is_ok() {
            self.committed = self.log.len();
        }
        for after in held {
            let effects = self.shard.committed(after, result, self.now);
            self.apply(effects);
        }
    }

    pub(super) fn advance(&mut self, ms: u64) {
        let end = self.now.monotonic_ms + ms;
        while let Some(deadline) = self
            .shard
            .next_deadline()
            .filter(|deadline| *deadline <= end)
        {
            self.pass(deadline.saturating_sub(self.now.monotonic_ms));
            if let Some(effects) = self.shard.poll(self.now) {
                self.apply(effects);
            }
        }
        self.pass(end - self.now.monotonic_ms);
    }

    fn pass(&mut self, ms: u64) {
        self.now = Now {
            wall_ms: self.now.wall_ms + ms as i64,
            monotonic_ms: self.now.monotonic_ms + ms,
        };
    }

    pub(super) fn take_markers(&self) -> Vec<TransactionMarkers> {
        std::mem::take(&mut *self.environment.markers.lock())
    }

    /// Reports the same result for every partition of these markers.
    pub(super) fn report(&mut self, markers: &TransactionMarkers, error: ErrorCode) {
        let results = markers
            .partitions
            .iter()
            .map(|partition| (partition.clone(), error))
            .collect();
        let report = MarkersWritten {
            transactional_id: markers.transactional_id.clone(),
            marker: markers.marker,
            results,
        };
        let effects = self.shard.markers_written(self.now, &report);
        self.apply(effects);
    }

    fn finish_markers(&mut self) {
        for markers in self.take_markers() {
            self.report(&markers, ErrorCode::None);
        }
    }

    fn init(
        &mut self,
        expected: Option<ProducerIdAndEpoch>,
    ) -> Result<ProducerIdAndEpoch, ErrorCode> {
        let request = InitProducerId {
            transactional_id: "id".to_owned(),
            timeout_ms: 60_000,
            enable_two_phase_commit: false,
            keep_prepared_transaction: false,
            expected,
        };
        let (answer, effects) = self.shard.init_producer_id(self.now, &request)?;
        self.apply(effects);
        answer
    }

    fn add(
        &mut self,
        producer: ProducerIdAndEpoch,
        names: &[&str],
        version: i16,
    ) -> Result<(), ErrorCode> {
        let ((), effects) =
            self.shard
                .add_partitions(self.now, "id", producer, &partitions(names), version)?;
        self.apply(effects);
        Ok(())
    }

    fn end(
        &mut self,
        producer: ProducerIdAndEpoch,
        commit: bool,
        version: i16,
    ) -> Result<ProducerIdAndEpoch, ErrorCode> {
        let request = EndTransaction {
            transactional_id: "id".to_owned(),
            producer,
            commit,
            client_version: version,
        };
        let (answer, effects) = self.shard.end_transaction(self.now, &request)?;
        self.apply(effects);
        Ok(answer)
    }

    fn metadata(&self) -> &TransactionMetadata {
        self.shard.transaction("id").expect("the id is known")
    }

    fn state(&self) -> TransactionState {
        self.metadata().state
    }

    /// Modifies the metadata directly, to set up states that are slow to reach.
    fn set(&mut self, change: impl FnOnce(&mut TransactionMetadata)) {
        let mut metadata = self.metadata().clone();
        change(&mut metadata);
        let record = TransactionRecord {
            transactional_id: "id".to_owned(),
            metadata: Some(metadata),
            value_version: 1,
        };
        self.apply(Effects {
            records: vec![record],
            replay: true,
            ..Effects::default()
        });
    }
}

fn partitions(names: &[&str]) -> BTreeSet<TopicPartition> {
    names
        .iter()
        .map(|name| TopicPartition::new(*name, 0))
        .collect()
}

fn identity(producer_id: i64, producer_epoch: i16) -> ProducerIdAndEpoch {
    ProducerIdAndEpoch {
        producer_id,
        producer_epoch,
    }
}

#[test]
fn transaction_goes_from_empty_to_complete() {
    let mut harness = Harness::new(1);
    let producer = harness.init(None).expect("an identity");
    assert_eq!(producer, identity(100, 0));
    harness.add(producer, &["a", "b"], 0).expect("added");
    assert_eq!(harness.state(), TransactionState::Ongoing);
    assert_eq!(harness.end(producer, true, 0), Ok(ProducerIdAndEpoch::NONE));
    assert_eq!(harness.state(), TransactionState::PrepareCommit);

    let markers = harness.take_markers();
    assert_eq!(markers.len(), 1);
    assert_eq!(markers[0].partitions, partitions(&["a", "b"]));
    let marker = markers[0].marker;
    assert!(
        marker.commit
            && (
                marker.producer_id,
                marker.producer_epoch,
                marker.coordinator_epoch
            ) == (100, 0, 1)
    );

    harness.report(&markers[0], ErrorCode::None);
    assert_eq!(harness.state(), TransactionState::CompleteCommit);
    assert_eq!(
        harness.end(producer, true, 0),
        Ok(ProducerIdAndEpoch::NONE),
        "asked again"
    );
    assert_eq!(
        harness.end(producer, false, 0),
        Err(ErrorCode::InvalidTxnState)
    );

    harness
        .add(producer, &["c"], 0)
        .expect("the next transaction");
    assert_eq!(harness.metadata().partitions, partitions(&["c"]));
}

#[test]
fn with_epoch_bumps_each_transaction_has_its_own_epoch() {
    let mut harness = Harness::new(2);
    let producer = harness.init(None).expect("an identity");
    harness.add(producer, &["a"], 2).expect("added");
    let next = harness.end(producer, true, 2).expect("decided");
    assert_eq!(next, identity(100, 1));
    assert_eq!(
        harness.end(producer, true, 2),
        Err(ErrorCode::ConcurrentTransactions),
        "asked again too early"
    );

    let markers = harness.take_markers();
    assert_eq!(
        (
            markers[0].marker.producer_epoch,
            markers[0].marker.transaction_version
        ),
        (1, 2)
    );

    harness.report(&markers[0], ErrorCode::None);
    assert_eq!(harness.end(producer, true, 2), Ok(next), "asked again");
    assert_eq!(
        harness.end(producer, false, 2),
        Err(ErrorCode::InvalidTxnState)
    );
    assert_eq!(
        harness.add(producer, &["a"], 2),
        Err(ErrorCode::ProducerFenced)
    );
    harness.add(next, &["a"], 2).expect("the next transaction");
}

#[test]
fn end_txn_without_open_transaction_matches_kafka() {
    // For each state, the result of EndTxn with the previous and with the current epoch.
    let fenced = Err(ErrorCode::ProducerFenced);
    let wrong = Err(ErrorCode::InvalidTxnState);

    let after = |harness: &mut Harness, state: &str| {
        let producer = harness.init(None).expect("an identity");
        if state == "Empty" {
            return harness.init(None).expect("another epoch");
        }
        harness.add(producer, &["a"], 2).expect("added");
        let next = harness
            .end(producer, state == "CompleteCommit", 2)
            .expect("decided");
        harness.finish_markers();
        next
    };

    for (state, commit, again, current) in [
        ("Empty", false, fenced, None),
        ("Empty", true, fenced, Some(wrong)),
        ("CompleteAbort", false, Ok(0), None),
        ("CompleteAbort", true, wrong, Some(wrong)),
        ("CompleteCommit", false, wrong, None),
        ("CompleteCommit", true, Ok(0), Some(wrong)),
    ] {
        let mut harness = Harness::new(2);
        let now = after(&mut harness, state);
        let before = identity(now.producer_id, now.producer_epoch - 1);
        assert_eq!(
            harness.end(before, commit, 2),
            again.map(|_: i32| now),
            "{state}, commit {commit}, asked again"
        );

        let answer = harness.end(now, commit, 2);
        match current {
            Some(expected) => assert_eq!(answer, expected.map(|_| now), "{state}, commit {commit}"),
            None => {
                assert_eq!(
                    answer,
                    Ok(identity(now.producer_id, now.producer_epoch + 1)),
                    "{state}, commit {commit}"
                );
                assert_eq!(
                    harness.state(),
                    TransactionState::CompleteAbort,
                    "without partitions it is complete at once"
                );
            }
        }
    }
}

#[test]
fn a_new_producer_aborts_the_open_transaction_and_fences_the_one_before() {
    for version in [1, 2] {
        let mut harness = Harness::new(version);
        let producer = harness.init(None).expect("an identity");
        harness.add(producer, &["a"], version).expect("added");
        assert_eq!(harness.init(None), Err(ErrorCode::ConcurrentTransactions));
        assert_eq!(harness.state(), TransactionState::PrepareAbort);
        assert_eq!(
            harness.init(None),
            Err(ErrorCode::ConcurrentTransactions),
            "until the markers are written"
        );

        let markers = harness.take_markers();
        assert!(!markers[0].marker.commit);
        assert_eq!(
            markers[0].marker.producer_epoch, 1,
            "above that of the data"
        );

        harness.report(&markers[0], ErrorCode::None);
        assert_eq!(harness.init(None), Ok(identity(100, 2)));
        assert_eq!(
            harness.add(producer, &["a"], version),
            Err(ErrorCode::ProducerFenced)
        );
        assert_eq!(
            harness.end(producer, true, version),
            Err(ErrorCode::ProducerFenced)
        );
    }
}

#[test]
fn init_with_current_id_and_epoch_bumps_the_epoch() {
    let mut harness = Harness::new(2);
    let first = harness.init(None).expect("an identity");
    let second = harness.init(Some(first)).expect("the next epoch");
    assert_eq!(second, identity(100, 1));
    assert_eq!(harness.init(Some(first)), Ok(second), "asked again");
    let other = harness.init(None).expect("another producer");
    assert_eq!(harness.init(Some(second)), Err(ErrorCode::ProducerFenced));
    assert_eq!(
        harness.init(Some(identity(99, 0))),
        Err(ErrorCode::ProducerFenced)
    );
    assert_eq!(harness.init(Some(other)), Ok(identity(100, 3)));
    let mut harness = Harness::new(2);
    assert_eq!(
        harness.init(Some(identity(7, 5))),
        Ok(identity(100, 0)),
        "its id was forgotten"
    );
}

#[test]
fn epoch_exhaustion_allocates_a_new_producer_id() {
    let mut harness = Harness::new(2);
    harness.init(None).expect("an identity");
    harness.set(|metadata| metadata.producer_epoch = i16::MAX - 1);
    let last = identity(100, i16::MAX - 1);
    let next = harness.init(Some(last)).expect("a new producer id");
    assert_eq!(next, identity(101, 0));
    assert_eq!(
        harness.init(Some(last)),
        Ok(identity(101, 0)),
        "asked again"
    );

    // Epoch exhaustion also rotates the producer id on EndTxn.
    harness.set(|metadata| metadata.producer_epoch = i16::MAX - 1);
    let last = identity(101, i16::MAX - 1);
    harness.add(last, &["a"], 2).expect("added");
    let next = harness.end(last, true, 2).expect("decided");
    assert_eq!(next, identity(102, 0));

    let markers = harness.take_markers();
    assert_eq!(
        (
            markers[0].marker.producer_id,
            markers[0].marker.producer_epoch
        ),
        (101, i16::MAX)
    );

    harness.report(&markers[0], ErrorCode::None);
    assert_eq!(harness.end(last, true, 2), Ok(next), "asked again");
    harness.add(next, &["a"], 2).expect("added");

    // If no new producer id is available, the state is unchanged.
    harness.set(|metadata| metadata.producer_epoch = i16::MAX - 1);
    harness
        .environment
        .is_out_of_ids
        .store(true, Ordering::Relaxed);
    assert_eq!(
        harness.end(identity(102, i16::MAX - 1), true, 2),
        Err(ErrorCode::CoordinatorLoadInProgress)
    );
    assert_eq!(harness.state(), TransactionState::Ongoing);
}

#[test]
fn only_the_current_producer_adds_partitions() {
    let mut harness = Harness::new(1);
    let producer = harness.init(None).expect("an identity");
    assert_eq!(
        harness.add(identity(5, 0), &["a"], 0),
        Err(ErrorCode::InvalidProducerIdMapping)
    );
    assert_eq!(
        harness.add(identity(100, 1), &["a"], 0),
        Err(ErrorCode::ProducerFenced)
    );

    let unknown =
        harness
            .shard
            .add_partitions(harness.now, "other", producer, &partitions(&["a"]), 0);
    assert_eq!(unknown.err(), Some(ErrorCode::InvalidProducerIdMapping));
    assert_eq!(
        harness
            .shard
            .add_partitions(harness.now, "", producer, &partitions(&["a"]), 0)
            .err(),
        Some(ErrorCode::InvalidRequest)
    );

    harness.add(producer, &["a"], 0).expect("added");
    let records = harness.log.len();
    harness.add(producer, &["a"], 0).expect("there already");
    assert_eq!(harness.log.len(), records);
}

#[test]
fn a_partitions_leader_is_told_whether_it_is_in_the_transaction() {
    let mut harness = Harness::new(1);
    let producer = harness.init(None).expect("an identity");
    harness.add(producer, &["a"], 0).expect("added");
    let errors = |harness: &Harness, producer| {
        harness
            .shard
            .verify_partitions("id", producer, &partitions(&["a", "b"]))
            .into_iter()
            .map(|(_, error)| error)
    };
    assert!(errors(&harness, producer).eq([ErrorCode::None, ErrorCode::TransactionAbortable]));
    assert!(errors(&harness, identity(100, 1)).eq([ErrorCode::ProducerFenced; 2]));
    assert!(errors(&harness, identity(1, 0)).eq([ErrorCode::InvalidProducerIdMapping; 2]));
    harness.end(producer, true, 0).expect("decided");
    assert!(errors(&harness, producer).eq([ErrorCode::ConcurrentTransactions; 2]));
}

#[test]
fn a_transaction_that_is_open_too_long_is_aborted() {
    for version in [1, 2] {
        let mut harness = Harness::new(version);
        let producer = harness.init(None).expect("an identity");
        harness.add(producer, &["a"], version).expect("added");
        harness.advance(60_000);
        assert_eq!(harness.state(), TransactionState::Ongoing);
        harness.advance(10_000);
        assert_eq!(harness.state(), TransactionState::PrepareAbort);
        harness.finish_markers();
        assert_eq!(harness.state(), TransactionState::CompleteAbort);
        let expected = if version == 2 {
            Err(ErrorCode::InvalidTxnState)
        } else {
            Err(ErrorCode::ProducerFenced)
        };
        assert_eq!(harness.end(producer, true, version), expected);
    }
}

#[test]
fn a_full_sweep_that_cannot_be_appended_is_not_repeated_at_once() {
    const IDS: usize = 2 * IDS_PER_SWEEP + 1;
    let config = TransactionCoordinatorConfig {
        transactional_id_expiration_ms: 60_000,
        remove_expired_interval_ms: 70_000,
        ..TransactionCoordinatorConfig::default()
    };

    // Open transactions time out, and the other ids expire.
    for is_open in [true, false] {
        let mut harness = Harness::with_config(config.clone(), 2);
        let producer = harness.init(None).expect("an identity");
        if is_open {
            harness.add(producer, &["a"], 2).expect("added");
        }
        let metadata = harness.metadata().clone();
        let copy = |number| {
            harness
                .shard
                .record(&format!("id-{number}"), Some(metadata.clone()))
        };
        let records = (1..IDS).map(copy).collect();
        harness.apply(Effects::replaying(records));
        let unchanged = |harness: &Harness| {
            let all = harness.shard.transactions.values();
            all.filter(|other| other.state == metadata.state).count()
        };

        harness.refuse = Some(ErrorCode::NotEnoughReplicas);
        harness.advance(60_000);
        harness.pass(20_000);
        for _ in 0..2 {
            if let Some(effects) = harness.shard.poll(harness.now) {
                harness.apply(effects);
            }
        }
        assert!(harness.shard.next_deadline() > Some(harness.now.monotonic_ms));
        assert_eq!(unchanged(&harness), IDS);

        harness.refuse = None;
        harness.advance(10_000);
        assert_eq!(unchanged(&harness), 0);
    }
}

#[test]
fn wall_clock_jumps_do_not_affect_transaction_timeouts() {
    const HOURS: i64 = 6 * 60 * 60 * 1000;

    for (jump_ms, before_ms) in [(HOURS, 0), (HOURS, 15_000), (-HOURS, 0), (-HOURS, 15_000)] {
        let mut harness = Harness::new(2);
        let producer = harness.init(None).expect("an identity");
        harness.add(producer, &["a"], 2).expect("added");
        harness.advance(before_ms);
        harness.now.wall_ms += jump_ms;

        // If the clock jumps before the first check, only the time since then counts.
        harness.advance(49_000 - before_ms);
        assert_eq!(
            harness.state(),
            TransactionState::Ongoing,
            "{jump_ms} after {before_ms}"
        );

        harness.advance(32_000);
        assert_ne!(
            harness.state(),
            TransactionState::Ongoing,
            "{jump_ms} after {before_ms}"
        );
    }
}

#[test]
fn a_two_phase_commit_does_not_time_out() {
    let mut harness = Harness::with_config(
        TransactionCoordinatorConfig {
            two_phase_commit_enable: true,
            ..Default::default()
        },
        2,
    );

    let mut request = InitProducerId {
        transactional_id: "id".to_owned(),
        timeout_ms: 0,
        enable_two_phase_commit: true,
        keep_prepared_transaction: false,
        expected: None,
    };
    assert_eq!(validate_init_producer_id(&harness.config, &request), Ok(()));

    let (answer, effects) = harness
        .shard
        .init_producer_id(harness.now, &request)
        .expect("no error");
    harness.apply(effects);
    harness
        .add(answer.expect("an identity"), &["a"], 2)
        .expect("added");
    harness.advance(i32::MAX as u64 + 20_000);
    assert_eq!(harness.state(), TransactionState::Ongoing);

    let default = TransactionCoordinatorConfig::default();
    assert_eq!(
        validate_init_producer_id(&default, &request),
        Err(ErrorCode::TransactionalIdAuthorizationFailed)
    );

    request.enable_two_phase_commit = false;
    assert_eq!(
        validate_init_producer_id(&default, &request),
        Err(ErrorCode::InvalidTransactionTimeout)
    );

    request.timeout_ms = default.max_timeout_ms + 1;
    assert_eq!(
        validate_init_producer_id(&default, &request),
        Err(ErrorCode::InvalidTransactionTimeout)
    );

    request.keep_prepared_transaction = true;
    assert_eq!(
        validate_init_producer_id(&default, &request),
        Err(ErrorCode::UnsupportedVersion)
    );
}

#[test]
fn new_coordinator_completes_prepared_transactions() {
    let mut harness = Harness::new(2);
    let producer = harness.init(None).expect("an identity");
    harness.add(producer, &["a", "b"], 2).expect("added");
    harness.end(producer, true, 2).expect("decided");
    let late = harness.take_markers();
    harness.restart();
    let markers = harness.take_markers();
    assert_eq!(markers[0].partitions, partitions(&["a", "b"]));
    assert_eq!(markers[0].marker.coordinator_epoch, 2);
    harness.report(&late[0], ErrorCode::None);
    assert_eq!(
        harness.state(),
        TransactionState::PrepareCommit,
        "what the one before hears is not for this one"
    );
    harness.report(&markers[0], ErrorCode::None);
    assert_eq!(harness.state(), TransactionState::CompleteCommit);
}

#[test]
fn markers_are_resent_in_a_new_coordinator_epoch() {
    let mut harness = Harness::new(2);
    let producer = harness.init(None).expect("an identity");
    harness.add(producer, &["a"], 2).expect("added");
    harness.end(producer, true, 2).expect("decided");
    let before = harness.take_markers();
    harness.continue_in_next_epoch();

    let after = harness.take_markers();
    assert_eq!(
        after[0].marker,
        TransactionMarker {
            coordinator_epoch: harness.leader_epoch,
            ..before[0].marker
        }
    );

    harness.report(&before[0], ErrorCode::None);
    assert_eq!(
        harness.state(),
        TransactionState::PrepareCommit,
        "the report is of another epoch"
    );

    harness.report(&after[0], ErrorCode::NotLeaderOrFollower);
    harness.continue_in_next_epoch();
    assert_eq!(
        harness.take_markers(),
        [],
        "they are requested when their timer expires"
    );

    harness.advance(1_000);
    harness.finish_markers();
    assert_eq!(harness.state(), TransactionState::CompleteCommit);
}

#[test]
fn markers_wait_for_the_decision_to_be_committed() {
    let mut harness = Harness::new(2);
    let producer = harness.init(None).expect("an identity");
    harness.add(producer, &["a"], 2).expect("added");
    harness.held = Some(Vec::new());
    harness.end(producer, true, 2).expect("decided");
    assert_eq!(harness.take_markers(), []);
    // The Prepare record's commit times out, so the record is rewritten.
    harness.release(Err(ErrorCode::RequestTimedOut));
    assert_eq!(harness.take_markers(), []);
    let records = harness.log.len();
    harness.advance(retry_delay_ms(0));
    assert_eq!(harness.log.len(), records + 1);
    assert_eq!(harness.take_markers().len(), 1);
}

#[test]
fn markers_are_retried_only_for_failed_partitions() {
    let mut harness = Harness::new(1);
    let producer = harness.init(None).expect("an identity");
    harness.add(producer, &["a", "b", "c"], 0).expect("added");
    harness.end(producer, false, 0).expect("decided");
    let markers = harness.take_markers().remove(0);
    let results = ["a", "b", "c"]
        .map(|name| TopicPartition::new(name, 0))
        .into_iter();
    let results = results
        .zip([
            ErrorCode::None,
            ErrorCode::NotLeaderOrFollower,
            ErrorCode::UnknownTopicOrPartition,
        ])
        .collect();

    let report = MarkersWritten {
        transactional_id: "id".to_owned(),
        marker: markers.marker,
        results,
    };
    let effects = harness.shard.markers_written(harness.now, &report);
    harness.apply(effects);

    let described = harness.shard.describe_transaction("id");
    assert_eq!(
        described
            .topics
            .iter()
            .map(|topic| topic.topic.as_str())
            .collect::<Vec<_>>(),
        ["b", "c"]
    );

    harness.advance(retry_delay_ms(0));
    let again = harness.take_markers().remove(0);
    assert_eq!(again.partitions, partitions(&["b", "c"]));
    harness.refuse = Some(ErrorCode::NotEnoughReplicas);
    harness.report(&again, ErrorCode::None);
    assert_eq!(
        harness.state(),
        TransactionState::PrepareAbort,
        "its completion could not be written"
    );

    harness.refuse = None;
    harness.advance(retry_delay_ms(1));
    assert_eq!(harness.state(), TransactionState::CompleteAbort);
}

#[test]
fn a_coordinator_that_is_fenced_sends_no_more_markers() {
    let mut harness = Harness::new(1);
    let producer = harness.init(None).expect("an identity");
    harness.add(producer, &["a"], 0).expect("added");
    harness.end(producer, true, 0).expect("decided");
    let markers = harness.take_markers().remove(0);
    harness.report(&markers, ErrorCode::TransactionCoordinatorFenced);
    harness.advance(10_000);
    assert_eq!(
        (harness.take_markers(), harness.state()),
        (vec![], TransactionState::PrepareCommit)
    );
}

#[test]
fn transactional_ids_that_nobody_uses_are_forgotten() {
    let mut harness = Harness::new(2);
    let producer = harness.init(None).expect("an identity");
    let week_ms = 7 * 24 * 3_600_000;
    harness.add(producer, &["a"], 2).expect("added");
    harness.set(|metadata| metadata.timeout_ms = i32::MAX);
    harness.advance(week_ms + 3_600_000);
    assert_eq!(
        harness.state(),
        TransactionState::Ongoing,
        "an open transaction is in use"
    );

    harness.end(producer, true, 2).expect("decided");
    harness.finish_markers();
    harness.advance(week_ms - 3_600_000);
    assert!(harness.shard.transaction("id").is_some());

    harness.advance(2 * 3_600_000);
    assert!(harness.shard.transaction("id").is_none());
    assert!(
        harness.loaded().transaction("id").is_none(),
        "a tombstone says so"
    );
    assert_eq!(
        harness.end(producer, true, 2),
        Err(ErrorCode::InvalidProducerIdMapping)
    );
}

#[test]
fn list_transactions_applies_filters() {
    let mut harness = Harness::new(2);
    let producer = harness.init(None).expect("an identity");
    harness.add(producer, &["b", "a"], 2).expect("added");
    harness.advance(5_000);
    let listed = |filter: TransactionFilter| {
        harness
            .shard
            .list_transactions(&filter, harness.now.wall_ms)
            .len()
    };
    let all = || TransactionFilter {
        duration_ms: -1,
        ..TransactionFilter::default()
    };
    assert_eq!(listed(all()), 1);
    assert_eq!(
        listed(TransactionFilter {
            producer_ids: [1].into(),
            ..all()
        }),
        0
    );
    assert_eq!(
        listed(TransactionFilter {
            states: Some([TransactionState::Ongoing].into()),
            ..all()
        }),
        1
    );

    assert_eq!(
        listed(TransactionFilter {
            states: Some([TransactionState::Empty].into()),
            ..all()
        }),
        0
    );
    assert_eq!(
        listed(TransactionFilter {
            duration_ms: 4_999,
            ..all()
        }),
        1
    );
    assert_eq!(
        listed(TransactionFilter {
            duration_ms: 5_000,
            ..all()
        }),
        0
    );

    let described = harness.shard.describe_transaction("id");
    assert_eq!(
        (described.transaction_state.as_str(), described.producer_id),
        ("Ongoing", 100)
    );
    assert_eq!(described.topics.len(), 2);

    let unknown = harness.shard.describe_transaction("other");
    assert_eq!(
        unknown.error_code,
        ErrorCode::TransactionalIdNotFound.code()
    );
    assert_eq!((unknown.producer_id, unknown.producer_epoch), (0, 0));
    assert_eq!((NO_PRODUCER_ID, NO_PRODUCER_EPOCH), (-1, -1));
}

#[test]
fn a_marker_that_a_later_epoch_has_fenced_completes_the_transaction() {
    let mut harness = Harness::new(1);
    let producer = harness.init(None).expect("an identity");
    harness.add(producer, &["a"], 0).expect("added");
    harness.end(producer, false, 0).expect("decided");
    let markers = harness.take_markers().remove(0);

    harness.report(&markers, ErrorCode::InvalidProducerEpoch);
    assert_eq!(harness.state(), TransactionState::CompleteAbort);
    assert_eq!(
        harness.add(producer, &["a"], 0),
        Err(ErrorCode::ProducerFenced)
    );

    let next = harness.init(None).expect("an identity");
    assert_ne!(next.producer_id, producer.producer_id);
    harness.add(next, &["a"], 0).expect("added");
}

#[test]
fn after_a_crash_the_producer_id_is_replaced_once_and_the_request_can_be_retried() {
    for version in [1, 2] {
        let mut harness = Harness::new(version);
        let old = harness.init(None).expect("an identity");
        harness.has_crashed = true;
        harness.restart();

        let new = harness.init(Some(old)).expect("an identity");
        assert_ne!(new.producer_id, old.producer_id);
        assert_eq!(new.producer_epoch, old.producer_epoch + 1);
        for _ in 0..2 {
            assert_eq!(harness.init(Some(old)), Ok(new));
        }

        let forgotten = ProducerIdAndEpoch {
            producer_epoch: new.producer_epoch,
            ..old
        };
        for zombie in [old, forgotten] {
            assert_eq!(
                harness.add(zombie, &["a"], version),
                Err(ErrorCode::ProducerFenced)
            );
            assert_eq!(
                harness.end(zombie, false, version),
                Err(ErrorCode::ProducerFenced)
            );
        }
        assert_eq!(
            harness.init(Some(forgotten)),
            Err(ErrorCode::ProducerFenced)
        );
        assert_eq!(
            harness.init(None).map(|next| next.producer_id),
            Ok(new.producer_id)
        );
    }
}

#[test]
fn a_possible_loss_fences_every_producer_also_for_later_coordinators() {
    for (version, is_open) in [(1, false), (1, true), (2, false), (2, true)] {
        let mut harness = Harness::new(version);
        let old = harness.init(None).expect("an identity");
        if is_open {
            harness.add(old, &["a"], version).expect("added");
        }
        let assert_is_fenced = |harness: &mut Harness| {
            // The producer may be in an epoch that the log has lost.
            for producer_epoch in old.producer_epoch..old.producer_epoch + 4 {
                let survivor = ProducerIdAndEpoch {
                    producer_epoch,
                    ..old
                };
                assert!(harness.add(survivor, &["b"], version).is_err());
                assert!(harness.end(survivor, true, version).is_err());
            }
        };

        harness.loss_offset = harness.log.len() as i64;
        harness
            .environment
            .is_out_of_ids
            .store(true, Ordering::Relaxed);
        harness.restart();
        assert_is_fenced(&mut harness);

        harness.advance(1);
        if is_open {
            harness.finish_markers();
            assert_eq!(harness.state(), TransactionState::CompleteAbort);
        }
        harness
            .environment
            .is_out_of_ids
            .store(false, Ordering::Relaxed);
        harness.advance(2 * SWEEP_BACKOFF_MS as u64);
        assert_eq!(harness.shard.fenced_ids().count(), 0);
        assert_is_fenced(&mut harness);

        // A replica that has seen the loss fences nobody who came after it.
        let new = harness.init(None).expect("an identity");
        harness.restart();
        assert_is_fenced(&mut harness);
        harness.add(new, &["a"], version).expect("added");
        harness.end(new, true, version).expect("decided");
    }
}

#[test]
fn only_the_commit_of_a_transaction_that_was_open_during_an_election_is_checked() {
    let mut harness = Harness::new(1);
    let producer = harness.init(None).expect("an identity");
    let is_checked = |harness: &Harness, commit| {
        let request = EndTransaction {
            transactional_id: "id".to_owned(),
            producer,
            commit,
            client_version: 0,
        };
        harness.shard.loss_check(harness.now, &request).is_some()
    };

    harness.add(producer, &["a"], 0).expect("added");
    harness.shard.suspect_partitions(|name| name.topic == "b");
    assert!(!is_checked(&harness, true));
    harness.shard.suspect_partitions(|name| name.topic == "a");
    assert!(is_checked(&harness, true) && !is_checked(&harness, false));
    harness.restart();
    assert!(is_checked(&harness, true));

    harness.end(producer, true, 0).expect("decided");
    harness.finish_markers();
    harness.add(producer, &["a"], 0).expect("added");
    assert!(!is_checked(&harness, true));
}

#[test]
fn refused_markers_back_off_until_the_partitions_change() {
    let mut harness = Harness::new(2);
    let producer = harness.init(None).expect("an identity");
    harness.add(producer, &["a"], 2).expect("added");
    harness.end(producer, true, 2).expect("decided");

    let mut attempts = 0;
    for _ in 0..600 {
        for markers in harness.take_markers() {
            harness.report(&markers, ErrorCode::NotEnoughReplicas);
            attempts += 1;
        }
        harness.advance(100);
    }
    assert_eq!(attempts, 17, "in a minute");

    harness.shard.end_backoffs(harness.now);
    harness.advance(100);
    harness.finish_markers();
    assert_eq!(harness.state(), TransactionState::CompleteCommit);
}
