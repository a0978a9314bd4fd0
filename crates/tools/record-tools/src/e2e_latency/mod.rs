//! `kafka-e2e-latency` measures producer-to-consumer latency, one record at a time.
//!
//! Differs from Kafka's tool unless `KAFKA_CLI_COMPAT` is set: on a terminal and in JSON,
//! percentiles have decimal places.
//!
//! Invariant: the test fails if it receives any record other than the one that it has sent. Source:
//! `org.apache.kafka.tools.EndToEndLatency`.

mod options;

use std::collections::BTreeSet;
use std::io::Write;
use std::time::{Duration, Instant};

use bytes::Bytes;
use ottla_cli::args::Options;
use ottla_cli::connect;
use ottla_cli::exit::{Exit, Failure};
use ottla_cli::output::{Format, print_json};
use ottla_cli::propagation::{CommittedChanges, ExpectedTopic};
use ottla_cli::session::Session;
use ottla_cli::tool::{Parser, Tool};
use ottla_client_core::admin::{Admin, NewTopic};
use ottla_client_core::consumer::{Consumer, ConsumerError, ConsumerRecord, RecordHeader};
use ottla_client_core::producer::{Producer, ProducerRecord};
use ottla_wire::common::java::number::{double, fixed};
use ottla_wire::common::topic_partition::TopicPartition;
use serde_json::json;

use super::consumer_perf_test::common;
use super::latencies::{Latencies, milliseconds};
use super::payload::JavaRandom;
use options::LatencyArgs;

pub const TOOL: Tool = Tool {
    name: "kafka-e2e-latency",
    parser: Parser::Jopt,
    command: options::command,
    run,
};

const POLL_TIMEOUT: Duration = Duration::from_secs(60);
/// The number of records between progress lines.
const PROGRESS_INTERVAL_RECORDS: u32 = 1000;
const CLOSE_TIMEOUT: Duration = Duration::from_secs(1);

fn run(session: &mut Session, options: &Options) -> anyhow::Result<Exit> {
    let request = LatencyArgs::read(session, options)?;
    // Each client's tasks need their own thread, so that they do not wait for each other.
    common::run(2, async |signals| {
        tokio::select! {
            result = run_benchmark(session, &request) => result,
            exit = signals.next() => Ok(exit),
        }
    })
}

async fn run_benchmark(session: &mut Session, request: &LatencyArgs) -> anyhow::Result<Exit> {
    // Both clients read the same file, so most of their warnings are the same.
    let warnings: BTreeSet<&String> = request
        .producer
        .warnings()
        .iter()
        .chain(request.consumer.warnings())
        .collect();
    session.print_config_warnings(warnings);

    let consumer = connect::connect_with_retry::<Consumer>(session, &request.consumer)
        .await
        .map_err(connect::unwrap_client_error)?;
    let producer = connect::connect_with_retry::<Producer>(session, &request.producer).await?;
    let _lost_broker_notices = session.report_lost_brokers(producer.cluster());

    if !consumer
        .list_topics()
        .await
        .map_err(connect::unwrap_client_error)?
        .contains(&request.topic)
    {
        create_topic(session, request).await?;
    }

    start_at_the_end(&consumer, &request.topic)
        .await
        .map_err(connect::unwrap_client_error)?;

    let mut random = JavaRandom::new(0);
    let mut latencies = Latencies::new();
    for number in 0..request.records {
        let key = random.repeat_random_letter(request.key_size);
        let value = random.repeat_random_letter(request.record_size);
        let headers: Vec<RecordHeader> = (0..request.headers)
            .map(|_| RecordHeader {
                key: random.repeat_random_letter(request.header_key_size).into(),
                value: request
                    .header_value_size
                    .map(|size| random.repeat_random_letter(size).into()),
            })
            .collect();

        let record = ProducerRecord {
            topic: &request.topic,
            key: Some(&key),
            value: Some(&value),
            headers: &headers,
            ..Default::default()
        };

        let began = Instant::now();
        producer.send(record).await?.wait().await?;
        let received = consumer
            .poll(POLL_TIMEOUT)
            .await
            .map_err(connect::unwrap_client_error)?;
        let elapsed = began.elapsed();

        if let Err(error) = check_received_record(&received, &key, &value, &headers) {
            // Commit anyway, as Kafka's tool does.
            let _ = consumer.commit_sync().await;
            return Err(error.into());
        }

        let us = elapsed.as_micros() as u64;
        latencies.record(us);

        if number % PROGRESS_INTERVAL_RECORDS == 0 && session.format() != Format::Json {
            writeln!(
                session.out,
                "{number}\t{}",
                double(elapsed.as_nanos() as f64 / 1000.0 / 1000.0)
            )?;
            session.out.flush()?;
        }
    }

    print(session, request, &latencies)?;
    consumer
        .commit_sync()
        .await
        .map_err(connect::unwrap_client_error)?;
    producer.close(CLOSE_TIMEOUT).await?;
    consumer
        .close(CLOSE_TIMEOUT)
        .await
        .map_err(connect::unwrap_client_error)?;
    Ok(Exit::SUCCESS)
}

