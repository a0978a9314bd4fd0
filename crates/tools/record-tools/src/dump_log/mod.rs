//! `kafka-dump-log` prints the contents of log files.
//!
//! Files are streamed read-only, up to their size when opened, so the tool is safe to use on a live
//! broker. For a corrupt file, it prints the readable part and then Kafka's error message.
//!
//! Beyond Kafka: `--output json` prints one object on each line, and the exit code is 1 not only if
//! a file cannot be read, but also if an index, a checksum or a snapshot is wrong. Differs: the
//! tool does not create a missing index. Source: `org.apache.kafka.tools.DumpLogSegments`.

mod decoder;
mod indexes;
mod log;
mod remote_log;

use std::io::Write;
use std::path::Path;

use clap::Command;
use ottla_cli::args::{self, Options, flag, optional_value, value, with_general_args};
use ottla_cli::exit::{Exit, Failure};
use ottla_cli::output::Format;
use ottla_cli::session::Session;
use ottla_cli::tool::{Parser, Tool};
use ottla_log::storage::fs;
use ottla_log::storage::inspect::{TxnIndexFile, snapshot_entries};
use serde_json::{Value, json};

use self::decoder::{DECODERS, Decoder};

pub const TOOL: Tool = Tool {
    name: "kafka-dump-log",
    parser: Parser::Jopt,
    command,
    run,
};

const MAX_MESSAGE_SIZE: i32 = 5 * 1024 * 1024;

fn command() -> Command {
    with_general_args(
        args::command(
            "dump-log",
            "Print the contents of log segments, indexes and snapshots",
        )
        .args([
            value(
                "files",
                "FILE,...",
                "Files to dump. Supports .log, .index, .timeindex, .txnindex, .snapshot and \
                 .checkpoint",
            )
            .value_hint(clap::ValueHint::FilePath),
            flag(
                "print-data-log",
                "Print keys and values. Implied by any decoder option",
            ),
            flag(
                "deep-iteration",
                "List the records in each batch. Implied by --print-data-log",
            ),
            flag(
                "skip-record-metadata",
                "Omit record metadata and control records",
            ),
            value(
                "max-bytes",
                "BYTES",
                "Maximum bytes to read from each .log file",
            ),
            flag("verify-index-only", "Verify an index without printing it"),
            flag(
                "index-sanity-check",
                "Run the broker's startup check on an index without printing it",
            ),
            value(
                "max-message-size",
                "BYTES",
                "Maximum batch size when verifying an index [default: 5242880]",
            ),
            optional_value(
                "key-decoder-class",
                "CLASS",
                "Key decoder: StringDecoder (the default), IntegerDecoder, LongDecoder or \
                 DefaultDecoder",
            )
            .help_heading("Decoders"),
            optional_value(
                "value-decoder-class",
                "CLASS",
                "Value decoder; see --key-decoder-class",
            )
            .help_heading("Decoders"),
            flag("offsets-decoder", "Decode __consumer_offsets records").help_heading("Decoders"),
            flag(
                "transaction-log-decoder",
                "Decode __transaction_state records",
            )
            .help_heading("Decoders"),
            flag(
                "share-group-state-decoder",
                "Decode __share_group_state records",
            )
            .help_heading("Decoders"),
            flag(
                "cluster-metadata-decoder",
                "Decode __cluster_metadata records or snapshots",
            )
            .help_heading("Decoders"),
            flag(
                "remote-log-metadata-decoder",
                "Decode __remote_log_metadata records",
            )
            .help_heading("Decoders"),
        ]),
    )
}

struct DumpArgs {
    files: Vec<String>,
    contents: bool,
    deep: bool,
    skip_metadata: bool,
    verify_only: bool,
    sanity_only: bool,
    max_bytes: i32,
    max_message_size: i32,
    decoder: Decoder,
}

