//! The server state that all requests share.

use std::sync::Arc;
use std::sync::atomic::AtomicU64;

use ottla_client_core::Producer;
use ottla_security::http::HttpClient;
use ottla_service::caller::Caller;
use ottla_service::shares::FairQuota;
use ottla_sql::Engine;
use ottla_sql_formats::SchemaRegistry;
use parking_lot::RwLock;
use tokio::sync::watch;

use crate::api_error::{ApiError, BAD_STATEMENT, Result};
use crate::commands::CommandTopic;
use crate::config::Config;
use crate::connectors::Connectors;
use crate::guarantee::GuaranteeSelector;
use crate::kafka::Kafka;
use crate::ledger::Ledger;
use crate::persistent::{QuerySupervisor, declared_topics};
use crate::plans::Plans;
use crate::processing_log;
use crate::registries::Registries;
use crate::transients::Transients;

pub(crate) struct CatalogView {
    pub(crate) engine: Engine,
    pub(crate) plans: Plans,
}

impl CatalogView {
    pub(crate) fn new(engine: Engine) -> Arc<CatalogView> {
        Arc::new(CatalogView {
            engine,
            plans: Plans::default(),
        })
    }
}

#[derive(Default)]
pub(crate) struct ServerCounters {
    pub(crate) pull_queries: AtomicU64,
    pub(crate) forwarded: AtomicU64,
    pub(crate) inserted_rows: AtomicU64,
    pub(crate) refusals: AtomicU64,
    pub(crate) processing_log: Arc<processing_log::Counts>,
}

pub(crate) struct Node {
    pub(crate) config: Arc<Config>,
    pub(crate) kafka: Kafka,
    /// The producer for rows that clients insert.
    pub(crate) producer: Producer,
    pub(crate) registries: Registries,
    pub(crate) connectors: Connectors,
    pub(crate) commands: CommandTopic,
    pub(crate) persistent: Arc<QuerySupervisor>,
    pub(crate) guarantees: GuaranteeSelector,
    pub(crate) transients: Transients,
    pub(crate) view: RwLock<Arc<CatalogView>>,
    /// The client for other SQL servers, which use the same URL scheme as this one.
    pub(crate) peers: HttpClient,
    pub(crate) scheme: &'static str,
    /// This server's advertised `HOST:PORT`.
    pub(crate) address: String,
    /// Slots for pull queries that wait for another server, the disk or their client.
    pub(crate) slow_pulls: Arc<FairQuota>,
    pub(crate) counts: ServerCounters,
    pub(crate) stopping: watch::Sender<bool>,
}

impl Node {
    pub(crate) fn view(&self) -> Arc<CatalogView> {
        Arc::clone(&self.view.read())
    }

    pub(crate) fn registry_of(&self, caller: &Caller) -> Result<Option<Arc<dyn SchemaRegistry>>> {
        Ok(self
            .registries
            .of(caller)?
            .map(|registry| registry as Arc<dyn SchemaRegistry>))
    }

    /// Returns an engine that uses the caller's registry client.
    pub(crate) fn engine_of(&self, caller: &Caller, engine: &Engine) -> Result<Engine> {
        Ok(engine.with_registry(self.registry_of(caller)?))
    }

    /// Returns a snapshot, first catching up with the command topic if `source` is unknown.
    pub(crate) async fn view_with_source(&self, source: &str) -> Arc<CatalogView> {
        if self.view().engine.source(source).is_none() {
            let _ = self.commands.catch_up().await;
        }
        self.view()
    }

    /// Reconciles the catalog view and the running queries with the ledger.
    pub(crate) fn follow(&self, ledger: &Ledger) {
        *self.view.write() = CatalogView::new(ledger.engine.clone());
        self.persistent
            .reconcile(ledger.desired_queries(), &declared_topics(&ledger.engine));
        for transient in self.transients.all() {
            let mut sources = transient.query.iter().flat_map(|query| &query.sources);
            if let Some(gone) = sources.find(|source| ledger.engine.source(&source.name).is_none())
            {
                transient.end(Err(ApiError::new(
                    BAD_STATEMENT,
                    format!("{} was dropped.", gone.name),
                )));
            }
        }
    }
}
