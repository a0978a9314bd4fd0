//! Tests which partitions an incremental fetch reads after each kind of change.

use std::collections::BTreeMap;
use std::sync::Arc;

use ottla_control_plane::config::{BrokerConfig, SecurityProtocol};
use ottla_data_plane::context::Broker;
use ottla_data_plane::handlers::fetch::{open_fetch_context, serve_fetch};
use ottla_log::metadata::delta::MetadataDelta;
use ottla_log::metadata::image::Provenance;
use ottla_log::metadata::publisher::Publisher;
use ottla_log::metadata::record::MetadataRecord;
use ottla_log::storage::log::{AppendOrigin, FetchIsolation};
use ottla_replication::follower::EpochEnd;
use ottla_replication::leader_session::INTERRUPT_FETCH_EPOCH;
use ottla_replication::partition::{FetchOutcome, FetchParams, Partition};
use ottla_server_common::request_context::{ListenerKind, Principal, RequestContext, Waited};
use ottla_wire::common::uuid::Uuid;
use ottla_wire::protocol::api_key::ApiKey;
use ottla_wire::protocol::batch::BatchBuilder;
use ottla_wire::protocol::compression::Compression;
use ottla_wire::protocol::error_code::ErrorCode;
use ottla_wire::protocol::messages::FetchRequest;
use ottla_wire::protocol::messages::fetch_request::{
    FetchPartition, FetchTopic, ForgottenTopic, ReplicaState,
};
use ottla_wire::protocol::messages::fetch_response::PartitionData;
use ottla_wire::protocol::messages::{
    BrokerRegistrationChangeRecord, ConfigRecord, PartitionChangeRecord, PartitionRecord,
    RegisterBrokerRecord, RemoveTopicRecord, TopicRecord,
};

use crate::node::server::Server;

const TOPIC: Uuid = Uuid::from_u128(0x7070);
const PARTITIONS: i32 = 8;
const FOLLOWER: i32 = 2;
const FOLLOWER_EPOCH: i64 = 20;
const NOTHING: [i32; 0] = [];

/// Broker 1, which leads all partitions of the topic `t`. The metadata comes from the test.
struct Leader {
    server: Server,
    _dir: tempfile::TempDir,
}

impl Leader {
    async fn start() -> Leader {
        let dir = tempfile::tempdir().expect("a directory");
        let path = dir.path().display().to_string();
        let properties: BTreeMap<String, String> = [
            ("node.id", "1"),
            ("log.dirs", path.as_str()),
            ("listeners", "PLAINTEXT://127.0.0.1:0"),
        ]
        .map(|(name, value)| (name.to_owned(), value.to_owned()))
        .into();

        let config = BrokerConfig::from_properties(&properties).expect("valid");
        let config = Arc::new(config.ephemeral());
        let mut server = Server::start_with_config(config).await.expect("started");
        server.stop_housekeeping();

        let leader = Leader { server, _dir: dir };
        leader.publish(registration(FOLLOWER_EPOCH));
        leader.publish(TopicRecord {
            name: "t".to_owned(),
            topic_id: TOPIC,
            ..Default::default()
        });

        for partition_id in 0..PARTITIONS {
            leader.publish(PartitionRecord {
                partition_id,
                topic_id: TOPIC,
                replicas: vec![1, FOLLOWER],
                directories: vec![Uuid::ZERO; 2],
                isr: vec![1, FOLLOWER],
                leader: 1,
                leader_epoch: 0,
                ..Default::default()
            });
        }

        leader
    }

    fn publish(&self, record: impl Into<MetadataRecord>) {
        let replicas = &self.server.broker().replicas;
        let record: MetadataRecord = record.into();
        let mut delta = MetadataDelta::new(replicas.image());
        delta.replay(&record).expect("a valid record");
        let image = Arc::new(delta.apply(Provenance::default()));
        replicas.publish(&delta, &image);
    }

