mod disks;
mod idle_followers;
mod removal;

use std::path::Path;

use ottla_log::metadata::image::{LeaderRecoveryState, Provenance};
use ottla_log::metadata::record::MetadataRecord;
use ottla_log::storage::log::{AppendOrigin, FetchIsolation};
use ottla_log::storage::log_dirs::LogDirsOptions;
use ottla_log::storage::meta_properties::MetaProperties;
use ottla_wire::common::clock::{Clock, ManualClock, SystemClock};
use ottla_wire::protocol::batch::BatchBuilder;
use ottla_wire::protocol::compression::Compression;
use ottla_wire::protocol::messages::{
    ConfigRecord, PartitionChangeRecord, PartitionRecord, RegisterBrokerRecord, RemoveTopicRecord,
    TopicRecord,
};

use super::*;
use crate::leader::{FollowerFetch, IsrChange};
use crate::partition::leader_wait::LeaderWaitBudget;
use crate::partition::{
    AcceptedIsr, FetchOutcome, FetchParams, FetchedRecords, PartitionAppendError,
};
use crate::waiters::Waiter;

const BROKER: i32 = 1;
const TOPIC: Uuid = Uuid::from_u128(1000);

struct Fixture {
    replicas: Replicas,
    image: Arc<MetadataImage>,
}

fn open(dir: &Path) -> Fixture {
    open_all(&[dir])
}

fn open_all(dirs: &[&Path]) -> Fixture {
    open_with_clock(dirs, SystemClock::shared())
}

/// New directories get the ids 777, 778 and so on.
fn open_with_clock(dirs: &[&Path], clock: Arc<dyn Clock>) -> Fixture {
    for (dir, id) in dirs
        .iter()
        .zip(777..)
        .filter(|(dir, _)| !dir.join("meta.properties").exists())
    {
        let meta = MetaProperties {
            cluster_id: "cluster".to_owned(),
            node_id: BROKER,
            directory_id: Some(Uuid::from_u128(id)),
        };
        meta.write(dir, "now").expect("written");
    }

    let options = LogDirsOptions {
        dirs: dirs.iter().map(|dir| dir.to_path_buf()).collect(),
        metadata_only_dir: None,
        node_id: BROKER,
        clock,
        recovery_threads_per_data_dir: 1,
        producer_id_expiration_ms: 1000,
        progress: Arc::default(),
    };

    let log_dirs = Arc::new(LogDirs::open(options).expect("opened"));
    log_dirs.load_before_metadata(&|_| Arc::default());
    let configs: LogConfigs = Box::new(|_, _| Arc::default());
    Fixture {
        replicas: Replicas::new(BROKER, log_dirs, configs),
        image: Arc::default(),
    }
}

impl Fixture {
    fn publish(&mut self, records: &[MetadataRecord]) {
        let mut delta = MetadataDelta::new(Arc::clone(&self.image));
        for record in records {
            delta.replay(record).expect("a valid record");
        }
        self.image = Arc::new(delta.apply(Provenance::default()));
        self.replicas.publish(&delta, &self.image);
    }

    fn append(&self) -> Result<i64, PartitionAppendError> {
        let mut batch = BatchBuilder::new(Compression::None);
        batch
            .append(1, None, Some(b"value"), &[])
            .expect("a small record");
        let batch = batch.finish().expect("a batch");
        let partition = self
            .replicas
            .partition("t", 0)
            .map_err(PartitionAppendError::Refused)?;
        partition
            .append_as_leader(&batch, AppendOrigin::Client, -1)
            .map(|info| info.first_offset)
    }
}

fn topic(id: Uuid) -> MetadataRecord {
    TopicRecord {
        name: "t".to_owned(),
        topic_id: id,
        ..Default::default()
    }
    .into()
}

fn partition(id: Uuid, leader: i32, isr: &[i32]) -> MetadataRecord {
    let replicas = vec![BROKER, 2];
    let directories = vec![Uuid::from_u128(777), Uuid::from_u128(888)];
    PartitionRecord {
        partition_id: 0,
        topic_id: id,
        replicas,
        directories,
        isr: isr.to_vec(),
        leader,
        leader_epoch: 3,
        ..Default::default()
    }
    .into()
}

