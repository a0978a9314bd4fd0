use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicI64, Ordering};

use bytes::Bytes;
use ottla_log::metadata::image::MetadataImage;
use ottla_log::storage::log::{Log, LogOptions};
use ottla_object_storage::{ErrorKind, Fault, Memory, Operation};
use ottla_wire::common::clock::SystemClock;
use ottla_wire::common::topic_partition::TopicPartition;
use ottla_wire::common::uuid::Uuid;
use ottla_wire::protocol::batch::{BatchBuilder, BatchView, ControlRecord};
use ottla_wire::protocol::compression::Compression;
use proptest::prelude::{any, proptest};

use super::cluster::{Backup, Checkpoint, DeletedTopic, MetadataBackup};
use super::format::{self, FrameError};
use super::logs::BackupIndex;
use super::partition::RestoredPartition;
use super::plan::{RestorePlan, RestoreRequest, keep_old_records};
use super::replicas::restored_batch;
use super::tails::LogTails;
use super::{Store, parse_all};
use crate::{Layout, RemoteStorage};

const TOPIC_ID: Uuid = Uuid::from_u128(1000);

proptest! {
    #[test]
    fn a_changed_object_is_noticed_and_never_panics(batch_at in any::<usize>(), change in 1..=255_u8, offset in any::<i64>()) {
        let partition = RestoredPartition { topic: "t".to_owned(), end_offset: offset, index: Some(BackupIndex::default()), ..Default::default() };
        let plan = RestorePlan { partitions: vec![partition], groups: vec![("g".to_owned(), vec!["t-0".to_owned()])], ..Default::default() };
        let body = format::encode(&plan).expect("encoded");
        assert!(format::decode::<RestorePlan>(body.clone()).expect("decoded") == plan);
        let changed = |bytes: &Bytes| {
            let mut copy = bytes.to_vec();
            copy[batch_at % bytes.len()] ^= change;
            Bytes::from(copy)
        };
        parse_all(&changed(&body));
        let framed = format::frame("a", false, &body);
        assert_eq!(format::unframe("a", &framed), Ok((false, body)));
        for (name, bytes) in [("a", changed(&framed)), ("a", framed.slice(..batch_at % framed.len())), ("b", framed)] {
            assert_eq!(format::unframe(name, &bytes), Err(FrameError::Damaged));
        }
    }
}

#[test]
fn a_newer_format_is_not_reported_as_corruption() {
    let content = b"ottla-backup\x02\x00";
    let crc = crc32c::crc32c(content).to_be_bytes();
    assert_eq!(
        format::unframe("", &[&content[..], &crc[..]].concat().into()),
        Err(FrameError::Version(2))
    );
}

/// A leader's log and its bucket.
struct Leader {
    log: Arc<Log>,
    memory: Memory,
    store: Store,
    tails: LogTails,
    _dir: tempfile::TempDir,
}

impl Leader {
    fn with_store(memory: &Memory) -> Leader {
        let dir = tempfile::tempdir().expect("a directory");
        let options = LogOptions::new(
            dir.path().join("t-0"),
            TopicPartition::new("t", 0),
            Arc::default(),
            SystemClock::shared(),
        );
        let store = Store::new(
            RemoteStorage::with_bucket(memory.bucket(), Layout::Aiven, &BTreeMap::new())
                .expect("a store"),
        );
        Leader {
            log: Arc::new(Log::open(options).expect("a log")),
            memory: memory.clone(),
            store,
            tails: LogTails::default(),
            _dir: dir,
        }
    }

    fn append(&self, batch: BatchBuilder) {
        self.log
            .append_as_follower(&batch.finish().expect("a batch"))
            .expect("appended");
        self.log.update_high_watermark(self.log.log_end_offset());
    }

    /// Appends a record that is large enough for two to fill a backup object.
    fn write(&self, mut batch: BatchBuilder) {
        batch
            .append(1, Some(b"key"), Some(&[0; 40_000]), &[])
            .expect("a record");
        self.append(batch);
    }

    async fn back_up(&self, epoch: i32) -> bool {
        self.back_up_at(epoch, self.log.log_end_offset()).await
    }

    async fn back_up_at(&self, epoch: i32, now_ms: i64) -> bool {
        self.tails
            .back_up(&self.store, &self.log, TOPIC_ID, epoch, now_ms, &|| true)
            .await
            .is_ok()
    }

