//! Produces records: a new one, a copy of an existing one, or an imported file.

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use bytes::Bytes;
use ottla_cli::exit::Failure;
use ottla_client_core::{ProducerRecord, RecordHeader};
use ottla_record_tools::console_producer::read_all;
use ottla_record_tools::readable::{self, Layout};
use ottla_record_tools::record_json::{ParsedRecord, WAS_DECODED};
use ottla_schema::CodecOptions;
use ottla_serdes_core::{Encoder, Version};
use serde_json::value::RawValue;
use serde_json::{Value, json};

use super::internal_topics::{self, TopicAction};
use crate::call::ApiCall;
use crate::fields::{Fields, invalid_field};
use crate::plan::{ChangePlan, flag};
use crate::problem::{Cause, Problem, Result};
use crate::records::fetch::{self, TxnOutcome};
use crate::records::formats::Format;
use crate::records::losses::{self, Comparison};
use crate::records::order::{merge_by_timestamp, order_spread_keys};
use crate::records::placement::Placement;
use crate::records::record_type;
use crate::records::schema_file::read_schema_file;
use crate::records::secrets;
use crate::records::typed::{self, PartSchema, key_or_value, replace};
use crate::shell_input;
use ottla_wire::common::errors::pluralize;

const MAX_IMPORTED_RECORDS: usize = 100_000;
/// The maximum record size to include in the equivalent CLI command.
const MAX_QUOTED_BYTES: usize = 4096;
const JSON_INPUT: &str = " --input json";

/// Returns the subjects and Protobuf messages to offer for the topic's keys and values.
pub(crate) async fn subjects(call: &ApiCall) -> Result<Value> {
    let topic = call.topic(call.name("topic")?).await?;
    let [key, value] = PartSchema::for_key_and_value(call, &topic.name).await;
    let (keys, values) = tokio::try_join!(key.choices(), value.choices())?;
    let [key, value] =
        [&keys, &values].map(|types| types.first().map(|record_type| &record_type["subject"]));
    Ok(json!({"key": key, "value": value, "keyTypes": keys, "valueTypes": values}))
}

pub(crate) async fn sample(call: &ApiCall) -> Result<Value> {
    let registry = call.clients().registry()?;
    let schema = registry
        .resolve(
            registry
                .version(call.name("subject")?, Version::Latest, false)
                .await?,
        )
        .await?;
    let failed = |error| {
        Cause::Failed
            .because(format!("cannot generate a sample: {error}"))
            .advise("type the record instead")
    };
    Ok(json!({"text": record_type::sample(&schema, call.maybe_name("message")?).map_err(failed)?}))
}

fn encode_without_registry(field: &str, input: &Value, text: &str) -> Result<Vec<u8>> {
    if input["as"] == "json" {
        let json: &RawValue = serde_json::from_str(text)
            .map_err(|error| invalid_field(field, &format!("JSON: {error}")))?;
        return Ok(readable::render(json.get().as_bytes(), Layout::OneLine).into());
    }

    let format = Format::read(input, "as", Format::TEXT)?;
    if format == Format::PROTOBUF {
        let (schema, message) =
            read_schema_file(&input["proto"])?.ok_or_else(|| invalid_field("proto", "given"))?;
        let options = CodecOptions {
            plain_json: true,
            message,
            ..CodecOptions::default()
        };
        let mut bytes = Vec::new();
        Encoder::new(&*schema, &options)?.encode(text, &mut bytes)?;
        return Ok(bytes);
    }

    let expected = if format == Format::HEX {
        "pairs of hexadecimal digits".to_owned()
    } else {
        format!("of the format {}", format.name())
    };
    format
        .bytes_of(text)
        .ok_or_else(|| invalid_field(field, &expected))
}

