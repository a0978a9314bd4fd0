//! An in-process Connect worker with a scripted source and sink.

use std::collections::VecDeque;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use ottla::connect::{
    Config, ConfigDef, ConfigKey, ConfigType, ConnectError, Connector, Context, Data, JsonMap,
    Offsets, Plugin, Properties, PutProgress, Record, Rejection, Result, SinkConnector,
    SinkOffsets, SinkRecord, SinkTask, SourceBatch, SourceConnector, SourceTask, Written,
    async_trait,
};
use ottla_connect::{Server, Settings};
use serde_json::{Value, json};
use tempfile::TempDir;
use test_support::http::http;
use test_support::wait::eventually;
use tokio::runtime::Runtime;

use crate::fixture::{Broker, STRING_CONVERTER};

/// Decides the result of a `put`. Values are written unless it rejects them or fails.
pub(crate) type PutHandler = Box<dyn FnMut(&[String]) -> Result<Vec<Rejection>> + Send>;

pub(crate) enum Step {
    Batch(SourceBatch),
    Fail(ConnectError),
    Panic,
    Hang,
}

#[derive(Default)]
pub(crate) struct Script {
    pub(crate) starts: usize,
    /// The context of the most recently started source task.
    pub(crate) context: Option<Context>,
    /// The scripted results of the source's next polls.
    pub(crate) steps: VecDeque<Step>,
    /// The position at which the source last started, and the last one reported to it.
    pub(crate) started_at: Option<i64>,
    pub(crate) committed: Option<i64>,
    pub(crate) places: Vec<Option<Written>>,
    pub(crate) judge: Option<PutHandler>,
    /// The values that the sink has written, and the part that it has flushed.
    pub(crate) written: Vec<String>,
    pub(crate) durable: usize,
    /// The number of `pre_commit` calls that discard unflushed values and request a retry.
    pub(crate) failing_commits: usize,
    pub(crate) keeps_earlier_puts: bool,
    pub(crate) progress: Option<PutProgress>,
}

#[derive(Clone, Default)]
struct ScriptedPlugin(Arc<Mutex<Script>>);

impl ScriptedPlugin {
    fn script(&self) -> MutexGuard<'_, Script> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// Returns a batch of strings for the topic `out`, and the position after it.
pub(crate) fn batch(values: &[&str], position: Option<i64>) -> SourceBatch {
    let mut batch = SourceBatch::default();
    batch.records = values
        .iter()
        .map(|value| Record::new("out", Data::default(), Data::schemaless(*value)))
        .collect();
    if let Some(position) = position {
        batch.offsets.insert(
            JsonMap::new(),
            JsonMap::from_iter([("position".to_owned(), json!(position))]),
        );
    }
    batch
}

fn position(offsets: &Offsets) -> Option<i64> {
    offsets.get(&JsonMap::new())?["position"].as_i64()
}

#[async_trait]
impl Connector for ScriptedPlugin {
    async fn task_configs(
        &mut self,
        config: &Config,
        _: &Context,
        max_tasks: usize,
    ) -> Result<Vec<Properties>> {
        Ok(vec![config.originals().clone(); max_tasks])
    }
}

#[async_trait]
impl SourceConnector for ScriptedPlugin {
    async fn start_task(
        &self,
        _: &Config,
        context: Context,
        offsets: Offsets,
    ) -> Result<Box<dyn SourceTask>> {
        let mut script = self.script();
        script.starts += 1;
        script.started_at = position(&offsets);
        script.context = Some(context);
        Ok(Box::new(self.clone()))
    }

    fn reads_tables_again(&self) -> bool {
        true
    }

    fn defines_transactions(&self, _: &Config) -> bool {
        true
    }
}

#[async_trait]
impl SourceTask for ScriptedPlugin {
    async fn poll(&mut self) -> Result<SourceBatch> {
        let step = self.script().steps.pop_front();
        match step {
            Some(Step::Batch(batch)) => Ok(batch),
            Some(Step::Fail(error)) => Err(error),
            Some(Step::Panic) => panic!("as the script says"),
            Some(Step::Hang) => std::future::pending().await,
            None => Ok(SourceBatch::default()),
        }
    }

    async fn written(&mut self, records: &[Option<Written>]) -> Result<()> {
        self.script().places.extend(records);
        Ok(())
    }

    async fn commit(&mut self, stored: &Offsets) -> Result<()> {
        self.script().committed = position(stored);
        Ok(())
    }
}

#[async_trait]
impl SinkConnector for ScriptedPlugin {
    async fn start_task(&self, _: &Config, _: Context) -> Result<Box<dyn SinkTask>> {
        self.script().starts += 1;
        Ok(Box::new(self.clone()))
    }
}

#[async_trait]
impl SinkTask for ScriptedPlugin {
    async fn put(&mut self, records: &[SinkRecord]) -> Result<Vec<Rejection>> {
        let values: Vec<String> = records
            .iter()
            .map(|record| record.record.value.value.to_string())
            .collect();
        let mut script = self.script();
        let rejections = script
            .judge
            .as_mut()
            .filter(|_| !values.is_empty())
            .map_or(Ok(Vec::new()), |judge| judge(&values))?;
        let kept = values
            .into_iter()
            .enumerate()
            .filter(|(index, _)| rejections.iter().all(|rejection| rejection.index != *index));
        script.written.extend(kept.map(|(_, value)| value));
        Ok(rejections)
    }

