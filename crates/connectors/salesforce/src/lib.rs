//! The Salesforce source of ottla's Kafka Connect.
//! Source: the REST API Developer Guide, and the SOQL Reference.
//!
//! A `reader` uses a `session` to query the rows of an `object` after a `position`.
//!
//! This crate has no API: any release may change it, and the crate `ottla` does not re-export it.

mod keys;
mod object;
mod position;
mod reader;
mod session;

use std::time::Duration;

use async_trait::async_trait;
use ottla_connect_api::{
    Config, ConfigProblem, ConnectError, Connector, Context, JsonMap, Offsets, Plugin, Result,
};
use ottla_connect_api::{SourceBatch, SourceConnector, SourceTask};
use ottla_connector_kit::keys::config_error;
use tokio::sync::mpsc;
use tokio::task::JoinSet;

use crate::position::Position;
use crate::reader::Reader;
use crate::session::Session;

const MAX_POLL: Duration = Duration::from_millis(400);

pub fn plugins() -> Vec<Plugin> {
    vec![Plugin::source(
        "io.confluent.connect.salesforce.SalesforceBulkApiSourceConnector",
        keys::config_def,
        || Box::new(SalesforceSource),
    )]
}

struct SalesforceSource;

#[async_trait]
impl Connector for SalesforceSource {
    fn problems(&self, config: &Config) -> Vec<ConfigProblem> {
        Session::new(config)
            .err()
            .into_iter()
            .chain(keys::topic(config).err())
            .collect()
    }
}

#[async_trait]
impl SourceConnector for SalesforceSource {
    async fn start_task(
        &self,
        config: &Config,
        context: Context,
        offsets: Offsets,
    ) -> Result<Box<dyn SourceTask>> {
        let reader = Reader::start(
            config,
            Session::new(config).map_err(config_error)?,
            context,
            &offsets,
        )
        .await?;
        let (sender, batches) = mpsc::channel(1);
        let mut running = JoinSet::new();
        running.spawn(reader.run(sender));
        Ok(Box::new(SalesforceTask { batches, running }))
    }

    fn supports_exactly_once(&self, _config: &Config) -> bool {
        true
    }

    async fn alter_offsets(
        &self,
        config: &Config,
        offsets: &[(JsonMap, Option<JsonMap>)],
    ) -> Result<bool> {
        let own = position::partition(config.string("salesforce.object"));
        for (partition, offset) in offsets {
            let Some(offset) = offset else { continue };
            if *partition != own {
                return Err(ConnectError::config(format!(
                    "The connector's only partition is {}",
                    serde_json::Value::Object(own)
                )));
            }
            Position::from_offset(offset)?;
        }
        Ok(true)
    }
}

/// Runs the reader in the background, because a query may take minutes.
struct SalesforceTask {
    batches: mpsc::Receiver<Result<SourceBatch>>,
    running: JoinSet<()>,
}

#[async_trait]
impl SourceTask for SalesforceTask {
    async fn poll(&mut self) -> Result<SourceBatch> {
        match tokio::time::timeout(MAX_POLL, self.batches.recv()).await {
            Ok(batch) => batch.unwrap_or_else(|| {
                Err(ConnectError::failed(
                    "The Salesforce reader exited unexpectedly",
                ))
            }),
            Err(_) => Ok(SourceBatch::default()),
        }
    }

    async fn stop(&mut self) {
        self.running.abort_all();
    }
}
