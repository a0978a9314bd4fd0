//! The sink that appends each value as a line to a file, or to standard output.
//!
//! Source: `FileStreamSinkConnector`, `FileStreamSinkTask`.
//!
//! Differs: Java's `PrintStream` hides a full disk, and nothing syncs the file. Here a failed write
//! fails the task, and offsets are committed only after a sync. Java also keeps writing to a file
//! that was renamed or deleted. Here the path is opened again.

use std::fmt::Write as _;
use std::fs::{File, OpenOptions};
use std::io::{self, Write};
use std::path::Path;
use std::sync::Arc;

use ottla_connect_api::{
    Config, ConfigDef, ConfigKey, ConfigType, ConnectError, Connector, Context, Importance,
    Properties, PutProgress, Rejection, Result, SinkConnector, SinkOffsets, SinkRecord, SinkTask,
    async_trait,
};
use ottla_sys::files::{self, PositionalIo};
use ottla_sys::streams;

use crate::{pipe, run_blocking};

pub(crate) fn config_def() -> ConfigDef {
    let doc = "The file to append to. Without it, the lines go to standard output.";
    ConfigDef::new(&[ConfigKey::new("file", ConfigType::String, doc).importance(Importance::High)])
}

pub(crate) struct FileSink;

#[async_trait]
impl Connector for FileSink {
    async fn task_configs(
        &mut self,
        _: &Config,
        _: &Context,
        max_tasks: usize,
    ) -> Result<Vec<Properties>> {
        Ok(vec![Properties::new(); max_tasks])
    }
}

#[async_trait]
impl SinkConnector for FileSink {
    async fn start_task(&self, config: &Config, context: Context) -> Result<Box<dyn SinkTask>> {
        let path = config.optional("file").map(str::to_owned);
        let name = path.clone().unwrap_or_else(|| "standard output".to_owned());
        let open_error =
            |error| ConnectError::failed(format!("Couldn't find or create file '{name}': {error}"));
        let named = path.clone();

        let is_fifo = run_blocking(move || {
            named.is_some_and(|path| {
                Path::new(&path)
                    .metadata()
                    .is_ok_and(|found| files::is_named_pipe(&found))
            })
        })
        .await?;
        if is_fifo {
            return Ok(Box::new(
                pipe::Task::open(&name, &context)
                    .await
                    .map_err(open_error)?,
            ));
        }

        let opened = run_blocking(move || match path {
            Some(path) => open(Path::new(&path)),
            None => Ok((streams::duplicate(io::stdout())?, false)),
        });
        let (file, is_torn) = opened.await?.map_err(open_error)?;

        Ok(Box::new(Task {
            name,
            path: config.optional("file").map(Arc::<str>::from),
            file: Arc::new(file),
            is_torn,
            is_synced: true,
            has_failed_sync: false,
            written_lines: 0,
        }))
    }
}

/// Opens the file, and returns whether its last line is unterminated.
fn open(path: &Path) -> io::Result<(File, bool)> {
    let file = OpenOptions::new().create(true).append(true).open(path)?;
    let length = file.metadata()?.len();
    // The task may have write permission without being able to read the file or directory.
    let _ = files::sync_parent(path);

    let mut last = [0];
    let is_torn = length > 0
        && File::open(path)
            .and_then(|file| file.read_exact_at(&mut last, length - 1))
            .is_ok()
        && last != *b"\n";
    Ok((file, is_torn))
}

struct Task {
    name: String,
    /// `None` stands for standard output.
    path: Option<Arc<str>>,
    file: Arc<File>,
    /// Whether a torn write left a partial line, which the next line must not continue.
    is_torn: bool,
    is_synced: bool,
    /// The OS reports an fsync failure only once, so a later success would prove nothing.
    has_failed_sync: bool,
    /// The complete lines of the current `put`.
    written_lines: usize,
}

