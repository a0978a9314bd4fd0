//! Produces numbered records in bursts, to keep several batches per partition in flight.

use std::time::Duration;

use anyhow::Result;
use ottla_client_core::producer::RecordMetadata;
use ottla_client_core::{ClientKind, Producer, ProducerRecord, RecordHeader};
use ottla_wire::common::random::Random;
use tokio::task::JoinSet;

use super::{
    ClientTask, INPUT_TOPIC, RecordPosition, Report, SMALL_FETCH_BYTES, is_written_by_writer, pause,
};

pub(super) async fn write(task: ClientTask) -> Result<()> {
    let mut writers = JoinSet::new();
    for (topic, partitions) in task
        .topics
        .iter()
        .filter(|(topic, _)| is_written_by_writer(topic))
    {
        writers.spawn(write_topic(task.clone(), topic.clone(), *partitions));
    }
    writers.join_next().await.transpose()?.unwrap_or(Ok(()))
}

async fn write_topic(task: ClientTask, topic: String, partitions: i32) -> Result<()> {
    let mut random = Random::from_entropy();
    let properties = [
        ("linger.ms", "0"),
        ("max.block.ms", "2000"),
        // Randomly choose between single-record and multi-record batches.
        ("batch.size", ["1", "16384"][random.below(2) as usize]),
        (
            "delivery.timeout.ms",
            ["4000", "20000"][random.below(2) as usize],
        ),
        (
            "compression.type",
            ["none", "none", "lz4", "snappy"][random.below(4) as usize],
        ),
    ];

    let producer = Producer::connect(&task.config(ClientKind::Producer, &properties)?).await?;
    let mut number = 0;
    loop {
        let partition = random.below(partitions as u64) as i32;
        for _ in 0..=random.below(3) {
            number += 1;
            let value = format!("{}-{number}", task.name);

            // Give half of the records the same key, so that compaction leaves offset gaps.
            let key = if random.one_in(2) { "same" } else { &value };
            let key = Some(key.as_bytes());
            let bytes = Some(value.as_bytes());

            // Occasionally exceed the fetch size limit, but only in some topics.
            let is_large = topic != INPUT_TOPIC && random.one_in(10);
            let headers: &[RecordHeader] = if is_large {
                &[padding_header(&mut random)]
            } else {
                &[]
            };

            let record = ProducerRecord {
                topic: &topic,
                partition: Some(partition),
                key,
                value: bytes,
                headers,
                ..Default::default()
            };

            let topic = topic.clone();
            let value = value.clone();
            let report = move |result: Result<RecordMetadata, _>| {
                if let Ok(RecordMetadata { offset, .. }) = result {
                    Report::Acknowledged {
                        place: RecordPosition {
                            topic,
                            partition,
                            offset: offset.unwrap_or(-1),
                        },
                        value,
                    }
                    .print();
                }
            };

            // Ignore send errors: a rejected record has no delivery guarantee to check.
            drop(producer.send_with(record, report).await);
            tokio::time::sleep(Duration::from_millis(random.below(2))).await;
        }

        pause(&mut random, 1400).await;
    }
}

/// Returns an incompressible header, to make a record large.
fn padding_header(random: &mut Random) -> RecordHeader {
    let noise: Vec<u8> = (0..SMALL_FETCH_BYTES)
        .map(|_| random.next_u64() as u8)
        .collect();
    RecordHeader {
        key: "ballast".into(),
        value: Some(noise.into()),
    }
}
