//! Replication tests with real brokers. The test publishes the metadata, to control its timing.

use std::collections::BTreeMap;
use std::time::Duration;

use ottla_log::metadata::delta::MetadataDelta;
use ottla_log::metadata::image::{MetadataImage, Provenance};
use ottla_log::metadata::publisher::Publisher;
use ottla_log::metadata::record::MetadataRecord;
use ottla_log::storage::log::{AppendOrigin, FetchIsolation, Log};
use ottla_replication::isr_changes;
use ottla_replication::partition::{FetchParams, Partition};
use ottla_wire::common::uuid::Uuid;
use ottla_wire::protocol::batch::BatchBuilder;
use ottla_wire::protocol::compression::Compression;
use ottla_wire::protocol::error_code::ErrorCode;
use ottla_wire::protocol::messages::alter_partition_response::{PartitionData, TopicData};
use ottla_wire::protocol::messages::register_broker_record::BrokerEndpoint;
use ottla_wire::protocol::messages::{
    AlterPartitionRequest, AlterPartitionResponse, BrokerRegistrationChangeRecord,
    PartitionChangeRecord, PartitionRecord, RegisterBrokerRecord, TopicRecord,
};

use super::*;
use crate::node::server::Server;

const TOPIC: Uuid = Uuid::from_u128(0x7070);
const TIMEOUT: Duration = Duration::from_secs(30);

struct Cluster {
    servers: Vec<Server>,
    image: parking_lot::Mutex<Arc<MetadataImage>>,
    _dirs: Vec<tempfile::TempDir>,
}

impl Cluster {
    /// Starts `count` brokers. The topic `t` has one partition, which broker 1 leads.
    async fn start(
        count: i32,
        replicas: &[i32],
        isr: &[i32],
        configs: &[(&str, &str)],
    ) -> Arc<Cluster> {
        let mut servers = Vec::new();
        let mut dirs = Vec::new();
        for id in 1..=count {
            let dir = tempfile::tempdir().expect("a directory");
            let mut properties: BTreeMap<String, String> = [
                ("node.id", id.to_string()),
                ("log.dirs", dir.path().display().to_string()),
                ("listeners", "PLAINTEXT://127.0.0.1:0".to_owned()),
            ]
            .map(|(name, value)| (name.to_owned(), value))
            .into();

            properties.extend(
                configs
                    .iter()
                    .map(|(name, value)| ((*name).to_owned(), (*value).to_owned())),
            );

            let config = BrokerConfig::from_properties(&properties).expect("valid");
            let config = Arc::new(config.ephemeral());
            let mut server = Server::start_with_config(config).await.expect("started");

            // Stop the tasks that call the real controller, which does not know the test topic.
            server.broker_role().housekeeping.abort_all();

            // That includes the repair of holes, so followers must not wait for it.
            server
                .broker()
                .replicas
                .host()
                .repairs
                .fills_holes
                .store(false, Ordering::Relaxed);

            servers.push(server);
            dirs.push(dir);
        }

        let cluster = Arc::new(Cluster {
            servers,
            image: parking_lot::Mutex::default(),
            _dirs: dirs,
        });
        let mut records: Vec<MetadataRecord> = cluster.servers.iter().map(registration).collect();

        records.push(
            TopicRecord {
                name: "t".to_owned(),
                topic_id: TOPIC,
                ..Default::default()
            }
            .into(),
        );

        let (replicas, directories) = (replicas.to_vec(), vec![Uuid::ZERO; replicas.len()]);
        let partition = PartitionRecord {
            partition_id: 0,
            topic_id: TOPIC,
            replicas,
            directories,
            isr: isr.to_vec(),
            leader: 1,
            ..Default::default()
        };
        records.push(partition.into());
        cluster.publish(&records);

        for server in &cluster.servers {
            let replicas = Arc::clone(&server.broker().replicas);
            let controller = Arc::clone(&cluster);
            tokio::spawn(async move {
                isr_changes::run(&replicas, |request| {
                    std::future::ready(controller.alter_partition(&request))
                })
                .await;
            });
        }

        cluster
    }

