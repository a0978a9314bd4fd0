//! PRINT: streams a topic's records as text, auto-detecting their formats.

use std::fmt::Write;
use std::sync::Arc;
use std::time::Duration;

use ottla_client_core::{Consumer, ConsumerRecord};
use ottla_resource_limits::poll_blocking;
use ottla_schema::CodecOptions;
use ottla_serdes_core::{Decoded, Decoder, Part, unknown_fields_notice};
use ottla_service::caller::AclOperation;
use ottla_sql::WindowInfo;
use ottla_sql_formats::{SchemaRegistry, SchemaType};
use ottla_sql_functions::{format_date, format_time};
use ottla_sql_language::ast::Print;
use ottla_wire::common::escape;
use ottla_wire::common::java::number;
use ottla_wire::common::topic_owner::TopicOwner;
use tokio::time::sleep;

use crate::api_error::{ApiError, BAD_STATEMENT, Result, SERVER_ERROR, blocking};
use crate::budgets::FileDemand;
use crate::kafka::{Kafka, partitions_of};
use crate::node::Node;
use crate::outbox::Outbox;
use crate::permissions::can_see_topic;
use crate::query_response::{Event, QueryResponse};
use crate::session::Session;

const NO_DATA: &str = "¯\\_(ツ)_/¯ - no data processed";
const PARTITION_CHECK_INTERVAL: Duration = Duration::from_secs(2);

fn to_api_error(error: impl std::fmt::Display) -> ApiError {
    ApiError::new(SERVER_ERROR, format!("Cannot read the topic: {error}"))
}

pub(crate) async fn start(
    node: &Arc<Node>,
    session: &Session,
    print: Print,
    text: &str,
) -> Result<QueryResponse> {
    let caller = &session.caller;
    let from_beginning = print.from_beginning
        || node
            .view()
            .engine
            .starts_at_beginning(&session.properties)?;

    let Some(topic) = node
        .kafka
        .describe(&print.topic)
        .await
        .map_err(to_api_error)?
    else {
        let topics = node
            .kafka
            .admin
            .list_topics()
            .await
            .unwrap_or_default()
            .into_iter();

        let suggestions: String = topics
            .filter(|topic| {
                topic.name.eq_ignore_ascii_case(&print.topic) && can_see_topic(caller, &topic.name)
            })
            .map(|topic| format!("\nDid you mean: print '{}';", topic.name))
            .collect();
        let rule = "or the KSQL user does not have permissions to list the topic. Topic names are \
                    case-sensitive.";
        return Err(ApiError::new(
            BAD_STATEMENT,
            format!(
                "Could not find topic '{}', {rule}{suggestions}",
                print.topic
            ),
        ));
    };

    if topic.is_internal || print.topic == node.commands.name() {
        return Err(ApiError::new(
            BAD_STATEMENT,
            format!(
                "The topic {} is internal; read it with kafka-console-consumer.",
                print.topic
            ),
        ));
    }

    let hides_secrets = node
        .kafka
        .admin
        .topic_owner(&print.topic)
        .await
        .map_err(to_api_error)?
        == Some(TopicOwner::ConnectConfigs);

    let slot =
        node.transients
            .admit(caller.holder(), "print", text, None, node.config.push_limit)?;

    let files = node.config.budgets.reserve_client_files(
        &caller.holder(),
        &FileDemand {
            clients: 1,
            brokers: node.kafka.brokers(),
            stateful_tasks: 0,
        },
    )?;

    let consumer = Consumer::new(&node.kafka.consumer_config().map_err(to_api_error)?)
        .await
        .map_err(to_api_error)?;
    let partitions = partitions_of(&topic);
    consumer.assign(partitions.clone());
    if from_beginning {
        consumer.seek_to_beginning(&partitions)
    } else {
        consumer.seek_to_end(&partitions)
    }
    .map_err(to_api_error)?;
    // Resolve the positions before responding, so that no later record is missed.
    for partition in &partitions {
        consumer.position(partition).await.map_err(to_api_error)?;
    }

    let window = node
        .view()
        .engine
        .sources()
        .find(|source| source.topic == print.topic)
        .and_then(|source| source.window);
    let options = CodecOptions {
        plain_json: true,
        bare_values: true,
        ..Default::default()
    };
    let registry = node.registries.of(caller)?;
    let caller = caller.clone();
    let kafka = node.kafka.clone();

    let mut formatters =
        [(Part::Key, window), (Part::Value, None)].map(|(part, window)| PartFormatter {
            window,
            registry: registry.clone().map(|registry| {
                (
                    Decoder::new(registry.client().clone(), part, options.clone()),
                    registry as Arc<dyn SchemaRegistry>,
                )
            }),
            part,
            last_schema: None,
            format: None,
        });

    let (outbox, more) = Outbox::new(&node.config, caller.holder(), None);
    tokio::spawn(async move {
        let ended = tokio::select! {
            () = outbox.events.closed() => Ok(()),
            ended = slot.transient.await_end_request() => ended,
            denied = caller.wait_until_revoked(
                AclOperation::Read,
                std::slice::from_ref(&print.topic),
            ) => Err(denied.into()),
            ended = follow_partitions(&kafka, &consumer, &print.topic) => ended,
            ended = poll_blocking(
                run(&consumer, &print, hides_secrets, &mut formatters, &outbox),
            ) => ended,
        };
        drop((consumer, files));
        let Ok(room) = outbox.events.reserve().await else {
            return;
        };
        drop(slot);
        room.send(ended.map_or_else(Event::Failed, |()| Event::End(None)));
    });

    Ok(QueryResponse {
        head: None,
        ready: Vec::new(),
        more: Some(more),
    })
}

