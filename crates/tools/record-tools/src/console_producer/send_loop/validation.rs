//! Reads a regular file once without sending, so that an invalid record cannot leave half of it in
//! the topic. A pipe can be read only once, so its records are checked as they arrive.
//!
//! Invariant: both passes use the same readers and encoders. Of the records, validation keeps only
//! the highest partition and the oldest timestamp of each topic.

use std::io::{Seek, SeekFrom};
use std::sync::atomic::Ordering;

use ottla_cli::exit::Failure;
use ottla_cli::java_exception::CausedBy;
use ottla_cli::session::Session;
use ottla_client_core::producer::ProducerRecord;

use super::{Input, PendingRecord, SendLoop};
use crate::console_producer::source;

/// What the records of a file need from their topic.
pub(super) struct TopicUse {
    highest_partition: Option<i32>,
    /// The first line that names this partition.
    line: u64,
    oldest_timestamp: Option<i64>,
    exported_from: Option<String>,
}

impl SendLoop<'_> {
    /// Validates the input if it consists of regular files, and rewinds them.
    pub(super) async fn validate_files(&mut self, session: &mut Session) -> anyhow::Result<()> {
        let request = self.request;
        let needs_validation = match request.input {
            // Kafka's tool sends the lines before an invalid one, and so does this.
            Input::Lines(_) | Input::Keys => request.split.is_some() || self.encoder.is_some(),
            Input::Template(_) | Input::Json => true,
            Input::OneTombstone | Input::Generated(_) => false,
        };
        if !needs_validation || !request.behavior.validates_files {
            return Ok(());
        }

        // Standard input need not be at the start of its file.
        let mut starts = Vec::new();
        for path in &request.paths {
            if source::size(path)?.is_none() {
                return Ok(());
            }
            starts.push(source::open(path)?.stream_position()?);
        }

        // While this is set, the send functions only validate their records.
        self.is_validating = true;
        self.progress.restart(true);
        match &request.split {
            Some(splitter) => self.send_split_input(session, splitter).await?,
            None => self.send_streamed_lines(session).await?,
        }
        self.json_splitter.finish()?;
        self.progress.restart(false);
        self.check_topics(session).await?;

        for (path, start) in request.paths.iter().zip(starts) {
            source::open(path)?.seek(SeekFrom::Start(start))?;
        }
        self.bytes_read.store(0, Ordering::Relaxed);
        self.line = 0;
        self.is_validating = false;
        self.is_validated = true;
        Ok(())
    }

    /// Checks that an encoded record is not too large, and notes what it needs from its topic.
    pub(super) fn validate_record(
        &mut self,
        record: &ProducerRecord<'_>,
        exported_from: Option<&str>,
    ) -> anyhow::Result<()> {
        self.check_size(record)?;

        let Some(known) = self.topics.get_mut(record.topic) else {
            let first = TopicUse {
                highest_partition: record.partition,
                line: self.line,
                oldest_timestamp: record.timestamp,
                exported_from: exported_from.map(str::to_owned),
            };
            self.topics.insert(record.topic.to_owned(), first);
            return Ok(());
        };

        if record.partition > known.highest_partition {
            known.highest_partition = record.partition;
            known.line = self.line;
        }
        let timestamps = [known.oldest_timestamp, record.timestamp];
        known.oldest_timestamp = timestamps.into_iter().flatten().min();
        Ok(())
    }

    pub(super) fn check_size(&self, record: &ProducerRecord<'_>) -> Result<(), Failure> {
        self.producer.check_size(record).map_err(|error| {
            let message = format!("{}: {error}", self.request.place(self.line));
            Failure::new(message.trim_end_matches('.'))
                .caused_by(&error)
                .advise("raise the limit with --command-property")
        })
    }

    /// Finds or creates all topics and partitions that the file names.
    async fn check_topics(&mut self, session: &mut Session) -> anyhow::Result<()> {
        let mut all_pending = Vec::new();
        for (topic, used) in &self.topics {
            let exported_from = used.exported_from.as_deref();
            all_pending.push(PendingRecord {
                record: ProducerRecord {
                    topic,
                    partition: used.highest_partition,
                    timestamp: used.oldest_timestamp,
                    ..self.request.base_record()
                },
                line: used.line,
                exported_from,
                partition_source: exported_from.filter(|_| self.request.partition.is_none()),
                sent: 0,
                needed: used.highest_partition.and_then(|last| last.checked_add(1)),
            });
        }

        // A refusal for one topic must come before the creation of another.
        for pending in &all_pending {
            self.destination.check_age(pending).await?;
        }
        for pending in &all_pending {
            self.destination.check(session, pending).await?;
        }
        Ok(())
    }
}
