//! The clients of the recovery phase. The cluster has healed, so any error of theirs is a failure.

use std::collections::BTreeMap;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use ottla_client_core::admin::{IsolationLevel, OffsetSpec};
use ottla_client_core::consumer::{Consumer, ConsumerRecord};
use ottla_client_core::share_consumer::{AcknowledgeType, ShareConsumer};
use ottla_client_core::{Admin, ClientKind, Producer, ProducerRecord};
use ottla_wire::common::random::Random;
use ottla_wire::common::topic_partition::TopicPartition;

use super::{
    ClientTask, INPUT_TOPIC, RecordPosition, Report, offset_groups, record_position, rewind,
    send_offsets, text,
};
use crate::chance::pick;

/// How every value of the recovery phase begins.
const VALUE_PREFIX: &str = "recovery-";
/// How the values of its aborted transactions end.
pub(crate) const ABORTED_SUFFIX: &str = "-aborted";

/// No timeout of a client expires before the simulator's own.
const TIMEOUT: Duration = Duration::from_secs(60);
const TIMEOUT_MS: &str = "60000";

const POLL_TIMEOUT: Duration = Duration::from_millis(500);

/// Writes twice to every partition with an idempotent producer.
pub(super) async fn produce(task: &ClientTask) -> Result<()> {
    let producer = Producer::connect(&task.config(ClientKind::Producer, &[])?).await?;
    for number in 0..2 {
        let acknowledged = write_everywhere(task, &producer, &number.to_string()).await?;
        acknowledged.iter().for_each(Report::print);
    }
    Ok(())
}

/// Commits two transactions and aborts one between them. Each writes to every partition, and has
/// an offset for every partition of `__consumer_offsets`.
pub(super) async fn transact(task: &ClientTask) -> Result<()> {
    let properties = [
        ("transactional.id", &*task.id),
        ("transaction.timeout.ms", TIMEOUT_MS),
    ];
    let producer = Producer::connect(&task.config(ClientKind::Producer, &properties)?).await?;
    let admin = Admin::new(producer.cluster().clone());
    producer.init_transactions().await?;

    let mut committed = 0;
    for (number, commits) in [(1, true), (2, false), (3, true)] {
        let suffix = if commits { "" } else { ABORTED_SUFFIX };
        producer.begin_transaction()?;
        let acknowledged = write_everywhere(task, &producer, &format!("{number}{suffix}")).await?;
        send_offsets(&producer, &task.id, number).await?;

        if commits {
            producer.commit_transaction().await?;
            acknowledged.iter().for_each(Report::print);
            committed = number;
        } else {
            producer.abort_transaction().await?;
        }
        check_offsets(&admin, &task.id, committed).await?;
    }
    Ok(())
}

/// Writes a batch of one record to each partition, and returns the acknowledgements.
async fn write_everywhere(
    task: &ClientTask,
    producer: &Producer,
    label: &str,
) -> Result<Vec<Report>> {
    let mut deliveries = Vec::new();
    for TopicPartition { topic, partition } in task.partitions() {
        let value = format!("{VALUE_PREFIX}{}-{topic}-{partition}-{label}", task.name);
        let record = ProducerRecord {
            topic: &topic,
            partition: Some(partition),
            key: Some(value.as_bytes()),
            value: Some(value.as_bytes()),
            ..Default::default()
        };
        deliveries.push((producer.send(record).await?, value));
    }

    let mut acknowledged = Vec::new();
    for (delivery, value) in deliveries {
        let metadata = delivery.await.with_context(|| value.clone())?;
        let place = RecordPosition {
            topic: metadata.topic_partition.topic,
            partition: metadata.topic_partition.partition,
            offset: metadata.offset.unwrap_or(-1),
        };
        acknowledged.push(Report::Acknowledged { place, value });
    }
    Ok(acknowledged)
}