/// Assigns newly added partitions, which are read from the earliest offset.
async fn follow_partitions(kafka: &Kafka, consumer: &Consumer, topic: &str) -> Result<()> {
    loop {
        sleep(PARTITION_CHECK_INTERVAL).await;
        let Ok(Some(described)) = kafka.describe(topic).await else {
            continue;
        };
        if described.partitions.len() > consumer.assignment().len() {
            consumer.cluster().expire_topic(topic);
            consumer.assign(partitions_of(&described));
        }
    }
}

async fn run(
    consumer: &Consumer,
    print: &Print,
    hides_secrets: bool,
    [key, value]: &mut [PartFormatter; 2],
    outbox: &Outbox,
) -> Result<()> {
    let mut remaining = print.limit.map_or(u64::MAX, u64::from);
    let mut seen = 0_u64;
    let mut announced = [String::new(), String::new()];
    while remaining > 0 {
        for record in consumer
            .poll(Duration::from_secs(60))
            .await
            .map_err(to_api_error)?
        {
            seen += 1;
            if remaining == 0 || !(seen - 1).is_multiple_of(u64::from(print.interval)) {
                continue;
            }

            remaining -= 1;
            let redacted_value = record
                .key
                .as_deref()
                .filter(|_| hides_secrets)
                .zip(record.value.as_deref())
                .and_then(|(key, value)| {
                    ottla_connect_rest::stored_secrets::without_stored_secrets(key, value)
                });

            let texts = [
                key.text(&record, record.key.as_deref()).await,
                value
                    .text(
                        &record,
                        redacted_value.as_deref().or(record.value.as_deref()),
                    )
                    .await,
            ];

            let mut lines = Vec::new();
            for ((label, side), announced) in [("Key", &*key), ("Value", &*value)]
                .into_iter()
                .zip(&mut announced)
            {
                let format = side.format.as_deref().unwrap_or(NO_DATA);
                if announced != format {
                    format.clone_into(announced);
                    lines.push(format!("{label} format: {format}"));
                }
                let notices = side
                    .registry
                    .iter()
                    .flat_map(|(decoder, _)| decoder.notices().take());
                lines.extend(notices.map(|notice| format!("Warning: {}", notice.text)));
            }

            lines.push(format!(
                "rowtime: {}, key: {}, value: {}, partition: {}",
                format_timestamp(record.timestamp),
                texts[0],
                texts[1],
                record.partition
            ));

            for line in lines {
                outbox
                    .send(Event::Line(escape::line(&line).into_owned()))
                    .await?;
            }
        }
    }

    Ok(())
}

fn format_timestamp(ms: i64) -> String {
    if ms < 0 {
        "N/A".to_owned()
    } else {
        format!(
            "{} {} Z",
            format_date(ms / 86_400_000).replace('-', "/"),
            format_time(ms)
        )
    }
}

/// Formats either the keys or the values.
struct PartFormatter {
    part: Part,
    /// The window of the stream or table on this topic.
    window: Option<WindowInfo>,
    registry: Option<(Decoder, Arc<dyn SchemaRegistry>)>,
    last_schema: Option<(ottla_sql_formats::SchemaId, &'static str)>,
    /// The format detected for the last non-null bytes.
    format: Option<String>,
}

impl PartFormatter {
    /// Formats a key or value of `record`, and remembers the detected format in `self.format`.
    async fn text(&mut self, record: &ConsumerRecord, bytes: Option<&[u8]>) -> String {
        let Some(bytes) = bytes else {
            return "<null>".to_owned();
        };
        let windowed = self
            .window
            .and_then(|window| Some((window, split_window(bytes, window)?)));
        let bytes = windowed.as_ref().map_or(bytes, |(_, (key, _))| key);
        let (format, text) = self
            .registered(record, bytes)
            .await
            .unwrap_or_else(|| format_schemaless(bytes));
        let Some((window, (_, bounds))) = windowed else {
            self.format = Some(format.to_owned());
            return text;
        };
        self.format = Some(format!("{}({format})", window.kind.name().to_uppercase()));
        format!("[{text}@{bounds}]")
    }