/// Encodes the request's `key` or `value`. `original` is the record that is being edited.
async fn encode_key_or_value(
    call: &ApiCall,
    typed: &PartSchema<'_>,
    original: Option<&ParsedRecord>,
) -> Result<Option<Bytes>> {
    let field = typed.part.name();
    let input = call.value(typed.part.name());
    if input.is_null() {
        return Ok(None);
    }

    let text = input.text("text")?;
    if input["as"] != "schema" {
        return Ok(Some(encode_without_registry(field, input, text)?.into()));
    }

    let mut message = None;

    // Encode an edited record with its original schema version, falling back to the latest.
    if let Some((original, bytes)) =
        original.and_then(|record| Some((record, key_or_value(record, typed.part)?)))
        && let Some(writer) = typed.writer_for_record(&original.headers, bytes).await?
    {
        let encoded = writer.encode_typed(typed.part, text).map(Some);
        let is_mismatch = typed
            .count_mismatches(std::slice::from_ref(original))
            .await?
            > 0;
        // Keep this result if there is no latest schema to fall back to, or if it succeeded with a
        // version of the topic's subject.
        if !typed.has_schema() || (encoded.is_ok() && !is_mismatch) {
            return encoded;
        }
        message = writer.message.filter(|_| !is_mismatch);
    }

    typed
        .writer(message)
        .await?
        .encode_typed(typed.part, text)
        .map(Some)
}

/// Parses the `headers` field. A number is an index into the original record's headers.
fn headers(call: &ApiCall, original: &[RecordHeader]) -> Result<Vec<RecordHeader>> {
    let bytes = |text: &str| Bytes::copy_from_slice(text.as_bytes());
    let header = |header: &Value| match header.as_u64() {
        Some(at) => original.get(at as usize).cloned().ok_or_else(|| {
            invalid_field(
                "headers",
                "new headers, or indexes of the original record's headers",
            )
        }),
        None => Ok(RecordHeader {
            key: bytes(header.text("name")?),
            value: header.maybe_text("value")?.map(bytes),
        }),
    };
    call.items("headers")?.iter().map(header).collect()
}

/// Returns the equivalent CLI producer command. The caller may append more flags.
fn producer_command(call: &ApiCall, topic: &str, flags: &str) -> String {
    if topic.starts_with('-') {
        return format!(
            "{}{}{flags}",
            call.tool("ottla produce"),
            flag("topic", topic)
        );
    }
    call.short("produce", &[topic], flags)
}

/// Returns the CLI value and flags for a record, if each of its parts is one line of text.
fn to_cli_input(record: &ParsedRecord) -> Option<(&str, String)> {
    fn text(bytes: &[u8]) -> Option<&str> {
        str::from_utf8(bytes)
            .ok()
            .filter(|text| !text.is_empty() && !text.contains(char::is_control))
    }

    let mut flags = String::new();
    if let Some(key) = &record.key {
        flags += &flag("key", text(key)?);
    }

    for header in &record.headers {
        let name = text(&header.key).filter(|name| !name.contains([':', '=']))?;
        flags += &flag(
            "header",
            format!("{name}:{}", text(header.value.as_deref()?)?),
        );
    }

    flags.extend(
        record
            .partition
            .map(|partition| flag("partition", partition)),
    );
    Some((text(record.value.as_deref()?)?, flags))
}

/// Returns a shell command that produces the same records. Large input is left to a file.
fn cli_command(call: &ApiCall, topic: &str, records: &[ParsedRecord]) -> String {
    if let [record] = records
        && let Some((value, flags)) = to_cli_input(record)
            .filter(|(value, flags)| value.len() + flags.len() <= MAX_QUOTED_BYTES)
    {
        return shell_input::with_lines(&producer_command(call, topic, &flags), &[value]);
    }

    let bytes = |bytes: Option<&[u8]>| {
        bytes.map(|bytes| {
            str::from_utf8(bytes)
                .map_or_else(|_| json!({"base64": STANDARD.encode(bytes)}), Value::from)
        })
    };

    let line = |record: &ParsedRecord| {
        let mut line =
            json!({"key": bytes(record.key.as_deref()), "value": bytes(record.value.as_deref())});
        if !record.headers.is_empty() {
            line["headers"] = record
                .headers
                .iter()
                .map(|header| {
                    json!({
                        "key": bytes(Some(&header.key)),
                        "value": bytes(header.value.as_deref()),
                    })
                })
                .collect();
        }
        if let Some(partition) = record.partition {
            line["partition"] = partition.into();
        }
        line.to_string()
    };

    let command = producer_command(call, topic, JSON_INPUT);
    let lines: Vec<String> = records.iter().map(line).collect();
    match shell_input::with_lines(&command, &lines) {
        piped if piped.len() - command.len() <= MAX_QUOTED_BYTES => piped,
        _ if cfg!(windows) => format!("Get-Content record.jsonl | {command}"),
        _ => format!("{command} < record.jsonl"),
    }
}

