//! A source and a sink that move no records, and fail on request.
//!
//! Source: `MockSourceConnector`, `MockSinkConnector`.

use std::time::Duration;

use ottla_connect_api::{
    Config, ConfigDef, ConfigKey, ConfigType, ConnectError, Connector, Context, Offsets, Rejection,
    Result, SinkConnector, SinkRecord, SinkTask, SourceBatch, SourceConnector, SourceTask,
    async_trait,
};
use tokio::time::{Instant, sleep};

const MODE: &str = "mock_mode";
const DELAY: &str = "delay_ms";
const CONNECTOR_FAILURE: &str = "connector-failure";
const TASK_FAILURE: &str = "task-failure";
const POLL: Duration = Duration::from_millis(250);

pub(super) fn config_def() -> ConfigDef {
    ConfigDef::new(&[
        ConfigKey::new(
            MODE,
            ConfigType::String,
            "What fails. Without it, nothing does.",
        )
        .one_of(&[CONNECTOR_FAILURE, TASK_FAILURE]),
        ConfigKey::new(
            DELAY,
            ConfigType::Long,
            "How long after its start it fails, in milliseconds.",
        )
        .default("15000"),
    ])
}

/// Returns the time until the failure, if the config asks for this mode.
fn delay(config: &Config, mode: &str) -> Option<Duration> {
    config
        .optional(MODE)
        .is_some_and(|asked| asked.eq_ignore_ascii_case(mode))
        .then(|| config.millis(DELAY))
}

fn requested_error(mode: &str) -> ConnectError {
    ConnectError::failed(format!(
        "it has failed because its config has {MODE}={mode}"
    ))
}

pub(super) struct Mock;

#[async_trait]
impl Connector for Mock {
    async fn raised_error(&self, config: &Config) -> ConnectError {
        match delay(config, CONNECTOR_FAILURE) {
            Some(delay) => sleep(delay).await,
            None => std::future::pending().await,
        }
        requested_error(CONNECTOR_FAILURE)
    }
}

#[async_trait]
impl SourceConnector for Mock {
    async fn start_task(
        &self,
        config: &Config,
        _context: Context,
        _offsets: Offsets,
    ) -> Result<Box<dyn SourceTask>> {
        Ok(Box::new(Task::start(config)))
    }
}

#[async_trait]
impl SinkConnector for Mock {
    async fn start_task(&self, config: &Config, _context: Context) -> Result<Box<dyn SinkTask>> {
        Ok(Box::new(Task::start(config)))
    }
}

struct Task {
    started: Instant,
    fails_after: Option<Duration>,
}

impl Task {
    fn start(config: &Config) -> Task {
        Task {
            started: Instant::now(),
            fails_after: delay(config, TASK_FAILURE),
        }
    }

    fn maybe_fail(&self) -> Result<()> {
        if self
            .fails_after
            .is_some_and(|delay| self.started.elapsed() >= delay)
        {
            Err(requested_error(TASK_FAILURE))
        } else {
            Ok(())
        }
    }
}

#[async_trait]
impl SourceTask for Task {
    async fn poll(&mut self) -> Result<SourceBatch> {
        sleep(POLL).await;
        self.maybe_fail().map(|()| SourceBatch::default())
    }
}

#[async_trait]
impl SinkTask for Task {
    async fn put(&mut self, _records: &[SinkRecord]) -> Result<Vec<Rejection>> {
        self.maybe_fail().map(|()| Vec::new())
    }
}
