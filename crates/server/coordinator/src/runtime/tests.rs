//! Tests of the runtime with a log in memory. The tests control its appends, commits and loads.

mod overdue_commits;

use ottla_wire::common::clock::SystemClock;
use ottla_wire::common::random::Random;
use ottla_wire::protocol::messages::join_group_request::JoinGroupRequestProtocol;
use ottla_wire::protocol::messages::offset_commit_request::{
    OffsetCommitRequestPartition, OffsetCommitRequestTopic,
};
use ottla_wire::protocol::messages::{
    ConsumerGroupMetadataKey, ConsumerGroupMetadataValue, JoinGroupRequest, OffsetCommitRequest,
};
use parking_lot::Mutex;
use tokio::sync::watch;

use super::*;
use crate::group::config::GroupCoordinatorConfig;
use crate::group::records::GroupRecord;
use crate::group::{ClientContext, GroupShard, GroupType, ParkedResponse};

/// The default `max.message.bytes`.
const MAX_MESSAGE_BYTES: usize = 1 << 20;

type Batches = Vec<Vec<(Bytes, Option<Bytes>)>>;

struct MemoryLog {
    batches: Mutex<Batches>,
    refuse: Mutex<Option<ErrorCode>>,
    /// Offsets below this are committed.
    committed: watch::Sender<i64>,
    /// Set to simulate losing leadership to another broker.
    deposed: watch::Sender<bool>,
    /// Appends are blocked while this is false.
    appends_open: watch::Sender<bool>,
    /// Loading is blocked until a message arrives here.
    load_open: Mutex<std::sync::mpsc::Receiver<()>>,
    /// The number of lookups for which the log is reported as missing.
    missing_for: AtomicU8,
}

impl MemoryLog {
    fn batches(&self) -> Batches {
        self.batches.lock().clone()
    }

    fn commit_everything(&self) {
        self.committed.send_replace(i64::MAX);
    }
}

impl PartitionWriter for MemoryLog {
    async fn append(
        &self,
        _partition: i32,
        since_epoch: i32,
        records: Vec<(Bytes, Option<Bytes>)>,
    ) -> Result<i64, ErrorCode> {
        assert_eq!(since_epoch, 5);
        let mut open = self.appends_open.subscribe();
        open.wait_for(|open| *open)
            .await
            .expect("the log outlives its writers");
        if let Some(error) = *self.refuse.lock() {
            return Err(error);
        }

        if records
            .iter()
            .map(|(key, value)| key.len() + value.as_ref().map_or(0, Bytes::len))
            .sum::<usize>()
            > MAX_MESSAGE_BYTES
        {
            return Err(ErrorCode::MessageTooLarge);
        }

        let mut batches = self.batches.lock();
        let base_offset = batches.iter().map(Vec::len).sum::<usize>() as i64;
        batches.push(records);
        Ok(base_offset)
    }

    async fn wait_until_committed(
        &self,
        _partition: i32,
        _since_epoch: i32,
        offset: i64,
    ) -> Result<(), ErrorCode> {
        let mut committed = self.committed.subscribe();
        let mut deposed = self.deposed.subscribe();
        tokio::select! {
            biased;
            _ = deposed.wait_for(|deposed| *deposed) => Err(ErrorCode::NotLeaderOrFollower),
            _ = committed.wait_for(|committed| *committed >= offset) => Ok(()),
        }
    }

    fn is_deposed(&self, _partition: i32) -> bool {
        *self.deposed.borrow()
    }
}

impl PartitionLoader for MemoryLog {
    fn load(&self, _partition: i32, visit: &mut dyn FnMut(LogEntry)) -> Result<i64, ErrorCode> {
        if self.lacks_log(0) {
            return Err(ErrorCode::KafkaStorageError);
        }
        let _ = self.load_open.lock().recv();
        let mut end_offset = 0;
        for (key, value) in self.batches().into_iter().flatten() {
            visit(LogEntry::Record {
                offset: end_offset,
                producer_id: None,
                key,
                value,
            });
            end_offset += 1;
        }
        Ok(end_offset)
    }

    fn load_committed(
        &self,
        _partition: i32,
        from: i64,
        visit: &mut dyn FnMut(LogEntry),
    ) -> Result<i64, ErrorCode> {
        let (committed, mut end_offset) = (*self.committed.borrow(), from);
        for (offset, (key, value)) in (0..committed)
            .zip(self.batches().into_iter().flatten())
            .filter(|(offset, _)| *offset >= from)
        {
            visit(LogEntry::Record {
                offset,
                producer_id: None,
                key,
                value,
            });
            end_offset = offset + 1;
        }
        Ok(end_offset)
    }

