//! A program that needs no crate of ottla but `ottla-client`.
//!
//! `round_trip BOOTSTRAP_SERVERS TOPIC` creates the topic unless it exists, writes a record with a
//! header, and reads that record back.

#![allow(clippy::print_stdout, reason = "an example prints what it does")]

use std::error::Error;
use std::time::Duration;

use ottla_client::admin::NewTopic;
use ottla_client::{
    Admin, Bytes, ClientConfig, ClientKind, Consumer, ErrorCode, Producer, ProducerRecord,
    RecordHeader, TopicPartition,
};

#[tokio::main]
async fn main() -> Result<(), Box<dyn Error>> {
    let arguments: Vec<String> = std::env::args().skip(1).collect();
    let [servers, topic] = arguments.as_slice() else {
        return Err("usage: round_trip BOOTSTRAP_SERVERS TOPIC".into());
    };

    let admin = Admin::connect(&ClientConfig::with_servers(ClientKind::Admin, servers)?).await?;
    for result in admin
        .create_topics(
            &[NewTopic {
                name: topic.clone(),
                ..Default::default()
            }],
            false,
        )
        .await
        .into_values()
    {
        match result {
            Err(error) if !error.is(ErrorCode::TopicAlreadyExists) => return Err(error.into()),
            _ => {}
        }
    }

    let producer =
        Producer::connect(&ClientConfig::with_servers(ClientKind::Producer, servers)?).await?;
    let headers = [RecordHeader {
        key: Bytes::from("sender"),
        value: Some(Bytes::from("round_trip")),
    }];
    let record = ProducerRecord {
        topic,
        partition: Some(0),
        value: Some(b"hello"),
        headers: &headers,
        ..Default::default()
    };
    let stored = producer.send(record).await?.wait().await?;

    let consumer =
        Consumer::new(&ClientConfig::with_servers(ClientKind::Consumer, servers)?).await?;
    let partition = TopicPartition::new(topic, 0);
    consumer.assign([partition.clone()]);
    consumer.seek(
        &partition,
        stored
            .offset
            .ok_or("the broker did not report the offset")?,
    )?;
    let records = consumer.poll(Duration::from_secs(30)).await?;
    let record = records
        .first()
        .ok_or("the record did not come back in time")?;
    println!(
        "{partition} at offset {}: {:?} with {:?}",
        record.offset, record.value, record.headers
    );
    Ok(())
}
