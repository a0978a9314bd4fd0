//! The formats of MirrorMaker's internal topic records and source offsets.
//!
//! Source: `OffsetSync`, `Checkpoint`, `Heartbeat`, `MirrorUtils`.
//!
//! Differs: offset syncs have extra headers (runs, target, task start), which Java ignores.

use bytes::{Buf, BufMut, Bytes};
use ottla_connect_api::{
    ConnectError, Data, JsonMap, Record, RecordHeader, Result, Schema, TopicPartition, Type, Value,
};
use ottla_wire::common::clock::{Clock, SystemClock};

use crate::runs::{OffsetPair, OffsetRun};

/// The header with four int64 values per run: `from`, `upstream`, `downstream` and `count`.
const RUNS_HEADER: &[u8] = b"ottla.runs";
/// The header that holds the target cluster's id.
const TARGET_HEADER: &[u8] = b"ottla.target";
/// The header that holds a [`TaskStart`] as two int64 values.
const START_HEADER: &[u8] = b"ottla.start";
const VERSION: i16 = 0;
/// Larger than any real offset, but small enough that adding two cannot overflow.
const MAX_OFFSET: i64 = 1 << 61;

/// The Kafka protocol has already bounded the length of these strings.
fn put_string(bytes: &mut Vec<u8>, text: &str) {
    bytes.put_i16(text.len() as i16);
    bytes.put_slice(text.as_bytes());
}

fn string(bytes: &mut &[u8]) -> Option<String> {
    let length = usize::try_from(bytes.try_get_i16().ok()?).ok()?;
    let (text, rest) = bytes.split_at_checked(length)?;
    *bytes = rest;
    String::from_utf8(text.to_vec()).ok()
}

fn offset(bytes: &mut &[u8]) -> Option<i64> {
    bytes
        .try_get_i64()
        .ok()
        .filter(|offset| (0..MAX_OFFSET).contains(offset))
}

fn partition(bytes: &mut &[u8]) -> Option<TopicPartition> {
    Some(TopicPartition::new(
        string(bytes)?,
        bytes.try_get_i32().ok()?,
    ))
}

pub(crate) fn sync_key(partition: &TopicPartition) -> Vec<u8> {
    let mut key = Vec::new();
    put_string(&mut key, &partition.topic);
    key.put_i32(partition.partition);
    key
}

/// Encodes an offset sync's value and header. The value holds the last record's offsets.
pub(crate) fn sync_value(runs: &[OffsetRun]) -> Option<(Vec<u8>, RecordHeader)> {
    let end = runs.last()?.end();
    let numbers = runs
        .iter()
        .flat_map(|run| [run.from, run.upstream, run.downstream, run.count]);
    let header = RecordHeader {
        key: Bytes::from_static(RUNS_HEADER),
        value: Some(numbers.flat_map(i64::to_be_bytes).collect()),
    };
    Some((
        [end.upstream - 1, end.downstream - 1]
            .map(i64::to_be_bytes)
            .concat(),
        header,
    ))
}

/// Returns the header that distinguishes flows sharing one offset-syncs topic.
pub(crate) fn target_header(cluster_id: Option<String>) -> RecordHeader {
    RecordHeader {
        key: Bytes::from_static(TARGET_HEADER),
        value: cluster_id.map(Bytes::from),
    }
}

/// Returns whether a sync is for a different target cluster. Java's syncs have no target.
pub(crate) fn has_other_target(headers: &[RecordHeader], own: &RecordHeader) -> bool {
    own.value.is_some()
        && headers.iter().any(|header| {
            header.key == own.key && header.value.is_some() && header.value != own.value
        })
}

/// Identifies when a task started, to order the tasks that have mirrored a partition.
#[derive(Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct TaskStart {
    /// The end offset of the offset-syncs topic when the task started.
    end_of_syncs: i64,
    /// A tie-breaker only, because clocks may differ.
    time_ms: i64,
}

pub(crate) fn start_header(end_of_syncs: Option<i64>, time_ms: i64) -> RecordHeader {
    let value = end_of_syncs.map(|end| Bytes::from([end, time_ms].map(i64::to_be_bytes).concat()));
    RecordHeader {
        key: Bytes::from_static(START_HEADER),
        value,
    }
}

fn read_start(mut bytes: &[u8]) -> Option<TaskStart> {
    Some(TaskStart {
        end_of_syncs: offset(&mut bytes)?,
        time_ms: bytes.try_get_i64().ok()?,
    })
}

/// Returns whether the sync at offset `place` comes from a zombie task, whose successor has already
/// written one. `newest` tracks the partition's latest task start.
pub(crate) fn is_from_zombie(headers: &[RecordHeader], place: i64, newest: &mut TaskStart) -> bool {
    let value = headers
        .iter()
        .find(|header| header.key == START_HEADER)
        .and_then(|header| header.value.as_deref());
    let Some(start) = value.and_then(read_start) else {
        return false;
    };
    // A start beyond this offset refers to an offset-syncs topic that was since re-created.
    let is_replaced = start < *newest && newest.end_of_syncs <= place;
    if !is_replaced {
        *newest = start;
    }
    is_replaced
}

