mod interrupted;

use std::path::Path;

use ottla_log::metadata::delta::MetadataDelta;
use ottla_log::metadata::format::{FormatOptions, format_if_new};
use ottla_log::metadata::image::NO_LEADER;
use ottla_wire::common::clock::SystemClock;
use ottla_wire::protocol::messages::create_topics_request::CreatableTopic;
use ottla_wire::protocol::messages::{
    AllocateProducerIdsRequest, CreateTopicsRequest, DeleteTopicsRequest,
};
use parking_lot::Mutex;

use super::handle::{Message, SubmittedOperation};
use super::snapshot_files::SnapshotFiles;
use super::*;
use crate::config::{BrokerConfig, DynamicConfig, NodeConfigSchema};
use crate::controller_link::link::connection_options;

#[derive(Default)]
struct RecordingPublisher {
    published: Mutex<Vec<(i64, Vec<String>)>>,
}

impl Publisher for RecordingPublisher {
    fn name(&self) -> &str {
        "Recorder"
    }

    fn publish(&self, delta: &MetadataDelta, image: &Arc<MetadataImage>) {
        let changed = delta
            .changed_topics()
            .map(|(topic, _)| topic.name.clone())
            .collect();
        self.published
            .lock()
            .push((image.provenance.offset, changed));
    }
}

/// A test node that runs only the quorum.
struct Node {
    handle: ControllerHandle,
    cache: Arc<MetadataCache>,
    recorder: Arc<RecordingPublisher>,
}

impl Node {
    fn start(
        dir: &Path,
        seed: u64,
        policy: SnapshotPolicy,
        previous_broker_epoch: i64,
    ) -> Result<Node, QuorumError> {
        let clock: Arc<dyn Clock> = Arc::new(SystemClock::new());
        let endpoint = VoterEndpoint {
            name: "CONTROLLER".to_owned(),
            host: "localhost".to_owned(),
            port: 9093,
        };

        let format = FormatOptions {
            log_dirs: vec![dir.to_owned()],
            metadata_log_dir: dir.to_owned(),
            node_id: 1,
            cluster_id: None,
            controller_endpoint: endpoint.clone(),
            clock: Arc::clone(&clock),
        };

        let mut random = Random::new(seed);
        format_if_new(&format, &mut random).expect("formatted");

        let config = BrokerConfig::from_properties(&Default::default()).expect("defaults");
        let quorum = Quorum::open(QuorumOptions {
            node_id: 1,
            metadata_log_dir: dir.to_owned(),
            is_controller: true,
            static_voters: VoterSet::default(),
            bootstrap_servers: Vec::new(),
            auto_join: false,
            joins_others: false,
            timeouts: QuorumTimeouts::default(),
            connections: Arc::new(NodeConnections::new(connection_options(1))),
            controller_endpoint: endpoint,
            schema: Arc::new(NodeConfigSchema::new(Arc::new(DynamicConfig::new(
                Arc::new(config),
            )))),
            clock,
            random: Random::new(seed + 1),
            session_timeout_ms: 9000,
            leader_rebalance_interval_ms: Some(300_000),
            unclean_election_interval_ms: 300_000,
            max_idle_interval_ms: 500,
            snapshot_policy: policy,
            log_config: MetadataLogConfig::default(),
        })?;

        let broker = BrokerOptions {
            cluster_id: quorum.cluster_id().to_owned(),
            listeners: Vec::new(),
            rack: None,
            directories: vec![quorum.directory_id()],
            previous_broker_epoch,
            intact_logs: None,
            incarnation_id: Uuid::random(&mut random),
            has_backups: false,
        };

        let cache = Arc::new(MetadataCache::new());
        let recorder = Arc::new(RecordingPublisher::default());
        let publishers: Vec<Arc<dyn Publisher>> = vec![cache.clone(), recorder.clone()];
        Ok(Node {
            handle: quorum.start(Some(broker), publishers)?,
            cache,
            recorder,
        })
    }

    async fn create(&self, name: &str, num_partitions: i32) -> ErrorCode {
        let topic = CreatableTopic {
            name: name.to_owned(),
            num_partitions,
            replication_factor: 1,
            ..Default::default()
        };
        let request = CreateTopicsRequest {
            topics: vec![topic],
            ..Default::default()
        };
        let response = self.handle.create_topics(request, None).await;
        ErrorCode::from_code(response.topics[0].error_code)
    }
}

#[tokio::test]
async fn a_response_is_sent_after_its_change_is_published() {
    let dir = tempfile::tempdir().expect("temporary directory");
    let node = Node::start(dir.path(), 1, SnapshotPolicy::default(), -1).expect("started");
    assert!(
        node.cache.image().cluster.is_active(1),
        "the broker is unfenced on return"
    );

    for i in 0..20 {
        let name = format!("topic-{i}");
        assert_eq!(node.create(&name, 2).await, ErrorCode::None);
        assert!(node.cache.image().topics.topic(&name).is_some());
    }

    assert_eq!(
        node.create("topic-0", 1).await,
        ErrorCode::TopicAlreadyExists
    );

    let published = node.recorder.published.lock().clone();
    assert!(
        published.windows(2).all(|pair| pair[0].0 < pair[1].0),
        "images only move forward"
    );
    assert_eq!(published.iter().flat_map(|(_, topics)| topics).count(), 20);

    node.handle.close().await;
    assert_eq!(node.create("late", 1).await, ErrorCode::BrokerNotAvailable);
}

