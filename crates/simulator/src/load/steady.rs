//! The clients of routine operations. They have Kafka's long timeouts, so an operation must not
//! give them any error.

use std::collections::BTreeMap;
use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

use anyhow::Result;
use ottla_client_core::consumer::{ConsumerGroupMetadata, OffsetAndMetadata};
use ottla_client_core::{ClientKind, Producer, ProducerRecord, RecordHeader, TopicPartition};
use ottla_wire::common::java::hash::hash_code;
use ottla_wire::protocol::error_code::ErrorCode;
use ottla_wire::protocol::messages::ConsumerGroupHeartbeatRequest;
use tokio::signal::unix::{SignalKind, signal};
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};

use super::{ClientTask, RecordPosition, Report};

/// The size of each batch of [`fill_archive`], without its headers.
pub(crate) const ARCHIVE_BATCH_BYTES: usize = 100_000;

/// The coordinators' topics have two partitions, of which an operation degrades the first.
pub(crate) const DEGRADED_PARTITION: i32 = 0;
pub(crate) const HEALTHY_PARTITION: i32 = 1;

/// As many as a producer may have in flight.
const BATCHES_PER_BURST: usize = 5;
const BURST_INTERVAL: Duration = Duration::from_millis(200);
const TRANSACTION_PAUSE: Duration = Duration::from_millis(500);

const ABANDONED_TRANSACTIONS: usize = 4;
const ABANDONED_MEMBERS: usize = 30;

/// Returns a transactional ID or group that belongs to this partition of its coordinator's topic.
pub(crate) fn id_in_partition(prefix: &str, partition: i32) -> String {
    let id = format!("{prefix}-a");
    if hash_code(&id).rem_euclid(2) == partition {
        id
    } else {
        format!("{prefix}-b")
    }
}

/// Sends a record, and returns a future of its acknowledgement.
async fn send(
    producer: &Producer,
    partition: &TopicPartition,
    value: String,
) -> Result<impl Future<Output = Result<Report>> + use<>> {
    let record = ProducerRecord {
        topic: &partition.topic,
        partition: Some(partition.partition),
        value: Some(value.as_bytes()),
        ..Default::default()
    };
    let delivery = producer.send(record).await?;

    Ok(async move {
        let metadata = delivery.await?;
        let place = RecordPosition {
            topic: metadata.topic_partition.topic,
            partition: metadata.topic_partition.partition,
            offset: metadata.offset.unwrap_or(-1),
        };
        Ok(Report::Acknowledged { place, value })
    })
}

fn report_latency(latency: Duration) {
    Report::Latency(latency.as_nanos() as u64).print();
}

/// Writes bursts of batches to one partition after another, until SIGTERM.
pub(super) async fn write(task: &ClientTask) -> Result<()> {
    let mut stop = signal(SignalKind::terminate())?;
    let properties = [("linger.ms", "0"), ("batch.size", "1")];
    let producer = Producer::connect(&task.config(ClientKind::Producer, &properties)?).await?;
    let partitions: Vec<TopicPartition> = task.partitions().collect();

    let mut bursts: JoinSet<Result<()>> = JoinSet::new();
    for (burst, partition) in partitions.iter().cycle().enumerate() {
        let started = Instant::now();
        let mut deliveries = Vec::new();
        for index in 0..BATCHES_PER_BURST {
            let value = format!("{}-{burst}-{index}", task.name);
            deliveries.push(send(&producer, partition, value).await?);
        }

        bursts.spawn(async move {
            for delivery in deliveries {
                delivery.await?.print();
            }
            report_latency(started.elapsed());
            Ok(())
        });
        while let Some(result) = bursts.try_join_next() {
            result??;
        }

        if timeout(BURST_INTERVAL, stop.recv()).await.is_ok() {
            break;
        }
    }

    bursts.join_all().await.into_iter().collect()
}

async fn init_producer(task: &ClientTask, id: &str, timeout_ms: &str) -> Result<Producer> {
    let properties = [
        ("transactional.id", id),
        ("transaction.timeout.ms", timeout_ms),
        ("max.block.ms", timeout_ms),
        ("linger.ms", "0"),
    ];
    let producer = Producer::connect(&task.config(ClientKind::Producer, &properties)?).await?;
    producer.init_transactions().await?;
    Ok(producer)
}

/// Begins a transaction with a record in every partition, and returns their acknowledgements.
async fn begin(task: &ClientTask, producer: &Producer, label: &str) -> Result<Vec<Report>> {
    producer.begin_transaction()?;
    let mut deliveries = Vec::new();
    for partition in task.partitions() {
        let value = format!("{}-{label}-{partition}", task.name);
        deliveries.push(send(producer, &partition, value).await?);
    }

    let mut acknowledged = Vec::new();
    for delivery in deliveries {
        acknowledged.push(delivery.await?);
    }
    Ok(acknowledged)
}