    /// Decodes bytes that reference a registered schema. Returns the format's name and the JSON.
    async fn registered(
        &mut self,
        record: &ConsumerRecord,
        bytes: &[u8],
    ) -> Option<(&'static str, String)> {
        // Small integers also start with a zero magic byte.
        let (decoder, registry) = self
            .registry
            .as_mut()
            .filter(|_| bytes.len() > 5 && !bytes.starts_with(&[0; 5]))?;
        if let Some(id) = decoder.missing(&record.topic, &record.headers, bytes) {
            decoder.fetch(&record.topic, id).await;
        }

        let mut json = Vec::new();
        let decoded = decoder.decode(&record.topic, &record.headers, bytes, &mut json);
        let Ok(Decoded::Json {
            id: Some(id),
            unknown_fields,
        }) = decoded
        else {
            return None;
        };

        if unknown_fields > 0 {
            decoder.notices().warn(&unknown_fields_notice(self.part));
        }

        if self.last_schema.is_none_or(|(last, _)| last != id) {
            let registry = Arc::clone(registry);
            let stored = blocking(move || Ok(registry.schema(id, None).ok().flatten()))
                .await
                .ok()
                .flatten();
            let format = stored.map_or("SCHEMA_REGISTRY", |stored| {
                match stored.schema.schema_type {
                    SchemaType::Avro => "AVRO",
                    SchemaType::Json => "JSON_SR",
                    SchemaType::Protobuf => "PROTOBUF",
                }
            });
            self.last_schema = Some((id, format));
        }

        Some((
            self.last_schema?.1,
            String::from_utf8_lossy(&json).into_owned(),
        ))
    }
}

/// Splits a windowed key into the key bytes and the formatted window bounds.
fn split_window(bytes: &[u8], window: WindowInfo) -> Option<(&[u8], String)> {
    let (rest, start) = bytes.split_last_chunk()?;
    let start = i64::from_be_bytes(*start);
    if window.size_ms.is_some() {
        return Some((rest, format!("{start}/-")));
    }
    rest.split_last_chunk()
        .map(|(key, end)| (key, format!("{start}/{}", i64::from_be_bytes(*end))))
}

fn format_schemaless(bytes: &[u8]) -> (&'static str, String) {
    let is_printable = |text: &&str| {
        !text.contains(|character: char| character.is_control() && !character.is_whitespace())
    };
    if let Some(text) = str::from_utf8(bytes).ok().filter(is_printable) {
        let is_json = serde_json::from_str::<&serde_json::value::RawValue>(text).is_ok();
        return (
            if is_json {
                "JSON or KAFKA_STRING"
            } else {
                "KAFKA_STRING"
            },
            text.to_owned(),
        );
    }

    if let Ok(bytes) = bytes.try_into() {
        return ("KAFKA_INT", i32::from_be_bytes(bytes).to_string());
    }

    match bytes
        .try_into()
        .map(|bytes| (i64::from_be_bytes(bytes), f64::from_be_bytes(bytes)))
    {
        // Prefer DOUBLE for typical magnitudes, whose bytes would be a 19-digit BIGINT.
        Ok((_, double)) if (1e-9..1e15).contains(&double.abs()) => {
            ("KAFKA_DOUBLE or KAFKA_BIGINT", number::double(double))
        }
        Ok((whole, _)) => ("KAFKA_BIGINT or KAFKA_DOUBLE", whole.to_string()),
        Err(_) => {
            let escaped = bytes.iter().fold(String::new(), |mut text, byte| {
                let _ = if (b' '..=b'~').contains(byte) {
                    write!(text, "{}", char::from(*byte))
                } else {
                    write!(text, "\\x{byte:02X}")
                };
                text
            });
            (
                "Does not match any supported format. It may be a STRING with encoding other than \
                 UTF8, or some other format.",
                escaped,
            )
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn bytes_are_shown_as_what_they_most_likely_are() {
        let all = [
            &b"{\"a\":1}"[..],
            b"abcd",
            &7_i32.to_be_bytes(),
            &(-7_i64).to_be_bytes(),
            &1.5_f64.to_be_bytes(),
            b"a\xff",
        ];
        assert_eq!(
            all.map(|bytes| format_schemaless(bytes).1),
            ["{\"a\":1}", "abcd", "7", "-7", "1.5", "a\\xFF"]
        );
    }
}