enum RecordSource {
    Typed,
    /// A copy, with the original's partition if topic and key are unchanged.
    Copy(Option<i32>),
    /// An imported file, with the equivalent CLI command.
    File(String),
}

/// Checks the records against their topic, and returns the plan to write them.
async fn plan_produce<'a>(
    call: &'a ApiCall,
    topic: &'a str,
    parts: &[PartSchema<'_>; 2],
    records: Vec<ParsedRecord>,
    what: &str,
    origin: RecordSource,
) -> Result<ChangePlan<'a>> {
    let (original_partition, import) = match origin {
        RecordSource::Typed => (None, None),
        RecordSource::Copy(original_partition) => (original_partition, None),
        RecordSource::File(command) => (None, Some(command)),
    };
    let metadata = call.topic(topic).await?;
    let owner = internal_topics::check_action(call, topic, TopicAction::Write).await?;

    if let Some(partition) = records
        .iter()
        .filter_map(|record| record.partition)
        .find(|partition| metadata.partition(*partition).is_none())
    {
        return Err(Cause::Invalid
            .because(format!("topic '{topic}' has no partition {partition}"))
            .advise("let the keys choose the partitions"));
    }

    let mut warnings = if call.flag("preview")? {
        typed::warnings(parts, &records).await
    } else {
        Vec::new()
    };

    warnings.extend(
        match records
            .iter()
            .filter(|record| record.value.is_none() && record.key.is_some())
            .count()
        {
            0 => None,
            _ if records.len() == 1 => {
                Some("In a compacted topic, a record without a value deletes its key".to_owned())
            }
            count => Some(format!(
                "In a compacted topic, a record without a value deletes its key. The file has \
                 {count}"
            )),
        },
    );

    let outdated = || {
        Cause::NotFound
            .because("the previewed partitions are no longer valid")
            .advise("look at a new preview")
    };
    let mut placement = match call.value("pinned").maybe_text("partitions")? {
        Some(pinned) => Placement::parse(pinned, records.len(), &metadata).ok_or_else(outdated)?,
        None => Placement::find(call, &metadata, &records, original_partition).await,
    };
    warnings.append(&mut placement.warnings);

    let records = placement.apply(records);
    let command = import.unwrap_or_else(|| cli_command(call, topic, &records));
    let plan = ChangePlan::new(
        format!("{what} will be written to topic '{topic}'."),
        command,
        Box::pin(write(call, topic, records)),
    );
    let plan = parts.iter().fold(plan, |plan, schema| {
        plan.pin_value(
            schema.part.name(),
            json!({"subject": schema.subject, "message": schema.message}),
        )
    });
    Ok(plan
        .warn(warnings)
        .pin_value("partitions", placement.pinned())
        .pin_topic(topic, owner))
}

/// Produces the records and waits for all results. An error says how many were written.
async fn write(call: &ApiCall, topic: &str, records: Vec<ParsedRecord>) -> Result<String> {
    let producer = call.clients().producer(None).await?;
    let mut deliveries = Vec::new();
    let mut failure = None;
    for ParsedRecord {
        partition,
        timestamp,
        headers,
        key,
        value,
        ..
    } in &records
    {
        let record = ProducerRecord {
            topic,
            partition: *partition,
            timestamp: *timestamp,
            key: key.as_deref(),
            value: value.as_deref(),
            headers,
        };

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
        (Some(problem), _) => Err(problem.of(&format!(
            "only {} of {} records were written",
            stored.len(),
            records.len()
        ))),
        (None, [(partition, Some(offset))]) => Ok(format!(
            "The record is at offset {offset} of partition {partition}."
        )),
        (None, _) => Ok(format!(
            "{} were written to topic '{topic}'.",
            pluralize(stored.len(), "record")
        )),
    }
}