impl DumpArgs {
    fn read(options: &Options) -> anyhow::Result<DumpArgs> {
        options.require("files")?;
        let files = options.value("files")?.unwrap_or_default();

        // Java's `split` ignores empty parts at the end too.
        let files: Vec<String> = files
            .trim_end_matches(',')
            .split(',')
            .map(java_path)
            .collect();
        let contents =
            options.has("print-data-log") || DECODERS.iter().any(|name| options.has(name));

        Ok(DumpArgs {
            files,
            contents,
            deep: contents || options.has("deep-iteration"),
            skip_metadata: options.has("skip-record-metadata"),
            verify_only: options.has("verify-index-only"),
            sanity_only: options.has("index-sanity-check"),
            max_bytes: options.parsed("max-bytes")?.unwrap_or(i32::MAX),
            max_message_size: options
                .parsed("max-message-size")?
                .unwrap_or(MAX_MESSAGE_SIZE),
            decoder: Decoder::from_options(options)?,
        })
    }
}

/// Normalizes a path like `java.io.File`: no repeated slashes, and no trailing slash.
fn java_path(path: &str) -> String {
    let mut text = String::with_capacity(path.len());
    for c in path.chars() {
        if !(c == '/' && text.ends_with('/')) {
            text.push(c);
        }
    }
    if text.len() > 1 && text.ends_with('/') {
        text.pop();
    }
    text
}

struct Dump<'a> {
    session: &'a mut Session,
    request: &'a DumpArgs,
    /// The path as it is printed.
    file: &'a str,
    path: &'a Path,
    /// The problems of all files, under per-file headings. Printed at the end, as in Kafka.
    problems: Vec<(String, Vec<String>)>,
    /// Whether there is a problem in any file.
    is_bad: bool,
}