#[test]
fn a_created_partition_takes_records_and_a_deleted_one_is_gone() {
    let dir = tempfile::tempdir().expect("a directory");
    let mut fixture = open(dir.path());
    fixture.publish(&[topic(TOPIC), partition(TOPIC, BROKER, &[BROKER])]);
    assert_eq!(fixture.append().expect("appended"), 0);
    let held = fixture.replicas.partition("t", 0).expect("the partition");
    assert_eq!(held.log().expect("its log").high_watermark(), 1);
    assert_eq!(
        fixture.replicas.partition("t", 1).err(),
        Some(ErrorCode::UnknownTopicOrPartition)
    );

    fixture.publish(&[RemoveTopicRecord {
        topic_id: TOPIC,
        ..Default::default()
    }
    .into()]);
    assert_eq!(
        fixture.replicas.partition("t", 0).err(),
        Some(ErrorCode::UnknownTopicOrPartition)
    );
    assert_eq!(
        held.leader_log(-1).err(),
        Some(ErrorCode::NotLeaderOrFollower)
    );
    assert!(!dir.path().join("t-0").exists());
}

#[tokio::test]
async fn a_client_that_knows_the_new_leader_first_waits_for_it() {
    let dir = tempfile::tempdir().expect("a directory");
    let mut fixture = open(dir.path());
    fixture.publish(&[topic(TOPIC), partition(TOPIC, 2, &[BROKER, 2])]);
    let held = fixture.replicas.partition("t", 0).expect("the partition");
    assert!(!held.is_about_to_lead().await, "another broker leads");

    let change = |leader| {
        PartitionChangeRecord {
            partition_id: 0,
            topic_id: TOPIC,
            leader,
            ..Default::default()
        }
        .into()
    };

    let (leads, ()) = tokio::join!(held.is_about_to_lead(), async {
        fixture.publish(&[change(BROKER)])
    });
    assert!(leads);

    fixture.publish(&[change(2)]);
    let mut context = std::task::Context::from_waker(std::task::Waker::noop());
    let answer = std::pin::pin!(held.is_about_to_lead()).poll(&mut context);
    assert_eq!(
        answer,
        std::task::Poll::Ready(false),
        "clients of the old leader do not wait"
    );
}

#[tokio::test]
async fn a_connection_waits_for_a_wrong_leader_only_once_in_a_second() {
    let dir = tempfile::tempdir().expect("a directory");
    let mut fixture = open(dir.path());
    fixture.publish(&[topic(TOPIC), partition(TOPIC, 2, &[BROKER, 2])]);
    let clock = Arc::new(ManualClock::new(0));
    let host = Arc::new(Host::new(BROKER, Arc::<ManualClock>::clone(&clock), 1000));
    let registration = fixture
        .replicas
        .partition("t", 0)
        .expect("the partition")
        .registration();
    let followed: Partition = Partition::new(
        &host,
        TopicPartition::new("t", 0),
        TOPIC,
        registration,
        None,
    );

    let budget = LeaderWaitBudget::default();
    let waits = || {
        let mut context = std::task::Context::from_waker(std::task::Waker::noop());
        std::pin::pin!(followed.await_leadership(&budget))
            .poll(&mut context)
            .is_pending()
    };
    assert!(waits());
    assert!(!followed.await_leadership(&budget).await);
    assert!(!waits());

    clock.advance(1000);
    assert!(waits());
}

#[test]
fn a_topic_deleted_and_created_again_starts_empty() {
    let dir = tempfile::tempdir().expect("a directory");
    let mut fixture = open(dir.path());
    fixture.publish(&[topic(TOPIC), partition(TOPIC, BROKER, &[BROKER])]);
    fixture.append().expect("appended");

    let again = Uuid::from_u128(2000);
    fixture.publish(&[
        RemoveTopicRecord {
            topic_id: TOPIC,
            ..Default::default()
        }
        .into(),
        topic(again),
        partition(again, BROKER, &[BROKER]),
    ]);
    assert_eq!(
        fixture
            .replicas
            .partition("t", 0)
            .expect("the new one")
            .topic_id(),
        again
    );
    assert_eq!(fixture.append().expect("appended"), 0);
}

