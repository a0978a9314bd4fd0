//! Runs a connector instance, which only generates task configs.
//!
//! Source: `WorkerConnector`, `Worker.connectorTaskConfigs`, `AbstractHerder.reverseTransform`.

use std::time::Duration;

use ottla_connect_api::{ConnectError, Connector, Factory, Properties, Result};
use ottla_connect_core::config::ConnectorConfig;
use ottla_connect_rest::bodies::TargetState;

use super::control::Command;
use super::run::JobContext;
use super::status::RunState;

const MIN_REFRESH_INTERVAL: Duration = Duration::from_millis(10);
const TASK_LIMIT_KEY: &str = "connector.tasks.max";
/// Bounds memory use: every worker stores one copy of the connector config per task.
const MAX_TASK_CONFIGS_BYTES: usize = 64 << 20;

/// Runs the connector until it fails or is told to pause, stop or shut down.
pub(super) async fn run(run: &JobContext, config: &ConnectorConfig) -> Result<()> {
    tokio::select! {
        biased;
        _ = run.control.wait_for_change(Command::SetState(TargetState::Started)) => Ok(()),
        result = generate_task_configs(run, config) => result,
    }
}

/// Reports the task configs, and again whenever a refresh changes them. Returns only on failure.
async fn generate_task_configs(run: &JobContext, config: &ConnectorConfig) -> Result<()> {
    let (mut connector, is_source): (Box<dyn Connector>, bool) = match &config.plugin.factory {
        Factory::Source(make) => (make(), true),
        Factory::Sink(make) => (make(), false),
        _ => unreachable!("plugin lookup returned a non-connector"),
    };
    let own = config.own()?;
    let context = run.context(config, is_source)?;
    let max_tasks = config.values.count("tasks.max");
    let limit = config.worker.values().count(TASK_LIMIT_KEY);
    let mut reported = None;
    let config_bytes: usize = run
        .connector_config
        .iter()
        .map(|(key, value)| key.len() + value.len())
        .sum();

    loop {
        // Many connectors generate as many configs as allowed, while others need only a few.
        match connector
            .task_configs(&own, &context, max_tasks.min(limit + 1))
            .await
        {
            // `extras` has one entry per task: the properties that it adds to the connector's.
            Ok(extras) if extras.len() > limit => {
                return Err(ConnectError::config(format!(
                    "the connector generated more than {limit} tasks; lower its tasks.max, or \
                     raise the worker's {TASK_LIMIT_KEY}"
                )));
            }
            Ok(extras) if extras.len() * config_bytes > MAX_TASK_CONFIGS_BYTES => {
                let limit = MAX_TASK_CONFIGS_BYTES >> 20;
                return Err(ConnectError::config(format!(
                    "the task configs would exceed the limit of {limit} MiB; lower its tasks.max"
                )));
            }
            Ok(extras)
                if extras.len() > max_tasks && config.values.boolean("tasks.max.enforce") =>
            {
                return Err(ConnectError::failed(format!(
                    "The connector {} has generated {} tasks, which is greater than {max_tasks}, \
                     the maximum number of tasks it is configured to create. Raise tasks.max, or \
                     set tasks.max.enforce=false",
                    context.connector,
                    extras.len()
                )));
            }
            Ok(extras) => {
                let configs: Vec<Properties> = extras
                    .into_iter()
                    .map(|extras| task_config(run, config, extras))
                    .collect();
                run.reporter.enter(RunState::Running);
                if reported.as_ref() != Some(&configs) {
                    run.shared
                        .listener
                        .on_task_configs(&context.connector, configs.clone());
                    reported = Some(configs);
                }
            }
            Err(error) if reported.is_some() => run.reporter.warn(&format!(
                "keeping the current task configs for now: {error}"
            )),
            Err(error) => return Err(error),
        }

        let Some(interval) = connector.refresh_interval(&own) else {
            return Err(connector.raised_error(&own).await);
        };
        // Wait for the next refresh, unless the connector fails first.
        if let Ok(error) = tokio::time::timeout(
            interval.max(MIN_REFRESH_INTERVAL),
            connector.raised_error(&own),
        )
        .await
        {
            return Err(error);
        }
    }
}

fn task_config(run: &JobContext, config: &ConnectorConfig, mut extras: Properties) -> Properties {
    // Drop properties copied from the connector config, because they contain resolved secrets.
    extras.retain(|key, value| config.values.originals().get(key) != Some(value));
    let mut properties = run.connector_config.clone();
    properties.insert("task.class".to_owned(), task_class(config.plugin.class));
    properties.extend(extras);
    properties
}

/// Derives the name of a connector's Java task class from the name of its connector class.
fn task_class(connector: &str) -> String {
    let (package, name) = connector.split_at(connector.rfind('.').map_or(0, |dot| dot + 1));
    let stem = name.strip_suffix("Connector").unwrap_or(name);
    match package {
        _ if package.starts_with("io.debezium.") => format!("{connector}Task"),
        "io.confluent.connect.jdbc." | "com.mongodb.kafka.connect." => {
            format!(
                "{package}{}.{stem}Task",
                if stem.ends_with("Sink") {
                    "sink"
                } else {
                    "source"
                }
            )
        }
        _ => format!("{package}{stem}Task"),
    }
}
