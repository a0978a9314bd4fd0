//! A source that tails a file or stdin.
//!
//! Source: `FileStreamSourceConnector`, `FileStreamSourceTask`.
//!
//! Differs: Java counts characters but seeks by bytes, so a restart repeats parts of a non-ASCII
//! file. Here positions are in bytes. After a truncation, Java waits at the old position and loses
//! the lines written before it. Here the file is re-read from the start.

use std::fs::File;
use std::io::{self, ErrorKind, Read};
use std::sync::{Arc, LazyLock};
use std::time::{Duration, SystemTime};

use ottla_connect_api::{
    Config, ConfigDef, ConfigKey, ConfigType, ConnectError, Connector, Context, Data, Importance,
    JsonMap, Offsets, Record, Result, Schema, SourceBatch, SourceConnector, SourceTask, Type,
    async_trait,
};
use ottla_sys::files::{FileId, PositionalIo};
use tokio::sync::{Mutex, mpsc};

use crate::lines::Lines;
use crate::run_blocking;

const FILENAME: &str = "filename";
const POSITION: &str = "position";
const CHUNK_BYTES: usize = 256 << 10;
/// How many trailing bytes are re-read to detect that the file was truncated or rewritten.
const TAIL_BYTES: usize = 256;
/// How long a task waits at the end of its file.
const POLL_INTERVAL: Duration = Duration::from_millis(100);

pub(crate) fn config_def() -> ConfigDef {
    let not_empty = |text: &str| {
        if text.is_empty() {
            Err("String must be non-empty".to_owned())
        } else {
            Ok(())
        }
    };

    ConfigDef::new(&[
        ConfigKey::new(
            "file",
            ConfigType::String,
            "The file to read. Without it, standard input is read.",
        )
        .importance(Importance::High),
        ConfigKey::new(
            "topic",
            ConfigType::String,
            "The topic that gets the lines.",
        )
        .required()
        .check(not_empty),
        ConfigKey::new("batch.size", ConfigType::Int, "The most lines in a batch.")
            .default("2000")
            .at_least(1)
            .importance(Importance::Low),
    ])
}

pub(crate) struct FileSource;

impl Connector for FileSource {}

#[async_trait]
impl SourceConnector for FileSource {
    async fn start_task(
        &self,
        config: &Config,
        context: Context,
        offsets: Offsets,
    ) -> Result<Box<dyn SourceTask>> {
        let path = config.optional("file").map(Arc::<str>::from);
        let stored = path
            .as_deref()
            .and_then(|path| offsets.get(&partition(path)));
        let lines = Lines::from_position(stored.map_or(Ok(0), position)?);
        let topic = config.string("topic").into();
        let batch_size = config.count("batch.size");
        Ok(Box::new(Task {
            path,
            file: None,
            is_missing: false,
            lines,
            tail: Vec::new(),
            topic,
            batch_size,
            context,
        }))
    }

    fn supports_exactly_once(&self, config: &Config) -> bool {
        config.optional("file").is_some()
    }

    async fn alter_offsets(
        &self,
        config: &Config,
        offsets: &[(JsonMap, Option<JsonMap>)],
    ) -> Result<bool> {
        if config.optional("file").is_none() {
            return Err(ConnectError::failed(
                "Offsets cannot be modified if the 'file' configuration is unspecified. \
                 This is because stdin is used for input and offsets are not tracked.",
            ));
        }
        for (partition, offset) in offsets {
            let Some(offset) = offset else { continue };
            position(offset)?;
            if !partition.contains_key(FILENAME) {
                return Err(ConnectError::failed(
                    "Partition objects should contain the key 'filename'",
                ));
            }
        }
        Ok(true)
    }
}

fn partition(path: &str) -> JsonMap {
    JsonMap::from_iter([(FILENAME.to_owned(), path.into())])
}

