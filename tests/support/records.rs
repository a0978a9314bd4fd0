//! Builds record batches, and reads the records of a fetch response.

use bytes::Bytes;
use ottla_client_core::{ClientConfig, ClientKind, Producer, ProducerRecord};
use ottla_wire::protocol::batch::{BatchBuilder, BatchError, Batches};
use ottla_wire::protocol::compression::Compression;
use ottla_wire::protocol::messages::fetch_response::PartitionData;
use ottla_wire::protocol::records::Records;

pub fn batch(values: &[&str]) -> Bytes {
    batch_of(BatchBuilder::new(Compression::None), values)
}

pub fn batch_of(mut builder: BatchBuilder, values: &[&str]) -> Bytes {
    for value in values {
        builder
            .append(1_700_000_000_000, None, Some(value.as_bytes()), &[])
            .expect("a small record");
    }
    builder.finish().expect("a batch")
}

/// Returns the offsets and values of the fetched records. The last batch may be truncated.
pub fn values(data: &PartitionData) -> Vec<(i64, String)> {
    let bytes = data
        .records
        .as_ref()
        .and_then(Records::as_bytes)
        .cloned()
        .unwrap_or_default();
    let mut all = Vec::new();

    for batch in Batches::new(&bytes) {
        let batch = match batch {
            Err(BatchError::Truncated { .. }) => break,
            batch => batch.expect("a whole batch"),
        };
        batch.verify_crc().expect("an intact batch");

        for record in batch.records() {
            let record = record.expect("a record");
            if record.offset >= 0 {
                all.push((
                    record.offset,
                    String::from_utf8(record.value.unwrap_or_default().to_vec()).expect("text"),
                ));
            }
        }
    }

    all
}

/// Writes one record to partition 0 in a transaction, which stays open if `commits` is `None`.
pub async fn write_transaction(
    servers: &str,
    id: &str,
    topic: &str,
    value: &str,
    commits: Option<bool>,
) {
    let config = ClientConfig::builder(ClientKind::Producer)
        .flag("bootstrap.servers", servers)
        .flag("transactional.id", id);
    let producer = Producer::connect(
        &config
            .flag("transaction.timeout.ms", "900000")
            .build()
            .expect("valid"),
    )
    .await
    .expect("connected");
    producer.init_transactions().await.expect("initialized");
    producer.begin_transaction().expect("begun");

    let record = ProducerRecord {
        topic,
        partition: Some(0),
        key: Some(b"k"),
        value: Some(value.as_bytes()),
        ..Default::default()
    };

    producer
        .send(record)
        .await
        .expect("sent")
        .wait()
        .await
        .expect("stored");

    match commits {
        Some(true) => producer.commit_transaction().await.expect("committed"),
        Some(false) => producer.abort_transaction().await.expect("aborted"),
        None => {}
    }
}