    async fn stored(&self) -> Vec<i64> {
        self.memory.clear_faults();
        let tails = self
            .tails
            .unflushed()
            .into_iter()
            .map(|tail| (tail.base.clone(), tail))
            .collect();
        let index = BackupIndex::load(&self.store, &tails, TOPIC_ID, 0, &mut Vec::new())
            .await
            .expect("sound")
            .expect("a backup");
        let mut offsets = Vec::new();
        let mut note = |record: ottla_wire::protocol::batch::Record| {
            offsets.push(record.offset);
            Ok(())
        };
        index
            .for_each_record(&self.store, &mut note)
            .await
            .expect("read");
        offsets
    }
}

fn batch_at(offset: i64, epoch: i32) -> BatchBuilder {
    BatchBuilder::new(Compression::None)
        .base_offset(offset)
        .partition_leader_epoch(epoch)
}

#[tokio::test]
async fn a_failed_request_never_loses_a_backup() {
    for fault in [
        Fault::Fail(ErrorKind::Unavailable),
        Fault::LoseAnswer,
        Fault::CutShort,
        Fault::FlipBit(200),
        Fault::Ignore,
    ] {
        for faulty in 0..8 {
            let leader = Leader::with_store(&Memory::new());
            for offset in 0..3 {
                leader.write(batch_at(offset, 0));
                assert!(
                    (offset == 2 && leader.tails.extend(&leader.log, TOPIC_ID, 0, 0).await)
                        || leader.back_up(0).await
                );
            }

            leader.write(batch_at(3, 0));
            let mut requests = 0..;
            leader
                .memory
                .set_faults(move |_, _| (requests.next() == Some(faulty)).then_some(fault));
            leader.back_up(0).await;
            assert!(
                leader.stored().await.starts_with(&[0, 1, 2]),
                "{fault:?} at request {faulty}"
            );
            assert!(leader.back_up(0).await);
            assert_eq!(
                leader.stored().await,
                [0, 1, 2, 3],
                "{fault:?} at request {faulty}"
            );
        }
    }
}

#[tokio::test]
async fn a_tail_replaces_the_backup_of_a_log_that_has_shrunk() {
    let leader = Leader::with_store(&Memory::new());
    assert!(leader.back_up(0).await);
    leader.write(batch_at(0, 0));
    assert!(
        !leader.tails.extend(&leader.log, TOPIC_ID, 0, 0).await,
        "the first records need an index"
    );

    leader.write(batch_at(1, 0));
    assert!(leader.back_up(0).await);
    leader.log.truncate_fully_and_start_at(5).expect("emptied");
    leader.write(batch_at(5, 0));
    assert!(
        !leader.tails.extend(&leader.log, TOPIC_ID, 1, 0).await,
        "another epoch needs its own index"
    );
    assert!(leader.tails.extend(&leader.log, TOPIC_ID, 0, 0).await);
    assert_eq!(leader.stored().await, [5]);
    assert_eq!(
        (1..100).find(|_| !leader.tails.count_upload().is_empty()),
        Some(27),
        "the uploads of 40 kB that make a MiB"
    );

    leader
        .tails
        .release(&leader.store, (TOPIC_ID, 0))
        .await
        .expect("flushed");
    assert_eq!(
        (leader.stored().await, leader.tails.keys()),
        (vec![5], Vec::new())
    );
}

#[tokio::test]
async fn a_backup_excludes_aborted_and_open_transactions() {
    let leader = Leader::with_store(&Memory::new());
    let of_producer = |offset: i64| batch_at(offset, 0).producer(7, 0, 0).transactional(true);
    for (offset, commits) in [(0, false), (2, true), (4, false)] {
        leader.write(of_producer(offset));
        let mut marker = of_producer(offset + 1).control(true);
        marker
            .append_control(1, &ControlRecord::end_transaction(commits, 0))
            .expect("a marker");
        leader.append(marker);
    }
    leader.write(of_producer(6));
    assert!(leader.back_up(0).await);
    assert_eq!(leader.stored().await, [2]);
    let writes = leader.memory.requests(Operation::Put);
    assert!(leader.back_up(0).await);
    assert_eq!(leader.memory.requests(Operation::Put), writes);
}