pub(crate) async fn single_record(call: &ApiCall) -> Result<ChangePlan<'_>> {
    let topic = call.name("topic")?;
    let parts = PartSchema::for_key_and_value(call, topic).await;
    let record = ParsedRecord {
        partition: call.maybe_int("partition")?,
        headers: headers(call, &[])?,
        key: encode_key_or_value(call, &parts[0], None).await?,
        value: encode_key_or_value(call, &parts[1], None).await?,
        ..ParsedRecord::default()
    };
    plan_produce(
        call,
        topic,
        &parts,
        vec![record],
        "One record",
        RecordSource::Typed,
    )
    .await
}

/// Re-encodes a key or value with the target topic's latest schema, if needed and possible.
async fn reencode_for_target(
    typed: &PartSchema<'_>,
    record: &ParsedRecord,
) -> Result<Option<Bytes>> {
    let Some(bytes) = key_or_value(record, typed.part).filter(|_| typed.has_schema()) else {
        return Ok(None);
    };
    if typed.count_mismatches(std::slice::from_ref(record)).await? == 0 {
        return Ok(None);
    }
    let json = typed.decoded(record).await;
    let writer = typed.writer(None).await?;
    Ok(writer.encode(json.as_deref().unwrap_or(bytes)).ok())
}

/// Copies a record with any edits. It gets a new timestamp, or retention would treat it as old.
pub(crate) async fn resend(call: &ApiCall) -> Result<ChangePlan<'_>> {
    let from = call.name("topic")?;
    let partition = call.int("partition")?;
    let offset = call.offset("offset")?;
    let (read, outcome) = fetch::record_at(
        call.admin().await?,
        &*call.topic(from).await?,
        partition,
        offset,
    )
    .await?;
    if secrets::hidden(call.admin().await?.topic_owner(from).await?, &read).is_some() {
        return Err(secrets::copy_denied(&read));
    }

    let to = call.maybe_name("to")?.unwrap_or(from);
    let keeps_bytes = call.flag("keepsBytes")?;
    let original = ParsedRecord {
        headers: read.headers,
        key: read.key,
        value: read.value,
        ..ParsedRecord::default()
    };
    let parts = PartSchema::for_key_and_value(call, to).await;
    let mut record = original.clone();
    let mut warnings = Vec::new();
    if !call.value("headers").is_null() {
        record.headers = headers(call, &original.headers)?;
    }

    for schema in &parts {
        // The request has the key or the value only if it replaces the original.
        if call.body.get(schema.part.name()).is_some() {
            replace(
                &mut record,
                schema.part,
                encode_key_or_value(call, schema, Some(&original)).await?,
            );
            let is_by_schema = call.value(schema.part.name())["as"] == "schema";
            warnings.extend(if is_by_schema {
                losses::decoding_warning(schema, &original).await
            } else {
                None
            });
        } else if to != from
            && !keeps_bytes
            && let Some(bytes) = reencode_for_target(schema, &record).await?
        {
            replace(&mut record, schema.part, Some(bytes));
            warnings.push(format!(
                "The {} is encoded by the schema of subject '{}'",
                schema.part.name(),
                schema.subject
            ));
            warnings.extend(Comparison::new(schema).losses(&original, &record).await?);
            warnings.extend(losses::decoding_warning(schema, &original).await);
        }
    }

    let copy = if record == original {
        "A copy"
    } else {
        "A changed copy"
    };

    // Remember the original partition, because the key may now hash to a different one.
    let original_partition = (to == from && record.key == original.key).then_some(partition);
    record.partition = original_partition.filter(|_| record.key.is_none());

    let copy_warnings = [
        matches!(outcome, TxnOutcome::Aborted | TxnOutcome::Open)
            .then_some("Its transaction was not committed, but all consumers will get the copy"),
        record
            .key
            .is_some()
            .then_some("The copy becomes the latest record of its key"),
    ];

    let what = format!("{copy} of the record at offset {offset} of {from}-{partition}");
    Ok(plan_produce(
        call,
        to,
        &parts,
        vec![record],
        &what,
        RecordSource::Copy(original_partition),
    )
    .await?
    .warn(warnings)
    .warn(copy_warnings.into_iter().flatten())
    .about([from]))
}

