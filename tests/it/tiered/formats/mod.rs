//! Tests of the remote object formats, corruption detection and the tools that read them.

mod storage;
mod tools;

use std::collections::BTreeMap;
use std::io::Write;
use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use bytes::{BufMut, Bytes};
use ottla_log::storage::checkpoint::epochs_text;
use ottla_tiered_storage::{AbortedTxn, RemoteStorage, SegmentData, SegmentMetadata};
use ottla_wire::common::file_slice::FileSlice;
use ottla_wire::common::uuid::Uuid;
use ottla_wire::protocol::batch::{BatchBuilder, ControlRecord};
use ottla_wire::protocol::compression::Compression;

/// Golden objects written by Aiven's plug-in: the values `record 0` to `record 19` of `orders`, in
/// 512-byte chunks. The keys in that directory are for these tests only.
const GOLDEN: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/golden/aiven");

/// The timestamp of offset 0. Each later record is a millisecond newer.
const TIME: i64 = 1_700_000_000_000;

fn encryption_settings() -> String {
    format!(
        "encryption.enabled=true;encryption.key.pair.id=k1;encryption.key.pairs=k1;\
         encryption.key.pairs.k1.public.key.file={GOLDEN}/public.pem;encryption.key.pairs.k1.private.key.file={GOLDEN}/private.pem"
    )
}

/// Parses `NAME=VALUE;NAME=VALUE`.
fn settings(text: &str) -> BTreeMap<String, String> {
    text.split(';')
        .filter_map(|pair| pair.split_once('='))
        .map(|(name, value)| (name.to_owned(), value.to_owned()))
        .collect()
}

/// A partition of the topic `t`, with one batch for each offset.
#[derive(Clone, Default)]
struct Partition {
    topic_id: Uuid,
    number: i32,
    batches: Vec<Bytes>,
    epochs: Vec<(i32, i64)>,
    /// For each offset, the open transactions after it, as a map from producer id to first offset.
    open: Vec<BTreeMap<i64, i64>>,
    aborted: Vec<AbortedTxn>,
}

impl Partition {
    /// Each character is an offset: `.` a record, `#` a large one, and `_` one that compaction has
    /// removed. `a` and `b` are records of two producers' transactions, which `A` and `B` abort,
    /// and `1` and `2` commit. A `/` begins a leader epoch. Key and value are the character.
    fn new(events: &str) -> Partition {
        let mut log = Partition {
            topic_id: Uuid::from_u128(1000),
            ..Partition::default()
        };
        let mut open = BTreeMap::<i64, i64>::new();

        for (epoch, events) in (0_i32..).zip(events.split('/')) {
            log.epochs.push((epoch, log.batches.len() as i64));
            for event in events.bytes() {
                let offset = log.batches.len() as i64;
                let producer_id = i64::from(event & 3);
                let is_marker = b"AB12".contains(&event);
                let mut batch = BatchBuilder::new(Compression::None)
                    .base_offset(offset)
                    .partition_leader_epoch(epoch);

                if event.is_ascii_alphanumeric() {
                    batch = batch
                        .producer(producer_id, 0, 0)
                        .transactional(true)
                        .control(is_marker);
                    open.entry(producer_id).or_insert(offset);
                }

                if is_marker {
                    batch
                        .append_control(
                            TIME + offset,
                            &ControlRecord::end_transaction(event.is_ascii_digit(), 0),
                        )
                        .expect("a marker");

                    let first_offset = open.remove(&producer_id).expect("open");
                    let last_stable_offset = open.values().copied().min().unwrap_or(offset + 1);
                    let txn = AbortedTxn {
                        producer_id,
                        first_offset,
                        last_offset: offset,
                        last_stable_offset,
                    };
                    log.aborted
                        .extend(event.is_ascii_uppercase().then_some(txn));
                } else {
                    let value = vec![event; if event == b'#' { 300_000 } else { 1 }];
                    batch
                        .append(
                            TIME + offset,
                            Some(&value[..1]),
                            Some(value.as_slice()),
                            &[],
                        )
                        .expect("a record");
                }

                log.batches.push(if event == b'_' {
                    Bytes::new()
                } else {
                    batch.finish().expect("a batch")
                });
                log.open.push(open.clone());
            }
        }

        log
    }