impl Task {
    async fn with_file<T: Send + 'static>(
        &self,
        work: impl FnOnce(&File) -> io::Result<T> + Send + 'static,
    ) -> Result<T> {
        let file = self.file.clone();
        run_blocking(move || work(&file)).await?.map_err(|error| {
            ConnectError::failed(format!("cannot write to {}: {error}", self.name))
        })
    }

    /// Reopens the path if it no longer refers to the open file, such as after log rotation.
    async fn reopen_if_rotated(&mut self) -> Result<()> {
        let Some(path) = self.path.clone() else {
            return Ok(());
        };
        let named = path.clone();
        let is_in_place = move |file: &File| -> io::Result<bool> {
            let is_regular = file.metadata().is_ok_and(|opened| opened.is_file());
            Ok(!is_regular || files::is_at(file, Path::new(&*named))?)
        };
        if !self.with_file(is_in_place).await? {
            self.sync().await?;
            let (file, is_torn) = self.with_file(move |_| open(Path::new(&*path))).await?;
            self.file = Arc::new(file);
            self.is_torn = is_torn;
        }
        Ok(())
    }

    async fn sync(&mut self) -> Result<()> {
        if self.is_synced {
            return Ok(());
        }
        let synced = self
            .with_file(|file| {
                if file.metadata()?.is_file() {
                    file.sync_data()
                } else {
                    Ok(())
                }
            })
            .await;
        self.is_synced = synced.is_ok();
        self.has_failed_sync = synced.is_err();
        synced
    }
}

#[async_trait]
impl SinkTask for Task {
    async fn put(&mut self, records: &[SinkRecord]) -> Result<Vec<Rejection>> {
        self.written_lines = 0;
        if !records.is_empty() {
            self.reopen_if_rotated().await?;
            // Finish an unterminated last line first.
            let mut text = String::from(if std::mem::take(&mut self.is_torn) {
                "\n"
            } else {
                ""
            });
            let mut line_ends = Vec::with_capacity(records.len());

            for record in records {
                writeln!(text, "{}", record.record.value.value).map_err(ConnectError::failed)?;
                line_ends.push(text.len());
            }

            self.is_synced = false;

            // Use a single write, so that lines from different tasks do not interleave.
            let (written, text) = self
                .with_file(move |mut file| Ok((file.write(text.as_bytes()).unwrap_or(0), text)))
                .await?;
            self.written_lines = line_ends.partition_point(|end| *end <= written);

            // A full disk causes a short write, and only the next one returns the error.
            if written < text.len() {
                self.with_file(move |mut file| file.write_all(&text.as_bytes()[written..]))
                    .await?;
            }
        }

        Ok(Vec::new())
    }

    fn take_progress(&mut self) -> Option<PutProgress> {
        (!self.has_failed_sync)
            .then(|| PutProgress::new(vec![true; self.written_lines], Vec::new()))
    }

    async fn pre_commit(&mut self, current: SinkOffsets) -> Result<SinkOffsets> {
        self.sync().await.map(|()| current)
    }
}

#[cfg(test)]
mod tests {
    use ottla_connect_api::{Data, Origin, Record, TopicPartition};

    use super::*;

    async fn start(path: &str) -> Result<Box<dyn SinkTask>> {
        let config = config_def().parse(&Properties::from([("file".into(), path.into())]))?;
        FileSink
            .start_task(&config, Context::new("c", Some(0), |_| {}))
            .await
    }

    async fn put(task: &mut dyn SinkTask, value: &str) -> Result<Vec<Rejection>> {
        let record = Record::new("t", Data::default(), Data::schemaless(value));
        task.put(&[SinkRecord {
            record,
            origin: Origin::new(TopicPartition::new("t", 0), 0),
        }])
        .await
    }

    #[tokio::test]
    async fn a_new_line_is_not_appended_to_a_torn_one() {
        let file = tempfile::NamedTempFile::new().expect("a file");
        std::fs::write(&file, "a\nwho").expect("written");
        let mut task = start(&file.path().display().to_string())
            .await
            .expect("starts");
        assert_eq!(put(&mut *task, "whole").await, Ok(Vec::new()));
        assert_eq!(
            std::fs::read_to_string(&file).expect("read"),
            "a\nwho\nwhole\n"
        );
    }

    #[tokio::test]
    async fn a_file_that_was_deleted_is_created_again() {
        let folder = tempfile::tempdir().expect("a directory");
        let path = folder.path().join("out");
        let mut task = start(&path.display().to_string()).await.expect("starts");
        std::fs::remove_file(&path).expect("removed");
        assert_eq!(put(&mut *task, "a").await, Ok(Vec::new()));
        assert_eq!(std::fs::read_to_string(&path).expect("read"), "a\n");
    }

    #[cfg(target_os = "linux")]
    #[tokio::test]
    async fn a_full_disk_fails_the_task() {
        let mut task = start("/dev/full").await.expect("starts");
        assert!(
            put(&mut *task, "a")
                .await
                .expect_err("fails")
                .to_string()
                .contains("No space left")
        );
    }
}