#[test]
fn only_the_leader_appends_and_only_in_its_epoch() {
    let dir = tempfile::tempdir().expect("a directory");
    let mut fixture = open(dir.path());
    fixture.publish(&[topic(TOPIC), partition(TOPIC, 2, &[BROKER, 2])]);
    assert_eq!(
        fixture.append().map_err(|error| error.error_code()),
        Err(ErrorCode::NotLeaderOrFollower)
    );

    fixture.publish(&[PartitionChangeRecord {
        partition_id: 0,
        topic_id: TOPIC,
        leader: BROKER,
        isr: Some(vec![BROKER]),
        ..Default::default()
    }
    .into()]);
    assert_eq!(fixture.append().expect("appended"), 0);

    let partition = fixture.replicas.partition("t", 0).expect("the partition");
    assert_eq!(
        partition.leader_log(3).err(),
        Some(ErrorCode::FencedLeaderEpoch)
    );
    assert_eq!(
        partition.leader_log(5).err(),
        Some(ErrorCode::UnknownLeaderEpoch)
    );
    assert!(partition.leader_log(4).is_ok());
}

#[test]
fn a_coordinator_appends_as_long_as_no_other_broker_has_led() {
    let dir = tempfile::tempdir().expect("a directory");
    let mut fixture = open(dir.path());
    fixture.publish(&[topic(TOPIC), partition(TOPIC, BROKER, &[BROKER])]);
    let partition = fixture.replicas.partition("t", 0).expect("the partition");
    let mut batch = BatchBuilder::new(Compression::None);
    batch
        .append(1, Some(b"key"), None, &[])
        .expect("a small record");

    let batch = batch.finish().expect("a batch");
    let append = || {
        let appended = partition.append_as_coordinator(&batch, AppendOrigin::Coordinator, 3);
        appended
            .map(|info| info.last_leader_epoch)
            .map_err(|error| error.error_code())
    };

    let mut lead = |leader| {
        fixture.publish(&[PartitionChangeRecord {
            partition_id: 0,
            topic_id: TOPIC,
            leader,
            ..Default::default()
        }
        .into()]);
    };
    assert_eq!(append(), Ok(3));

    lead(BROKER);
    assert_eq!(append(), Ok(4));
    assert_eq!(partition.is_committed(2, 3), Ok(true));
    lead(2);
    assert_eq!(append(), Err(ErrorCode::NotLeaderOrFollower));

    lead(BROKER);
    assert_eq!(append(), Err(ErrorCode::NotLeaderOrFollower));
    assert_eq!(
        partition.is_committed(2, 3),
        Err(ErrorCode::NotLeaderOrFollower)
    );
    assert_eq!(partition.is_committed(2, 6), Ok(true));
}

#[test]
fn the_high_watermark_waits_for_the_other_replicas() {
    let dir = tempfile::tempdir().expect("a directory");
    let mut fixture = open(dir.path());
    fixture.publish(&[topic(TOPIC), partition(TOPIC, BROKER, &[BROKER, 2])]);
    assert_eq!(fixture.append().expect("appended"), 0);
    let partition = fixture.replicas.partition("t", 0).expect("the partition");
    assert_eq!(partition.is_replicated(0, 3), Ok(false));
    // The other replica leaves the ISR, so this broker's records count once they are synced.
    fixture.publish(&[PartitionChangeRecord {
        partition_id: 0,
        topic_id: TOPIC,
        isr: Some(vec![BROKER]),
        ..Default::default()
    }
    .into()]);
    assert_eq!(partition.is_replicated(0, 3), Ok(false));
    partition.sync();
    assert_eq!(partition.is_replicated(0, 3), Ok(true));
    assert_eq!(
        partition.is_replicated(0, 2),
        Err(ErrorCode::NotLeaderOrFollower)
    );
}