/// Plans producing the records of an exported file.
pub(crate) async fn import(call: &ApiCall) -> Result<ChangePlan<'_>> {
    let topic = call.name("topic")?;
    let keeps_partitions = call.flag("keepsPartitions")?;
    let keeps_bytes = call.flag("keepsBytes")?;
    let parts = PartSchema::for_key_and_value(call, topic).await;
    let read = read_all(
        call.text("lines")?,
        MAX_IMPORTED_RECORDS,
        parts
            .each_ref()
            .map(|schema| schema.has_schema() && !keeps_bytes),
    );
    // `are_json` tells for each record whether its key and its value are JSON to encode by a
    // schema.
    let (mut records, are_json): (Vec<_>, Vec<_>) =
        read.map_err(import_problem)?.into_iter().unzip();

    if records.is_empty() {
        return Err(Cause::Invalid
            .because("the file has no records")
            .advise("choose a file that was exported"));
    }

    let mut command = producer_command(call, topic, JSON_INPUT);
    let mut what = pluralize(records.len(), "record");
    let mut subjects = Vec::new();
    let mut warnings = Vec::new();
    let is_preview = call.flag("preview")?;

    for (at, typed) in parts.iter().enumerate() {
        let is_json = |(number, record): &(usize, &mut ParsedRecord)| {
            are_json[*number][at] && key_or_value(record, typed.part).is_some()
        };
        let mut to_encode = records.iter_mut().enumerate().filter(is_json).peekable();
        if to_encode.peek().is_none() {
            continue;
        }

        let writer = typed.writer(None).await?;
        let PartSchema { part, subject, .. } = typed;
        let mut comparison = Comparison::new(typed);
        let mut loss_warning = None;
        for (number, record) in to_encode {
            let misfit = |problem: Problem| {
                let problem = problem.of(&format!(
                    "the {} of record {} does not fit subject '{subject}'",
                    part.name(),
                    number + 1
                ));
                problem.advise("correct the file, or import it without the topic's schemas")
            };

            let bytes = key_or_value(record, *part)
                .map(|json| writer.encode(json))
                .transpose()
                .map_err(misfit)?;
            let original = (is_preview && loss_warning.is_none()).then(|| record.clone());
            replace(record, *part, bytes);

            if let Some(mut original) = original {
                // JSON from the file is not schema-encoded, whatever its headers say.
                original.headers.clear();
                loss_warning = comparison.losses(&original, record).await?;
            }
        }

        warnings.extend(loss_warning);
        warnings.extend(if is_preview {
            losses::file_schema_warning(typed, call.text("lines")?).await
        } else {
            None
        });
        command += &flag(&format!("{}-subject", part.name()), subject);
        command.extend(
            typed
                .message
                .as_ref()
                .map(|message| flag(&format!("{}-message", part.name()), message)),
        );
        subjects.push(format!("'{subject}'"));
    }

    if !subjects.is_empty() {
        command += &flag("schema-registry", call.clients().registry()?.url());
        what += &format!(", encoded by {},", subjects.join(" and "));
    }

    command += if keeps_partitions {
        " < records.jsonl"
    } else {
        " --repartition < records.jsonl"
    };

    if !keeps_partitions {
        merge_by_timestamp(&mut records, |record| (record.partition, record.timestamp));
        let spread = order_spread_keys(&mut records);
        warnings.extend((spread > 0).then(|| {
            let risk = "Timestamps decide which record of a key is the latest. To preserve the \
                        original order, keep the partitions";
            format!(
                "The file has {} in several partitions. {risk}",
                pluralize(spread, "key")
            )
        }));
        records
            .iter_mut()
            .for_each(|record| record.partition = None);
    }

    let has_times = records.iter().any(|record| record.timestamp.is_some());
    Ok(plan_produce(
        call,
        topic,
        &parts,
        records,
        &what,
        RecordSource::File(command),
    )
    .await?
    .warn(warnings)
    .warn(has_times.then_some(
        "The records keep their timestamps, so retention is based on their original age",
    )))
}

/// Converts an import error, replacing hints that mention CLI flags.
fn import_problem(failure: Failure) -> Problem {
    match failure.message.split_once(&format!("{WAS_DECODED};")) {
        Some((place, _)) => Cause::Invalid
            .because(format!(
                "{place}{WAS_DECODED}, and no schema of this topic encodes it"
            ))
            .advise("register the topic's schema and import with it, or export the stored bytes"),
        None => Problem::invalid(failure),
    }
}