#[tokio::test]
async fn a_backup_follows_a_new_leader_whose_log_is_compacted_or_differs() {
    // In the first log, compaction removed offset 0 and then its tombstone at offset 2.
    for records in [[(1, 0), (3, 1), (4, 1)], [(0, 0), (1, 1), (2, 1)]] {
        let memory = Memory::new();
        let old = Leader::with_store(&memory);
        let new = Leader::with_store(&memory);
        (0..2).for_each(|offset| old.write(batch_at(offset, 0)));
        assert!(old.back_up(0).await);

        records
            .into_iter()
            .for_each(|(offset, epoch)| new.write(batch_at(offset, epoch)));
        assert!(new.back_up(1).await);

        old.write(batch_at(2, 0));
        assert!(!old.back_up(0).await);
        assert_eq!(new.stored().await, records.map(|(offset, _)| offset));
        new.write(batch_at(new.log.log_end_offset(), 1));
        assert!(new.back_up(1).await);
        assert!(new.back_up_at(1, i64::MAX).await);
        assert!(
            memory
                .objects()
                .keys()
                .all(|key| key.contains("/0000000001-")),
            "nothing of the old backup is used"
        );
    }
}

/// Returns a store with the comma-separated keys `all`.
fn store_with_keys(memory: &Memory, is_enabled: bool, active: &str, all: &str) -> Store {
    let file = concat!(
        env!("CARGO_MANIFEST_DIR"),
        "/../../../tests/golden/aiven/private.pem"
    );
    let named = [
        ("enabled", if is_enabled { "true" } else { "false" }),
        ("key.pair.id", active),
        ("key.pairs", all),
    ];
    let mut settings =
        BTreeMap::from(named.map(|(name, value)| (format!("encryption.{name}"), value.to_owned())));
    settings.extend(all.split(',').map(|id| {
        (
            format!("encryption.key.pairs.{id}.private.key.file"),
            file.to_owned(),
        )
    }));
    Store::new(
        RemoteStorage::with_bucket(memory.bucket(), Layout::Aiven, &settings).expect("a store"),
    )
}

#[tokio::test]
async fn a_backup_does_not_need_a_retired_key() {
    let mut leader = Leader::with_store(&Memory::new());
    for (offset, active, all) in [
        (0, "old", "old"),
        (1, "old", "old"),
        (2, "new", "old,new"),
        (3, "new", "new"),
    ] {
        leader.store = store_with_keys(&leader.memory, true, active, all);
        leader.write(batch_at(offset, 0));
        assert!(leader.back_up(0).await);
    }
    assert_eq!(leader.stored().await, [0, 1, 2, 3]);
}

#[tokio::test]
async fn a_backup_continues_as_plaintext_after_encryption_is_disabled() {
    let mut leader = Leader::with_store(&Memory::new());
    for (offset, is_enabled) in [(0, true), (1, true), (2, false)] {
        leader.store = store_with_keys(&leader.memory, is_enabled, "key", "key");
        leader.write(batch_at(offset, 0));
        assert!(leader.back_up(0).await);
    }

    let without_keys = Leader::with_store(&leader.memory);
    assert_eq!(without_keys.stored().await, [0, 1, 2]);
}

/// Returns a bucket, and the time that it gives to new objects.
fn memory_with_clock() -> (Memory, Arc<AtomicI64>) {
    let memory = Memory::new();
    let time = Arc::new(AtomicI64::new(0));
    let clock = Arc::clone(&time);
    memory.set_clock(move || clock.load(Ordering::Relaxed));
    (memory, time)
}

/// Returns a bucket with those of the `listed` objects that `memory` still has.
fn copy_listed(memory: &Memory, listed: &BTreeMap<String, Bytes>) -> Memory {
    let copy = Memory::new();
    for (key, bytes) in memory.objects() {
        if listed.contains_key(&key) {
            copy.insert(&key, bytes);
        }
    }
    copy
}

