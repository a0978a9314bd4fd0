//! An exactly-once consume-transform-produce workload. It sometimes aborts, and sometimes stalls
//! beyond its session timeout.

use std::collections::BTreeMap;
use std::time::Duration;

use anyhow::Result;
use ottla_client_core::consumer::{Consumer, ConsumerRecord, OffsetAndMetadata};
use ottla_client_core::{ClientError, ClientKind, Producer, ProducerRecord, TransactionError};
use ottla_wire::common::random::Random;
use ottla_wire::common::topic_partition::TopicPartition;

use super::{
    COPIER_GROUP, ClientTask, INPUT_TOPIC, OUTPUT_TOPIC, Report, copier_id, pause, rewind,
};
use crate::chance::pick;

pub(super) async fn copy(task: &ClientTask, number: u8) -> Result<()> {
    let mut random = Random::from_entropy();
    let id = copier_id(number);
    let properties = [
        ("transactional.id", &*id),
        ("transaction.timeout.ms", "15000"),
        ("max.block.ms", "10000"),
        // The delivery timeout allows either one attempt or two.
        ("delivery.timeout.ms", pick(&mut random, &["3005", "5000"])),
    ];

    let producer = Producer::connect(&task.config(ClientKind::Producer, &properties)?).await?;
    producer.init_transactions().await?;
    let consumer = Consumer::new(&task.consumer_config(Some(COPIER_GROUP))?).await?;
    consumer.subscribe([INPUT_TOPIC])?;

    for attempt in 0.. {
        let records = consumer.poll(Duration::from_secs(1)).await?;
        if records.is_empty() {
            continue;
        }

        let work_ms = if random.one_in(12) { 7000 } else { 600 };
        pause(&mut random, work_ms).await;
        let name = format!("{}-{attempt}", task.name);
        producer.begin_transaction()?;

        // `Ok(false)` is a deliberate abort.
        let outcome = match write(&producer, &consumer, &records, &name).await? {
            Ok(()) if random.one_in(8) => Ok(false),
            Ok(()) => producer.commit_transaction().await.map(|()| true),
            Err(error) => Err(error),
        };
        let is_committed = match outcome {
            Err(ClientError::Transaction(TransactionError::Abortable(_))) => false,
            other => other?,
        };
        if !is_committed {
            producer.abort_transaction().await?;
            rewind(&consumer, &records)?;
        }

        Report::TransactionEnded {
            name,
            is_committed,
            records: records.len(),
        }
        .print();
    }

    Ok(())
}

/// Produces the records and adds the consumed offsets to the open transaction. The inner error is
/// the producer's, and the outer one the consumer's.
async fn write(
    producer: &Producer,
    consumer: &Consumer,
    records: &[ConsumerRecord],
    name: &str,
) -> Result<Result<(), ClientError>> {
    let mut offsets = BTreeMap::new();
    for record in records {
        let partition = Some(record.partition);
        let key = Some(name.as_bytes());
        let value = record.value.as_deref();
        if let Err(error) = producer
            .send(ProducerRecord {
                topic: OUTPUT_TOPIC,
                partition,
                key,
                value,
                ..Default::default()
            })
            .await
        {
            return Ok(Err(error));
        }

        let next = OffsetAndMetadata {
            leader_epoch: record.leader_epoch,
            ..OffsetAndMetadata::from(record.offset + 1)
        };
        offsets.insert(TopicPartition::new(INPUT_TOPIC, record.partition), next);
    }

    Ok(producer
        .send_offsets_to_transaction(&offsets, &consumer.group_metadata()?)
        .await)
}
