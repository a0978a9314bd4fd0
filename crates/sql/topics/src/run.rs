//! The context of a running query: the cluster, the registry, its thread and its settings.

use std::collections::BTreeMap;
use std::sync::Arc;

use ottla_sql::{AdHocSettings, Engine, Properties};
use ottla_sql_formats::SchemaRegistry;
use ottla_sql_language::{Name, Row};
use tokio::sync::Mutex;

use crate::cluster::{Cluster, OffsetRanges};
use crate::reading::{Converter, MergeReader};
use crate::worker::Worker;

/// The clients shared by all of one user's queries.
pub(crate) struct SessionClients {
    pub(crate) cluster: Cluster,
    pub(crate) registry: Option<Arc<dyn SchemaRegistry>>,
    pub(crate) max_bytes: usize,
    /// Serializes queries. A query's thread holds it, and may briefly outlive its future.
    pub(crate) query_lock: Arc<Mutex<()>>,
}

impl SessionClients {
    pub(crate) async fn names(&self) -> anyhow::Result<Vec<String>> {
        let mut names = self.cluster.consumer.list_topics().await?;
        names.sort();
        Ok(names)
    }
}

/// The rows that replace the topics of these tables: the declared columns, and then ROWTIME.
pub(crate) type ServerRows = BTreeMap<Name, Arc<[Row]>>;

#[derive(Clone, Default)]
pub struct Request {
    /// A query or its EXPLAIN. In ksqlDB's dialect, error spans refer to the text with quoted
    /// topics.
    pub text: String,
    /// The session properties from `SET`.
    pub properties: Properties,
    pub row_limit: Option<u64>,
    /// Whether names are spelled as in the records, instead of in upper case.
    pub keeps_case: bool,
    /// Whether `EMIT CHANGES` skips the records that a stream already has.
    pub starts_at_end: bool,
}

pub(crate) struct QueryContext<'a> {
    pub(crate) shared: &'a SessionClients,
    pub(crate) worker: &'a Worker,
    pub(crate) engine: &'a Engine,
    pub(crate) convert: Option<&'a Converter>,
    pub(crate) server_rows: &'a ServerRows,
    pub(crate) properties: &'a Properties,
    pub(crate) request: &'a Request,
    pub(crate) settings: AdHocSettings,
    pub(crate) row_limit: Option<u64>,
}

impl<'a> QueryContext<'a> {
    pub(crate) fn cluster(&self) -> &'a Cluster {
        &self.shared.cluster
    }

    pub(crate) fn registry(&self) -> Option<&'a dyn SchemaRegistry> {
        self.shared.registry.as_deref()
    }

    pub(crate) fn max_bytes(&self) -> usize {
        self.shared.max_bytes
    }

    /// Starts a scan, abandoning the previous one.
    pub(crate) fn read(
        &self,
        spans: &OffsetRanges,
        keeps_headers: bool,
    ) -> anyhow::Result<MergeReader<'a>> {
        MergeReader::new(
            self.cluster(),
            self.worker,
            self.convert,
            spans,
            keeps_headers,
        )
    }
}
