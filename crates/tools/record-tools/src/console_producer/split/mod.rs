//! Splits input into records by something other than lines: by file, by a delimiter, by JSON value
//! or by CSV row. The parsers block, so they run on their own thread.

mod csv_header;
mod csv_preamble;
mod csv_rows;
mod csv_separator;
mod csv_types;
mod delimited;
mod json_values;
mod stream;

use std::io::{self, Read};
use std::sync::Arc;
use std::sync::atomic::AtomicU64;

use ottla_cli::exit::{Failure, Usage};
use ottla_schema::Schema;
use ottla_wire::common::text::Encoding;
use tokio::sync::mpsc;

use super::source::{STDIN, Source};
use crate::template;
use InputFormat::{Csv, Json, Lines, Values};
use delimited::Delimiter;
pub(super) use stream::Item;
use stream::Stream;

/// How many batches can wait for the sender.
const QUEUE_CAPACITY: usize = 4;

#[derive(Clone, Debug)]
enum Format {
    WholeFiles,
    Delimited(Delimiter),
    JsonValues,
    Csv(csv_rows::Settings),
}

#[derive(Clone, Debug)]
pub(super) struct InputSplitter {
    format: Format,
    key_field: Option<String>,
}

/// A value of `--input`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum InputFormat {
    Lines,
    Values,
    Csv,
    Json,
}

impl InputFormat {
    pub(super) fn named(name: &str) -> Option<InputFormat> {
        match name {
            "lines" => Some(Lines),
            "values" => Some(Values),
            "csv" => Some(Csv),
            "json" => Some(Json),
            _ => None,
        }
    }
}

/// The values of the flags that say how to split the input.
pub(super) struct SplitFlags<'a> {
    pub(super) format: Option<InputFormat>,
    pub(super) has_files: bool,
    pub(super) key_field: Option<&'a str>,
    /// The text as it was typed, with escapes.
    pub(super) delimiter: Option<&'a str>,
    pub(super) header_line: Option<u64>,
    pub(super) columns: Option<&'a str>,
}

impl InputSplitter {
    /// Returns `None` for input that is read line by line.
    pub(super) fn new(flags: &SplitFlags<'_>) -> Result<Option<InputSplitter>, Usage> {
        let input = flags.format;
        let key_field = flags.key_field.map(str::to_owned);
        let delimiter = flags.delimiter.map(unescape).transpose()?;

        let header_line = flags.header_line;
        if header_line.is_some_and(|line| line == 0 || input != Some(Csv)) {
            return Err(Usage::new(
                "--header-line requires --input csv, and counts lines from 1",
            ));
        }
        let columns = flags.columns.map(str::to_owned);
        if columns.is_some() && input != Some(Csv) {
            return Err(Usage::new("--columns requires --input csv"));
        }

        let csv = |separator| {
            Format::Csv(csv_rows::Settings {
                separator,
                header_line,
                columns,
                used_columns: Arc::default(),
            })
        };
        let format = match (input, delimiter.as_deref()) {
            (Some(Csv), None) => csv(None),
            (Some(Csv), Some(&[byte])) if !b"\"\r\n".contains(&byte) => csv(Some(byte)),
            (Some(Csv), _) => {
                return Err(Usage::new(
                    "with --input csv, --delimiter is one character between columns, such as ';' \
                     or '\\t'",
                ));
            }
            (Some(Json | Values), Some(_)) => {
                return Err(Usage::new("JSON input needs no --delimiter; remove it"));
            }
            (Some(Json), _) if key_field.is_some() => {
                return Err(Usage::new(
                    "--input json reads exported records, which have keys; use --key-field with \
                     --input values",
                ));
            }
            (Some(Values), _) => Format::JsonValues,
            (_, Some(delimiter)) => Format::Delimited(Delimiter::new(delimiter)?),
            (None, None) if flags.has_files => Format::WholeFiles,
            _ if key_field.is_some() => Format::Delimited(Delimiter::new(b"\n")?),
            _ => return Ok(None),
        };
        Ok(Some(InputSplitter { format, key_field }))
    }

    /// Returns the flag, if any, that sends each chunk as a value instead of parsing it.
    pub(super) fn value_flag(&self) -> Option<&'static str> {
        match self.format {
            Format::WholeFiles => Some("--file without --input lines"),
            Format::JsonValues => Some("--input values"),
            Format::Csv(_) => Some("--input csv"),
            Format::Delimited(_) => self.key_field.as_ref().map(|_| "--key-field"),
        }
    }

    pub(super) fn is_one_record_per_file(&self) -> bool {
        matches!(self.format, Format::WholeFiles)
    }

    /// Spawns the thread that reads `paths`. `schema` is the value schema.
    pub(super) fn start(
        self,
        paths: Vec<String>,
        encoding: Encoding,
        max_record_bytes: usize,
        schema: Option<Arc<dyn Schema>>,
        bytes_read: Arc<AtomicU64>,
    ) -> io::Result<mpsc::Receiver<Vec<Item>>> {
        let (sender, batches) = mpsc::channel(QUEUE_CAPACITY);
        let read_files = move || {
            for (number, path) in (1..).zip(&paths) {
                let source = Source::new(path, &bytes_read);
                let input: Box<dyn Read> = match &self.format {
                    Format::WholeFiles => Box::new(source),
                    Format::Delimited(delimiter) => delimiter.decoded(source, encoding),
                    Format::JsonValues | Format::Csv(_) => Box::new(encoding.reader(source)),
                };
                let mut stream = Stream::new(input, encoding, max_record_bytes, sender.clone());

                if let Err(mut error) = self.split(&mut stream, number, schema.as_deref()) {
                    if path != STDIN {
                        error = error.context(path.clone());
                    }
                    stream.push(Item::Failed(error));
                    stream.flush();
                    return;
                }
                stream.flush();
            }
        };

        std::thread::Builder::new()
            .name("input".to_owned())
            .spawn(read_files)?;
        Ok(batches)
    }

    /// Queues the records of one file. `number` is the position of the file, counted from 1.
    fn split(
        &self,
        stream: &mut Stream,
        number: u64,
        schema: Option<&dyn Schema>,
    ) -> anyhow::Result<()> {
        let key_field = self.key_field.as_deref();
        match &self.format {
            Format::WholeFiles => queue_whole_file(stream, number, key_field, schema.is_some()),
            Format::Delimited(delimiter) => delimiter.split(stream, key_field),
            Format::JsonValues => json_values::split(stream, key_field),
            Format::Csv(settings) => csv_rows::split(stream, settings, key_field, schema),
        }
    }
}

fn unescape(text: &str) -> Result<Vec<u8>, Usage> {
    let mut bytes = Vec::new();
    template::unescape(text, &mut bytes)
        .map_err(|reason| Usage(format!("--delimiter: {reason}")))?;
    Ok(bytes)
}

/// Queues a file as one record. Its bytes stay unchanged, unless a schema needs them as text or
/// their encoding is named.
fn queue_whole_file(
    stream: &mut Stream,
    number: u64,
    key_field: Option<&str>,
    has_schema: bool,
) -> anyhow::Result<()> {
    while stream.fill()? {}

    let text = || stream.encoding.decode(stream.pending());
    let key = match key_field {
        Some(field) => Some(json_values::extract_key(&text()?, field).map_err(Failure::new)?),
        None => None,
    };

    let value = if has_schema || !stream.encoding.is_utf8() {
        text()?.into_owned().into_bytes()
    } else {
        stream.pending().to_vec()
    };
    stream.push(Item::Record { number, key, value });
    Ok(())
}
