//! Consumes a topic as a queue, with a series of share group members.

use std::time::Duration;

use anyhow::Result;
use ottla_client_core::ClientKind;
use ottla_client_core::share_consumer::{AcknowledgeType, ShareConsumer, ShareRecord};
use ottla_wire::common::random::Random;
use ottla_wire::common::topic_partition::TopicPartition;

use super::{ClientTask, INPUT_TOPIC, Report, SHARE_GROUP, pause, record_position, text};

pub(super) async fn run_share_consumer(task: &ClientTask) -> Result<()> {
    let mut random = Random::from_entropy();
    let properties = [
        ("group.id", SHARE_GROUP),
        ("share.acknowledgement.mode", "explicit"),
        ("default.api.timeout.ms", "10000"),
    ];
    loop {
        let consumer = ShareConsumer::new(&task.config(ClientKind::Consumer, &properties)?).await?;
        consumer.subscribe([INPUT_TOPIC]);
        for _ in 0..10 + random.below(30) {
            let records = consumer.poll(Duration::from_millis(500)).await?;
            process_records(&consumer, &records, &mut random).await?;
        }
        consumer.close(Duration::from_secs(2)).await;
    }
}

/// Accepts most records and releases the rest, sometimes after their acquisition locks expire.
async fn process_records(
    consumer: &ShareConsumer,
    records: &[ShareRecord],
    random: &mut Random,
) -> Result<()> {
    let mut accepted = Vec::new();
    for shared in records {
        Report::Delivered {
            place: record_position(&shared.record),
            value: text(shared.record.value.as_deref()),
        }
        .print();

        let accepts = !random.one_in(8);
        consumer.acknowledge(
            shared,
            if accepts {
                AcknowledgeType::Accept
            } else {
                AcknowledgeType::Release
            },
        )?;
        accepted.extend(accepts.then(|| record_position(&shared.record)));
    }

    let work_ms = if random.one_in(20) { 6000 } else { 600 };
    pause(random, work_ms).await;
    let outcomes = consumer.commit_sync(Duration::from_secs(5)).await;
    accepted.retain(|place| {
        matches!(
            outcomes.get(&TopicPartition::new(INPUT_TOPIC, place.partition)),
            Some(Ok(()))
        )
    });
    accepted
        .into_iter()
        .for_each(|place| Report::Accepted(place).print());
    Ok(())
}