    fn lacks_log(&self, _partition: i32) -> bool {
        self.missing_for
            .try_update(Ordering::SeqCst, Ordering::SeqCst, |times| {
                times.checked_sub(1)
            })
            .is_ok()
    }
}

struct Fixture {
    log: Arc<MemoryLog>,
    runtime: Arc<Runtime<GroupShard, MemoryLog>>,
    load: std::sync::mpsc::Sender<()>,
}

impl Fixture {
    fn new() -> Fixture {
        Fixture::with_commit_timeout(60_000)
    }

    fn with_commit_timeout(commit_timeout_ms: u64) -> Fixture {
        let (load, load_open) = std::sync::mpsc::channel();
        let log = Arc::new(MemoryLog {
            batches: Mutex::default(),
            refuse: Mutex::default(),
            committed: watch::Sender::new(0),
            deposed: watch::Sender::new(false),
            appends_open: watch::Sender::new(true),
            load_open: Mutex::new(load_open),
            missing_for: AtomicU8::new(0),
        });

        let config = GroupCoordinatorConfig {
            initial_rebalance_delay_ms: 0,
            ..GroupCoordinatorConfig::default()
        };
        let new_shard = move |_| GroupShard::new(config.clone(), Arc::default(), Random::new(1));
        let runtime = Arc::new(Runtime::new(
            Arc::clone(&log),
            SystemClock::shared(),
            commit_timeout_ms,
            new_shard,
        ));
        Fixture { log, runtime, load }
    }

    async fn loaded() -> Fixture {
        let fixture = Fixture::new();
        fixture.runtime.load(0, 5);
        fixture.finish_load().await;
        fixture
    }

    async fn finish_load(&self) {
        self.load.send(()).expect("somebody loads");
        while self.runtime.read(0, |_| ()).await == Err(ErrorCode::CoordinatorLoadInProgress) {
            tokio::task::yield_now().await;
        }
    }

    fn commit(&self, offset: i64) -> tokio::task::JoinHandle<Result<(), ErrorCode>> {
        let runtime = Arc::clone(&self.runtime);
        tokio::spawn(async move {
            let committed = runtime.submit_batchable(0, move |shard, now| {
                shard.commit_offsets(now, &client(), &commit_request(offset))
            });
            committed.await.map(drop)
        })
    }

    /// Starts the first offset commit and waits until it is appended.
    async fn commit_in_log(&self, offset: i64) -> tokio::task::JoinHandle<Result<(), ErrorCode>> {
        let commit = self.commit(offset);
        while self.log.batches().is_empty() {
            tokio::task::yield_now().await;
        }
        commit
    }

    async fn offset(&self) -> Result<Option<i64>, ErrorCode> {
        self.runtime
            .read(0, |shard| {
                shard
                    .offsets()
                    .get("g", "t", 0)
                    .map(|offset| offset.committed_offset)
            })
            .await
    }
}

fn client() -> ClientContext {
    ClientContext {
        client_id: "c".to_owned(),
        client_host: "/127.0.0.1".to_owned(),
        api_version: 3,
    }
}

fn commit_request(offset: i64) -> OffsetCommitRequest {
    let partition = OffsetCommitRequestPartition {
        committed_offset: offset,
        ..OffsetCommitRequestPartition::default()
    };
    let topic = OffsetCommitRequestTopic {
        name: "t".to_owned(),
        partitions: vec![partition],
        ..OffsetCommitRequestTopic::default()
    };
    OffsetCommitRequest {
        group_id: "g".to_owned(),
        topics: vec![topic],
        ..OffsetCommitRequest::default()
    }
}

fn join_request() -> JoinGroupRequest {
    JoinGroupRequest {
        group_id: "g".to_owned(),
        session_timeout_ms: 10_000,
        rebalance_timeout_ms: 10_000,
        protocol_type: "consumer".to_owned(),
        protocols: vec![JoinGroupRequestProtocol {
            name: "range".to_owned(),
            ..JoinGroupRequestProtocol::default()
        }],
        ..JoinGroupRequest::default()
    }
}

#[tokio::test]
async fn unloaded_partition_returns_not_coordinator() {
    let fixture = Fixture::new();
    assert_eq!(fixture.offset().await, Err(ErrorCode::NotCoordinator));
}

#[tokio::test]
async fn loading_partition_returns_load_in_progress() {
    let fixture = Fixture::new();
    fixture.runtime.load(0, 5);
    assert_eq!(
        fixture.offset().await,
        Err(ErrorCode::CoordinatorLoadInProgress)
    );
    fixture.finish_load().await;
    assert_eq!(fixture.offset().await, Ok(None));
}