/// Checks that the groups of a transactional ID have this offset, and none that is unstable.
async fn check_offsets(admin: &Admin, transactional_id: &str, expected: i64) -> Result<()> {
    // As in Kafka, a request for all partitions does not wait for a group's first offset.
    let partitions = [TopicPartition::new(INPUT_TOPIC, 0)];
    for group in offset_groups(transactional_id) {
        let mut offsets = Vec::new();
        for (_, listed) in admin
            .list_group_offsets(&group, Some(&partitions), true)
            .await?
        {
            offsets.extend(listed?.map(|committed| committed.offset));
        }
        ensure!(
            offsets == [expected],
            "the group {group} has the offsets {offsets:?}, not {expected}"
        );
    }
    Ok(())
}

/// Reports the records of the recovery phase among `records`, and returns their positions.
fn report_reads<'a>(records: impl Iterator<Item = &'a ConsumerRecord>) -> Vec<RecordPosition> {
    let mut places = Vec::new();
    for record in records {
        let value = text(record.value.as_deref());
        if value.starts_with(VALUE_PREFIX) {
            let place = record_position(record);
            places.push(place.clone());
            Report::Read { place, value }.print();
        }
    }
    places
}

/// Reads all topics in a consumer group, and commits after each poll.
pub(super) async fn consume(task: &ClientTask) -> Result<()> {
    let consumer = Consumer::new(&task.consumer_config(Some(&task.id))?).await?;
    consumer.subscribe(task.topics.iter().map(|(topic, _)| topic))?;
    loop {
        let records = consumer.poll(POLL_TIMEOUT).await?;
        if records.is_empty() {
            continue;
        }

        let places = report_reads(records.iter());
        let assigned = consumer.assignment();
        // A commit fails during a rebalance, which the end of an earlier member's session causes.
        if consumer.commit_sync().await.is_ok() && consumer.assignment() == assigned {
            places
                .into_iter()
                .for_each(|place| Report::Accepted(place).print());
        } else {
            rewind(&consumer, &records)?;
        }
    }
}

/// Reads all topics in a share group, and accepts every record.
pub(super) async fn consume_shared(task: &ClientTask) -> Result<()> {
    // The gaps that compaction leaves in these short logs are longer only than a small limit.
    let max_records = pick(&mut Random::from_entropy(), &["20", "500", "500"]);
    let properties = [
        ("group.id", &*task.id),
        ("share.acknowledgement.mode", "explicit"),
        ("max.poll.records", max_records),
    ];
    let consumer = ShareConsumer::new(&task.config(ClientKind::Consumer, &properties)?).await?;
    consumer.subscribe(task.topics.iter().map(|(topic, _)| topic));
    loop {
        let records = consumer.poll(POLL_TIMEOUT).await?;
        let places = report_reads(records.iter().map(|shared| &shared.record));
        for shared in &records {
            consumer.acknowledge(shared, AcknowledgeType::Accept)?;
        }

        let outcomes = consumer.commit_sync(TIMEOUT).await;
        for place in places {
            let partition = TopicPartition::new(&*place.topic, place.partition);
            if let Some(Ok(())) = outcomes.get(&partition) {
                Report::Accepted(place).print();
            }
        }
    }
}

/// Waits until the last stable offset of each partition has reached its present high watermark.
pub(super) async fn await_stable_offsets(task: &ClientTask) -> Result<()> {
    let admin = Admin::connect(&task.config(ClientKind::Admin, &[])?).await?;
    let ends = latest_offsets(&admin, task, IsolationLevel::ReadUncommitted).await?;
    loop {
        let stable = latest_offsets(&admin, task, IsolationLevel::ReadCommitted).await?;
        let Some((partition, end)) = ends.iter().find(|(key, end)| stable[key] < **end) else {
            return Ok(());
        };

        let place = RecordPosition {
            topic: partition.topic.clone(),
            partition: partition.partition,
            offset: stable[partition],
        };
        Report::Unstable { place, end: *end }.print();
        tokio::time::sleep(POLL_TIMEOUT).await;
    }
}

async fn latest_offsets(
    admin: &Admin,
    task: &ClientTask,
    isolation_level: IsolationLevel,
) -> Result<BTreeMap<TopicPartition, i64>> {
    let specs = task
        .partitions()
        .map(|partition| (partition, OffsetSpec::Latest))
        .collect();
    let listed = admin.list_offsets(&specs, isolation_level).await;
    listed
        .into_iter()
        .map(|(partition, listed)| Ok((partition, listed?.offset)))
        .collect()
}
