//! The JDBC source. The connector divides the tables among the tasks, which poll them.
//!
//! Source: `JdbcSourceConnector`.

mod batcher;
mod config;
mod position;
mod query;
mod reader;
mod rows;
mod tables;

use std::time::Duration;

use async_trait::async_trait;
use ottla_connect_api::{
    Config, ConfigProblem, ConnectError, Connector, Context, ErrorKind, JsonMap, Offsets,
    Properties, Result, SourceBatch, SourceConnector, SourceTask,
};
use tokio::sync::mpsc;
use tokio::task::JoinHandle;

use self::config::Settings;
pub(crate) use self::config::config_def;
use self::position::Position;
use self::reader::{PollTarget, Reader};
use self::tables::TableFilter;
use crate::database::{Database, Drivers, config_error};
use crate::dialect::{Dialect, TableId};

/// The property that has a task's tables, as a JSON array of quoted names.
const TABLES: &str = "tables";

pub(crate) struct JdbcSource {
    drivers: Drivers,
    /// The tables found by the last refresh.
    tables: Option<Vec<TableId>>,
}

impl JdbcSource {
    pub(crate) fn new(drivers: Drivers) -> JdbcSource {
        JdbcSource {
            drivers,
            tables: None,
        }
    }

    fn read(&self, config: &Config) -> Result<(Database, Settings, TableFilter), ConfigProblem> {
        let database = Database::new(self.drivers, config, false)?;
        let settings = Settings::new(config, &database)?;
        let filter = TableFilter::new(config, database.dialect())?;
        Ok((database, settings, filter))
    }
}

#[async_trait]
impl Connector for JdbcSource {
    fn problems(&self, config: &Config) -> Vec<ConfigProblem> {
        self.read(config).err().into_iter().collect()
    }

    async fn task_configs(
        &mut self,
        config: &Config,
        context: &Context,
        max_tasks: usize,
    ) -> Result<Vec<Properties>> {
        let (database, settings, filter) = self.read(config).map_err(config_error)?;
        if settings.query.is_some() {
            return Ok(vec![Properties::new()]);
        }

        match async { database.connect_once().await?.tables().await }.await {
            Ok(entries) => {
                let (tables, missing) = filter.choose(entries)?;
                if !missing.is_empty() {
                    context.warn(&format!(
                        "no table {} was found; check table.whitelist and table.types",
                        missing.join(" or ")
                    ));
                } else if tables.is_empty() {
                    context.warn(
                        "no table was found; check the lists and patterns of tables, and the \
                         user's rights",
                    );
                }
                self.tables = Some(tables);
            }
            Err(error) if error.kind() == ErrorKind::Retriable && self.tables.is_some() => {
                context.warn(&format!("cannot look for new tables: {error}"));
            }
            Err(error) => return Err(error),
        }

        let tables = self.tables.as_deref().unwrap_or_default();
        let task_count = tables.len().min(max_tasks);
        let task_config = |task: usize| {
            let names: Vec<String> = tables
                .iter()
                .skip(task)
                .step_by(task_count)
                .map(|id| id.quoted(Dialect::Postgres))
                .collect();
            Properties::from([(
                TABLES.to_owned(),
                serde_json::Value::from(names).to_string(),
            )])
        };
        Ok((0..task_count).map(task_config).collect())
    }

    fn refresh_interval(&self, config: &Config) -> Option<Duration> {
        Some(config.millis("table.poll.interval.ms"))
    }
}

#[async_trait]
impl SourceConnector for JdbcSource {
    async fn start_task(
        &self,
        config: &Config,
        context: Context,
        offsets: Offsets,
    ) -> Result<Box<dyn SourceTask>> {
        let (database, settings, _) = self.read(config).map_err(config_error)?;
        let tables = if settings.query.is_some() {
            // A custom query is a single target without a table.
            vec![None]
        } else {
            let names = config
                .originals()
                .get(TABLES)
                .and_then(|names| serde_json::from_str::<Vec<String>>(names).ok());
            let names = names.ok_or_else(|| {
                ConnectError::failed("the task has no list of tables; restart the connector")
            })?;
            names
                .iter()
                .map(|name| Some(TableId::parse(name)))
                .collect()
        };

        let inputs = tables
            .into_iter()
            .map(|table| PollTarget::new(table, &settings, &offsets))
            .collect::<Result<_>>()?;
        let (sender, batches) = mpsc::channel(1);

        let reader = tokio::spawn(
            Reader {
                database,
                settings,
                context,
                batches: sender,
            }
            .run(inputs),
        );
        Ok(Box::new(Task { batches, reader }))
    }

    fn supports_exactly_once(&self, config: &Config) -> bool {
        config.string("mode") != "bulk"
    }

    async fn alter_offsets(
        &self,
        _config: &Config,
        offsets: &[(JsonMap, Option<JsonMap>)],
    ) -> Result<bool> {
        for (partition, offset) in offsets {
            let Some(offset) = offset else { continue };
            if !["table", "query"].iter().any(|key| {
                partition
                    .get(*key)
                    .is_some_and(serde_json::Value::is_string)
            }) {
                return Err(ConnectError::config(
                    r#"a partition is {"protocol":"1","table":"SCHEMA.TABLE"} or {"query":"query"}"#,
                ));
            }
            Position::from_offset(offset)?;
        }
        Ok(true)
    }
}

struct Task {
    batches: mpsc::Receiver<Result<SourceBatch>>,
    reader: JoinHandle<()>,
}

#[async_trait]
impl SourceTask for Task {
    async fn poll(&mut self) -> Result<SourceBatch> {
        match tokio::time::timeout(Duration::from_millis(250), self.batches.recv()).await {
            Ok(batch) => batch.unwrap_or_else(|| {
                Err(ConnectError::failed("the table reader exited unexpectedly"))
            }),
            Err(_) => Ok(SourceBatch::default()),
        }
    }
}

impl Drop for Task {
    fn drop(&mut self) {
        self.reader.abort();
    }
}