#[tokio::test]
async fn a_partition_is_loaded_when_its_log_is_created_late() {
    let fixture = Fixture::new();
    fixture.log.missing_for.store(1, Ordering::SeqCst);
    fixture.runtime.load(0, 5);
    fixture.finish_load().await;
    assert_eq!(fixture.offset().await, Ok(None));
}

#[tokio::test]
async fn an_answer_waits_until_its_records_are_committed() {
    let fixture = Fixture::loaded().await;
    let commit = fixture.commit_in_log(7).await;
    assert!(!commit.is_finished());
    fixture.log.commit_everything();
    assert_eq!(commit.await.expect("no panic"), Ok(()));
    assert_eq!(fixture.offset().await, Ok(Some(7)));
}

#[tokio::test]
async fn a_reader_sees_only_what_is_committed() {
    let fixture = Fixture::loaded().await;
    let commit = fixture.commit_in_log(7).await;
    let read = {
        let runtime = Arc::clone(&fixture.runtime);
        tokio::spawn(async move { runtime.read(0, |shard| shard.offsets().has_any("g")).await })
    };
    for _ in 0..100 {
        tokio::task::yield_now().await;
    }
    assert!(
        !read.is_finished(),
        "it has looked at an offset that may yet be lost"
    );
    fixture.log.commit_everything();
    assert_eq!(read.await.expect("no panic"), Ok(true));
    assert_eq!(commit.await.expect("no panic"), Ok(()));
}

#[tokio::test]
async fn run_now_does_not_wait_for_a_commit() {
    let fixture = Fixture::loaded().await;
    let commit = fixture.commit_in_log(7).await;
    assert_eq!(
        fixture
            .runtime
            .run_now(0, |shard, _| shard.offsets().has_any("g"))
            .await,
        Ok(true)
    );
    assert!(!commit.is_finished());
}

#[tokio::test]
async fn commits_that_queue_up_share_a_batch() {
    let fixture = Fixture::loaded().await;
    fixture.log.commit_everything();
    fixture.log.appends_open.send_replace(false);
    let commits: Vec<_> = (0..50).map(|offset| fixture.commit(offset)).collect();
    for _ in 0..1_000 {
        tokio::task::yield_now().await;
    }
    fixture.log.appends_open.send_replace(true);
    for commit in commits {
        assert_eq!(commit.await.expect("no panic"), Ok(()));
    }
    let batches = fixture.log.batches();
    assert_eq!(batches.iter().map(Vec::len).sum::<usize>(), 50);
    assert!(batches.len() <= 3, "{} batches", batches.len());
}

#[tokio::test]
async fn failed_append_leaves_state_unchanged() {
    let fixture = Fixture::loaded().await;
    fixture.log.commit_everything();
    *fixture.log.refuse.lock() = Some(ErrorCode::NotEnoughReplicas);
    assert_eq!(
        fixture.commit(7).await.expect("no panic"),
        Err(ErrorCode::CoordinatorNotAvailable)
    );
    *fixture.log.refuse.lock() = None;
    assert_eq!(fixture.offset().await, Ok(None));
    assert_eq!(fixture.commit(8).await.expect("no panic"), Ok(()));
    assert_eq!(fixture.offset().await, Ok(Some(8)));
}

#[tokio::test]
async fn a_parked_request_is_answered_by_a_deadline() {
    let fixture = Fixture::loaded().await;
    fixture.log.commit_everything();
    let joined = fixture
        .runtime
        .park(0, |shard, now, waiter| {
            shard.join_group(now, &client(), join_request(), waiter)
        })
        .await;
    match joined {
        Ok(ParkedResponse::Join(response)) => {
            assert_eq!((response.error_code, response.generation_id), (0, 1))
        }
        other => panic!("{other:?}"),
    }
}

#[tokio::test]
async fn a_new_group_gives_out_no_member_id_while_it_cannot_be_stored() {
    let fixture = Fixture::loaded().await;
    fixture.log.commit_everything();
    let join = async |member_id: String| {
        let client = ClientContext {
            api_version: 9,
            ..client()
        };
        let request = JoinGroupRequest {
            member_id,
            ..join_request()
        };
        let joining = fixture.runtime.park(0, move |shard, now, waiter| {
            shard.join_group(now, &client, request, waiter)
        });
        joining.await.map(|response| match response {
            ParkedResponse::Join(response) => response,
            other => panic!("{other:?}"),
        })
    };

    *fixture.log.refuse.lock() = Some(ErrorCode::NotEnoughReplicas);
    let refused = join(String::new()).await;
    assert_eq!(refused, Err(ErrorCode::CoordinatorNotAvailable));

    *fixture.log.refuse.lock() = None;
    let first = join(String::new()).await.expect("a response");
    assert_eq!(first.error_code, ErrorCode::MemberIdRequired.code());
    let second = join(first.member_id).await.expect("a response");
    assert_eq!((second.error_code, second.generation_id), (0, 1));
}

