//! Writes records: a new one, one that was read, or those of a file.

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use bytes::Bytes;
use ottla_client::{ProducerRecord, RecordHeader};
use ottla_record_tools::console_producer::read_all;
use ottla_record_tools::record_json::RecordRead;
use ottla_schema::CodecOptions;
use ottla_serdes::internal::{Encoder, IdPlace, Version};
use ottla_wire::common::inert::shell_word;
use serde_json::{Value, json};

use super::kept::{self, Touch};
use crate::call::Call;
use crate::fields::{Fields, items_in, text_in, wrong};
use crate::keeper::Keeper;
use crate::plan::{Plan, counted, flag};
use crate::problem::{Cause, Problem, Result};
use crate::records::fetch::{self, Fate};
use crate::records::secrets;

const MAX_IMPORTED: usize = 100_000;
/// A longer record is not quoted in the command.
const MAX_QUOTED_BYTES: usize = 4096;

fn from_hex(text: &str) -> Option<Vec<u8>> {
    let digits = text.trim().trim_start_matches("0x").chars().filter(|it| !it.is_whitespace()).map(|it| it.to_digit(16));
    let digits: Vec<u32> = digits.collect::<Option<_>>()?;
    digits.len().is_multiple_of(2).then(|| digits.chunks(2).map(|pair| (pair[0] * 16 + pair[1]) as u8).collect())
}

/// Returns whether Confluent's serializers would encrypt fields or the whole record.
fn encrypts(rule_set: &Value) -> bool {
    let mut rules = items_in(&rule_set["domainRules"]).iter().chain(items_in(&rule_set["encodingRules"]));
    rules.any(|rule| text_in(&rule["type"]).starts_with("ENCRYPT") && rule["disabled"] != true)
}

/// Returns the bytes of the field `key` or `value`.
async fn part(call: &Call, topic: &str, field: &str) -> Result<Option<Bytes>> {
    let input = call.value(field);
    if input.is_null() {
        return Ok(None);
    }
    let text = input.text("text")?;
    Ok(Some(match input.choice("as", &["text", "hex", "schema"])? {
        "text" => Bytes::copy_from_slice(text.as_bytes()),
        "hex" => from_hex(text).ok_or_else(|| wrong(field, "pairs of hexadecimal digits"))?.into(),
        _ => {
            let registry = call.clients().registry()?;
            let schema = registry.resolve(registry.version(&format!("{topic}-{field}"), Version::Latest, false).await?).await?;
            if schema.registered.others.get("ruleSet").is_some_and(encrypts) {
                let problem = format!("the schema of '{topic}-{field}' has a rule for encryption, which the console cannot run");
                return Err(Cause::Unsupported.because(problem).advise("produce with a client that has the keys"));
            }
            let options = CodecOptions { plain_json: true, validate: true, ..CodecOptions::default() };
            let mut bytes = Vec::new();
            Encoder::new(&*schema.parse()?, &options)?.naming(&schema.registered, IdPlace::Prefix)?.encode(text, &mut bytes)?;
            bytes.into()
        }
    }))
}

fn producer_command(call: &Call, topic: &str) -> String {
    format!("{}{} --input json", call.tool("kafka-console-producer"), flag("topic", topic))
}

fn command(call: &Call, topic: &str, record: &RecordRead) -> String {
    let bytes = |bytes: Option<&[u8]>| {
        bytes.map(|bytes| str::from_utf8(bytes).map_or_else(|_| json!({"base64": STANDARD.encode(bytes)}), Value::from))
    };
    let mut line = json!({"key": bytes(record.key.as_deref()), "value": bytes(record.value.as_deref())});
    if !record.headers.is_empty() {
        line["headers"] =
            record.headers.iter().map(|it| json!({"key": bytes(Some(&it.key)), "value": bytes(it.value.as_deref())})).collect();
    }
    if let Some(partition) = record.partition {
        line["partition"] = partition.into();
    }
    match line.to_string() {
        line if line.len() > MAX_QUOTED_BYTES => format!("{} < record.jsonl", producer_command(call, topic)),
        line => format!("printf '%s\\n' {} | {}", shell_word(&line), producer_command(call, topic)),
    }
}

/// Checks that the topic and the partitions exist, and returns the plan to write the records.
async fn plan<'a>(call: &'a Call, topic: &'a str, records: Vec<RecordRead>, what: &str, command: String) -> Result<Plan<'a>> {
    // A config topic that is empty, or that the visitor may not read, shows only in what is written to it.
    let keeper_of = |it: &RecordRead| Keeper::by_record(it.key.as_deref()?, it.value.as_deref()?);
    if records.iter().any(|record| keeper_of(record) == Some(Keeper::ConnectConfigs)) {
        call.clients().require_connectors_allowed()?;
    }
    let (keeper, metadata) = (kept::guard(call, topic, Touch::Write).await?, call.topic(topic).await?);
    if let Some(partition) = records.iter().filter_map(|record| record.partition).find(|it| metadata.partition(*it).is_none()) {
        return Err(Cause::Invalid
            .because(format!("topic '{topic}' has no partition {partition}"))
            .advise("let the keys choose the partitions"));
    }
    let tombstones = records.iter().filter(|record| record.value.is_none() && record.key.is_some()).count();
    let warning =
        (tombstones > 0).then(|| format!("In a compacted topic, a record without a value deletes its key. There are {tombstones} here"));
    let effect = format!("{what} will be written to topic '{topic}'.");
    Ok(Plan::new(effect, command, Box::pin(write(call, topic, records))).warn(warning).touching(topic, keeper))
}