#[tokio::test]
#[ignore = "slow"]
async fn a_broker_with_many_partitions_hands_them_over_in_several_batches() {
    let dir = tempfile::tempdir().expect("temporary directory");
    let node = Node::start(dir.path(), 1, SnapshotPolicy::default(), -1).expect("started");
    for name in ["a", "b", "c"] {
        assert_eq!(node.create(name, 7000).await, ErrorCode::None);
    }

    node.handle
        .controlled_shutdown()
        .await
        .expect("handed over");
    node.handle.close().await;
    assert!(
        node.cache
            .image()
            .topics
            .iter()
            .flat_map(|topic| topic.partitions.values())
            .all(|partition| !partition.has_leader())
    );

    let log = bytes::Bytes::from(
        std::fs::read(
            dir.path()
                .join(METADATA_DIR)
                .join("00000000000000000000.log"),
        )
        .expect("read"),
    );

    let batches =
        ottla_log::raft::control::read_batches(&log).map(|batch| batch.expect("it is whole"));
    assert_eq!(
        batches
            .map(|batch| batch.last_offset + 1 - batch.base_offset)
            .max(),
        Some(20_000)
    );
}

#[tokio::test]
async fn concurrent_operations_all_get_responses() {
    let dir = tempfile::tempdir().expect("temporary directory");
    let node =
        Arc::new(Node::start(dir.path(), 2, SnapshotPolicy::default(), -1).expect("started"));
    let tasks: Vec<_> = (0..100)
        .map(|_| {
            let node = Arc::clone(&node);
            tokio::spawn(async move {
                let broker_epoch = node.handle.broker_epoch();
                let request = AllocateProducerIdsRequest {
                    broker_id: 1,
                    broker_epoch,
                    ..Default::default()
                };
                node.handle
                    .allocate_producer_ids(request)
                    .await
                    .producer_id_start
            })
        })
        .collect();

    let mut starts = Vec::new();
    for task in tasks {
        starts.push(task.await.expect("finished"));
    }

    starts.sort_unstable();
    assert_eq!(
        starts,
        (0..100).map(|block| block * 1000).collect::<Vec<i64>>()
    );
    node.handle.close().await;
}

#[tokio::test]
async fn a_clean_restart_recovers_all_metadata() {
    let dir = tempfile::tempdir().expect("temporary directory");
    let node = Node::start(dir.path(), 3, SnapshotPolicy::default(), -1).expect("started");
    node.create("kept", 3).await;
    let before = node.cache.image();
    let epoch = node.handle.broker_epoch();
    node.handle.controlled_shutdown().await.expect("granted");
    assert_eq!(
        node.cache
            .image()
            .topics
            .partition("kept", 0)
            .expect("a partition")
            .leader,
        NO_LEADER
    );
    assert!(
        node.cache
            .image()
            .cluster
            .broker(1)
            .is_some_and(|broker| broker.fenced)
    );

    node.handle.close().await;

    let node = Node::start(dir.path(), 4, SnapshotPolicy::default(), epoch).expect("started again");
    let after = node.cache.image();
    let old = before.topics.topic("kept").expect("a topic");
    let new = after.topics.topic("kept").expect("a topic");
    assert_eq!(
        (old.id, old.partition_count()),
        (new.id, new.partition_count())
    );

    let partition = new.partition(0).expect("a partition");
    assert_eq!(
        (partition.leader, partition.isr.as_slice()),
        (1, [1].as_slice())
    );
    assert_eq!(partition.leader_recovery_state, Default::default());
    assert!(node.handle.broker_epoch() > epoch);

    let quorum = node.handle.describe_quorum().await.expect("alive");
    assert_eq!(
        (quorum.leader_id, quorum.leader_epoch, quorum.voters.len()),
        (1, 2, 1)
    );
    assert_eq!(quorum.high_watermark, quorum.log_end_offset);
    node.handle.close().await;
}

#[tokio::test]
async fn snapshots_replace_the_log() {
    let dir = tempfile::tempdir().expect("temporary directory");
    let policy = SnapshotPolicy {
        max_new_record_bytes: 500,
        ..SnapshotPolicy::default()
    };
    let node = Node::start(dir.path(), 5, policy, -1).expect("started");
    for i in 0..10 {
        node.create(&format!("topic-{i}"), 1).await;
    }
    let request = DeleteTopicsRequest {
        topic_names: vec!["topic-3".to_owned()],
        ..Default::default()
    };
    node.handle.delete_topics(request, None).await;
    node.handle.close().await;
    let files = SnapshotFiles::new(dir.path().join(METADATA_DIR));
    let snapshots = files.list().expect("listed");
    assert!(snapshots.len() > 2, "{snapshots:?}");

    let node = Node::start(dir.path(), 6, policy, -1).expect("started again");
    let image = node.cache.image();
    assert_eq!(image.topics.len(), 9);
    assert!(image.topics.topic("topic-3").is_none() && image.topics.topic("topic-9").is_some());
    node.handle.close().await;
}