async fn create_topic(session: &mut Session, request: &LatencyArgs) -> anyhow::Result<()> {
    let topic = &request.topic;
    if session.format() != Format::Json {
        writeln!(
            session.out,
            "Topic \"{topic}\" does not exist. Will create topic with 1 partition(s) and \
             replication factor = 1"
        )?;
        session.out.flush()?;
    }

    let admin = connect::connect_with_retry::<Admin>(session, &request.admin).await?;
    let new = NewTopic {
        name: topic.clone(),
        num_partitions: Some(1),
        replication_factor: Some(1),
        ..Default::default()
    };
    let created = admin.create_topics(&[new], false).await.remove(topic);

    if let Some(Err(error)) = created {
        if session.compat() {
            writeln!(session.out, "Creation of topic {topic} failed")?;
        }
        return Err(anyhow::Error::from(error).context(format!("topic '{topic}' was not created")));
    }

    CommittedChanges::of_topic(topic, ExpectedTopic::MinPartitions(1))
        .wait_for_brokers(session, &admin)
        .await;
    Ok(())
}

/// Assigns all partitions and seeks to their end.
async fn start_at_the_end(consumer: &Consumer, topic: &str) -> Result<(), ConsumerError> {
    let count = consumer.partitions_for(topic).await?.partitions.len();
    let partitions: Vec<TopicPartition> = (0..count)
        .map(|partition| TopicPartition::new(topic, partition as i32))
        .collect();
    consumer.assign(partitions.iter().cloned());
    consumer.seek_to_end(&partitions)?;
    for partition in &partitions {
        consumer.position(partition).await?;
    }
    Ok(())
}

/// Checks that exactly the record that was sent has arrived.
fn check_received_record(
    received: &[ConsumerRecord],
    key: &[u8],
    value: &[u8],
    headers: &[RecordHeader],
) -> Result<(), Failure> {
    let text = |bytes: &[u8]| String::from_utf8_lossy(bytes).into_owned();
    let record = match received {
        [] => {
            let limit = POLL_TIMEOUT.as_millis();
            return Err(Failure::new(format!(
                "poll() timed out before finding a result (timeout:[{limit}ms])"
            )));
        }
        [record, ..] => record,
    };

    let differs = |what: &str, read: &Option<Bytes>, sent: &[u8]| match read {
        Some(read) if read == sent => Ok(()),
        Some(read) => Err(Failure::new(format!(
            "The message {what} read [{}] did not match the message {what} sent [{}]",
            text(read),
            text(sent)
        ))),
        None => Err(Failure::new(format!(
            "Expected message {what} but received null"
        ))),
    };
    differs("value", &record.value, value)?;
    differs("key", &record.key, key)?;

    if !headers.is_empty() && record.headers != headers {
        let message = match record.headers.len() {
            0 => "Expected message headers but received none",
            count if count != headers.len() => {
                "Header count mismatch between sent and received messages"
            }
            _ => "The message headers read did not match the message headers sent",
        };
        return Err(Failure::new(message));
    }

    match received.len() {
        1 => Ok(()),
        count => Err(Failure::new(format!(
            "Only one result was expected during this test. We found [{count}]"
        ))
        .advise("make sure that no other client writes to the topic during the test")),
    }
}

fn print(
    session: &mut Session,
    request: &LatencyArgs,
    latencies: &Latencies,
) -> anyhow::Result<()> {
    if session.format() == Format::Json {
        let result = json!({
            "type": "total",
            "records": request.records,
            "latencyMs": latencies.to_json(),
        });
        return print_json(session, &result);
    }
    let whole_ms = session.format() == Format::Plain;
    let [p50, p99, p999] =
        [50.0, 99.0, 99.9].map(|percent| milliseconds(latencies.percentile_us(percent), whole_ms));
    writeln!(
        session.out,
        "Avg latency: {} ms",
        fixed(latencies.mean_ms(), 4)
    )?;
    writeln!(
        session.out,
        "Percentiles: 50th = {p50}, 99th = {p99}, 99.9th = {p999}"
    )?;
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use ottla_client_core::consumer::TimestampType;

    fn record(
        key: Option<&'static str>,
        value: &'static str,
        headers: &[RecordHeader],
    ) -> ConsumerRecord {
        ConsumerRecord {
            topic: "t".into(),
            partition: 0,
            offset: 0,
            leader_epoch: None,
            timestamp: 0,
            timestamp_type: TimestampType::CreateTime,
            key: key.map(Bytes::from),
            value: Some(value.into()),
            headers: headers.to_vec(),
        }
    }

    #[test]
    fn received_record_must_match_the_sent_one() {
        let header = RecordHeader {
            key: "h".into(),
            value: None,
        };
        let checked = |received: &[ConsumerRecord], headers: &[RecordHeader]| {
            check_received_record(received, b"k", b"v", headers).map_err(|failure| failure.message)
        };
        let sent = record(Some("k"), "v", std::slice::from_ref(&header));
        assert_eq!(
            checked(std::slice::from_ref(&sent), std::slice::from_ref(&header)),
            Ok(())
        );
        assert_eq!(checked(std::slice::from_ref(&sent), &[]), Ok(()));

        let refused = |received: &[ConsumerRecord]| {
            checked(received, std::slice::from_ref(&header)).unwrap_err()
        };
        assert_eq!(
            refused(&[]),
            "poll() timed out before finding a result (timeout:[60000ms])"
        );
        assert_eq!(
            refused(&[record(Some("k"), "w", &[])]),
            "The message value read [w] did not match the message value sent [v]"
        );
        assert_eq!(
            refused(&[record(None, "v", &[])]),
            "Expected message key but received null"
        );
        assert_eq!(
            refused(&[record(Some("k"), "v", &[])]),
            "Expected message headers but received none"
        );
        assert_eq!(
            refused(&[sent.clone(), sent]),
            "Only one result was expected during this test. We found [2]"
        );
    }
}