#[tokio::test]
async fn partition_waiters_are_woken() {
    let dir = tempfile::tempdir().expect("a directory");
    let mut fixture = open(dir.path());
    fixture.publish(&[topic(TOPIC), partition(TOPIC, BROKER, &[BROKER])]);
    let partition = fixture.replicas.partition("t", 0).expect("the partition");
    let waiter = Waiter::new();
    let _registration = partition.register(&waiter);
    fixture.append().expect("appended");
    waiter.woken().await;
    fixture.publish(&[PartitionChangeRecord {
        partition_id: 0,
        topic_id: TOPIC,
        leader: 2,
        ..Default::default()
    }
    .into()]);

    waiter.woken().await;
    fixture.publish(&[RemoveTopicRecord {
        topic_id: TOPIC,
        ..Default::default()
    }
    .into()]);
    waiter.woken().await;
}

#[test]
fn a_diverged_reader_gets_the_diverging_epoch() {
    let dir = tempfile::tempdir().expect("a directory");
    let mut fixture = open(dir.path());
    fixture.publish(&[topic(TOPIC), partition(TOPIC, BROKER, &[BROKER])]);
    fixture.append().expect("appended in epoch 3");
    fixture.publish(&[PartitionChangeRecord {
        partition_id: 0,
        topic_id: TOPIC,
        leader: BROKER,
        ..Default::default()
    }
    .into()]);

    fixture.append().expect("appended in epoch 4");
    let partition = fixture.replicas.partition("t", 0).expect("the partition");
    let fetch = |fetch_offset, last_fetched_epoch| {
        partition.fetch(&FetchParams {
            fetch_offset,
            current_leader_epoch: 4,
            last_fetched_epoch,
            max_bytes: 1000,
            min_one_message: true,
            isolation: FetchIsolation::HighWatermark,
        })
    };
    assert!(matches!(fetch(1, 3), Ok(FetchOutcome::Data(_))));
    assert!(matches!(
        fetch(2, 3),
        Ok(FetchOutcome::Diverging {
            epoch: 3,
            end_offset: 1,
            ..
        })
    ));

    // For an epoch older than all known epochs, the end offset is the first known epoch's start
    // offset.
    assert!(matches!(
        fetch(1, 1),
        Ok(FetchOutcome::Diverging {
            epoch: 1,
            end_offset: 0,
            ..
        })
    ));
}

#[test]
fn unassigned_logs_become_strays_at_the_first_image() {
    let dir = tempfile::tempdir().expect("a directory");
    {
        let mut fixture = open(dir.path());
        fixture.publish(&[topic(TOPIC), partition(TOPIC, BROKER, &[BROKER])]);
        fixture.append().expect("appended");
        fixture.replicas.log_dirs().shutdown(1);
    }

    let mut fixture = open(dir.path());
    fixture.publish(&[]);
    assert!(!dir.path().join("t-0").exists());

    let names: Vec<String> = std::fs::read_dir(dir.path())
        .expect("a directory")
        .map(|entry| {
            entry
                .expect("an entry")
                .file_name()
                .to_string_lossy()
                .into_owned()
        })
        .collect();
    assert!(
        names
            .iter()
            .any(|name| name.starts_with("t-0.") && name.ends_with("-stray")),
        "{names:?}"
    );
}

#[test]
fn a_restarted_broker_leads_only_after_its_registration() {
    let dir = tempfile::tempdir().expect("a directory");
    let mut fixture = open(dir.path());
    fixture
        .replicas
        .host()
        .await_registration(Uuid::from_u128(5));
    let register = |incarnation| RegisterBrokerRecord {
        broker_id: BROKER,
        incarnation_id: Uuid::from_u128(incarnation),
        ..Default::default()
    };
    fixture.publish(&[
        register(4).into(),
        topic(TOPIC),
        partition(TOPIC, BROKER, &[BROKER]),
    ]);
    assert_eq!(
        fixture.append().map_err(|error| error.error_code()),
        Err(ErrorCode::NotLeaderOrFollower)
    );
    fixture.publish(&[register(5).into()]);
    assert_eq!(fixture.append().expect("appended"), 0);
}

