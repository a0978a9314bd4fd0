//! The sink that appends each value as a line to a file, or to standard output.
//!
//! Source: `FileStreamSinkConnector`, `FileStreamSinkTask`.
//!
//! Differs: Java's `PrintStream` hides a full disk, and nothing syncs the file. Here a failed write
//! fails the task, and offsets are committed only after a sync.

use std::fmt::Write as _;
use std::fs::{File, OpenOptions};
use std::io::{self, Write};
use std::os::fd::AsFd;
use std::os::unix::fs::FileExt;
use std::path::Path;
use std::sync::Arc;

use ottla_connect_api::{
    Config, ConfigDef, ConfigKey, ConfigType, ConnectError, Connector, Context, Importance, Properties, Rejection, Result, SinkConnector,
    SinkOffsets, SinkRecord, SinkTask, async_trait,
};

use crate::blocking;

pub(crate) fn config_def() -> ConfigDef {
    let doc = "The file to append to. Without it, the lines go to standard output.";
    ConfigDef::new(&[ConfigKey::new("file", ConfigType::String, doc).importance(Importance::High)])
}

pub(crate) struct FileSink;

#[async_trait]
impl Connector for FileSink {
    async fn task_configs(&mut self, _: &Config, _: &Context, max_tasks: usize) -> Result<Vec<Properties>> {
        Ok(vec![Properties::new(); max_tasks])
    }
}

#[async_trait]
impl SinkConnector for FileSink {
    async fn start_task(&self, config: &Config, _: Context) -> Result<Box<dyn SinkTask>> {
        let path = config.optional("file").map(str::to_owned);
        let name = path.clone().unwrap_or_else(|| "standard output".to_owned());
        let opened = blocking(move || match path {
            Some(path) => open(Path::new(&path)),
            None => Ok((io::stdout().as_fd().try_clone_to_owned()?.into(), false)),
        });
        let (file, is_torn) =
            opened.await?.map_err(|error| ConnectError::failed(format!("Couldn't find or create file '{name}': {error}")))?;
        Ok(Box::new(Task { name, file: Arc::new(file), is_torn, is_synced: true }))
    }
}

/// Opens the file, and returns whether its last line lacks its end.
fn open(path: &Path) -> io::Result<(File, bool)> {
    let file = OpenOptions::new().create(true).append(true).open(path)?;
    let length = file.metadata()?.len();
    // The task may lack the right to read the file or its directory, and can write all the same.
    if let Ok(directory) = File::open(std::path::absolute(path)?.parent().unwrap_or(path)) {
        let _ = directory.sync_all();
    }
    let mut last = [0];
    let is_torn = length > 0 && File::open(path).and_then(|file| file.read_exact_at(&mut last, length - 1)).is_ok() && last != *b"\n";
    Ok((file, is_torn))
}

struct Task {
    name: String,
    file: Arc<File>,
    /// A write that was cut short has left a part of a line, which the next line must not continue.
    is_torn: bool,
    is_synced: bool,
}

impl Task {
    async fn with_file(&self, work: impl FnOnce(&File) -> io::Result<()> + Send + 'static) -> Result<()> {
        let file = self.file.clone();
        blocking(move || work(&file)).await?.map_err(|error| ConnectError::failed(format!("cannot write to {}: {error}", self.name)))
    }
}

#[async_trait]
impl SinkTask for Task {
    async fn put(&mut self, records: &[SinkRecord]) -> Result<Vec<Rejection>> {
        if !records.is_empty() {
            let mut text = String::from(if std::mem::take(&mut self.is_torn) { "\n" } else { "" });
            for record in records {
                writeln!(text, "{}", record.record.value.value).map_err(ConnectError::failed)?;
            }
            self.is_synced = false;
            // One write, so that the lines of several tasks do not mix.
            self.with_file(move |mut file| file.write_all(text.as_bytes())).await?;
        }
        Ok(Vec::new())
    }

    async fn pre_commit(&mut self, current: SinkOffsets) -> Result<SinkOffsets> {
        if !self.is_synced {
            self.with_file(|file| if file.metadata()?.is_file() { file.sync_data() } else { Ok(()) }).await?;
            self.is_synced = true;
        }
        Ok(current)
    }
}

#[cfg(test)]
mod tests {
    use ottla_connect_api::{Data, Origin, Record, TopicPartition};

    use super::*;

    async fn put(path: &str, value: &str) -> Result<Vec<Rejection>> {
        let config = config_def().parse(&Properties::from([("file".into(), path.into())]))?;
        let mut task = FileSink.start_task(&config, Context::new("c", Some(0), |_| {})).await?;
        let record = Record::new("t", Data::default(), Data::schemaless(value));
        task.put(&[SinkRecord { record, origin: Origin::new(TopicPartition::new("t", 0), 0) }]).await
    }

    #[tokio::test]
    async fn a_line_does_not_continue_one_that_was_cut_short() {
        let file = tempfile::NamedTempFile::new().expect("a file");
        std::fs::write(&file, "a\nwho").expect("written");
        assert_eq!(put(&file.path().display().to_string(), "whole").await, Ok(Vec::new()));
        assert_eq!(std::fs::read_to_string(&file).expect("read"), "a\nwho\nwhole\n");
    }

    #[cfg(target_os = "linux")]
    #[tokio::test]
    async fn a_full_disk_fails_the_task() {
        assert!(put("/dev/full", "a").await.expect_err("fails").to_string().contains("No space left"));
    }
}
