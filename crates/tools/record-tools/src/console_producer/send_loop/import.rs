//! Sends the records of `--input json`, which have their own keys, headers and partitions.

use ottla_cli::exit::Failure;
use ottla_cli::session::Session;
use ottla_client_core::producer::ProducerRecord;

use super::{JsonRecordSplitter, RecordEncoder, Request, SendLoop};
use crate::console_producer::input::reject_nul;
use crate::record_json::{self, ParsedRecord, RecordJsonError, WAS_DECODED, kcat};
use crate::schema_options::PARTS;

impl SendLoop<'_> {
    /// Sends the JSON records that end on this line. The inner error means invalid input.
    pub(super) async fn send_json_line(
        &mut self,
        session: &mut Session,
        line: &[u8],
    ) -> anyhow::Result<anyhow::Result<()>> {
        if let Err(error) = reject_nul(line, self.line) {
            return Ok(Err(error));
        }
        if let Err(error) = check_encoding(session, line, self.line) {
            return Ok(Err(error));
        }

        if self.json_splitter.is_empty() {
            if line.iter().all(u8::is_ascii_whitespace) {
                return Ok(Ok(()));
            }

            // Most lines are exactly one record, which needs no splitting.
            match self.read_json(session, line, self.line).await? {
                Ok(record) => return self.send_json_record(session, record).await,
                Err(error) if !error.may_be_valid_with_more_input() => {
                    return Ok(Err(error.into()));
                }
                Err(_) => {}
            }
        } else if self.json_splitter.has_open_record()
            && line.starts_with(b"{")
            && self.read_json(session, line, self.line).await?.is_ok()
        {
            // An unindented, complete record means that the previous record was truncated.
            let error = self.json_splitter.incomplete_record_error();
            self.json_splitter = JsonRecordSplitter::default();
            return Ok(Err(error.into()));
        }

        let Some(completed) = self.json_splitter.feed_line(line, self.line) else {
            self.json_splitter = JsonRecordSplitter::default();
            let error = self
                .read_json(session, line, self.line)
                .await?
                .err()
                .map_or_else(|| Failure::new("not a record").into(), Into::into);
            return Ok(Err(error));
        };
        self.send_json_records(session, completed).await
    }

    /// Parses a JSON record, and tells the encoder which of its parts are stored bytes. A part that
    /// is marked as decoded gets its serializer or the topic's subject, which also applies to one
    /// that is written as JSON. The inner error means invalid input.
    async fn read_json(
        &mut self,
        session: &mut Session,
        text: &[u8],
        line: u64,
    ) -> anyhow::Result<Result<ParsedRecord, RecordJsonError>> {
        let request = self.request;
        let mut by_schema = self.has_schema;

        let parsed = loop {
            let parsed = record_json::read_with_forms(text, line, by_schema);
            let Err(RecordJsonError::Invalid { field, reason, .. }) = &parsed else {
                break parsed;
            };

            // Each part is tried in the other form at most once.
            let index = PARTS.iter().position(|part| part.name() == field);
            let untried = index.filter(|index| by_schema[*index] == self.has_schema[*index]);
            let Some((index, schemas)) = untried.zip(request.schemas.as_ref()) else {
                break parsed;
            };

            let has_other_form = if by_schema[index] {
                schemas.accepts_bytes[index]
            } else if !reason.starts_with(WAS_DECODED) {
                false
            } else {
                schemas.serializers[index].is_some() || self.has_subject(session, index).await?
            };
            if !has_other_form {
                break parsed;
            }
            by_schema[index] = !by_schema[index];
        };

        let (mut record, holds_json) = match parsed {
            Ok(parsed) => parsed,
            Err(error) => return Ok(Err(error)),
        };
        for index in 0..2 {
            if holds_json[index] && !by_schema[index] {
                by_schema[index] = self.has_subject(session, index).await?;
            }
        }

        // A serializer reads the text that a deserializer has printed, without the quotes of JSON.
        if let Some(schemas) = &request.schemas {
            for (index, part) in [&mut record.key, &mut record.value].into_iter().enumerate() {
                if by_schema[index]
                    && schemas.serializers[index].is_some()
                    && let Some(json) = part.as_deref()
                    && let Ok(text) = serde_json::from_slice::<String>(json)
                {
                    *part = Some(text.into());
                }
            }
        }

        if let Some(encoder) = &mut self.encoder {
            encoder.is_current_raw = [!by_schema[0] && request.key.is_none(), !by_schema[1]];
        }
        Ok(Ok(record))
    }

    /// Returns whether the topic has a subject for its keys or values, which the first call loads.
    async fn has_subject(&mut self, session: &mut Session, index: usize) -> anyhow::Result<bool> {
        let request = self.request;
        let (Some(schemas), Some(topic)) = (&request.schemas, &request.topic) else {
            return Ok(false);
        };

        let encoder = self
            .encoder
            .get_or_insert_with(|| RecordEncoder::new(schemas));
        let is_first = !std::mem::replace(&mut self.has_sought_subject[index], true);
        if is_first && !encoder.has_schema()[index] {
            self.progress.hide();
            Box::pin(encoder.load(session, index, Some(topic))).await?;
        }
        Ok(encoder.has_schema()[index])
    }

    /// Sends the records that [`JsonRecordSplitter`] has collected.
    /// The inner error means that a record is invalid.
    pub(super) async fn send_json_records(
        &mut self,
        session: &mut Session,
        completed: Vec<(u64, Vec<u8>)>,
    ) -> anyhow::Result<anyhow::Result<()>> {
        let max_bytes = self.max_line_bytes();
        self.json_splitter.limit(max_bytes);

        for (line, text) in completed {
            // The splitter returns an empty text for a record that it dropped as too long.
            if text.is_empty() || text.len() > max_bytes {
                self.reject_oversized_record(line)?;
                continue;
            }

            // The fragments of a long line can end within a character, so they were not checked.
            if let Err(error) = check_encoding(session, &text, line) {
                return Ok(Err(error));
            }

            let record = match self.read_json(session, &text, line).await? {
                Ok(record) => record,
                Err(error) => return Ok(Err(error.into())),
            };
            if let Err(error) = self.send_json_record(session, record).await? {
                return Ok(Err(error));
            }
        }
        Ok(Ok(()))
    }

    /// Sends one imported record. The inner error means that it has no topic.
    async fn send_json_record(
        &mut self,
        session: &mut Session,
        mut parsed: ParsedRecord,
    ) -> anyhow::Result<anyhow::Result<()>> {
        let request = self.request;
        let Some(topic) = request.topic.as_deref().or(parsed.topic.as_deref()) else {
            let failure = Failure::new(format!("line {}: topic is missing", self.line))
                .advise("--topic sets it for all records");
            return Ok(Err(failure.into()));
        };

        parsed.headers.extend_from_slice(&request.headers);
        let imported = ProducerRecord {
            topic,
            partition: parsed.partition,
            timestamp: parsed.timestamp,
            key: parsed.key.as_deref(),
            value: parsed.value.as_deref(),
            headers: &parsed.headers,
        };
        let record = with_overrides(request, imported);

        let exported_from = parsed.topic.as_deref().unwrap_or(topic);
        self.check_key_order(&ProducerRecord {
            topic: exported_from,
            ..imported
        })?;
        self.send_record(session, record, Some(exported_from))
            .await?;
        Ok(Ok(()))
    }
}

/// Rejects text that is not in the input's encoding. `kcat -J` writes binary data as it is.
fn check_encoding(session: &Session, text: &[u8], line: u64) -> anyhow::Result<()> {
    match session.encoding().validate(text, line) {
        Err(error) if !kcat::is_export(text) => Err(error.into()),
        _ => Ok(()),
    }
}

/// Applies the flags that override the fields of an imported record.
pub(super) fn with_overrides<'a>(
    request: &'a Request,
    record: ProducerRecord<'a>,
) -> ProducerRecord<'a> {
    ProducerRecord {
        topic: request.topic.as_deref().unwrap_or(record.topic),
        partition: request
            .partition
            .or(record.partition.filter(|_| !request.repartition)),
        timestamp: request.timestamp.or(record.timestamp),
        key: request.key.as_deref().or(record.key),
        ..record
    }
}