/// Commits records and offsets until SIGTERM. Its group has the name of its transactional ID.
/// It spends most of its time in an open transaction if `stays_open`, and otherwise between two.
pub(super) async fn transact(task: &ClientTask, stays_open: bool) -> Result<()> {
    let mut stop = signal(SignalKind::terminate())?;
    let producer = init_producer(task, &task.id, "60000").await?;
    let group = ConsumerGroupMetadata::new(task.id.clone());
    let (pause_inside, pause_between) = if stays_open {
        (TRANSACTION_PAUSE, Duration::ZERO)
    } else {
        (Duration::ZERO, TRANSACTION_PAUSE)
    };

    for number in 0_i64.. {
        let started = Instant::now();
        let acknowledged = begin(task, &producer, &number.to_string()).await?;
        let offsets: BTreeMap<_, _> = task
            .partitions()
            .map(|partition| (partition, OffsetAndMetadata::from(number)))
            .collect();
        producer
            .send_offsets_to_transaction(&offsets, &group)
            .await?;

        sleep(pause_inside).await;
        producer.commit_transaction().await?;
        acknowledged.iter().for_each(Report::print);
        report_latency(started.elapsed().saturating_sub(pause_inside));

        if timeout(pause_between, stop.recv()).await.is_ok() {
            break;
        }
    }
    Ok(())
}

/// Reports the records of one transaction, and commits it after a pause.
pub(super) async fn commit_late(task: &ClientTask) -> Result<()> {
    let producer = init_producer(task, &task.id, "30000").await?;
    let acknowledged = begin(task, &producer, "open").await?;
    acknowledged.iter().for_each(Report::print);

    sleep(TRANSACTION_PAUSE).await;
    Ok(producer.commit_transaction().await?)
}

/// Opens transactions and joins a group, and leaves the `coordinator` to expire them all.
pub(super) async fn abandon(task: &ClientTask, coordinator: i32) -> Result<()> {
    let mut producers = Vec::new();
    for number in 0..ABANDONED_TRANSACTIONS {
        let id = id_in_partition(&format!("abandoned-{number}"), HEALTHY_PARTITION);
        producers.push(init_producer(task, &id, "6000").await?);
    }
    for (number, producer) in producers.iter().enumerate() {
        begin(task, producer, &number.to_string()).await?;
    }

    // The members share a connection, because some nodes have few file descriptors.
    let mut joins = JoinSet::new();
    for number in 0..ABANDONED_MEMBERS {
        let join = ConsumerGroupHeartbeatRequest {
            group_id: id_in_partition("abandoned", DEGRADED_PARTITION),
            member_id: format!("member-{number}"),
            rebalance_timeout_ms: 300_000,
            subscribed_topic_names: Some(vec!["missing".to_owned()]),
            topic_partitions: Some(Vec::new()),
            ..Default::default()
        };
        let cluster = producers[0].cluster().clone();
        joins.spawn(async move { cluster.send_to(coordinator, &join).await });
    }
    for response in joins.join_all().await {
        let error = ErrorCode::from_code(response?.error_code);
        anyhow::ensure!(error == ErrorCode::None, "a join fails with {error:?}");
    }

    // Dropping the producers could abort their transactions.
    std::process::exit(0)
}

/// Writes batches that are two days old. Compaction removes one of the two records of each.
pub(super) async fn fill_archive(task: &ClientTask, batches: usize) -> Result<()> {
    let properties = [("linger.ms", "1000"), ("batch.size", "200000")];
    let producer = Producer::connect(&task.config(ClientKind::Producer, &properties)?).await?;
    let written_at = SystemTime::now().duration_since(UNIX_EPOCH)? - Duration::from_hours(48);
    let padding = [RecordHeader {
        key: "padding".into(),
        value: Some(vec![0; ARCHIVE_BATCH_BYTES].into()),
    }];

    for number in 0..batches {
        let unique_key = format!("{}-{number}", task.name);
        let mut deliveries = Vec::new();
        for (key, headers) in [(&*unique_key, &padding[..]), ("counter", &[])] {
            let value = format!("{unique_key}-{key}");
            let record = ProducerRecord {
                topic: &task.topics[0].0,
                key: Some(key.as_bytes()),
                value: Some(value.as_bytes()),
                timestamp: Some(written_at.as_millis() as i64),
                headers,
                ..Default::default()
            };
            deliveries.push(producer.send(record).await?);
        }

        producer.flush().await?;
        for delivery in deliveries {
            delivery.await?;
        }
    }
    Ok(())
}
