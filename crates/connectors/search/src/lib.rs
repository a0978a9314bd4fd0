//! The Elasticsearch and OpenSearch sink of ottla's Kafka Connect.
//!
//! A `task` turns each record into an `operation`, prepares the `index`, serializes the `document`,
//! and sends `bulk` requests to the `cluster`.
//!
//! Invariant: a task has one request in flight, so the writes to a document keep their order.
//!
//! This crate has no API: any release may change it, and the crate `ottla` does not re-export it.

mod bulk;
mod cluster;
mod data_stream;
mod document;
mod forms;
mod index;
mod keys;
mod mapping;
mod operation;
mod settings;
mod task;
mod upserts;

use async_trait::async_trait;
use ottla_connect_api::{
    Config, ConfigProblem, Connector, Context, Plugin, Properties, Result, SinkConnector, SinkTask,
};
use ottla_connector_kit::keys::config_error;

use crate::cluster::Cluster;
use crate::settings::{Flavor, Settings};
use crate::task::SearchTask;

pub fn plugins() -> Vec<Plugin> {
    let confluent = Flavor::Confluent;
    let aiven = Flavor::Aiven;
    vec![
        Plugin::sink(
            "io.confluent.connect.elasticsearch.ElasticsearchSinkConnector",
            keys::confluent,
            move || Box::new(SearchSink(confluent)),
        ),
        Plugin::sink(
            "io.aiven.kafka.connect.opensearch.OpenSearchSinkConnector",
            keys::aiven,
            move || Box::new(SearchSink(aiven)),
        )
        .with_aliases(&["io.aiven.kafka.connect.opensearch.OpensearchSinkConnector"]),
    ]
}

struct SearchSink(Flavor);

#[async_trait]
impl Connector for SearchSink {
    fn problems(&self, config: &Config) -> Vec<ConfigProblem> {
        let cluster = Cluster::new(config, self.0, Context::new("", None, |_| {}));
        let dlq_problem = |settings: Settings| {
            let keys = [
                (settings.on_malformed, "behavior.on.malformed.documents"),
                (settings.on_invalid, "drop.invalid.message"),
            ];
            keys.into_iter()
                .find_map(|(on_bad, key)| on_bad.check_dlq_bypass(config, key))
        };
        cluster
            .err()
            .into_iter()
            .chain(Settings::new(config, self.0).map_or_else(Some, dlq_problem))
            .collect()
    }

    async fn task_configs(
        &mut self,
        _config: &Config,
        _context: &Context,
        max_tasks: usize,
    ) -> Result<Vec<Properties>> {
        Ok(vec![Properties::new(); max_tasks])
    }
}

#[async_trait]
impl SinkConnector for SearchSink {
    async fn start_task(&self, config: &Config, context: Context) -> Result<Box<dyn SinkTask>> {
        let settings = Settings::new(config, self.0).map_err(config_error)?;
        let mut cluster = Cluster::new(config, self.0, context).map_err(config_error)?;
        cluster.check_login().await?;
        Ok(Box::new(SearchTask::new(settings, cluster)))
    }
}
