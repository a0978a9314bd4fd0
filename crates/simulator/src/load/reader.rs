//! `read_committed` consumer workloads, which tail the topics or read them once from the start.

use std::time::{Duration, Instant};

use anyhow::Result;
use ottla_client_core::consumer::{Consumer, ConsumerRecord};
use ottla_wire::common::random::Random;
use ottla_wire::common::topic_partition::TopicPartition;

use super::{ClientTask, READER_GROUP, RecordPosition, Report, pause, record_position, text};

async fn poll(consumer: &Consumer) -> Result<Vec<ConsumerRecord>> {
    let records = consumer.poll(Duration::from_millis(500)).await?;
    for record in &records {
        Report::Read {
            place: record_position(record),
            value: text(record.value.as_deref()),
        }
        .print();
    }
    Ok(records)
}

/// Consumes with a series of group members, most of which live for only a few seconds.
pub(super) async fn read(task: &ClientTask) -> Result<()> {
    let mut random = Random::from_entropy();
    loop {
        let mut servers: Vec<&str> = task.servers.split(',').collect();
        random.shuffle(&mut servers);

        let consumer = Consumer::new(
            &ClientTask {
                servers: servers.join(","),
                ..task.clone()
            }
            .consumer_config(Some(READER_GROUP))?,
        )
        .await?;
        consumer.subscribe(task.topics.iter().map(|(topic, _)| topic))?;

        let polls = if random.one_in(50) {
            40
        } else {
            2 + random.below(3)
        };
        read_and_commit(&consumer, polls, &mut random).await?;
        consumer.close(Duration::from_secs(2)).await?;
    }
}

/// Polls `polls` times and sometimes commits. Reports a commit only if the assignment is unchanged.
async fn read_and_commit(consumer: &Consumer, polls: u64, random: &mut Random) -> Result<()> {
    for _ in 0..polls {
        let records = poll(consumer).await?;
        let assigned = consumer.assignment();
        if !records.is_empty()
            && random.one_in(2)
            && consumer.commit_sync().await.is_ok()
            && consumer.assignment() == assigned
        {
            for last in records
                .chunk_by(|a, b| (&a.topic, a.partition) == (&b.topic, b.partition))
                .filter_map(<[_]>::last)
            {
                Report::Committed(RecordPosition {
                    offset: last.offset + 1,
                    ..record_position(last)
                })
                .print();
            }
        }

        pause(random, 1000).await;
    }

    Ok(())
}

async fn assign_all_partitions(task: &ClientTask) -> Result<(Consumer, Vec<TopicPartition>)> {
    let consumer = Consumer::new(&task.consumer_config(None)?).await?;
    let partitions: Vec<TopicPartition> = task.partitions().collect();
    consumer.assign(partitions.clone());
    Ok((consumer, partitions))
}

/// Reads from the earliest offsets. The invariant checker verifies the fetches on the wire.
pub(super) async fn catch_up(task: &ClientTask, duration: Duration) -> Result<()> {
    let (consumer, _) = assign_all_partitions(task).await?;
    let started = Instant::now();
    while started.elapsed() < duration {
        consumer.poll(Duration::from_millis(500)).await?;
    }
    Ok(())
}

pub(super) async fn audit_topics(task: &ClientTask) -> Result<()> {
    let (consumer, partitions) = assign_all_partitions(task).await?;
    for (partition, end) in consumer.end_offsets(&partitions).await {
        let end = end?.offset;
        while consumer.position(&partition).await? < end {
            poll(&consumer).await?;
        }
    }
    Ok(())
}