    fn partition(&self, index: i32) -> Arc<Partition> {
        self.server
            .broker()
            .replicas
            .partition("t", index)
            .expect("a replica")
    }

    fn append(&self, index: i32) {
        self.append_with_acks(index, 1).expect("appended");
    }

    fn append_with_acks(&self, index: i32, acks: i16) -> Result<(), ErrorCode> {
        let mut batch = BatchBuilder::new(Compression::None);
        batch
            .append(1, None, Some(b"value"), &[])
            .expect("a small record");
        self.partition(index)
            .append_as_leader(
                &batch.finish().expect("a batch"),
                AppendOrigin::Client,
                acks,
            )
            .map(drop)
            .map_err(|error| error.error_code())
    }

    /// Makes reads verify the partition's records.
    fn age(&self, index: i32) {
        let log = self.partition(index).log().expect("its log");
        log.age();
        log.age();
    }

    /// Corrupts the first record. The log reports damage once a read has verified it.
    fn corrupt(&self, index: i32) {
        self.age(index);
        let path = &self
            .partition(index)
            .log()
            .expect("its log")
            .segment_paths()[0];
        let file = std::fs::File::options()
            .write(true)
            .open(path)
            .expect("opened");
        std::os::unix::fs::FileExt::write_all_at(&file, b"x", 68).expect("written");
    }

    fn has_damage(&self, index: i32) -> bool {
        self.partition(index).log().expect("its log").has_damage()
    }

    /// Returns a follower session and a consumer session, with all partitions idle.
    async fn sessions(&self) -> [Session<'_>; 2] {
        let session = |replica_id| Session {
            broker: self.server.broker(),
            replica_id,
            id: 0,
            epoch: 0,
        };
        let mut sessions = [session(FOLLOWER), session(-1)];
        let all: Vec<(i32, i64)> = (0..PARTITIONS).map(|partition| (partition, 0)).collect();
        for session in &mut sessions {
            session.fetch(&all).await;
            assert_eq!(session.fetch(&[]).await.read.len(), all.len());
            assert_eq!(session.fetch(&[]).await.read, NOTHING);
        }
        sessions
    }

    /// Appends the first record of a partition, and has the follower and then the consumer read it.
    async fn pass_record(&self, index: i32, sessions: &mut [Session<'_>; 2]) {
        self.append(index);
        assert_eq!(
            sessions[1].fetch(&[]).await.read,
            NOTHING,
            "the record is not committed"
        );
        for session in sessions {
            for _ in 0..2 {
                let fetched = session.fetch(&[]).await;
                assert_eq!(
                    (fetched.with_records(), fetched.read),
                    (vec![index], vec![index])
                );
            }
            assert_eq!(session.fetch(&[(index, 1)]).await.read, [index]);
            // The follower's last fetch advanced the high watermark, so fetch again to receive the
            // new value.
            session.fetch(&[]).await;
            assert_eq!(session.fetch(&[]).await.read, NOTHING);
        }
    }
}

fn registration(broker_epoch: i64) -> RegisterBrokerRecord {
    RegisterBrokerRecord {
        broker_id: FOLLOWER,
        broker_epoch,
        fenced: false,
        ..Default::default()
    }
}

fn change(partition_id: i32) -> PartitionChangeRecord {
    PartitionChangeRecord {
        partition_id,
        topic_id: TOPIC,
        ..Default::default()
    }
}

struct Session<'a> {
    broker: &'a Broker,
    replica_id: i32,
    id: i32,
    epoch: i32,
}

/// The partitions that the broker has read for a request, and its response.
struct Fetched {
    read: Vec<i32>,
    told: Vec<PartitionData>,
}

impl Fetched {
    fn with_records(&self) -> Vec<i32> {
        let has_records = |data: &&PartitionData| {
            data.records
                .as_ref()
                .is_some_and(|records| !records.is_empty())
        };
        self.told
            .iter()
            .filter(has_records)
            .map(|data| data.partition_index)
            .collect()
    }