    /// Commits records and publishes them to all brokers.
    fn publish(&self, records: &[MetadataRecord]) {
        let mut current = self.image.lock();
        let mut delta = MetadataDelta::new(Arc::clone(&current));
        records
            .iter()
            .for_each(|record| delta.replay(record).expect("a valid record"));
        *current = Arc::new(delta.apply(Provenance::default()));
        for server in &self.servers {
            server.broker().replicas.publish(&delta, &current);
        }
    }

    fn elect(&self, leader: i32) {
        self.publish(&[PartitionChangeRecord {
            partition_id: 0,
            topic_id: TOPIC,
            leader,
            ..Default::default()
        }
        .into()]);
    }

    /// Reassigns the test partition to `replicas`.
    fn assign(&self, replicas: &[i32]) {
        let (replicas, directories) = (
            Some(replicas.to_vec()),
            Some(vec![Uuid::ZERO; replicas.len()]),
        );
        self.publish(&[PartitionChangeRecord {
            partition_id: 0,
            topic_id: TOPIC,
            replicas,
            directories,
            ..Default::default()
        }
        .into()]);
    }

    /// Simulates a controller that accepts a valid AlterPartition request.
    fn alter_partition(&self, request: &AlterPartitionRequest) -> AlterPartitionResponse {
        let mut response = AlterPartitionResponse::default();
        for wanted in request.topics.iter().flat_map(|topic| &topic.partitions) {
            let isr: Vec<i32> = wanted
                .new_isr_with_epochs
                .iter()
                .map(|member| member.broker_id)
                .collect();
            let known = self.registration();
            let mut data = PartitionData {
                leader_id: known.leader,
                leader_epoch: known.leader_epoch,
                ..Default::default()
            };

            if wanted.partition_epoch == known.partition_epoch {
                self.publish(&[PartitionChangeRecord {
                    partition_id: 0,
                    topic_id: TOPIC,
                    isr: Some(isr.clone()),
                    ..Default::default()
                }
                .into()]);
                data = PartitionData {
                    isr,
                    partition_epoch: known.partition_epoch + 1,
                    ..data
                };
            } else {
                data.error_code = ErrorCode::InvalidUpdateVersion.code();
            }

            response.topics.push(TopicData {
                topic_id: TOPIC,
                partitions: vec![data],
                ..Default::default()
            });
        }

        response
    }

    fn registration(&self) -> Arc<ottla_log::metadata::image::PartitionRegistration> {
        Arc::clone(
            self.image
                .lock()
                .topics
                .partition("t", 0)
                .expect("the partition"),
        )
    }

    fn partition(&self, broker: i32) -> Arc<Partition> {
        self.servers[broker as usize - 1]
            .broker()
            .replicas
            .partition("t", 0)
            .expect("a replica")
    }

    fn log(&self, broker: i32) -> Arc<Log> {
        self.partition(broker).log().expect("its log")
    }

    fn append(&self, leader: i32, count: i32, acks: i16) -> Result<i64, ErrorCode> {
        let mut last_offset = -1;
        for number in 0..count {
            let mut batch = BatchBuilder::new(Compression::None);
            batch
                .append(
                    1,
                    None,
                    Some(format!("value {number} of {leader}").as_bytes()),
                    &[],
                )
                .expect("a small record");
            let batch = batch.finish().expect("a batch");
            let appended =
                self.partition(leader)
                    .append_as_leader(&batch, AppendOrigin::Client, acks);
            last_offset = appended.map_err(|error| error.error_code())?.last_offset;
        }
        Ok(last_offset)
    }