    fn take_progress(&mut self) -> Option<PutProgress> {
        self.script().progress.take()
    }

    fn keeps_earlier_puts(&self) -> bool {
        self.script().keeps_earlier_puts
    }

    async fn pre_commit(&mut self, current: SinkOffsets) -> Result<SinkOffsets> {
        let mut script = self.script();
        if script.failing_commits > 0 {
            let durable = script.durable;
            script.written.truncate(durable);
            script.failing_commits -= 1;
            return Err(ConnectError::retriable("the buffer is lost"));
        }
        script.durable = script.written.len();
        Ok(current)
    }
}

/// A broker, and a worker with one connector, whose name is `c`.
pub(crate) struct Harness {
    _runtime: Runtime,
    _server: Server,
    scripted: ScriptedPlugin,
    pub(crate) url: String,
    pub(crate) broker: Broker,
    pub(crate) dir: TempDir,
}

impl Harness {
    /// Starts a worker that is distributed if `properties` have a `group.id`.
    pub(crate) fn new(properties: &[(&str, &str)]) -> Harness {
        Harness::with_broker(Broker::start(), properties)
    }

    pub(crate) fn with_broker(broker: Broker, properties: &[(&str, &str)]) -> Harness {
        let dir = tempfile::tempdir().expect("a directory");
        let scripted = ScriptedPlugin::default();
        let is_standalone = properties.iter().all(|(key, _)| *key != "group.id");

        let offsets = dir.path().join("offsets").display().to_string();
        let usual = [
            ("bootstrap.servers", broker.address.as_str()),
            ("listeners", "http://127.0.0.1:0"),
            ("key.converter", STRING_CONVERTER),
            ("value.converter", STRING_CONVERTER),
            ("offset.flush.interval.ms", "20"),
            ("errors.restart.delay.max.ms", "20"),
            ("offset.storage.file.filename", &offsets),
            ("config.storage.topic", "configs"),
            ("offset.storage.topic", "offsets"),
            ("offset.storage.partitions", "2"),
            ("status.storage.topic", "statuses"),
            ("status.storage.partitions", "1"),
        ];

        let keys = || ConfigDef::new(&[ConfigKey::new("pin", ConfigType::Password, "A secret.")]);
        let source = scripted.clone();
        let sink = scripted.clone();
        let settings = Settings {
            is_standalone,
            properties: usual
                .iter()
                .chain(properties)
                .map(|(key, value)| ((*key).to_owned(), (*value).to_owned()))
                .collect(),
            plugins: vec![
                Plugin::source("test.SourceConnector", keys, move || {
                    Box::new(source.clone())
                }),
                Plugin::sink("test.SinkConnector", keys, move || Box::new(sink.clone())),
            ],
            users: None,
            broker_timeout: Duration::from_secs(60),
            kafka_version: "4.3.0",
            like_kafka: false,
        };

        let runtime = tokio::runtime::Builder::new_multi_thread()
            .worker_threads(1)
            .enable_all()
            .build()
            .expect("a runtime");
        let (server, line) = runtime.block_on(async {
            let mut server = Server::start(settings, &[]).await.expect("it starts");
            server.ready().await.expect("it gets ready");
            let line = server.ready_line().await;
            (server, line)
        });
        let url = line
            .split(' ')
            .find(|word| word.starts_with("http"))
            .expect("an address")
            .to_owned();

        Harness {
            _runtime: runtime,
            _server: server,
            scripted,
            url,
            broker,
            dir,
        }
    }

    pub(crate) fn script(&self) -> MutexGuard<'_, Script> {
        self.scripted.script()
    }

    pub(crate) fn wait_until(&self, what: &str, condition: impl Fn(&Script) -> bool) {
        eventually(what, || condition(&self.script()).then_some(()));
    }

    /// Sends a REST request for the connector, retrying while a rebalance is in progress.
    pub(crate) fn ask(&self, method: &str, path: &str, body: Option<&Value>) -> Value {
        let call = || {
            http(
                &self.url,
                method,
                &format!("/connectors/c{path}"),
                &[],
                body,
            )
            .filter(|(status, _)| ![404, 409].contains(status))
        };
        let (status, body) = eventually(path, call);
        assert!(status < 300, "{method} {path}: {status} {body}");
        body
    }

    /// Creates the connector: a sink if `config` has `topics`, otherwise a source.
    pub(crate) fn create(&self, mut config: Value) {
        config["connector.class"] = json!(if config.get("topics").is_some() {
            "Sink"
        } else {
            "Source"
        });
        self.ask("PUT", "/config", Some(&config));
    }

    /// Waits until the first task has a state, and returns its status.
    pub(crate) fn task(&self, state: &str) -> Value {
        eventually(state, || {
            Some(self.ask("GET", "/status", None)["tasks"][0].clone())
                .filter(|task| task["state"] == state)
        })
    }

    /// Waits until the first task has failed, and returns its trace.
    pub(crate) fn trace(&self) -> String {
        self.task("FAILED")["trace"]
            .as_str()
            .expect("a trace")
            .to_owned()
    }

    /// Returns the first of the connector's offsets, or null.
    pub(crate) fn offset(&self) -> Value {
        self.ask("GET", "/offsets", None)["offsets"][0]["offset"].clone()
    }
}