#[tokio::test]
async fn a_failed_classic_join_keeps_the_offsets_of_the_empty_group_that_it_would_replace() {
    for is_appended in [false, true] {
        let fixture = Fixture::with_commit_timeout(1000);
        let value = Some(ConsumerGroupMetadataValue::default());
        let key = ConsumerGroupMetadataKey {
            group_id: "g".to_owned(),
            ..ConsumerGroupMetadataKey::default()
        };
        let record = GroupRecord::ConsumerGroupMetadata(key, value);
        let batch = vec![record.encode().expect("a valid record")];
        fixture.log.batches.lock().push(batch);
        fixture.log.committed.send_replace(2);
        fixture.runtime.load(0, 5);
        fixture.finish_load().await;
        assert_eq!(fixture.commit(7).await.expect("no panic"), Ok(()));

        // The append is refused, or else its commit times out.
        *fixture.log.refuse.lock() = (!is_appended).then_some(ErrorCode::KafkaStorageError);
        let joining = fixture.runtime.park(0, |shard, now, waiter| {
            shard.join_group(now, &client(), join_request(), waiter)
        });
        assert_eq!(joining.await.is_ok(), is_appended);
        let commit = fixture.runtime.read(0, |_| ()).await;
        assert_eq!(commit.is_err(), is_appended);

        fixture.log.commit_everything();
        let group = fixture.runtime.read(0, |shard| {
            let group = shard.group("g").expect("the group exists");
            (group.group_type(), group.is_empty())
        });
        let stored_type = if is_appended {
            GroupType::Classic
        } else {
            GroupType::Consumer
        };
        assert_eq!(group.await, Ok((stored_type, true)));
        assert_eq!(fixture.offset().await, Ok(Some(7)));
    }
}

#[tokio::test]
async fn pending_requests_fail_when_the_partition_moves() {
    let fixture = Fixture::loaded().await;
    let commit = fixture.commit_in_log(7).await;
    fixture.runtime.unload(0);
    assert_eq!(
        commit.await.expect("no panic"),
        Err(ErrorCode::NotCoordinator)
    );
    assert_eq!(fixture.offset().await, Err(ErrorCode::NotCoordinator));
}

#[tokio::test]
async fn shard_is_restored_from_its_log() {
    let fixture = Fixture::loaded().await;
    fixture.log.commit_everything();
    assert_eq!(fixture.commit(7).await.expect("no panic"), Ok(()));
    fixture.runtime.unload(0);
    fixture.runtime.load(0, 5);
    fixture.finish_load().await;
    assert_eq!(fixture.offset().await, Ok(Some(7)));
    // Loading the same epoch again changes nothing.
    fixture.runtime.load(0, 5);
    assert_eq!(fixture.offset().await, Ok(Some(7)));
    assert_eq!(fixture.runtime.partitions(), [0]);
}

#[tokio::test]
async fn leader_epoch_bump_does_not_reload_the_shard() {
    let fixture = Fixture::loaded().await;
    let commit = fixture.commit_in_log(7).await;
    // The test blocks all loads, so a reloaded shard would not respond.
    fixture.runtime.load(0, 6);
    fixture.log.commit_everything();
    assert_eq!(commit.await.expect("no panic"), Ok(()));
    assert_eq!(fixture.offset().await, Ok(Some(7)));
}

#[tokio::test]
async fn after_a_load_readers_see_only_what_is_committed() {
    let fixture = Fixture::loaded().await;
    fixture.log.commit_everything();
    assert_eq!(fixture.commit(7).await.expect("no panic"), Ok(()));

    // After a leader change, the high watermark is not known yet.
    fixture.runtime.unload(0);
    fixture.log.committed.send_replace(0);
    fixture.runtime.load(0, 5);
    fixture.load.send(()).expect("somebody loads");

    let read = loop {
        let runtime = Arc::clone(&fixture.runtime);
        let read =
            tokio::spawn(
                async move { runtime.read(0, |shard| shard.offsets().has_any("g")).await },
            );
        for _ in 0..100 {
            tokio::task::yield_now().await;
        }

        if !read.is_finished() {
            break read;
        }

        assert_eq!(
            read.await.expect("no panic"),
            Err(ErrorCode::CoordinatorLoadInProgress)
        );
    };

    fixture.log.commit_everything();
    assert_eq!(read.await.expect("no panic"), Ok(true));
}

