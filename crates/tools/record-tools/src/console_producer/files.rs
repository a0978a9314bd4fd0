//! Checks the input files, and sends the records of input that is not read line by line.

use std::sync::Arc;

use anyhow::Context;
use ottla_cli::exit::Failure;
use ottla_cli::session::Session;
use ottla_client::producer::ProducerRecord;

use super::options::{Input, ProducerArgs};
use super::split::{InputSplitter, Item};
use super::{MAX_JSON_ESCAPE_BYTES, SendLoop, source};

/// Validates all input files up front and returns their total known size. `max_bytes` limits files
/// that are sent as a single record.
pub(super) fn check(request: &ProducerArgs, max_bytes: Option<usize>) -> Result<u64, Failure> {
    if matches!(request.input, Input::Generated(_) | Input::OneTombstone) {
        return Ok(0);
    }
    let max_bytes = max_bytes.filter(|_| {
        request
            .split
            .as_ref()
            .is_some_and(InputSplitter::is_one_record_per_file)
    });
    let size = |path: &String| match (source::size(path)?.unwrap_or(0), max_bytes) {
        (size, Some(max)) if size > max as u64 => {
            let failure = Failure::new(format!(
                "{} has {size} bytes, but max.request.size limits a record to {max}",
                source::name(path)
            ));
            Err(failure.advise("raise it with --command-property, or split the file with --input"))
        }
        (size, _) => Ok(size),
    };
    request.paths.iter().map(size).sum()
}

impl SendLoop<'_> {
    pub(super) async fn send_split(
        &mut self,
        session: &mut Session,
        split: &InputSplitter,
    ) -> anyhow::Result<()> {
        let ProducerArgs {
            ref topic,
            partition,
            timestamp,
            ref headers,
            ref paths,
            key: ref fixed_key,
            ..
        } = *self.request;
        let topic = topic.as_deref().unwrap_or_default();
        let schema = self
            .encoding
            .as_ref()
            .and_then(|encoding| encoding.loaded()[1])
            .map(|schema| Arc::clone(&schema.parsed));
        // Indentation and escapes make the input larger than its record.
        let limit = self
            .max_line_bytes()
            .max(self.max_size.saturating_mul(MAX_JSON_ESCAPE_BYTES));
        let mut batches = split
            .clone()
            .start(paths.clone(), limit, schema, Arc::clone(&self.bytes_read))
            .context("cannot read the input")?;
        while let Some(batch) = batches.recv().await {
            self.read_ms = None;
            for item in batch {
                match item {
                    Item::Record { number, value, .. } if split.value_flag().is_none() => {
                        self.line = number - 1;
                        self.line(session, &value).await?;
                    }
                    Item::Record { number, key, value } => {
                        self.line = number;
                        let key = key.as_deref().or(fixed_key.as_deref());
                        self.send_record(
                            session,
                            ProducerRecord {
                                topic,
                                partition,
                                timestamp,
                                key,
                                value: Some(&value),
                                headers,
                            },
                            None,
                        )
                        .await?;
                    }
                    Item::Warning(warning) => {
                        self.progress.hide();
                        session.warn(warning);
                    }
                    Item::Failed(error) => return Err(error),
                }
            }
            self.show_progress();
            // This loop may never block, so yield to let the runtime handle signals.
            tokio::task::yield_now().await;
        }
        Ok(())
    }
}
