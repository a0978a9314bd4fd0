//! A worker with two connectors of its own. The source counts, and the sink keeps each key's last
//! value in a file. src/guide/connector.md explains them.

use std::path::PathBuf;
use std::time::Duration;

use ottla::connect::{
    Config, ConfigDef, ConfigKey, ConfigType, ConnectError, Connector, Context, Data, JsonMap,
    Offsets, Plugin, Record, Rejection, Result, SinkConnector, SinkRecord, SinkTask, SourceBatch,
    SourceConnector, SourceTask, async_trait,
};

fn main() -> std::process::ExitCode {
    let counter = || {
        ConfigDef::new(&[
            ConfigKey::new(
                "topic",
                ConfigType::String,
                "The topic that gets the numbers.",
            )
            .required(),
            ConfigKey::new(
                "interval.ms",
                ConfigType::Long,
                "The pause between two numbers.",
            )
            .default("100")
            .between(1, 500),
        ])
    };

    let latest = || {
        ConfigDef::new(&[
            ConfigKey::new("directory", ConfigType::String, "Where the files are.").required(),
        ])
    };
    ottla::connect::main(vec![
        Plugin::source("com.example.CounterConnector", counter, || {
            Box::new(Counter)
        }),
        Plugin::sink("com.example.LatestConnector", latest, || Box::new(Latest)),
    ])
}

struct Counter;

impl Connector for Counter {}

#[async_trait]
impl SourceConnector for Counter {
    async fn start_task(
        &self,
        config: &Config,
        _: Context,
        offsets: Offsets,
    ) -> Result<Box<dyn SourceTask>> {
        // This source has one partition, so the partition needs no name.
        let last = offsets
            .get(&JsonMap::new())
            .and_then(|offset| offset.get("last")?.as_i64())
            .unwrap_or(0);
        Ok(Box::new(CounterTask {
            topic: config.string("topic").to_owned(),
            interval: config.millis("interval.ms"),
            last,
        }))
    }

    fn supports_exactly_once(&self, _: &Config) -> bool {
        true
    }
}

struct CounterTask {
    topic: String,
    interval: Duration,
    last: i64,
}

#[async_trait]
impl SourceTask for CounterTask {
    async fn poll(&mut self) -> Result<SourceBatch> {
        tokio::time::sleep(self.interval).await;
        self.last += 1;
        let key = if self.last % 2 == 0 { "even" } else { "odd" };
        let mut batch = SourceBatch::default();
        batch.records.push(Record::new(
            self.topic.as_str(),
            Data::schemaless(key),
            Data::schemaless(self.last),
        ));
        batch.offsets.insert(
            JsonMap::new(),
            JsonMap::from_iter([("last".to_owned(), self.last.into())]),
        );
        Ok(batch)
    }
}

struct Latest;

impl Connector for Latest {}

#[async_trait]
impl SinkConnector for Latest {
    async fn start_task(&self, config: &Config, _: Context) -> Result<Box<dyn SinkTask>> {
        Ok(Box::new(LatestTask {
            directory: config.string("directory").into(),
        }))
    }
}

struct LatestTask {
    directory: PathBuf,
}

#[async_trait]
impl SinkTask for LatestTask {
    async fn put(&mut self, records: &[SinkRecord]) -> Result<Vec<Rejection>> {
        let mut files = Vec::new();
        let mut rejections = Vec::new();
        for (index, SinkRecord { record, .. }) in records.iter().enumerate() {
            // Keys are untrusted input, so prevent path traversal.
            match record.key.value.as_str().filter(|key| {
                (1..100).contains(&key.len()) && key.chars().all(char::is_alphanumeric)
            }) {
                Some(key) => files.push((
                    self.directory.join(key),
                    format!("{}\n", record.value.value),
                )),
                None => rejections.push(Rejection {
                    index,
                    error: ConnectError::data("the key is not a word"),
                }),
            }
        }

        // A missing directory would affect every record, so fail the task.
        let write = |(path, text): (PathBuf, String)| {
            let written =
                std::fs::write(&path, text).and_then(|()| std::fs::File::open(&path)?.sync_all());
            written.map_err(|error| {
                ConnectError::failed(format!("cannot write {}: {error}", path.display()))
            })
        };

        tokio::task::spawn_blocking(move || files.into_iter().try_for_each(write))
            .await
            .map_err(ConnectError::failed)??;
        Ok(rejections)
    }
}