fn position(offset: &JsonMap) -> Result<u64> {
    let reason = match offset.get(POSITION).map(serde_json::Value::as_i64) {
        None => "Offset objects should either be null or contain the key 'position'",
        Some(None) => {
            "The value for the 'position' key in the offset is expected to be a Long value"
        }
        Some(Some(..0)) => {
            "The value for the 'position' key in the offset should be a non-negative value"
        }
        Some(Some(position)) => return Ok(position.unsigned_abs()),
    };
    Err(ConnectError::failed(reason))
}

struct Task {
    /// `None` stands for standard input.
    path: Option<Arc<str>>,
    file: Option<Arc<File>>,
    is_missing: bool,
    lines: Lines,
    /// The last bytes read. Empty before the first read.
    tail: Vec<u8>,
    topic: Arc<str>,
    batch_size: usize,
    context: Context,
}

enum ReadResult {
    /// The new bytes, preceded by the re-read tail.
    Bytes(Arc<File>, Vec<u8>),
    Missing,
    /// The file was truncated, or was read to its end and has been rotated.
    Replaced,
}

fn reread_byte_count(at: u64) -> usize {
    usize::try_from(at).map_or(TAIL_BYTES, |at| at.min(TAIL_BYTES))
}

/// Reads from position `at` into `bytes`. `tail` holds the bytes last seen before `at`, which are
/// read again to detect a rewritten file.
fn read_chunk(
    path: &str,
    open: Option<Arc<File>>,
    at: u64,
    tail: &[u8],
    mut bytes: Vec<u8>,
) -> io::Result<ReadResult> {
    let at_path = match std::fs::metadata(path) {
        Err(error) if error.kind() == ErrorKind::NotFound => None,
        other => Some(other?),
    };
    let file = match (open, &at_path) {
        (Some(file), _) => file,
        (None, None) => return Ok(ReadResult::Missing),
        // Opening a pipe would wait for its writer, and a pipe has no positions.
        (None, Some(at_path)) if !at_path.is_file() => {
            return Err(io::Error::other("it is not a regular file"));
        }
        (None, Some(_)) => Arc::new(File::open(path)?),
    };

    let opened = file.metadata()?;

    // While the new file is empty, the writer may still be writing to the rotated one.
    let is_other_file = |named| FileId::of(&file).is_ok_and(|id| id != named);
    let has_successor = || {
        at_path.is_some_and(|at_path| at_path.len() > 0)
            && FileId::at(path.as_ref()).is_ok_and(is_other_file)
    };
    if opened.len() < at || (opened.len() == at && has_successor()) {
        return Ok(ReadResult::Replaced);
    }

    bytes.resize(
        reread_byte_count(at)
            + usize::try_from(opened.len() - at).map_or(CHUNK_BYTES, |left| left.min(CHUNK_BYTES)),
        0,
    );

    let length = file.read_at(&mut bytes, at - reread_byte_count(at) as u64)?;
    bytes.truncate(length);
    let Some((found, unread)) = bytes.split_at_checked(reread_byte_count(at)) else {
        return Ok(ReadResult::Replaced);
    };

    // A file may be truncated and regrow between two reads. A non-appending writer then leaves NULs
    // up to the old end, and NULs after our position represent lost lines.
    let has_new_zeros = at > 0 && found != tail && found.iter().all(|byte| *byte == 0);
    let continues = if has_new_zeros {
        unread.first() != Some(&0)
    } else {
        found.ends_with(tail)
    };
    Ok(if continues {
        ReadResult::Bytes(file, bytes)
    } else {
        ReadResult::Replaced
    })
}

/// Returns the stdin bytes that arrive within one poll interval. Stdin reads cannot be cancelled,
/// so one thread reads for the whole process.
async fn read_stdin_chunk() -> Vec<u8> {
    static CHUNKS: LazyLock<Mutex<mpsc::Receiver<Vec<u8>>>> = LazyLock::new(|| {
        let (sender, receiver) = mpsc::channel(1);
        std::thread::spawn(move || {
            let mut bytes = vec![0; CHUNK_BYTES];
            while let Ok(length @ 1..) = io::stdin().read(&mut bytes) {
                let _ = sender.blocking_send(bytes[..length].to_vec());
            }
        });
        Mutex::new(receiver)
    });
    tokio::select! {
        Some(bytes) = async { CHUNKS.lock().await.recv().await } => bytes,
        () = tokio::time::sleep(POLL_INTERVAL) => Vec::new(),
    }
}

