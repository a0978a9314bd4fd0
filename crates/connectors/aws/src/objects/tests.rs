use std::collections::BTreeMap;
use std::fs;
use std::path::Path;

use ottla_connect_api::{
    Data, ErrorKind, Origin, Record, SinkOffsets, SinkRecord, TopicPartition, Value,
};
use ottla_wire::common::random::Random;

use super::*;
use crate::directory;

async fn task(root: &Path, pairs: &[(&str, &str)]) -> Box<dyn SinkTask> {
    let usual = [
        ("directory", root.to_str().unwrap()),
        ("format.class", "JsonFormat"),
        ("flush.size", "5"),
    ];
    let properties = usual
        .iter()
        .chain(pairs)
        .map(|(key, value)| ((*key).to_owned(), (*value).to_owned()))
        .collect();
    let config = directory::keys().parse(&properties).unwrap();
    ObjectSink(directory::open)
        .start_task(&config, Context::new("c", Some(0), |_| {}))
        .await
        .unwrap()
}

fn record(partition: i32, offset: i64, value: impl Into<Value>) -> SinkRecord {
    let mut record = Record::new("t", Data::default(), Data::schemaless(value));
    record.timestamp = Some(offset * offset);
    SinkRecord {
        record,
        origin: Origin::new(TopicPartition::new("t", partition), offset),
    }
}

fn files(folder: &Path) -> BTreeMap<String, Vec<u8>> {
    let mut found = BTreeMap::new();
    for path in fs::read_dir(folder)
        .unwrap()
        .map(|entry| entry.unwrap().path())
    {
        let name = path.file_name().unwrap().to_string_lossy().into_owned();
        match path.is_dir() {
            true => found.extend(
                files(&path)
                    .into_iter()
                    .map(|(below, bytes)| (format!("{name}/{below}"), bytes)),
            ),
            false => _ = found.insert(name, fs::read(&path).unwrap()),
        }
    }
    found
}

#[tokio::test]
async fn a_timed_out_put_resumes_where_it_stopped() {
    let value = |n: i64| if n == 3 { Value::Null } else { Value::Int64(n) };
    let records: Vec<SinkRecord> = (0..12)
        .map(|offset| record(0, offset, value(offset)))
        .collect();
    let calm = tempfile::tempdir().unwrap();
    let slow = tempfile::tempdir().unwrap();
    let expected = task(calm.path(), &[("errors.tolerance", "all")])
        .await
        .put(&records)
        .await
        .unwrap();

    let mut task = task(
        slow.path(),
        &[
            ("errors.tolerance", "all"),
            ("consumer.override.max.poll.interval.ms", "0"),
        ],
    )
    .await;

    let at = |offset: i64| SinkOffsets::from([(TopicPartition::new("t", 0), offset)]);
    for (start, done, rejections) in [(0, 6, expected), (6, 5, Vec::new())] {
        assert_eq!(
            task.put(&records[start..]).await.unwrap_err().kind(),
            ErrorKind::Retriable
        );
        assert_eq!(
            task.take_progress()
                .map(|progress| (progress.done.len(), progress.rejections)),
            Some((done, rejections))
        );
    }

    task.put(&records[11..]).await.unwrap();
    assert_eq!(task.pre_commit(at(12)).await.unwrap(), at(11));
    assert_eq!(files(slow.path()), files(calm.path()));
}

#[tokio::test]
async fn a_task_that_is_killed_at_any_point_leaves_the_same_files() {
    let pairs = [
        ("partitioner.class", "FieldPartitioner"),
        ("partition.field.name", "f"),
        ("partitioner.max.open.files", "2"),
        ("timestamp.extractor", "Record"),
        ("rotate.interval.ms", "100"),
        ("behavior.on.null.values", "ignore"),
        ("s3.compression.type", "gzip"),
    ];

    let value = |n: i64| {
        if n % 7 == 3 {
            Value::Null
        } else {
            Value::Map(vec![
                ("f".into(), (n / 3 % 3).into()),
                ("n".into(), n.into()),
            ])
        }
    };

    let records: Vec<SinkRecord> = (0..30)
        .map(|offset| record(0, offset, value(offset)))
        .collect();
    let calm = tempfile::tempdir().unwrap();
    let rough = tempfile::tempdir().unwrap();
    task(calm.path(), &pairs).await.put(&records).await.unwrap();

    let mut random = Random::new(1);
    let mut committed = 0;
    let partition = TopicPartition::new("t", 0);
    loop {
        let mut task = task(rough.path(), &pairs).await;
        let end = records.len().min(committed + 1 + random.below(12) as usize);
        task.put(&records[committed..end]).await.unwrap();
        if end == records.len() {
            break;
        }
        if random.one_in(2) {
            committed = task
                .pre_commit(SinkOffsets::from([(partition.clone(), end as i64)]))
                .await
                .unwrap()[&partition] as usize;
        }
    }

    assert!(files(calm.path()).len() > 8);
    assert_eq!(files(rough.path()), files(calm.path()));
}

#[tokio::test]
async fn a_recreated_topic_does_not_overwrite_old_files() {
    for format in [
        ("format.class", "JsonFormat"),
        ("s3.compression.type", "gzip"),
        ("format.class", "AvroFormat"),
    ] {
        let root = tempfile::tempdir().unwrap();
        let pairs = [("flush.size", "1"), format];

        // A replay may end an object earlier.
        task(root.path(), &[("flush.size", "2"), format])
            .await
            .put(&[record(0, 0, "old"), record(0, 1, "next")])
            .await
            .unwrap();
        task(root.path(), &pairs)
            .await
            .put(&[record(0, 0, "old")])
            .await
            .unwrap();

        let before = files(root.path());
        let error = task(root.path(), &pairs)
            .await
            .put(&[record(0, 0, "new")])
            .await
            .unwrap_err();
        assert!(
            error.kind() == ErrorKind::Failed && error.to_string().contains("holds other records"),
            "{error}"
        );
        assert_eq!(files(root.path()), before);
    }
}

#[tokio::test]
async fn spilled_records_keep_their_order() {
    let root = tempfile::tempdir().unwrap();
    let mut task = task(
        root.path(),
        &[
            ("format.class", "ByteArrayFormat"),
            ("format.bytearray.separator", ""),
        ],
    )
    .await;
    let value = |offset: i64| offset.to_string().repeat(2 << 20);
    for offset in 0..5 {
        task.put(&[0, 1, 2].map(|partition| record(partition, offset, value(offset))))
            .await
            .unwrap();
    }
    let files = files(root.path());
    let expected = (0..5).map(value).collect::<String>();
    assert!(files.len() == 3 && files.values().all(|bytes| bytes == expected.as_bytes()));
}

#[tokio::test]
async fn slow_scheduled_rotations_are_spread_over_several_puts() {
    let root = tempfile::tempdir().unwrap();
    let mut task = task(
        root.path(),
        &[
            ("rotate.interval.ms", "1"),
            ("consumer.override.max.poll.interval.ms", "1"),
        ],
    )
    .await;
    task.put(&[0, 1, 2].map(|partition| record(partition, 0, "a")))
        .await
        .unwrap();
    std::thread::sleep(std::time::Duration::from_millis(2));
    for written in 1..=3 {
        task.put(&[]).await.unwrap();
        assert_eq!(files(root.path()).len(), written);
    }
}
