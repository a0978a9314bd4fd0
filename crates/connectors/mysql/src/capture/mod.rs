//! Change capture for MySQL and MariaDB, in Debezium's format.
//!
//! The `task` takes a `snapshot` or resumes from its `offset`, then `stream` tails the binlog. The
//! binlog has no column names by default, so `ddl` parses each statement into the `catalog`, and
//! `history` persists it. `unseen`, `cascades` and `watch` record changes that the binlog omits in
//! the ledger.
//!
//! Invariant: every change yields a record, a ledger entry or an error.

mod binlog;
mod cascades;
mod catalog;
mod charset;
mod charset_exceptions;
mod config;
mod ddl;
mod defaults;
mod definition;
mod dump;
mod fuzz;
mod gtid;
mod history;
mod incremental;
mod layout;
mod lists;
mod loss;
mod offset;
mod output;
mod resume;
mod rewrites;
mod schema_changes;
mod schemas;
mod server;
mod snapshot;
mod store;
mod stream;
mod task;
mod transactions;
mod unseen;
mod values;
mod watch;

use ottla_connect_api::{
    Config, ConfigProblem, ConnectError, Connector, Context, JsonMap, Offsets, Plugin, Result,
    SourceConnector, SourceTask, async_trait,
};
use ottla_connector_capture::incremental::Snapshots;

use self::config::{FILE_HISTORY, Settings, config_def};
pub use self::fuzz::fuzz;
use self::offset::Offset;
use self::output::partition;
use self::server::Server;
use self::task::Task;

pub(crate) fn plugins() -> Vec<Plugin> {
    vec![
        Plugin::source(
            "io.debezium.connector.mysql.MySqlConnector",
            config_def,
            || Box::new(CdcConnector("mysql")),
        ),
        Plugin::source(
            "io.debezium.connector.mariadb.MariaDbConnector",
            config_def,
            || Box::new(CdcConnector("mariadb")),
        ),
    ]
}

/// Holds the connector name shown in events.
struct CdcConnector(&'static str);

impl CdcConnector {
    async fn check_server(&self, config: &Config) -> Result<()> {
        let settings = Settings::new(config, Context::new("", None, |_| {}), self.0)?;
        let mut server = Server::connect(&settings).await?;
        server.timeout = settings.options.connect_timeout;
        let facts = server.facts().await?;
        facts.check(&settings)?;
        server.end(&facts).await?;
        server.close().await;
        Ok(())
    }
}

#[async_trait]
impl Connector for CdcConnector {
    fn problems(&self, config: &Config) -> Vec<ConfigProblem> {
        const FILE: &str = "schema.history.internal.file.filename";
        let mut problems = ottla_connector_capture::problems(config);
        problems.extend(store::client_problems(config));
        problems.extend(ottla_connector_capture::Reselectors::problems_without_lookups(config));
        if (config.string("schema.history.internal") == FILE_HISTORY)
            != config.optional(FILE).is_some()
        {
            problems.push(ConfigProblem::new(
                FILE,
                format!("Set both {FILE} and schema.history.internal={FILE_HISTORY}, or neither."),
            ));
        }
        problems
    }

    async fn validate(&self, config: &Config) -> Vec<ConfigProblem> {
        let mut problems = self.problems(config);
        if problems.is_empty() {
            problems.extend(
                self.check_server(config)
                    .await
                    .err()
                    .map(|error| ConfigProblem::new("database.hostname", error.to_string())),
            );
        }
        problems
    }
}

#[async_trait]
impl SourceConnector for CdcConnector {
    async fn start_task(
        &self,
        config: &Config,
        context: Context,
        offsets: Offsets,
    ) -> Result<Box<dyn SourceTask>> {
        let offset = offsets
            .get(&partition(config.string("topic.prefix")))
            .map(parse_offset)
            .transpose()?;
        let snapshots = Snapshots::open(config, &context, &offsets)?;
        let task = Task::start(
            Settings::new(config, context, self.0)?,
            offset,
            snapshots.clone(),
        )?;
        Ok(snapshots.wrap_task(task))
    }

    fn reads_tables_again(&self) -> bool {
        true
    }

    /// False for lock-free MySQL snapshots (possible duplicates) and `always` (repeats every row).
    fn supports_exactly_once(&self, config: &Config) -> bool {
        let has_no_rows = matches!(config.string("snapshot.mode"), "no_data" | "schema_only");
        let is_exact =
            self.0 == "mariadb" || has_no_rows || config.string("snapshot.locking.mode") != "none";
        is_exact && config.string("snapshot.mode") != "always"
    }

    async fn alter_offsets(
        &self,
        config: &Config,
        offsets: &[(JsonMap, Option<JsonMap>)],
    ) -> Result<bool> {
        let own = partition(config.string("topic.prefix"));
        for (given, offset) in offsets {
            if offset.as_ref().map_or(Ok(false), |offset| {
                Snapshots::check_offset(config, given, offset)
            })? {
                continue;
            }
            if offset.as_ref().map(parse_offset).transpose()?.is_some() && *given != own {
                return Err(ConnectError::config(format!(
                    "the connector's partition is {}",
                    serde_json::Value::Object(own)
                )));
            }
        }
        Ok(true)
    }
}

fn parse_offset(map: &JsonMap) -> Result<Offset> {
    Offset::parse(map).map_err(|reason| {
        ConnectError::config(format!("the offset is not a binlog position: {reason}"))
    })
}