#[test]
fn an_alter_partition_response_may_race_with_newer_metadata() {
    let dir = tempfile::tempdir().expect("a directory");
    let mut fixture = open(dir.path());
    let follower = RegisterBrokerRecord {
        broker_id: 2,
        fenced: false,
        ..Default::default()
    };
    fixture.publish(&[
        follower.into(),
        topic(TOPIC),
        partition(TOPIC, BROKER, &[BROKER]),
    ]);
    let partition = fixture.replicas.partition("t", 0).expect("the partition");
    let wanted_change = || {
        let params = FetchParams {
            fetch_offset: 0,
            current_leader_epoch: 3,
            last_fetched_epoch: -1,
            max_bytes: 1000,
            min_one_message: true,
            isolation: FetchIsolation::LogEnd,
        };
        let follower = FollowerFetch {
            replica_id: 2,
            broker_epoch: -1,
            log_start_offset: 0,
        };
        partition
            .fetch_as_follower(&params, &follower, true)
            .expect("read");
        partition.pending_isr_change().expect("broker 2 is in sync")
    };
    let accepted = |change: &IsrChange| {
        Ok(AcceptedIsr {
            isr: vec![BROKER, 2],
            leader_epoch: 3,
            partition_epoch: change.partition_epoch + 1,
            leader_recovery_state: LeaderRecoveryState::Recovered,
        })
    };
    let isr_record = |isr: &[i32]| PartitionChangeRecord {
        partition_id: 0,
        topic_id: TOPIC,
        isr: Some(isr.to_vec()),
        ..Default::default()
    };

    // Newer metadata arrives before the AlterPartition response, making it stale (KAFKA-12686).
    let change = wanted_change();
    fixture.publish(&[isr_record(&[BROKER]).into()]);
    assert_eq!(partition.pending_isr_change(), None);
    assert!(!partition.end_isr_change(&change, accepted(&change)));
    assert_eq!(partition.registration().isr, [BROKER]);

    // A rejection for stale metadata keeps the ISR change pending until newer metadata arrives.
    let change = wanted_change();
    assert!(!partition.end_isr_change(&change, Err(ErrorCode::InvalidUpdateVersion)));
    assert_eq!(partition.pending_isr_change(), Some(change.clone()));
    assert!(
        partition.end_isr_change(&change, Err(ErrorCode::UnknownServerError)),
        "it is to be sent again"
    );

    // The AlterPartition response arrives first, and the metadata only confirms it.
    assert!(!partition.end_isr_change(&change, accepted(&change)));
    assert_eq!(
        (
            partition.registration().isr.as_slice(),
            partition.pending_isr_change()
        ),
        (&[BROKER, 2][..], None)
    );
    fixture.publish(&[isr_record(&[BROKER, 2]).into()]);
    assert_eq!(
        partition.registration().partition_epoch,
        change.partition_epoch + 1
    );
}

#[test]
fn a_process_acts_only_under_its_own_registration() {
    let dir = tempfile::tempdir().expect("a directory");
    let mut fixture = open(dir.path());
    fixture
        .replicas
        .host()
        .await_registration(Uuid::from_u128(5));

    let register = |incarnation, broker_epoch| {
        RegisterBrokerRecord {
            broker_id: BROKER,
            incarnation_id: Uuid::from_u128(incarnation),
            broker_epoch,
            ..Default::default()
        }
        .into()
    };

    let followed = |fixture: &Fixture| {
        fixture
            .replicas
            .partition("t", 0)
            .ok()
            .and_then(|partition| partition.leader_to_follow())
    };

    // Another process is registered with this broker id, so this one is rejected.
    fixture.publish(&[
        register(4, 40),
        topic(TOPIC),
        partition(TOPIC, 2, &[BROKER, 2]),
    ]);
    assert_eq!(
        (followed(&fixture), dir.path().join("t-0").exists()),
        (None, false)
    );

    fixture.publish(&[register(5, 50)]);
    assert_eq!(
        (followed(&fixture), fixture.replicas.host().broker_epoch()),
        (Some((2, 3)), 50)
    );

    // A new process replaces this one, and is elected.
    fixture.publish(&[register(6, 60)]);
    assert_eq!(
        (followed(&fixture), fixture.replicas.host().broker_epoch()),
        (None, 50)
    );

    fixture.publish(&[PartitionChangeRecord {
        partition_id: 0,
        topic_id: TOPIC,
        leader: BROKER,
        ..Default::default()
    }
    .into()]);
    assert_eq!(
        fixture.append().map_err(|error| error.error_code()),
        Err(ErrorCode::NotLeaderOrFollower)
    );
}