    fn bytes(&self, offsets: Range<i64>) -> Vec<u8> {
        self.batches[offsets.start as usize..offsets.end as usize].concat()
    }

    /// Returns these offsets as a segment with a new id. The upload builds its two indexes.
    fn segment(&self, offsets: Range<i64>) -> (SegmentMetadata, SegmentData) {
        static NEXT_ID: AtomicU64 = AtomicU64::new(1000);

        let bytes = self.bytes(offsets.clone());
        let mut file = tempfile::tempfile().expect("a file");
        file.write_all(&bytes).expect("written");
        let epochs: Vec<(i32, i64)> = self
            .epochs
            .iter()
            .copied()
            .filter(|(_, start)| *start < offsets.end)
            .collect();
        let own_epochs =
            &epochs[epochs.partition_point(|(_, start)| *start <= offsets.start) - 1..];

        let mut txn_index = Vec::<u8>::new();
        for txn in self
            .aborted
            .iter()
            .filter(|txn| offsets.contains(&txn.last_offset))
        {
            txn_index.put_i16(0);
            txn_index.extend(
                [
                    txn.producer_id,
                    txn.first_offset,
                    txn.last_offset,
                    txn.last_stable_offset,
                ]
                .map(i64::to_be_bytes)
                .concat(),
            );
        }

        let segment = SegmentMetadata {
            topic: "t".to_owned(),
            topic_id: self.topic_id,
            partition: self.number,
            id: Uuid::from_u128(u128::from(NEXT_ID.fetch_add(1, Ordering::Relaxed))),
            start_offset: offsets.start,
            end_offset: offsets.end - 1,
            max_timestamp_ms: TIME + offsets.end - 1,
            leader_epochs: own_epochs
                .iter()
                .map(|(epoch, start)| (*epoch, offsets.start.max(*start)))
                .collect(),
            size_bytes: bytes.len() as u64,
            txn_index_empty: txn_index.is_empty(),
            ..SegmentMetadata::default()
        };

        let data = SegmentData {
            log: FileSlice {
                file: Arc::new(file),
                position: 0,
                len: bytes.len(),
            },
            log_path: "local.log".into(),
            offset_index: Bytes::new(),
            time_index: Bytes::new(),
            txn_index: Some(Bytes::from(txn_index)),
            producer_snapshot: snapshot(&self.open[offsets.end as usize - 1]),
            leader_epochs: Bytes::from(epochs_text(&epochs)),
            aborted: self.aborted.clone(),
        };

        (segment, data)
    }

    async fn upload(&self, storage: &RemoteStorage, offsets: Range<i64>) -> SegmentMetadata {
        let (segment, data) = self.segment(offsets);
        SegmentMetadata {
            custom_metadata: storage.upload(&segment, data).await.expect("uploaded"),
            ..segment
        }
    }
}

fn snapshot(open: &BTreeMap<i64, i64>) -> Bytes {
    let mut entries = (open.len() as i32).to_be_bytes().to_vec();
    for (producer_id, first_offset) in open {
        entries.put_i64(*producer_id);
        entries.put_bytes(0, 30);
        entries.put_i64(*first_offset);
    }
    Bytes::from(
        [
            vec![0, 1],
            crc32c::crc32c(&entries).to_be_bytes().to_vec(),
            entries,
        ]
        .concat(),
    )
}

/// Removes ottla's fields from all manifests, leaving what Aiven's plug-in would write.
async fn convert_to_aiven_manifests(storage: &RemoteStorage) {
    let bucket = storage.bucket();
    for object in bucket
        .list("")
        .await
        .expect("listed")
        .iter()
        .filter(|object| object.key.ends_with("manifest"))
    {
        let text = String::from_utf8(
            bucket
                .get(&object.key, 1 << 20)
                .await
                .expect("read")
                .to_vec(),
        )
        .expect("text");

        if let Some((theirs, _)) = text.split_once(",\"ottla\":") {
            bucket
                .put(&object.key, Bytes::from(format!("{theirs}}}}}")))
                .await
                .expect("written");
        }
    }
}