#[tokio::test]
async fn a_slow_copy_has_the_backups_that_it_listed() {
    let (memory, time) = memory_with_clock();
    let leader = Leader::with_store(&memory);
    let mut listed = BTreeMap::new();
    for minute in 0..10 {
        let now_ms = minute * 60_000;
        time.store(now_ms, Ordering::Relaxed);
        if minute >= 3 {
            // A log that has shrunk is backed up again from its start.
            leader
                .log
                .truncate_fully_and_start_at(10 * minute)
                .expect("emptied");
        }
        for _ in 0..2 {
            leader.write(batch_at(leader.log.log_end_offset(), 0));
        }
        assert!(leader.back_up_at(0, now_ms).await);

        let mut image = MetadataImage::default();
        image.provenance.offset = minute;
        let metadata = MetadataBackup {
            time_ms: now_ms,
            withheld: vec![minute.to_string()],
            ..Default::default()
        };
        metadata
            .save(&leader.store, "c", &image, 0)
            .await
            .expect("saved");
        let configs = vec![("minute".to_owned(), minute.to_string())];
        let checkpoint = Checkpoint::new(Vec::new(), Vec::new(), configs, now_ms);
        checkpoint
            .save(&leader.store, "c", 1, 0)
            .await
            .expect("saved");
        if minute == 1 {
            listed = memory.objects();
        }
    }

    let copy = Leader::with_store(&copy_listed(&memory, &listed));
    assert_eq!(copy.stored().await, [0, 1, 2, 3]);
    let backup = Backup::load(&copy.store, "c").await.expect("a backup");
    assert_eq!(backup.metadata.withheld, ["1"]);
    assert_eq!(backup.configs[&1][0].1, "1");

    // A copy that has only the pieces is reported.
    listed.retain(|key, _| !key.contains("-index-"));
    let copy = Leader::with_store(&copy_listed(&memory, &listed));
    let mut warnings = Vec::new();
    let index = BackupIndex::load(&copy.store, &BTreeMap::new(), TOPIC_ID, 0, &mut warnings).await;
    assert!(index.expect("read").is_none());
    assert!(
        warnings[0].contains("has records but no index"),
        "{warnings:?}"
    );
}

#[tokio::test]
async fn superseded_pieces_are_bounded_and_gone_after_a_day() {
    let (memory, time) = memory_with_clock();
    let leader = Leader::with_store(&memory);
    let count = |kind: &str| {
        memory
            .objects()
            .keys()
            .filter(|key| key.contains(kind))
            .count()
    };
    for round in 0..100 {
        let now_ms = round * 300_000;
        time.store(now_ms, Ordering::Relaxed);
        leader
            .log
            .truncate_fully_and_start_at(10 * round)
            .expect("emptied");
        (0..2).for_each(|at| leader.write(batch_at(10 * round + at, 0)));
        assert!(leader.back_up_at(0, now_ms).await);
        assert_eq!(count("-piece-"), count("-index-"));
        assert!(count("-piece-") <= 20);
    }

    // The periodic check deletes them although the log has not changed.
    assert!(leader.back_up_at(0, 40 * 3_600_000).await);
    assert_eq!((count("-index-"), count("-piece-")), (2, 2));
    assert_eq!(leader.stored().await, [990, 991]);
}

#[test]
fn a_restore_begins_the_grace_period_of_a_deleted_topic_again() {
    let mut backup = Backup::default();
    backup.metadata.deleted.push(DeletedTopic {
        deleted_ms: 100,
        kept_until_ms: 150,
        ..DeletedTopic::default()
    });
    let request = RestoreRequest {
        cluster_id: String::new(),
        of_cluster: None,
        brokers: None,
        keeps_expired: false,
        has_properties: false,
        added_topics: Vec::new(),
        now_ms: 1000,
    };
    let image = MetadataImage::default();

    keep_old_records(&mut backup, &image, &[], &request);

    let stored = format::encode(&backup.metadata).expect("encoded");
    let restored: MetadataBackup = format::decode(stored).expect("decoded");
    let of_brokers = restored.find_deleted_topics(&image, 1001, 50);
    for topic in [&restored.deleted[0], &of_brokers.expect("found")[0]] {
        assert_eq!((topic.deleted_ms, topic.kept_until_ms), (100, 1050));
    }
}

#[test]
fn a_restored_tombstone_keeps_its_timestamp_and_loses_its_delete_horizon() {
    let mut batch = batch_at(0, 0).delete_horizon_ms(500);
    batch.append(7, Some(b"key"), None, &[]).expect("a record");
    let bytes = batch.finish().expect("a batch");
    let log = Leader::with_store(&Memory::new()).log;

    let old = BatchView::parse(&bytes).expect("a batch");
    let bytes = restored_batch(&log, &RestoredPartition::default(), &old).expect("restored");

    let new = BatchView::parse(&bytes).expect("a batch");
    new.verify_crc().expect("intact");
    assert_eq!(new.header().delete_horizon_ms(), None);
    let record = new.records().next().expect("a record").expect("valid");
    assert_eq!((record.timestamp, record.value), (7, None));
}
