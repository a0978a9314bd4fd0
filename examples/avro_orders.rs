//! Writes three orders as Avro, and then prints all orders of the topic, whichever client wrote
//! them.
//!
//! Run `avro_orders BOOTSTRAP_SERVERS REGISTRY_URL TOPIC`. For a broker and a registry on this
//! machine, start `ottla serve --with schema-registry`.

#![allow(
    clippy::print_stdout,
    clippy::print_stderr,
    reason = "an example prints what it does"
)]

use std::time::Duration;

use anyhow::bail;
use ottla::client::{ClientConfig, ClientKind, Consumer, Producer, ProducerRecord};
use ottla::serdes::{Deserializer, RegistryClient, Schema, SerdesError, Serializer};
use serde::{Deserialize, Serialize};

const ORDER: &str = r#"{
  "type": "record", "name": "Order", "namespace": "shop",
  "fields": [
    {"name": "item", "type": "string"},
    {"name": "quantity", "type": "int"},
    {"name": "note", "type": ["null", "string"], "default": null}
  ]
}"#;

#[derive(Debug, Serialize, Deserialize)]
struct Order {
    item: String,
    quantity: i32,
    note: Option<String>,
}

#[tokio::main]
async fn main() -> anyhow::Result<()> {
    let arguments: Vec<String> = std::env::args().skip(1).collect();
    let [servers, url, topic] = arguments.as_slice() else {
        bail!("usage: avro_orders BOOTSTRAP_SERVERS REGISTRY_URL TOPIC")
    };
    let registry = RegistryClient::new(url)?;
    let schema = Schema::avro(ORDER)?;
    let config = |kind| ClientConfig::builder(kind).property("bootstrap.servers", servers);

    let serializer = Serializer::avro(&registry, &schema)?;
    let producer = Producer::connect(&config(ClientKind::Producer).build()?).await?;
    let mut deliveries = Vec::new();
    for (item, quantity, note) in [
        ("tea", 2, None),
        ("jam", 1, Some("a gift")),
        ("bread", 3, None),
    ] {
        let value = serializer
            .serialize(
                topic,
                &Order {
                    item: item.to_owned(),
                    quantity,
                    note: note.map(str::to_owned),
                },
            )
            .await?;
        let record = ProducerRecord {
            topic,
            key: Some(item.as_bytes()),
            value: Some(&value.bytes),
            ..Default::default()
        };
        deliveries.push(producer.send(record).await?);
    }
    for delivery in deliveries {
        delivery.wait().await?;
    }

    let deserializer = Deserializer::<Order>::avro(&registry, &schema)?;
    let group = config(ClientKind::Consumer)
        .property("group.id", "avro-orders")
        .property("enable.auto.commit", "false");
    let consumer = Consumer::new(&group.property("auto.offset.reset", "earliest").build()?).await?;
    consumer.subscribe([topic.as_str()])?;
    // Joining the group takes a while. After that, a second without records means the end.
    let mut records = consumer.poll(Duration::from_secs(60)).await?;
    while !records.is_empty() {
        for record in &records {
            match deserializer
                .deserialize(&record.topic, &record.headers, record.value.as_deref())
                .await
            {
                Ok(Some(order)) => println!("{order:?}"),
                Ok(None) => println!("a tombstone"),
                Err(error)
                    if error.is_not_found()
                        || matches!(error, SerdesError::Record(_) | SerdesError::Schema(_)) =>
                {
                    eprintln!(
                        "skipping offset {} of partition {}: {error}",
                        record.offset, record.partition
                    );
                }
                // A registry outage or login failure: the record may be valid, so do not skip it.
                Err(error) => return Err(error.into()),
            }
        }
        records = consumer.poll(Duration::from_secs(1)).await?;
    }
    Ok(consumer.close(Duration::from_secs(30)).await?)
}