async fn write(call: &Call, topic: &str, records: Vec<RecordRead>) -> Result<String> {
    let producer = call.clients().producer(None).await?;
    let (mut deliveries, mut failure) = (Vec::new(), None);
    for RecordRead { partition, timestamp, headers, key, value, .. } in &records {
        let record =
            ProducerRecord { topic, partition: *partition, timestamp: *timestamp, key: key.as_deref(), value: value.as_deref(), headers };
        match producer.send(record).await {
            Ok(delivery) => deliveries.push(delivery),
            Err(error) => {
                failure = Some(error);
                break;
            }
        }
    }
    let mut stored = Vec::new();
    for delivery in deliveries {
        match delivery.wait().await {
            Ok(place) => stored.push((place.topic_partition.partition, place.offset)),
            Err(error) => _ = failure.get_or_insert(error),
        }
    }
    producer.cluster().close();
    match (failure.map(Problem::from), &stored[..]) {
        (Some(problem), []) => Err(problem),
        (Some(problem), _) => Err(problem.of(&format!("only {} of {} records were written", stored.len(), records.len()))),
        (None, [(partition, Some(offset))]) => Ok(format!("The record is at offset {offset} of partition {partition}.")),
        (None, _) => Ok(format!("{} were written to topic '{topic}'.", counted(stored.len(), "record"))),
    }
}

pub(crate) async fn one(call: &Call) -> Result<Plan<'_>> {
    let topic = call.name("topic")?;
    let bytes = |text: &str| Bytes::copy_from_slice(text.as_bytes());
    let header = |header: &Value| Ok(RecordHeader { key: bytes(header.text("name")?), value: header.maybe_text("value")?.map(bytes) });
    let record = RecordRead {
        partition: call.maybe_int("partition")?,
        headers: call.items("headers")?.iter().map(header).collect::<Result<_>>()?,
        key: part(call, topic, "key").await?,
        value: part(call, topic, "value").await?,
        ..RecordRead::default()
    };
    let command = command(call, topic, &record);
    plan(call, topic, vec![record], "One record", command).await
}

/// The copy gets the current time, because retention would take it for as old as its original.
pub(crate) async fn resend(call: &Call) -> Result<Plan<'_>> {
    let (from, partition, offset) = (call.name("topic")?, call.int("partition")?, call.offset("offset")?);
    let (read, fate) = fetch::exactly(call.admin().await?, &*call.topic(from).await?, partition, offset).await?;
    if secrets::hidden(&read).is_some() {
        return Err(secrets::not_copied(&read));
    }
    let to = call.maybe_name("to")?.unwrap_or(from);
    let record = RecordRead {
        partition: (to == from).then_some(partition),
        headers: read.headers,
        key: read.key,
        value: read.value,
        ..RecordRead::default()
    };
    let warnings = [
        matches!(fate, Fate::Aborted | Fate::Open).then_some("Its transaction was not committed, but all consumers will get the copy"),
        record.key.is_some().then_some("The copy becomes the latest record of its key"),
    ];
    let (what, command) = (format!("A copy of the record at offset {offset} of {from}-{partition}"), command(call, to, &record));
    Ok(plan(call, to, vec![record], &what, command).await?.warn(warnings.into_iter().flatten()))
}

pub(crate) async fn import(call: &Call) -> Result<Plan<'_>> {
    let (topic, keeps_partitions) = (call.name("topic")?, call.flag("keepsPartitions")?);
    let records = read_all(call.text("lines")?, MAX_IMPORTED);
    let mut records =
        records.map_err(|failure| failure.advice.into_iter().fold(Cause::Invalid.because(failure.message), Problem::advise))?;
    if records.is_empty() {
        return Err(Cause::Invalid.because("the file has no records").advise("choose a file that was exported"));
    }
    records.iter_mut().filter(|_| !keeps_partitions).for_each(|record| record.partition = None);
    let command = format!("{}{} < records.jsonl", producer_command(call, topic), if keeps_partitions { "" } else { " --repartition" });
    let has_times = records.iter().any(|record| record.timestamp.is_some());
    let what = counted(records.len(), "record");
    Ok(plan(call, topic, records, &what, command)
        .await?
        .warn(has_times.then_some("The records keep their timestamps, by which retention deletes them")))
}
