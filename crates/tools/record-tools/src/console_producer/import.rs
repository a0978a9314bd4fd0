//! Sends the records of `--input json`, which have their own keys, headers and partitions.

use ottla_cli::exit::Failure;
use ottla_cli::session::Session;
use ottla_client::producer::ProducerRecord;
use ottla_wire::common::text;

use super::SendLoop;
use super::json_input::JsonRecordSplitter;
use super::options::ProducerArgs;
use crate::record_json::{self, ParsedRecord, RecordJsonError};

impl SendLoop<'_> {
    /// Sends the JSON records that end on this line. The inner error means invalid input.
    pub(super) async fn send_json_line(
        &mut self,
        session: &mut Session,
        line: &[u8],
    ) -> anyhow::Result<anyhow::Result<()>> {
        let decoded;
        let line = if std::str::from_utf8(line).is_ok() {
            line
        } else {
            if !std::mem::replace(&mut self.is_latin1, true) {
                self.progress.hide();
                session.warn(format_args!(
                    "line {} is not UTF-8, so it is read as Latin-1",
                    self.line
                ));
            }
            decoded = text::decode(line);
            decoded.as_bytes()
        };
        if self.records.is_empty() {
            if line.iter().all(u8::is_ascii_whitespace) {
                return Ok(Ok(()));
            }
            match self.read_json(line, self.line) {
                Ok(record) => return self.send_json_record(session, record).await,
                Err(error) if !error.may_be_valid_with_more_input() => {
                    return Ok(Err(error.into()));
                }
                Err(_) => {}
            }
        } else if self.records.has_open_record()
            && line.starts_with(b"{")
            && self.read_json(line, self.line).is_ok()
        {
            // An unindented, complete record means that the previous record was truncated.
            let error = self.records.incomplete_record_error();
            self.records = JsonRecordSplitter::default();
            return Ok(Err(error.into()));
        }
        let Some(ended) = self.records.take(line, self.line) else {
            self.records = JsonRecordSplitter::default();
            let error = self
                .read_json(line, self.line)
                .err()
                .map_or_else(|| Failure::new("not a record").into(), Into::into);
            return Ok(Err(error));
        };
        self.send_json_records(session, ended).await
    }

    /// Parses a JSON record. A key exported without a schema is an error only if one was specified.
    fn read_json(&mut self, text: &[u8], line: u64) -> Result<ParsedRecord, RecordJsonError> {
        let read = record_json::read(text, line, self.by_schema);
        let Some(encoding) = self
            .encoding
            .as_mut()
            .filter(|encoding| encoding.has_found_key_schema())
        else {
            return read;
        };
        encoding.has_stored_key = read.is_err() && self.request.key.is_none();
        read.or_else(|error| {
            record_json::read(text, line, [false, self.by_schema[1]]).map_err(|_| error)
        })
    }

    /// Sends the records that [`JsonRecordSplitter`] has collected.
    pub(super) async fn send_json_records(
        &mut self,
        session: &mut Session,
        ended: Vec<(u64, Vec<u8>)>,
    ) -> anyhow::Result<anyhow::Result<()>> {
        let longest = self.max_line_bytes();
        self.records.limit(longest);
        for (line, text) in ended {
            if text.is_empty() || text.len() > longest {
                self.reject_oversized_record(line)?;
                continue;
            }
            let record = match self.read_json(&text, line) {
                Ok(record) => record,
                Err(error) => return Ok(Err(error.into())),
            };
            if let Err(error) = self.send_json_record(session, record).await? {
                return Ok(Err(error));
            }
        }
        Ok(Ok(()))
    }

    async fn send_json_record(
        &mut self,
        session: &mut Session,
        mut read: ParsedRecord,
    ) -> anyhow::Result<anyhow::Result<()>> {
        let request = self.request;
        let Some(topic) = request.topic.as_deref().or(read.topic.as_deref()) else {
            let failure = Failure::new(format!("line {}: topic is missing", self.line))
                .advise("--topic sets it for all records");
            return Ok(Err(failure.into()));
        };
        read.headers.extend_from_slice(&request.headers);
        let ParsedRecord {
            partition,
            timestamp,
            ref headers,
            ..
        } = read;
        let (key, value) = (read.key.as_deref(), read.value.as_deref());
        let record = with_overrides(
            request,
            ProducerRecord {
                topic,
                partition,
                timestamp,
                key,
                value,
                headers,
            },
        );
        if let Some(encoding) = &mut self.encoding {
            encoding.warn_if_key_unencoded(session, &record, self.line);
        }
        self.send_record(
            session,
            record,
            Some(read.topic.as_deref().unwrap_or(topic)),
        )
        .await?;
        Ok(Ok(()))
    }
}

/// Applies the flags that override the fields of an imported record.
pub(super) fn with_overrides<'a>(
    request: &'a ProducerArgs,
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