impl Task {
    fn name(&self) -> &str {
        self.path.as_deref().unwrap_or("standard input")
    }

    /// Reads more bytes, or pauses if there are none.
    async fn read(&mut self) -> Result<()> {
        let Some(path) = self.path.clone() else {
            self.lines.push(&read_stdin_chunk().await);
            return Ok(());
        };

        let open = self.file.take();
        let at = self.lines.end();
        let tail = self.tail.clone();

        // Allocate here: the allocator would hoard chunks allocated on a blocking thread.
        let bytes = Vec::with_capacity(TAIL_BYTES + CHUNK_BYTES);
        match run_blocking(move || read_chunk(&path, open, at, &tail, bytes))
            .await?
            .map_err(ConnectError::failed)?
        {
            ReadResult::Bytes(file, bytes) => {
                self.file = Some(file);
                self.is_missing = false;
                self.tail = bytes[bytes.len().saturating_sub(TAIL_BYTES)..].to_vec();
                if bytes.len() > reread_byte_count(at) {
                    self.lines.push(&bytes[reread_byte_count(at)..]);
                    return Ok(());
                }
            }
            ReadResult::Missing if self.is_missing => {}
            ReadResult::Missing => {
                self.is_missing = true;
                self.context.warn(&format!(
                    "{} does not exist; the task waits for it",
                    self.name()
                ));
            }
            ReadResult::Replaced => {
                self.lines = Lines::from_position(0);
                self.tail = Vec::new();
                self.context.warn(&format!(
                    "{} was truncated or replaced after byte {at}; the task reads it from its \
                     start",
                    self.name()
                ));
                return Ok(());
            }
        }

        tokio::time::sleep(POLL_INTERVAL).await;
        Ok(())
    }

    fn take_lines(&mut self) -> Result<Vec<Record>> {
        let schema = Schema::shared(Type::String, false);
        let mut records = Vec::new();
        while records.len() < self.batch_size {
            match self.lines.next() {
                Ok(Some(line)) => records.push(Record::new(
                    self.topic.clone(),
                    Data::default(),
                    Data::new(schema.clone(), line),
                )),
                Err(error) if records.is_empty() => return Err(error),
                // Any error is reported by the next call.
                Ok(None) | Err(_) => break,
            }
        }
        // Set the timestamp now, so that transforms can see it.
        let now = SystemTime::UNIX_EPOCH
            .elapsed()
            .ok()
            .map(|since| since.as_millis() as i64);
        records.iter_mut().for_each(|record| record.timestamp = now);
        Ok(records)
    }

    async fn next_batch(&mut self) -> Result<SourceBatch> {
        let mut batch = SourceBatch::default();
        let before = self.lines.position();
        batch.records = self.take_lines()?;
        if batch.records.is_empty() {
            self.read().await?;
            batch.records = self.take_lines()?;
        }
        if let Some(path) = &self.path
            && (!batch.records.is_empty() || self.lines.position() != before)
        {
            batch.offsets.insert(
                partition(path),
                JsonMap::from_iter([(POSITION.to_owned(), self.lines.position().into())]),
            );
        }
        Ok(batch)
    }
}

#[async_trait]
impl SourceTask for Task {
    async fn poll(&mut self) -> Result<SourceBatch> {
        self.next_batch()
            .await
            .map_err(|error| error.context(format!("cannot read {}", self.name())))
    }
}

#[cfg(test)]
mod tests {
    use std::path::Path;

    use ottla_connect_api::Properties;

    use super::*;