#[tokio::test]
async fn a_node_starts_from_a_live_copy_of_its_directory() {
    // Simulate a kill by copying the directory between two operations.
    let dir = tempfile::tempdir().expect("temporary directory");
    let policy = SnapshotPolicy {
        max_new_record_bytes: 800,
        ..SnapshotPolicy::default()
    };
    let node = Node::start(dir.path(), 7, policy, -1).expect("started");

    for i in 0..8 {
        node.create(&format!("topic-{i}"), 1).await;
        let copy = tempfile::tempdir().expect("temporary directory");
        copy_dir(dir.path(), copy.path());

        if i % 2 == 1 {
            // Simulate a torn last write.
            let log = copy
                .path()
                .join(METADATA_DIR)
                .join("00000000000000000000.log");
            let mut bytes = std::fs::read(&log).expect("read");
            bytes.extend_from_slice(&[0, 0, 0, 0, 0, 0, 0, 99, 0, 0, 1]);
            std::fs::write(&log, bytes).expect("written");
        }

        let other = Node::start(copy.path(), 8 + i, policy, -1).expect("started from a copy");
        let image = other.cache.image();
        assert_eq!(image.topics.len() as u64, i + 1);
        assert!(image.topics.iter().all(|topic| {
            topic
                .partition(0)
                .is_some_and(|partition| partition.leader == 1)
        }));
        other.handle.close().await;
    }

    node.handle.close().await;
}

/// Copies a live node's directory. Restarts the copy if a file is renamed concurrently.
fn copy_dir(from: &Path, to: &Path) {
    loop {
        match try_copy_dir(from, to) {
            Ok(()) => return,
            Err(error) if error.kind() == std::io::ErrorKind::NotFound => {
                std::fs::remove_dir_all(to).expect("removed");
                std::fs::create_dir_all(to).expect("created");
            }
            Err(error) => panic!("{}: {error}", from.display()),
        }
    }
}

fn try_copy_dir(from: &Path, to: &Path) -> std::io::Result<()> {
    for entry in std::fs::read_dir(from)? {
        let entry = entry?;
        let target = to.join(entry.file_name());
        if entry.file_type()?.is_dir() {
            std::fs::create_dir_all(&target)?;
            try_copy_dir(&entry.path(), &target)?;
        } else {
            std::fs::copy(entry.path(), &target)?;
        }
    }
    Ok(())
}

#[tokio::test]
async fn a_record_of_a_newer_release_stops_the_node_with_an_error() {
    let dir = tempfile::tempdir().expect("temporary directory");
    let node = Node::start(dir.path(), 9, SnapshotPolicy::default(), -1).expect("started");
    let end_offset = node
        .handle
        .describe_quorum()
        .await
        .expect("alive")
        .log_end_offset;
    node.handle.close().await;

    let log = dir
        .path()
        .join(METADATA_DIR)
        .join("00000000000000000000.log");
    let unknown = bytes::Bytes::from_static(&[1, 99, 0, 0]);
    let batch = ottla_log::raft::control::data_batch(end_offset, 1, 0, [unknown]).expect("a batch");
    let mut bytes = std::fs::read(&log).expect("read");
    bytes.extend_from_slice(&batch);
    std::fs::write(&log, bytes).expect("written");

    let Err(error) = Node::start(dir.path(), 10, SnapshotPolicy::default(), -1) else {
        panic!("it started")
    };
    assert_eq!(
        error.to_string(),
        format!(
            "metadata record at offset {end_offset}: unknown metadata record type 99: the log was \
             written by a newer release"
        )
    );
}

#[tokio::test]
async fn an_expired_operation_changes_nothing() {
    let dir = tempfile::tempdir().expect("temporary directory");
    let node = Node::start(dir.path(), 11, SnapshotPolicy::default(), -1).expect("started");
    let topic = CreatableTopic {
        name: "late".to_owned(),
        num_partitions: 1,
        replication_factor: 1,
        ..Default::default()
    };
    let request = CreateTopicsRequest {
        topics: vec![topic],
        ..Default::default()
    };
    let (reply, response) = tokio::sync::oneshot::channel();

    let submitted = SubmittedOperation {
        operation: request.into(),
        requester: None,
        quota: None,
        deadline_ms: Some(0),
        awaits_publication: true,
        reply,
    };
    assert!(
        node.handle
            .sender
            .send(Message::Operation(submitted))
            .is_ok()
    );
    assert_eq!(
        response.await.expect("answered"),
        Err(ErrorCode::RequestTimedOut)
    );
    assert!(node.cache.image().topics.topic("late").is_none());
    node.handle.close().await;
}