pub(crate) fn read_runs(mut bytes: &[u8]) -> Option<Vec<OffsetRun>> {
    let bytes = &mut bytes;
    let mut runs = Vec::new();
    while !bytes.is_empty() {
        let run = OffsetRun {
            from: offset(bytes)?,
            upstream: offset(bytes)?,
            downstream: offset(bytes)?,
            count: offset(bytes)?,
        };
        runs.push(Some(run).filter(|run| run.from <= run.upstream && run.count > 0)?);
    }
    Some(runs)
}

/// Parses an offset sync. A sync written by Java is a run of one record.
pub(crate) fn read_sync(
    mut key: &[u8],
    mut value: &[u8],
    headers: &[RecordHeader],
) -> Option<(TopicPartition, Vec<OffsetRun>)> {
    let upstream = offset(&mut value)?;
    let downstream = offset(&mut value)?;
    let runs = headers
        .iter()
        .find(|header| header.key == RUNS_HEADER)
        .and_then(|header| read_runs(header.value.as_ref()?));
    Some((
        partition(&mut key)?,
        runs.unwrap_or_else(|| {
            vec![OffsetRun {
                from: upstream,
                upstream,
                downstream,
                count: 1,
            }]
        }),
    ))
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Checkpoint {
    pub(crate) group: String,
    /// The partition, with its topic name in the target cluster.
    pub(crate) partition: TopicPartition,
    pub(crate) offsets: OffsetPair,
    pub(crate) metadata: String,
}

impl Checkpoint {
    pub(crate) fn read(mut key: &[u8], mut value: &[u8]) -> Option<Checkpoint> {
        let group = string(&mut key)?;
        let partition = partition(&mut key)?;
        let value = &mut value;
        value
            .try_get_i16()
            .ok()
            .filter(|version| *version == VERSION)?;
        let offsets = OffsetPair {
            upstream: offset(value)?,
            downstream: offset(value)?,
        };
        Some(Checkpoint {
            group,
            partition,
            offsets,
            metadata: string(value)?,
        })
    }

    pub(crate) fn record(&self, topic: &str) -> Record {
        let mut key = Vec::new();
        let mut value = VERSION.to_be_bytes().to_vec();
        put_string(&mut key, &self.group);
        key.extend(sync_key(&self.partition));
        value.put_i64(self.offsets.upstream);
        value.put_i64(self.offsets.downstream);
        put_string(&mut value, &self.metadata);
        record(topic, key, value, SystemClock::new().now_ms())
    }
}

pub(crate) fn heartbeat(topic: &str, source: &str, target: &str, timestamp: i64) -> Record {
    let mut key = Vec::new();
    let mut value = VERSION.to_be_bytes().to_vec();
    put_string(&mut key, source);
    put_string(&mut key, target);
    value.put_i64(timestamp);
    record(topic, key, value, timestamp)
}

fn record(topic: &str, key: Vec<u8>, value: Vec<u8>, timestamp: i64) -> Record {
    let data = |bytes: Vec<u8>| {
        Data::new(
            Schema::shared(Type::Bytes, false),
            Value::Bytes(bytes.into()),
        )
    };
    let mut record = Record::new(topic, data(key), data(value));
    record.partition = Some(0);
    record.timestamp = Some(timestamp);
    record
}

/// Marks the offset at which `auto.offset.reset=latest` began. It is -1 for an empty partition.
pub(crate) const FROM_LATEST: &str = "from_latest";

/// Builds a source partition or offset map, preserving key order.
pub(crate) fn json_map(entries: &[(&str, serde_json::Value)]) -> JsonMap {
    entries
        .iter()
        .map(|(key, value)| ((*key).to_owned(), value.clone()))
        .collect()
}

/// Validates user-supplied offsets. `keys` are the expected source partition keys. Unless
/// `is_position`, the offset must be 0. Returns true, which `alter_offsets` reports as recognized.
pub(crate) fn check_offsets(
    offsets: &[(JsonMap, Option<JsonMap>)],
    keys: &[&str],
    is_position: bool,
) -> Result<bool> {
    for (partition, offset) in offsets
        .iter()
        .filter_map(|(partition, offset)| Some((partition, offset.as_ref()?)))
    {
        let fits = |key: &str| {
            partition.get(key).is_some_and(|value| {
                if key == "partition" {
                    value.is_u64()
                } else {
                    value.is_string()
                }
            })
        };

        if let Some(key) = keys.iter().find(|key| !fits(key)) {
            let kind = if *key == "partition" {
                "a number that is not negative"
            } else {
                "a string"
            };
            return Err(ConnectError::config(format!(
                "A source partition needs the key '{key}' with {kind}"
            )));
        }

        // A start at the end of an empty partition is stored as -1.
        let lowest = if offset.contains_key(FROM_LATEST) {
            -1
        } else {
            0
        };
        let (allowed, kind) = if is_position {
            (
                lowest..MAX_OFFSET,
                "that of the last record that was copied",
            )
        } else {
            (0..1, "0")
        };

        if !offset
            .get("offset")
            .and_then(serde_json::Value::as_i64)
            .is_some_and(|offset| allowed.contains(&offset))
        {
            return Err(ConnectError::config(format!(
                "A source offset needs the key 'offset' with a number, which is {kind}"
            )));
        }
    }

    Ok(true)
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn java_reads_a_sync_as_the_last_record_of_its_runs() {
        let runs = [
            OffsetRun {
                from: 0,
                upstream: 2,
                downstream: 0,
                count: 3,
            },
            OffsetRun {
                from: 5,
                upstream: 7,
                downstream: 4,
                count: 2,
            },
        ];

        let partition = TopicPartition::new("t", 1);
        let (value, header) = sync_value(&runs).unwrap();
        let key = sync_key(&partition);
        assert_eq!(
            (&key[..], &value[..]),
            (
                &b"\0\x01t\0\0\0\x01"[..],
                &b"\0\0\0\0\0\0\0\x08\0\0\0\0\0\0\0\x05"[..]
            )
        );
        assert_eq!(
            read_sync(&key, &value, &[header]),
            Some((partition.clone(), runs.to_vec()))
        );
        assert_eq!(
            read_sync(&key, &value, &[]),
            Some((
                partition,
                vec![OffsetRun {
                    from: 8,
                    upstream: 8,
                    downstream: 5,
                    count: 1
                }]
            ))
        );
    }

    #[test]
    fn only_a_sync_that_names_another_target_is_foreign() {
        let [b, c, unknown] =
            [Some("b"), Some("c"), None].map(|id| target_header(id.map(str::to_owned)));
        let is_foreign = |header: &RecordHeader, own: &RecordHeader| {
            has_other_target(std::slice::from_ref(header), own)
        };
        assert!(is_foreign(&c, &b));
        assert!(
            !is_foreign(&b, &b)
                && !is_foreign(&unknown, &b)
                && !is_foreign(&c, &unknown)
                && !has_other_target(&[], &b)
        );
    }

    #[test]
    fn a_tasks_syncs_are_ignored_once_its_successor_writes_one() {
        let mut newest = TaskStart::default();
        let mut is_ignored = |start: Option<i64>, place: i64| {
            is_from_zombie(&[start_header(start, 0)], place, &mut newest)
        };
        assert!(!is_ignored(Some(3), 3) && !is_ignored(Some(3), 10) && !is_ignored(Some(9), 11));
        assert!(is_ignored(Some(3), 12) && is_ignored(Some(3), 13));
        assert!(!is_ignored(Some(9), 14) && !is_ignored(None, 15));
        // The offset-syncs topic was re-created.
        assert!(!is_ignored(Some(0), 0) && !is_ignored(Some(0), 20));
        assert!(!is_from_zombie(
            &[],
            20,
            &mut TaskStart {
                end_of_syncs: 9,
                time_ms: 0
            }
        ));
    }

    #[test]
    fn start_time_only_breaks_ties_between_tasks() {
        let mut newest = TaskStart::default();
        let mut is_ignored = |end: i64, time_ms: i64| {
            is_from_zombie(&[start_header(Some(end), time_ms)], 10, &mut newest)
        };
        assert!(!is_ignored(3, 2000) && is_ignored(3, 1000) && !is_ignored(3, 2000));
        assert!(!is_ignored(4, 500) && is_ignored(3, 2000));
    }

    proptest! {
        #[test]
        fn checkpoints_round_trip(group in ".{0,9}", metadata in ".{0,9}", upstream in 0..MAX_OFFSET) {
            let offsets = OffsetPair { upstream, downstream: 7 };
            let checkpoint = Checkpoint { group, partition: TopicPartition::new("A.t", 3), offsets, metadata };
            let record = checkpoint.record("checkpoints");
            let (Value::Bytes(key), Value::Bytes(value)) = (record.key.value, record.value.value) else { panic!("not bytes") };
            prop_assert_eq!(Checkpoint::read(&key, &value[..value.len() - 1]), None);
            prop_assert_eq!(Checkpoint::read(&key, &value), Some(checkpoint));
        }

        #[test]
        fn arbitrary_bytes_never_panic(numbers in prop::collection::vec(prop_oneof![9 => 0..9i64, 1 => any::<i64>()], 0..5).prop_map(|numbers| numbers.repeat(4))) {
            crate::fuzz(&numbers.into_iter().flat_map(i64::to_be_bytes).collect::<Vec<_>>());
        }
    }
}