#[test]
fn a_loaded_log_gets_the_config_of_the_first_image() {
    let dir = tempfile::tempdir().expect("a directory");
    let records = [topic(TOPIC), partition(TOPIC, BROKER, &[BROKER])];
    open(dir.path()).publish(&records);
    let mut fixture = open(dir.path());
    let log = fixture
        .replicas
        .log_dirs()
        .log(&TopicPartition::new("t", 0))
        .expect("loaded");
    // Simulate a config removed while the broker was down, which no metadata record reflects.
    log.update_config(Arc::new(LogConfig {
        retention_ms: 1000,
        ..LogConfig::default()
    }));
    fixture.publish(&records);
    assert_eq!(log.config().retention_ms, LogConfig::default().retention_ms);
}

#[test]
fn a_follower_copies_the_gaps_of_a_compaction_that_was_turned_on_and_off_while_it_lagged() {
    let dir = tempfile::tempdir().expect("a directory");
    let mut fixture = open(dir.path());

    // As in a broker, a topic without overrides always gets the same config.
    let defaults = Arc::<LogConfig>::default();
    fixture.replicas.log_configs = Box::new(move |_, _| Arc::clone(&defaults));
    fixture.publish(&[topic(TOPIC), partition(TOPIC, 2, &[2])]);

    let follower = fixture.replicas.partition("t", 0).expect("the partition");
    let offer = |fetch_offset, base_offset: i64| {
        let mut batch = BatchBuilder::new(Compression::None);
        batch
            .append(1, None, Some(b"value"), &[])
            .expect("a small record");
        let mut batch = batch.finish_vec().expect("a batch");
        batch[..8].copy_from_slice(&base_offset.to_be_bytes());
        batch[12..16].copy_from_slice(&0_i32.to_be_bytes());

        let fetched = FetchedRecords {
            fetch_offset,
            records: &batch,
            high_watermark: base_offset + 1,
            log_start_offset: 0,
        };
        follower
            .append_as_follower(3, &fetched)
            .map(|position| position.fetch_offset)
            .ok()
    };

    assert_eq!((offer(0, 0), offer(1, 5)), (Some(1), None));
    for value in [Some("compact".to_owned()), None] {
        let resource_name = "t".to_owned();
        let name = "cleanup.policy".to_owned();
        fixture.publish(&[ConfigRecord {
            resource_type: 2,
            resource_name,
            name,
            value,
            ..Default::default()
        }
        .into()]);
    }
    assert_eq!(offer(1, 5), Some(6));
}

#[cfg(target_os = "linux")]
#[test]
fn a_follower_with_a_full_disk_adopts_the_log_start_offset() {
    let dir = tempfile::tempdir().expect("a directory");
    let mut fixture = open(dir.path());
    fixture.publish(&[topic(TOPIC), partition(TOPIC, 2, &[2])]);

    let follower = fixture.replicas.partition("t", 0).expect("the partition");
    let offer = |offset: i64, epoch: i32| {
        let mut batch = BatchBuilder::new(Compression::None);
        batch
            .append(1, None, Some(b"value"), &[])
            .expect("a small record");
        let mut batch = batch.finish_vec().expect("a batch");
        batch[..8].copy_from_slice(&offset.to_be_bytes());
        batch[12..16].copy_from_slice(&epoch.to_be_bytes());

        let fetched = FetchedRecords {
            fetch_offset: offset,
            records: &batch,
            high_watermark: 2,
            log_start_offset: offset,
        };
        follower.append_as_follower(3, &fetched).is_ok()
    };

    assert!(offer(0, 0));
    std::os::unix::fs::symlink(
        "/dev/full",
        dir.path().join("t-0/leader-epoch-checkpoint.tmp"),
    )
    .expect("linked");
    assert!(!offer(1, 1));

    let log = follower.log().expect("its log");
    assert_eq!(
        (
            log.log_start_offset(),
            log.high_watermark(),
            log.log_end_offset()
        ),
        (1, 1, 1)
    );
}