    async fn start(path: &Path, offsets: Offsets) -> Box<dyn SourceTask> {
        let properties = Properties::from([
            ("file".into(), path.display().to_string()),
            ("topic".into(), "t".into()),
        ]);
        let config = config_def().parse(&properties).expect("valid");
        FileSource
            .start_task(&config, Context::new("c", Some(0), |_| {}), offsets)
            .await
            .expect("starts")
    }

    /// Polls until a batch has records.
    async fn next(task: &mut dyn SourceTask) -> (Vec<String>, Offsets) {
        for _ in 0..5 {
            let batch = task.poll().await.expect("polled");
            assert!(
                batch
                    .records
                    .iter()
                    .all(|record| record.timestamp.is_some()),
                "transforms need the time"
            );

            if !batch.records.is_empty() {
                return (
                    batch
                        .records
                        .iter()
                        .map(|record| record.value.value.to_string())
                        .collect(),
                    batch.offsets,
                );
            }
        }

        panic!("no line has come");
    }

    #[tokio::test]
    async fn a_new_task_continues_after_text_that_is_not_ascii() {
        let folder = tempfile::tempdir().expect("a directory");
        let path = folder.path().join("in");
        std::fs::write(&path, "ä€\nb").expect("written");
        let (lines, offsets) = next(&mut *start(&path, Offsets::default()).await).await;
        assert_eq!(lines, ["ä€"]);
        std::fs::write(&path, "ä€\nbc\n").expect("written");
        assert_eq!(next(&mut *start(&path, offsets).await).await.0, ["bc"]);
    }

    #[tokio::test]
    async fn a_new_task_that_has_found_no_line_yet_notices_a_truncation() {
        let folder = tempfile::tempdir().expect("a directory");
        let path = folder.path().join("in");
        std::fs::write(&path, "old\n").expect("written");
        let (_, offsets) = next(&mut *start(&path, Offsets::default()).await).await;
        let mut task = start(&path, offsets).await;
        assert_eq!(task.poll().await, Ok(SourceBatch::default()));
        std::fs::write(&path, "new and longer\n").expect("written");
        assert_eq!(next(&mut *task).await.0, ["new and longer"]);
    }

    #[tokio::test]
    async fn zeros_left_by_truncation_do_not_corrupt_lines() {
        let folder = tempfile::tempdir().expect("a directory");
        let path = folder.path().join("in");
        std::fs::write(&path, "old\n").expect("written");
        let mut task = start(&path, Offsets::default()).await;
        let (_, offsets) = next(&mut *task).await;
        std::fs::write(&path, "\0".repeat(CHUNK_BYTES + 1000) + "new\n").expect("written");
        assert_eq!(next(&mut *task).await.0, ["new"]);
        assert_eq!(next(&mut *start(&path, offsets).await).await.0, ["new"]);
    }

    #[tokio::test]
    async fn a_file_that_is_late_rotated_or_truncated_loses_no_line() {
        let folder = tempfile::tempdir().expect("a directory");
        let path = folder.path().join("in");
        let old = folder.path().join("in.1");
        let mut task = start(&path, Offsets::default()).await;
        assert_eq!(task.poll().await, Ok(SourceBatch::default()));
        std::fs::write(&path, "first\n").expect("written");
        assert_eq!(next(&mut *task).await.0, ["first"]);
        std::fs::rename(&path, &old).expect("renamed");
        std::fs::write(&old, "first\nlast\n").expect("written");
        std::fs::write(&path, "a line in a longer file\n").expect("written");
        assert_eq!(next(&mut *task).await.0, ["last"]);
        assert_eq!(next(&mut *task).await.0, ["a line in a longer file"]);
        std::fs::write(&path, "short\n").expect("written");
        assert_eq!(next(&mut *task).await.0, ["short"]);
        std::fs::write(&path, "truncated, and longer again\n").expect("written");
        assert_eq!(next(&mut *task).await.0, ["truncated, and longer again"]);
    }
}