    fn errors(&self) -> Vec<ErrorCode> {
        self.told
            .iter()
            .map(|data| ErrorCode::from_code(data.error_code))
            .collect()
    }
}

/// Builds a non-blocking Fetch request for the given (partition, offset) pairs.
fn request(named: &[(i32, i64)]) -> FetchRequest {
    let partition = |&(partition, fetch_offset): &(i32, i64)| FetchPartition {
        partition,
        fetch_offset,
        current_leader_epoch: 0,
        log_start_offset: 0,
        partition_max_bytes: 1000,
        ..Default::default()
    };

    let partitions = named.iter().map(partition).collect();
    let topic = FetchTopic {
        topic: "t".to_owned(),
        topic_id: TOPIC,
        partitions,
        ..Default::default()
    };
    FetchRequest {
        topics: vec![topic],
        max_wait_ms: 0,
        min_bytes: 1,
        max_bytes: 10_000,
        ..Default::default()
    }
}

impl Session<'_> {
    async fn fetch(&mut self, named: &[(i32, i64)]) -> Fetched {
        self.send(request(named)).await
    }

    async fn forget(&mut self, partition: i32) -> Fetched {
        let topic = ForgottenTopic {
            topic: "t".to_owned(),
            topic_id: TOPIC,
            partitions: vec![partition],
            ..Default::default()
        };
        self.send(FetchRequest {
            forgotten_topics_data: vec![topic],
            ..request(&[])
        })
        .await
    }

    fn prepare(&self, request: FetchRequest) -> (RequestContext, FetchRequest) {
        let ctx = RequestContext {
            api: ApiKey::Fetch,
            // Only the replica manager's image has the topic, so a consumer must fetch by name.
            api_version: if self.replica_id == FOLLOWER { 15 } else { 12 },
            correlation_id: 0,
            client_id: None,
            client_address: ([127, 0, 0, 1], 5000).into(),
            listener_name: "PLAINTEXT".into(),
            listener_kind: ListenerKind::Broker,
            served_apis: &[],
            principal: Arc::new(Principal::user("alice")),
            security_protocol: SecurityProtocol::Plaintext,
            token_authenticated: false,
            connection: Arc::default(),
            request_bytes: 0,
            account: None,
            waited: Waited::default(),
            forwarded: None,
        };

        let replica_state = ReplicaState {
            replica_id: self.replica_id,
            replica_epoch: FOLLOWER_EPOCH,
            ..Default::default()
        };

        (
            ctx,
            FetchRequest {
                replica_id: -1,
                replica_state,
                session_id: self.id,
                session_epoch: self.epoch,
                ..request
            },
        )
    }

    async fn send(&mut self, request: FetchRequest) -> Fetched {
        let (ctx, request) = self.prepare(request);
        let (mut context, limits) =
            open_fetch_context(self.broker, &ctx, &request).expect("the session");
        let response = serve_fetch(self.broker, &ctx, &mut context, &limits).await;
        (self.id, self.epoch) = (response.session_id, self.epoch + 1);
        Fetched {
            read: context
                .wanted
                .iter()
                .map(|wanted| wanted.partition)
                .collect(),
            told: response
                .responses
                .into_iter()
                .flat_map(|topic| topic.partitions)
                .collect(),
        }
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_waiting_request_reads_only_the_partition_that_gets_a_record() {
    let leader = Leader::start().await;
    let [mut follower, mut consumer] = leader.sessions().await;
    let waiting = || FetchRequest {
        max_wait_ms: 30_000,
        ..request(&[])
    };
    let (fetched, ()) = tokio::join!(biased; follower.send(waiting()), async { leader.append(3) });
    assert_eq!((fetched.with_records(), fetched.read), (vec![3], vec![3]));
    let (fetched, _) = tokio::join!(biased; consumer.send(waiting()), follower.fetch(&[(3, 1)]));
    assert_eq!((fetched.with_records(), fetched.read), (vec![3], vec![3]));
    let told = follower.fetch(&[]).await.told;
    assert_eq!(
        told.iter()
            .map(|data| data.high_watermark)
            .collect::<Vec<_>>(),
        [1]
    );
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_new_log_start_offset_is_reported() {
    let leader = Leader::start().await;
    let mut sessions = leader.sessions().await;
    for (index, is_retention) in [(1, false), (2, true)] {
        leader.pass_record(index, &mut sessions).await;
        if is_retention {
            assert_eq!(
                leader
                    .partition(index)
                    .log()
                    .expect("its log")
                    .delete_old_segments()
                    .expect("deleted"),
                1
            );
            leader.server.broker().replicas.wake_after_retention();
        } else {
            leader.partition(index).delete_records(1).expect("deleted");
        }

        for session in &mut sessions {
            let fetched = session.fetch(&[]).await;
            assert_eq!(
                (fetched.read, fetched.told[0].log_start_offset),
                (vec![index], 1)
            );
            assert_eq!(session.fetch(&[]).await.read, NOTHING);
        }
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_error_is_repeated_until_the_reader_forgets_the_partition() {
    let leader = Leader::start().await;
    let mut sessions = leader.sessions().await;
    leader.publish(PartitionChangeRecord {
        leader: 1,
        ..change(0)
    });
    leader.publish(PartitionChangeRecord {
        leader: FOLLOWER,
        ..change(1)
    });

    let replicas = Some(vec![FOLLOWER]);
    let isr = Some(vec![FOLLOWER]);
    let directories = Some(vec![Uuid::ZERO]);
    leader.publish(PartitionChangeRecord {
        leader: FOLLOWER,
        replicas,
        isr,
        directories,
        ..change(2)
    });

    leader.partition(3).set_offline();
    let errors = [
        ErrorCode::FencedLeaderEpoch,
        ErrorCode::FencedLeaderEpoch,
        ErrorCode::NotLeaderOrFollower,
        ErrorCode::KafkaStorageError,
    ];

    for session in &mut sessions {
        for _ in 0..2 {
            let fetched = session.fetch(&[]).await;
            assert_eq!(
                (fetched.errors(), fetched.read),
                (errors.to_vec(), vec![0, 1, 2, 3])
            );
        }
        assert_eq!(session.forget(1).await.read, [0, 2, 3]);
    }

    leader.publish(RemoveTopicRecord {
        topic_id: TOPIC,
        ..Default::default()
    });

    for (session, error) in sessions.iter_mut().zip([
        ErrorCode::UnknownTopicId,
        ErrorCode::UnknownTopicOrPartition,
    ]) {
        assert_eq!(
            session.fetch(&[]).await.errors(),
            [error; PARTITIONS as usize - 1]
        );
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_follower_joins_the_isr_without_a_new_record() {
    let leader = Leader::start().await;
    let [mut follower, _] = leader.sessions().await;
    let fence = |fenced| BrokerRegistrationChangeRecord {
        broker_id: FOLLOWER,
        broker_epoch: FOLLOWER_EPOCH,
        fenced,
        ..Default::default()
    };
    leader.publish(fence(1));
    follower.fetch(&[]).await;
    leader.publish(PartitionChangeRecord {
        isr: Some(vec![1]),
        ..change(5)
    });
    for _ in 0..2 {
        assert_eq!(follower.fetch(&[]).await.read, [5]);
    }

    let partition = leader.partition(5);
    assert_eq!(partition.pending_isr_change(), None);
    leader.publish(fence(-1));

    for _ in 0..2 {
        follower.fetch(&[]).await;
        let wanted = partition
            .pending_isr_change()
            .expect("the leader asks, and again after a refusal");
        partition.end_isr_change(&wanted, Err(ErrorCode::IneligibleReplica));
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_session_of_an_earlier_process_is_refused() {
    let leader = Leader::start().await;
    let [mut follower, _] = leader.sessions().await;
    leader.publish(registration(FOLLOWER_EPOCH + 1));
    assert_eq!(
        follower.fetch(&[]).await.errors(),
        [ErrorCode::NotLeaderOrFollower; PARTITIONS as usize]
    );
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn partitions_that_do_not_fit_into_a_response_take_turns() {
    let leader = Leader::start().await;
    let [mut follower, _] = leader.sessions().await;
    [6, 2, 4].into_iter().for_each(|index| leader.append(index));
    for index in [2, 4, 6, 2] {
        let fetched = follower
            .send(FetchRequest {
                max_bytes: 1,
                ..request(&[])
            })
            .await;
        assert_eq!(
            (fetched.with_records(), fetched.read.len()),
            (vec![index], 3)
        );
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_late_request_of_the_follower_is_corrected_by_its_session() {
    let leader = Leader::start().await;
    let mut sessions = leader.sessions().await;
    leader.pass_record(3, &mut sessions).await;
    let mut late = Session {
        broker: leader.server.broker(),
        replica_id: FOLLOWER,
        id: 0,
        epoch: -1,
    };
    late.fetch(&[(3, 0)]).await;
    assert_eq!(sessions[0].fetch(&[]).await.read, [3]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_consumer_of_a_follower_detects_log_truncation() {
    let leader = Leader::start().await;
    let mut sessions = leader.sessions().await;
    leader.pass_record(3, &mut sessions).await;
    leader.publish(PartitionChangeRecord {
        leader: FOLLOWER,
        ..change(3)
    });

    let mut in_new_epoch = request(&[(3, 1)]);
    in_new_epoch.topics[0].partitions[0].current_leader_epoch = 1;
    sessions[1].send(in_new_epoch).await;
    assert_eq!(sessions[1].fetch(&[]).await.read, NOTHING);

    leader
        .partition(3)
        .truncate_to_leader(
            1,
            EpochEnd {
                epoch: 0,
                end_offset: 0,
            },
        )
        .expect("cut");
    assert_eq!(
        sessions[1].fetch(&[]).await.errors(),
        [ErrorCode::OffsetOutOfRange]
    );
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_follower_that_knows_a_leader_epoch_first_waits_a_moment_for_the_leader() {
    let leader = Leader::start().await;
    let [mut follower, _] = leader.sessions().await;
    let mut early = FetchRequest {
        max_wait_ms: i32::MAX,
        ..request(&[(3, 0)])
    };
    early.topics[0].partitions[0].current_leader_epoch = 1;
    assert_eq!(
        follower.send(early.clone()).await.errors(),
        [ErrorCode::UnknownLeaderEpoch]
    );

    let learns = async {
        leader.publish(PartitionChangeRecord {
            leader: 1,
            ..change(3)
        });
        leader.append(3);
    };
    let (fetched, ()) = tokio::join!(biased; follower.send(early), learns);
    assert_eq!(fetched.with_records(), [3]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_follower_can_end_its_long_poll_without_losing_its_session() {
    let leader = Leader::start().await;
    let [mut follower, _] = leader.sessions().await;
    let broker = follower.broker;
    let id = follower.id;
    let hurry = || {
        let (ctx, hurried) = Session {
            broker,
            replica_id: FOLLOWER,
            id,
            epoch: INTERRUPT_FETCH_EPOCH,
        }
        .prepare(request(&[]));
        assert_eq!(
            open_fetch_context(broker, &ctx, &hurried).err(),
            Some(ErrorCode::InvalidFetchSessionEpoch)
        );
    };

    let waiting = || FetchRequest {
        max_wait_ms: i32::MAX,
        ..request(&[])
    };
    let (fetched, ()) = tokio::join!(biased; follower.send(waiting()), async { hurry() });
    assert_eq!(fetched.read, NOTHING);

    // The request for an early response may arrive before the fetch itself.
    hurry();
    assert_eq!(follower.send(waiting()).await.read, NOTHING);
    let (fetched, ()) = tokio::join!(biased; follower.send(waiting()), async { leader.append(3) });
    assert_eq!(
        (fetched.with_records(), follower.id),
        (vec![3], id),
        "a wish counts once"
    );
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn records_below_min_bytes_are_verified_only_when_they_are_sent() {
    let leader = Leader::start().await;
    let [mut follower, _] = leader.sessions().await;
    [1, 2, 3].into_iter().for_each(|index| leader.append(index));
    leader.age(1);
    leader.corrupt(2);

    // Three batches are too few, and four are enough.
    let batch_bytes = leader.partition(1).log().expect("its log").size_bytes() as i32;
    let waiting = FetchRequest {
        min_bytes: 4 * batch_bytes,
        max_wait_ms: i32::MAX,
        ..request(&[])
    };
    let completes = async {
        assert!(!leader.has_damage(2));
        leader.append(4);
    };
    let (fetched, ()) = tokio::join!(biased; follower.send(waiting), completes);
    assert_eq!(fetched.with_records(), [1, 3, 4]);
    assert!(leader.has_damage(2));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn records_that_the_replication_throttle_withholds_are_not_verified() {
    let leader = Leader::start().await;
    let configs = [
        (4, "1", "leader.replication.throttled.rate", "1"),
        (2, "t", "leader.replication.throttled.replicas", "*"),
    ];
    for (resource_type, resource_name, name, value) in configs {
        leader.publish(ConfigRecord {
            resource_type,
            resource_name: resource_name.to_owned(),
            name: name.to_owned(),
            value: Some(value.to_owned()),
            ..Default::default()
        });
    }
    for index in [1, 2, 3] {
        leader.append(index);
    }
    for index in [1, 2] {
        leader.publish(PartitionChangeRecord {
            leader: 1,
            isr: Some(vec![1]),
            ..change(index)
        });
    }
    leader.corrupt(2);

    // The first partition uses up the quota, and the third is in sync.
    let mut request = request(&[(1, 0), (2, 0), (3, 0)]);
    for partition in &mut request.topics[0].partitions {
        partition.current_leader_epoch = -1;
    }
    let mut follower = Session {
        broker: leader.server.broker(),
        replica_id: FOLLOWER,
        id: 0,
        epoch: -1,
    };
    assert_eq!(follower.send(request.clone()).await.with_records(), [1, 3]);
    follower.epoch = -1;
    assert_eq!(follower.send(request).await.with_records(), [3]);
    assert!(!leader.has_damage(2));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_hand_over_waits_only_for_records_that_were_acknowledged_without_the_followers() {
    let leader = Leader::start().await;
    let partition = leader.partition(0);
    let would_lose_records = || {
        let log = partition.log().expect("its log");
        partition.would_lose_records(&log, &partition.registration())
    };
    let stalled_fetch_has_records = |fetch_offset| {
        let params = FetchParams {
            fetch_offset,
            current_leader_epoch: 0,
            last_fetched_epoch: -1,
            max_bytes: 1000,
            min_one_message: true,
            isolation: FetchIsolation::LogEnd,
        };
        let outcome = partition.fetch_as_follower_while_stalled(&params, FOLLOWER);
        outcome
            .map(|outcome| matches!(outcome, FetchOutcome::Data(info) if !info.records.is_empty()))
    };

    leader.append_with_acks(0, -1).expect("appended");
    assert!(!would_lose_records());
    assert_eq!(
        stalled_fetch_has_records(0),
        Err(ErrorCode::KafkaStorageError)
    );

    leader.append_with_acks(0, 1).expect("appended");
    assert_eq!(stalled_fetch_has_records(1), Ok(true));
    assert!(would_lose_records());
    assert_eq!(stalled_fetch_has_records(2), Ok(false));
    assert!(!would_lose_records());

    // No such record is added once the hand-over has begun.
    partition
        .is_withdrawn
        .store(true, std::sync::atomic::Ordering::Release);
    assert_eq!(
        leader.append_with_acks(0, 1),
        Err(ErrorCode::NotLeaderOrFollower)
    );
    assert!(!would_lose_records());
}