impl Dump<'_> {
    fn json(&self) -> bool {
        self.session.format() == Format::Json
    }

    /// Prints one line of JSON, with the file name as its first field.
    fn line(&mut self, kind: &str, value: Value) -> anyhow::Result<()> {
        let line = json!({"file": self.file, kind: value});
        serde_json::to_writer(&mut self.session.out, &line).map_err(std::io::Error::from)?;
        writeln!(self.session.out)?;
        Ok(())
    }

    /// Parses the base offset from the file name.
    fn base_offset(&self) -> Result<i64, Failure> {
        let word = self.name().split('.').next().unwrap_or_default();
        word.parse().map_err(|_| {
            Failure::new(format!(
                "{}: the file name does not start with an offset",
                self.file
            ))
        })
    }

    fn name(&self) -> &str {
        self.file
            .rsplit(std::path::is_separator)
            .next()
            .unwrap_or_default()
    }

    fn absolute(&self) -> String {
        std::path::absolute(self.path)
            .unwrap_or_else(|_| self.path.to_owned())
            .display()
            .to_string()
    }

    /// Records a problem, which is printed after all files.
    fn problem(&mut self, heading: String, line: String) {
        // Without a limit, a log with many gaps would use all memory.
        const MAX_PROBLEMS: usize = 10_000;
        match self
            .problems
            .iter_mut()
            .find(|(known, _)| *known == heading)
        {
            Some((_, lines)) if lines.len() == MAX_PROBLEMS => lines.push("  and more".to_owned()),
            Some((_, lines)) if lines.len() > MAX_PROBLEMS => {}
            Some((_, lines)) => lines.push(line),
            None => self.problems.push((heading, vec![line])),
        }
    }

    fn dump(&mut self) -> anyhow::Result<()> {
        if !self.json() {
            writeln!(self.session.out, "Dumping {}", self.file)?;
        }

        let suffix = self
            .name()
            .rfind('.')
            .map(|dot| self.name()[dot..].to_owned());
        match suffix.as_deref() {
            Some(".log" | ".checkpoint") => self.dump_log(),
            Some(".index") => self.dump_index(),
            Some(".timeindex") => self.dump_time_index(),
            Some(".txnindex") => self.dump_txn_index(),
            Some(".snapshot") => self.dump_producer_snapshot(),
            _ if self.path.is_dir() && !self.session.compat() => {
                let example = self.path.join("00000000000000000000.log");
                self.session.warn(format_args!(
                    "{} is a directory; specify files, such as {}",
                    self.file,
                    example.display()
                ));
                self.is_bad = true;
                Ok(())
            }
            _ => {
                writeln!(self.session.err, "Ignoring unknown file {}", self.file)?;
                Ok(())
            }
        }
    }

    fn dump_txn_index(&mut self) -> anyhow::Result<()> {
        // Fail if the file name is not an offset.
        self.base_offset()?;
        let mut index = TxnIndexFile::open(self.path)?;

        // Read all entries first, because Kafka prints nothing of a partly corrupt index.
        for n in 0..index.len() {
            index.entry(n)?;
        }

        for n in 0..index.len() {
            let txn = index.entry(n)?;
            if self.json() {
                self.line(
                    "abortedTransaction",
                    json!({
                        "version": txn.version,
                        "producerId": txn.producer_id,
                        "firstOffset": txn.first_offset,
                        "lastOffset": txn.last_offset,
                        "lastStableOffset": txn.last_stable_offset,
                    }),
                )?;
            } else {
                writeln!(
                    self.session.out,
                    "version: {} producerId: {} firstOffset: {} lastOffset: {} lastStableOffset: \
                     {}",
                    txn.version,
                    txn.producer_id,
                    txn.first_offset,
                    txn.last_offset,
                    txn.last_stable_offset
                )?;
            }
        }

        Ok(())
    }

    fn dump_producer_snapshot(&mut self) -> anyhow::Result<()> {
        let producers = match snapshot_entries(&fs::read(self.path)?) {
            Ok(producers) => producers,
            Err(problem) => {
                self.is_bad = true;
                writeln!(self.session.err, "{problem}")?;
                return Ok(());
            }
        };

        for producer in producers {
            let first_offset = producer.current_txn_first_offset;
            if self.json() {
                let batch = producer.last_batch.map(
                    |(first_sequence, last_sequence, last_offset, offset_delta)| {
                        json!({
                            "firstSequence": first_sequence,
                            "lastSequence": last_sequence,
                            "lastOffset": last_offset,
                            "offsetDelta": offset_delta,
                            "timestamp": producer.last_timestamp,
                        })
                    },
                );

                self.line(
                    "producer",
                    json!({
                        "producerId": producer.producer_id,
                        "producerEpoch": producer.producer_epoch,
                        "coordinatorEpoch": producer.coordinator_epoch,
                        "currentTxnFirstOffset": first_offset,
                        "lastTimestamp": producer.last_timestamp,
                        "lastBatch": batch,
                    }),
                )?;
                continue;
            }

            let out = &mut self.session.out;
            write!(
                out,
                "producerId: {} producerEpoch: {} coordinatorEpoch: {} currentTxnFirstOffset: {} \
                 lastTimestamp: {}",
                producer.producer_id,
                producer.producer_epoch,
                producer.coordinator_epoch,
                optional_long(first_offset),
                producer.last_timestamp
            )?;

            if let Some((first_sequence, last_sequence, last_offset, offset_delta)) =
                producer.last_batch
            {
                write!(
                    out,
                    " firstSequence: {first_sequence} lastSequence: {last_sequence} lastOffset: \
                     {last_offset} offsetDelta: {offset_delta} timestamp: {}",
                    producer.last_timestamp
                )?;
            }
            writeln!(out)?;
        }

        Ok(())
    }
}

/// Formats an optional number as Java does.
fn optional_long(value: Option<i64>) -> String {
    value.map_or_else(
        || "OptionalLong.empty".to_owned(),
        |value| format!("OptionalLong[{value}]"),
    )
}

fn run(session: &mut Session, options: &Options) -> anyhow::Result<Exit> {
    let request = DumpArgs::read(options)?;
    let mut problems = Vec::new();
    let mut is_bad = false;
    for file in &request.files {
        let mut dump = Dump {
            session,
            request: &request,
            file,
            path: Path::new(file),
            problems,
            is_bad,
        };
        dump.dump()?;
        problems = dump.problems;
        is_bad = dump.is_bad;
    }

    session.out.flush()?;
    for (heading, lines) in problems {
        writeln!(session.err, "{heading}")?;
        for line in lines {
            writeln!(session.err, "{line}")?;
        }
    }

    Ok(if is_bad && !session.compat() {
        Exit::FAILURE
    } else {
        Exit::SUCCESS
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn paths_are_written_as_java_writes_them() {
        assert_eq!(java_path("//a///b/c.log"), "/a/b/c.log");
        assert_eq!(java_path("a/b/"), "a/b");
        assert_eq!(java_path("/"), "/");
    }
}
