//! Change capture in Debezium's format: a snapshot of the tables, and then their changes from a
//! replication slot. `docs/connect/connectors/postgres.md` is the manual.
//!
//! `plan` decides where a `task` starts. `snapshot` and `stream` read rows, `tables` and `values`
//! convert them, and `survey` checks the catalog for changes that have no events.
//!
//! Invariant: the slot is never confirmed beyond an offset that the worker has stored, and a task
//! never starts beyond its offset unless the config allows that.
//!
//! Source: `io.debezium.connector.postgresql`, 3.6.1.

mod baseline;
mod catalog;
mod changes;
mod conditions;
mod config;
mod coverage;
mod defaults;
mod drift;
mod incremental;
mod kinds;
mod link;
mod losses;
mod narrowing;
mod outlet;
mod pgoutput;
mod plan;
mod position;
mod probes;
mod publication;
mod reader;
mod session;
mod slot;
mod snapshot;
mod socket;
mod stream;
mod survey;
mod tables;
mod task;
mod text;
mod unchanged;
mod unverified;
mod values;

use ottla_connect_api::{
    Config, ConfigProblem, ConnectError, Connector, Context, JsonMap, Offsets, Plugin, Result,
    SourceConnector, SourceTask, async_trait,
};
use ottla_connector_capture::incremental::Snapshots;

use self::config::Settings;
use self::position::Position;
use self::task::CaptureTask;
use crate::connection::has_code;

pub(crate) fn plugin() -> Plugin {
    Plugin::source(
        "io.debezium.connector.postgresql.PostgresConnector",
        config::config_def,
        || Box::new(PostgresConnector),
    )
}

/// The fuzz target for the PostgreSQL parsers.
pub fn fuzz(bytes: &[u8]) {
    let _ = (
        pgoutput::parse(bytes),
        reader::Reader::new(bytes).data_row(),
        reader::Reader::new(bytes).row_description(),
    );
    let text = String::from_utf8_lossy(bytes);
    let _ = (
        text::date(&text),
        text::time(&text),
        text::timestamp(&text),
        text::interval(&text),
    );
    let _ = (
        text::bits(&text),
        text::array(&text, ','),
        text::hstore(&text),
        defaults::evaluate(&text),
    );
}

struct PostgresConnector;

#[async_trait]
impl Connector for PostgresConnector {
    fn problems(&self, config: &Config) -> Vec<ConfigProblem> {
        ottla_connector_capture::problems(config)
    }

    async fn validate(&self, config: &Config) -> Vec<ConfigProblem> {
        let mut problems = self.problems(config);
        if problems.is_empty() {
            match async { plan::connect(&Settings::new(config)?).await }.await {
                Ok(session) => session.close().await,
                Err(error) => {
                    // SQLSTATE 28P01 is `invalid_password`.
                    let key = if has_code(&error, "28P01") {
                        "database.password"
                    } else {
                        "database.hostname"
                    };
                    problems.push(ConfigProblem::new(key, error.to_string()));
                }
            }
        }
        problems
    }
}

#[async_trait]
impl SourceConnector for PostgresConnector {
    async fn start_task(
        &self,
        config: &Config,
        context: Context,
        offsets: Offsets,
    ) -> Result<Box<dyn SourceTask>> {
        let snapshots = Snapshots::open(config, &context, &offsets)?;
        let task = CaptureTask::start(Settings::new(config)?, context, &offsets, snapshots.clone())
            .await?;
        Ok(snapshots.wrap_task(task))
    }

    fn reads_tables_again(&self) -> bool {
        true
    }

    /// Not with `snapshot.mode=always`, which re-reads all rows at every task start.
    fn supports_exactly_once(&self, config: &Config) -> bool {
        config.string("snapshot.mode") != "always"
    }

    async fn alter_offsets(
        &self,
        config: &Config,
        offsets: &[(JsonMap, Option<JsonMap>)],
    ) -> Result<bool> {
        let own = position::partition(config.string("topic.prefix"));
        for (partition, offset) in offsets
            .iter()
            .filter_map(|(partition, offset)| Some((partition, offset.as_ref()?)))
        {
            if *partition == baseline::partition(config.string("topic.prefix"))
                || Snapshots::check_offset(config, partition, offset)?
            {
                continue;
            }
            if *partition != own {
                return Err(ConnectError::config(format!(
                    "the partition must be {}, matching topic.prefix",
                    serde_json::Value::Object(own)
                )));
            }
            Position::from_offset(offset)?;
        }
        Ok(true)
    }
}
