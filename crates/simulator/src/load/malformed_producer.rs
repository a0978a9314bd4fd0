//! A broken client. It sends batches whose checksum is right, but whose offsets may be wrong.

use anyhow::Result;
use ottla_client_core::ClientKind;
use ottla_client_core::cluster::Cluster;
use ottla_client_core::pool::Use;
use ottla_wire::common::random::Random;
use ottla_wire::common::topic_partition::TopicPartition;
use ottla_wire::protocol::batch::BatchBuilder;
use ottla_wire::protocol::compression::Compression;
use ottla_wire::protocol::messages::ProduceRequest;
use ottla_wire::protocol::messages::produce_request::{PartitionProduceData, TopicProduceData};

use super::ClientTask;
use crate::chance::pick;

const BATCHES: u64 = 6;

/// The last Produce version that identifies topics by name.
const VERSION: i16 = 12;

pub(super) async fn send_malformed_batches(task: &ClientTask) -> Result<()> {
    let mut random = Random::from_entropy();
    let cluster = Cluster::connect(
        &task.config(ClientKind::Admin, &[("default.api.timeout.ms", "5000")])?,
        &task.name,
    )
    .await?;

    for number in 0..BATCHES {
        let (topic, partitions) = pick(&mut random, &task.topics);
        let index = random.below(partitions as u64) as i32;
        let records = Some(batch(&mut random, &format!("{}-{number}", task.name))?.into());
        let (leader, _) = cluster
            .leader(&TopicPartition::new(topic.as_str(), index))
            .await?;
        let partition_data = vec![PartitionProduceData {
            index,
            records,
            ..Default::default()
        }];
        let topic_data = vec![TopicProduceData {
            name: topic,
            partition_data,
            ..Default::default()
        }];
        let request = ProduceRequest {
            acks: -1,
            timeout_ms: 2000,
            topic_data,
            ..Default::default()
        };

        // The invariant checker inspects the response on the wire.
        cluster
            .connection(leader, Use::General)
            .await?
            .send_at(&request, VERSION)
            .await?;
    }

    Ok(())
}

/// Builds a batch of three records, whose offsets may have gaps and whose last offset may be wrong.
fn batch(random: &mut Random, name: &str) -> Result<bytes::Bytes> {
    let now_ms = std::time::UNIX_EPOCH.elapsed()?.as_millis() as i64;
    let mut batch = BatchBuilder::new(pick(random, &Compression::ALL));
    for number in 0..3 {
        let text = format!("{name}.{number}");
        let offset = batch.next_offset() + pick(random, &[0, 0, 1, 50]);
        batch.append_with_offset(
            offset,
            now_ms,
            Some(text.as_bytes()),
            Some(text.as_bytes()),
            &[],
        )?;
    }
    batch.override_last_offset(pick(random, &[2, 2, 2, 0, batch.next_offset() - 1]));
    Ok(batch.finish()?)
}