    /// Waits until all replicas match the leader's end and high watermark, then compares bytes.
    async fn replicas_are_equal(&self, leader: i32) {
        let end = self.log(leader).log_end_offset();
        for broker in 1..=self.servers.len() as i32 {
            wait_until(&format!("broker {broker} has all {end} records"), || {
                let log = self.log(broker);
                (log.log_end_offset(), log.high_watermark()) == (end, end)
            })
            .await;
            assert_eq!(
                bytes(&self.log(broker)),
                bytes(&self.log(leader)),
                "broker {broker}"
            );
        }
    }
}

fn registration(server: &Server) -> MetadataRecord {
    let (host, port) = server.address().rsplit_once(':').expect("an address");
    let endpoint = BrokerEndpoint {
        name: "PLAINTEXT".to_owned(),
        host: host.to_owned(),
        port: port.parse().expect("a port"),
        ..Default::default()
    };
    let broker_id = server.node_id();
    let incarnation_id = server
        .broker()
        .image()
        .cluster
        .broker(broker_id)
        .expect("registered")
        .incarnation_id;

    RegisterBrokerRecord {
        broker_id,
        incarnation_id,
        broker_epoch: i64::from(broker_id),
        end_points: vec![endpoint],
        fenced: false,
        ..Default::default()
    }
    .into()
}

/// Returns a log's record bytes, excluding preallocated space.
fn bytes(log: &Log) -> Vec<u8> {
    let paths = log.segment_paths();
    let files = paths
        .iter()
        .map(|path| std::fs::read(path).expect("a readable file"));
    let mut all: Vec<u8> = files.flatten().collect();
    all.truncate(usize::try_from(log.size_bytes()).expect("a small log"));
    all
}