#[tokio::test]
async fn timed_out_writes_are_invisible_to_reads() {
    let fixture = Fixture::with_commit_timeout(5);
    fixture.runtime.load(0, 5);
    fixture.finish_load().await;
    assert_eq!(
        fixture.commit(7).await.expect("no panic"),
        Err(ErrorCode::CoordinatorNotAvailable)
    );
    assert_eq!(
        fixture.offset().await,
        Err(ErrorCode::CoordinatorNotAvailable)
    );
    fixture.log.commit_everything();
    assert_eq!(fixture.offset().await, Ok(Some(7)));
}

#[tokio::test]
async fn shard_stops_after_another_broker_led_its_partition() {
    let fixture = Fixture::loaded().await;
    let commit = fixture.commit_in_log(7).await;
    // The log regains its old length, but with records from another leader.
    fixture.log.deposed.send_replace(true);
    fixture.log.commit_everything();
    assert_eq!(
        commit.await.expect("no panic"),
        Err(ErrorCode::NotCoordinator)
    );
    assert_eq!(fixture.offset().await, Err(ErrorCode::NotCoordinator));
    fixture.log.deposed.send_replace(false);
    fixture.runtime.load(0, 7);
    fixture.finish_load().await;
    assert_eq!(fixture.offset().await, Ok(Some(7)));
}

/// Builds an OffsetCommit with about 4 KB of data per partition.
fn large_request(group_id: &str, partitions: i32) -> OffsetCommitRequest {
    let partition = |partition_index| OffsetCommitRequestPartition {
        partition_index,
        committed_metadata: Some("m".repeat(4000)),
        ..OffsetCommitRequestPartition::default()
    };
    let mut request = commit_request(0);
    request.group_id = group_id.to_owned();
    request.topics[0].partitions = (0..partitions).map(partition).collect();
    request
}

#[tokio::test]
async fn an_operation_does_not_fail_because_it_shares_a_batch() {
    let fixture = Fixture::loaded().await;
    fixture.log.commit_everything();
    fixture.log.appends_open.send_replace(false);
    let first = fixture.commit(1);

    let later = [100, 200].map(|partitions| {
        let runtime = Arc::clone(&fixture.runtime);
        let request = large_request("g", partitions);
        tokio::spawn(async move {
            runtime
                .submit_batchable(0, move |shard, now| {
                    shard.commit_offsets(now, &client(), &request)
                })
                .await
                .map(drop)
        })
    });

    // All requests have reached the shard by now.
    tokio::task::yield_now().await;
    fixture.log.appends_open.send_replace(true);
    assert_eq!(first.await.expect("no panic"), Ok(()));

    for commit in later {
        assert_eq!(commit.await.expect("no panic"), Ok(()));
    }
}

#[tokio::test]
async fn divisible_records_are_split_across_batches() {
    let fixture = Fixture::loaded().await;
    fixture.log.commit_everything();

    let write = |divisible: bool| {
        fixture
            .runtime
            .write(0, move |shard: &mut GroupShard, now| {
                let (_, effects) =
                    shard.commit_offsets(now, &client(), &large_request("g", 300))?;
                Ok((
                    (),
                    Effects {
                        divisible,
                        ..effects
                    },
                ))
            })
    };

    assert_eq!(write(false).await, Err(ErrorCode::UnknownServerError));
    assert!(fixture.log.batches().is_empty());
    assert_eq!(write(true).await, Ok(()));
    let batches = fixture.log.batches();
    assert_eq!(
        (batches.len(), batches.iter().map(Vec::len).sum::<usize>()),
        (3, 300)
    );

    let known = fixture
        .runtime
        .read(0, |shard| {
            (0..300)
                .filter(|&partition| shard.offsets().get("g", "t", partition).is_some())
                .count()
        })
        .await;
    assert_eq!(known, Ok(300));
}

#[tokio::test]
async fn a_blocked_shard_returns_not_coordinator_after_a_hand_over() {
    for has_new_metadata in [false, true] {
        let fixture = Fixture::loaded().await;
        fixture.log.appends_open.send_replace(false);
        let commit = fixture.commit(1);
        while fixture.log.appends_open.receiver_count() == 0 {
            tokio::task::yield_now().await;
        }
        if has_new_metadata {
            fixture.runtime.unload(0);
        } else {
            fixture.log.deposed.send_replace(true);
        }
        assert_eq!(fixture.offset().await, Err(ErrorCode::NotCoordinator));
        assert_eq!(
            commit.await.expect("no panic"),
            Err(ErrorCode::NotCoordinator)
        );
    }
}