async fn wait_until(what: &str, holds: impl Fn() -> bool) {
    let wait = async {
        while !holds() {
            tokio::time::sleep(Duration::from_millis(5)).await;
        }
    };
    tokio::time::timeout(TIMEOUT, wait)
        .await
        .unwrap_or_else(|_| panic!("never: {what}"));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn followers_copy_the_leader_byte_for_byte() {
    let cluster = Cluster::start(2, &[1, 2], &[1, 2], &[("min.insync.replicas", "2")]).await;
    let last_offset = cluster.append(1, 100, -1).expect("appended");
    let epoch = cluster.partition(1).leader_epoch();
    wait_until("the records are replicated", || {
        cluster.partition(1).is_replicated(last_offset, epoch) == Ok(true)
    })
    .await;
    cluster.replicas_are_equal(1).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_follower_that_has_caught_up_joins_the_isr() {
    let cluster = Cluster::start(3, &[1, 2, 3], &[1], &[]).await;
    cluster.append(1, 10, 1).expect("appended");
    wait_until("all are in sync", || cluster.registration().isr.len() == 3).await;
    cluster.replicas_are_equal(1).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_former_leader_truncates_unreplicated_records() {
    let cluster = Cluster::start(2, &[1, 2], &[1, 2], &[]).await;
    cluster.append(1, 5, 1).expect("appended");
    cluster.replicas_are_equal(1).await;
    // Leadership alternates faster than replication, and each leader writes a little (KAFKA-6361).
    for leader in [2, 1, 2, 1, 2] {
        cluster.elect(leader);
        cluster.append(leader, 3, 1).expect("appended");
    }
    cluster.replicas_are_equal(2).await;
    assert_eq!(cluster.append(1, 1, 1), Err(ErrorCode::NotLeaderOrFollower));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_new_replica_begins_where_the_leaders_log_starts() {
    let cluster = Cluster::start(2, &[1], &[1], &[]).await;
    cluster.append(1, 10, 1).expect("appended");
    cluster.partition(1).delete_records(7).expect("deleted");
    cluster.assign(&[1, 2]);
    wait_until("broker 2 is in sync", || {
        cluster.registration().isr == [1, 2]
    })
    .await;
    let log = cluster.log(2);
    assert_eq!((log.log_start_offset(), log.log_end_offset()), (7, 10));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn too_few_replicas_in_sync_refuse_acks_all() {
    let cluster = Cluster::start(
        2,
        &[1, 2],
        &[1, 2],
        &[
            ("min.insync.replicas", "2"),
            ("replica.lag.time.max.ms", "600"),
        ],
    )
    .await;

    let last_offset = cluster.append(1, 1, -1).expect("appended");
    let leader = cluster.partition(1);
    wait_until("replicated", || {
        leader.is_replicated(last_offset, leader.leader_epoch()) == Ok(true)
    })
    .await;
    cluster.servers[1].broker().replicas.stop_fetching().await;

    let behind = cluster.append(1, 1, -1).expect("appended");
    wait_until("broker 2 left the ISR", || {
        cluster.registration().isr == [1]
    })
    .await;
    assert_eq!(cluster.append(1, 1, -1), Err(ErrorCode::NotEnoughReplicas));

    cluster.append(1, 1, 1).expect("acks=1 goes on");

    // Under min ISR the high watermark is frozen, as broker 2 may have to lead (KAFKA-15583).
    assert_eq!(cluster.log(1).high_watermark(), behind);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_fenced_follower_does_not_join_the_isr() {
    let cluster = Cluster::start(2, &[1], &[1], &[]).await;
    cluster.publish(&[BrokerRegistrationChangeRecord {
        broker_id: 2,
        broker_epoch: 2,
        fenced: 1,
        ..Default::default()
    }
    .into()]);

    cluster.append(1, 5, 1).expect("appended");
    cluster.assign(&[1, 2]);
    wait_until("broker 2 has the records", || {
        cluster.log(2).log_end_offset() == 5
    })
    .await;
    cluster.append(1, 1, 1).expect("appended");
    wait_until("broker 2 fetches on", || {
        cluster.log(2).high_watermark() == 6
    })
    .await;
    assert_eq!(cluster.registration().isr, [1]);

    cluster.publish(&[BrokerRegistrationChangeRecord {
        broker_id: 2,
        broker_epoch: 2,
        fenced: -1,
        ..Default::default()
    }
    .into()]);

    wait_until("broker 2 is in sync", || {
        cluster.registration().isr == [1, 2]
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_replaced_process_does_not_bring_its_successor_into_the_isr() {
    let cluster = Cluster::start(3, &[1], &[1], &[]).await;
    let MetadataRecord::RegisterBroker(old) = registration(&cluster.servers[1]) else {
        panic!("not a registration")
    };

    cluster.publish(&[RegisterBrokerRecord {
        incarnation_id: Uuid::from_u128(1 << 100),
        broker_epoch: 20,
        ..old
    }
    .into()]);
    cluster.append(1, 5, 1).expect("appended");
    cluster.assign(&[1, 2, 3]);
    wait_until("broker 3 is in sync", || {
        cluster.registration().isr.contains(&3)
    })
    .await;
    cluster.append(1, 1, 1).expect("appended");
    wait_until("broker 3 fetches on", || {
        cluster.log(3).high_watermark() == 6
    })
    .await;
    assert_eq!(
        (
            cluster.registration().isr.as_slice(),
            cluster.log(2).log_end_offset()
        ),
        (&[1, 3][..], 0)
    );

    // A consumer still connected to the old process must refresh metadata, not reset its offset.
    let isolation = FetchIsolation::HighWatermark;
    let params = FetchParams {
        fetch_offset: 6,
        current_leader_epoch: -1,
        last_fetched_epoch: -1,
        max_bytes: 1000,
        min_one_message: true,
        isolation,
    };
    assert_eq!(
        cluster.partition(2).fetch_from_replica(&params).err(),
        Some(ErrorCode::NotLeaderOrFollower)
    );
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_follower_keeps_the_committed_records_that_a_new_leader_lacks() {
    let cluster = Cluster::start(2, &[1], &[1], &[]).await;
    cluster.elect(1);
    cluster.append(1, 5, 1).expect("appended");
    let committed = bytes(&cluster.log(1));
    let replicas = Some(vec![1, 2]);
    let directories = Some(vec![Uuid::ZERO; 2]);
    let isr = Some(vec![2]);

    cluster.publish(&[PartitionChangeRecord {
        partition_id: 0,
        topic_id: TOPIC,
        replicas,
        directories,
        isr,
        leader: 2,
        ..Default::default()
    }
    .into()]);

    cluster.append(2, 2, 1).expect("appended");
    wait_until("broker 1 is in sync", || {
        cluster.registration().isr.len() == 2
    })
    .await;
    cluster.replicas_are_equal(2).await;

    let log_dirs = cluster.servers[0].broker().replicas.log_dirs();
    assert_eq!(log_dirs.truncated_record_dir_count(), 1);
    let dirs = ottla_log::storage::fs::list_dirs(&log_dirs.directories()[0].path).expect("listed");
    let stray = dirs
        .iter()
        .find(|dir| dir.to_string_lossy().ends_with("-stray"))
        .expect("set aside");
    assert_eq!(
        std::fs::read(stray.join(format!("cut/{:020}.log", 0))).expect("read"),
        committed
    );

    std::fs::remove_dir_all(stray).expect("removed");
    log_dirs.remove_deleted();
    assert_eq!(log_dirs.truncated_record_dir_count(), 0);
}

/// Appends a record at each offset to a log that no fetcher changes.
fn append_at(log: &Log, offsets: &[i64]) {
    for offset in offsets {
        let mut batch = BatchBuilder::new(Compression::None);
        batch
            .append(1, None, Some(b"value"), &[])
            .expect("a small record");
        let mut batch = batch.finish_vec().expect("a batch");
        batch[..8].copy_from_slice(&offset.to_be_bytes());
        batch[12..16].copy_from_slice(&0_i32.to_be_bytes());
        log.append_as_follower(&batch).expect("appended");
    }
}

/// Returns a cluster whose leader has records at these offsets, all of them committed.
async fn cluster_with_offsets(offsets: &[i64]) -> Arc<Cluster> {
    let cluster = Cluster::start(2, &[1], &[1], &[]).await;
    cluster.elect(1);
    append_at(&cluster.log(1), offsets);
    cluster.log(1).update_high_watermark(i64::MAX);
    cluster
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_follower_fills_a_hole_before_it_joins_the_isr_and_keeps_a_gap_that_the_leader_has_too() {
    for (of_leader, cuts) in [(&[0, 1, 2, 5, 6][..], 1), (&[0, 5, 6], 0)] {
        let cluster = cluster_with_offsets(of_leader).await;
        let log_dirs = cluster.servers[1].broker().replicas.log_dirs();
        let config = ottla_log::storage::config::LogConfig {
            segment_bytes: 100,
            ..Default::default()
        };

        let own = log_dirs
            .create(
                cluster.partition(1).topic_partition(),
                TOPIC,
                None,
                Arc::new(config),
            )
            .expect("created");

        // To get an offset gap between two segments, truncate into a gap and then roll.
        append_at(&own, &[0, 9]);
        own.truncate_to(5).and_then(|_| own.roll()).expect("rolled");
        append_at(&own, &[5, 6]);
        own.update_high_watermark(7);
        cluster.assign(&[1, 2]);
        wait_until("broker 2 is in sync", || {
            cluster.registration().isr == [1, 2]
        })
        .await;
        assert_eq!(
            (own.size_bytes(), log_dirs.truncated_record_dir_count()),
            (cluster.log(1).size_bytes(), cuts)
        );
    }
}

/// Creates a log with start offset `start` on broker 2, which is not a replica yet.
fn log_that_starts_at(cluster: &Cluster, start: i64) -> Arc<Log> {
    let log_dirs = cluster.servers[1].broker().replicas.log_dirs();
    let own = log_dirs
        .create(
            cluster.partition(1).topic_partition(),
            TOPIC,
            None,
            Arc::default(),
        )
        .expect("created");
    own.truncate_fully_and_start_at(start).expect("emptied");
    own
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_empty_log_replicates_from_the_leaders_log_start() {
    // The empty log starts inside, at or past the end of the leader's log, or was truncated into a
    // gap.
    for (start, end) in [(1, 1), (3, 3), (100, 100), (1, 2)] {
        let cluster = cluster_with_offsets(&[0, 1, 2]).await;
        let own = log_that_starts_at(&cluster, start);
        append_at(&own, &[end + 1]);
        own.truncate_to(end).expect("cut");
        cluster.assign(&[1, 2]);
        wait_until("broker 2 is in sync", || {
            cluster.registration().isr == [1, 2]
        })
        .await;
        assert_eq!(
            (own.log_start_offset(), bytes(&own)),
            (0, bytes(&cluster.log(1))),
            "from {start} to {end}"
        );
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_fully_truncated_log_replicates_from_the_leaders_log_start() {
    let cluster = cluster_with_offsets(&[0, 1]).await;
    cluster.elect(1);
    cluster.append(1, 3, 1).expect("appended");
    let own = log_that_starts_at(&cluster, 3);
    append_at(&own, &[3]);
    cluster.assign(&[1, 2]);
    wait_until("broker 2 is in sync", || {
        cluster.registration().isr == [1, 2]
    })
    .await;
    assert_eq!(
        (own.log_start_offset(), bytes(&own)),
        (0, bytes(&cluster.log(1)))
    );
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_replica_that_can_be_elected_never_moves_back_to_the_leaders_start() {
    for (isr, eligible) in [(vec![1, 2], vec![]), (vec![1], vec![2])] {
        let cluster = cluster_with_offsets(&[0, 1, 2]).await;

        // Simulate a follower whose retention ran before the leader's.
        let own = log_that_starts_at(&cluster, 3);
        let replicas = Some(vec![1, 2]);
        let directories = Some(vec![Uuid::ZERO; 2]);
        let isr = Some(isr);
        let eligible_leader_replicas = Some(eligible);

        let change = PartitionChangeRecord {
            topic_id: TOPIC,
            replicas,
            directories,
            isr,
            eligible_leader_replicas,
            ..Default::default()
        };

        cluster.publish(&[PartitionChangeRecord {
            partition_id: 0,
            ..change
        }
        .into()]);
        cluster.append(1, 1, 1).expect("appended");
        wait_until("broker 2 has the new record", || own.log_end_offset() == 4).await;
        assert_eq!(own.log_start_offset(), 3);
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_new_replica_copies_the_gaps_of_a_topic_that_was_compacted_once() {
    let cluster = cluster_with_offsets(&[0, 5, 9]).await;
    cluster.assign(&[1, 2]);
    cluster.replicas_are_equal(1).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_follower_refuses_a_gap_that_no_compaction_can_have_left() {
    let cluster = cluster_with_offsets(&[0]).await;
    cluster.servers[1].broker().replicas.stop_fetching().await;
    cluster.assign(&[1, 2]);
    append_at(&cluster.log(1), &[5]);
    let all = bytes(&cluster.log(1));
    let (first, second) = all.split_at(all.len() / 2);

    let offer = |fetch_offset, records, high_watermark| {
        let fetched = ottla_replication::partition::FetchedRecords {
            fetch_offset,
            records,
            high_watermark,
            log_start_offset: 0,
        };
        cluster
            .partition(2)
            .append_as_follower(0, &fetched)
            .map(|position| position.fetch_offset)
            .ok()
    };
    assert_eq!(
        offer(0, &all, 1),
        Some(1),
        "the gap lies above the high watermark"
    );
    assert_eq!(
        offer(1, second, 6),
        None,
        "the follower had all committed records"
    );
    assert_eq!(bytes(&cluster.log(2)), first);

    // Any config change may have enabled compaction temporarily, so gaps must now be accepted.
    cluster.log(2).update_config(Arc::default());
    assert_eq!((offer(1, second, 1), offer(1, second, 6)), (None, Some(6)));
}
