//! The node's metrics and health probes on `metrics.listener`, available from early startup.
//! [`ottla_service::metrics_port`] is the HTTP server.

use std::sync::{Arc, OnceLock};

use ottla_control_plane::config::{
    BrokerConfig, METRICS_LISTENER, MetricsConfig, SecurityProtocol,
};
use ottla_data_plane::context::{Broker, Node};
use ottla_log::workers::with_stall_protection;
use ottla_security::tls::ServerTls;
use ottla_server_common::tasks::boxed;
use ottla_service::endpoint::{self, Pending};
use ottla_service::exposition::Format;
use ottla_service::metrics_port::{self, MetricsSecurity};
use tokio::net::TcpListener;
use tokio::runtime::Handle;
use tokio::sync::oneshot;
use tokio::task::JoinSet;
use tracing::warn;

use super::readiness;
use super::scrape::{self, ScrapeTarget};
use crate::can_stop;

/// The parts of a node that the endpoint reports on. Each is set once it has started.
pub(crate) struct MetricsSources {
    pub(crate) node: OnceLock<Arc<Node>>,
    pub(crate) broker: OnceLock<Arc<Broker>>,
    config: MetricsConfig,
    guard: MetricsSecurity,
    /// The runtime of the node's requests. The endpoint itself runs on the cluster runtime.
    requests: Handle,
}

impl MetricsSources {
    /// Creates an empty set of sources, and loads the endpoint's TLS keys if configured.
    pub(crate) fn new(config: &BrokerConfig) -> Result<Arc<MetricsSources>, String> {
        // The setting is `HOST:PORT`, optionally after a scheme.
        let host = config
            .settings()
            .text(METRICS_LISTENER)
            .and_then(|url| Some(url.rsplit('/').next()?.rsplit_once(':')?.0.to_owned()));
        let config = MetricsConfig::of(config)?;
        let tls = config
            .tls
            .as_ref()
            .map(|settings| ServerTls::new(settings, SecurityProtocol::Ssl))
            .transpose();
        let tls = tls.map_err(|error| format!("{METRICS_LISTENER}: {error}"))?;
        for warning in tls.iter().flat_map(ServerTls::warnings) {
            warn!("{METRICS_LISTENER}: {warning}");
        }

        if tls.is_none() && config.login.is_some() {
            warn!(
                "the password for /metrics travels unencrypted; set \
                 {METRICS_LISTENER}=https://HOST:PORT"
            );
        }

        let guard = MetricsSecurity {
            tls: tls.map(Arc::new),
            login: config.login.clone(),
            host,
        };
        Ok(Arc::new(MetricsSources {
            node: OnceLock::new(),
            broker: OnceLock::new(),
            config,
            guard,
            requests: Handle::current(),
        }))
    }

    /// Serves HTTP on `listeners` until the returned tasks are dropped.
    pub(crate) fn serve(self: &Arc<Self>, listeners: Vec<TcpListener>) -> JoinSet<()> {
        let mut tasks = JoinSet::new();
        if !listeners.is_empty() {
            tasks.spawn(boxed(metrics_port::serve(
                Arc::<MetricsSources>::clone(self),
                self.guard.clone(),
                listeners,
            )));
        }
        tasks
    }
}

impl endpoint::MonitoredServer for MetricsSources {
    fn metrics(&self, format: Format) -> Pending<'_, String> {
        // Read `broker` first: it is set last, so if it is present then `node` is too.
        let subject = ScrapeTarget {
            broker: self.broker.get().cloned(),
            node: self.node.get().cloned(),
            tls: self.guard.tls.clone(),
            per_partition: self.config.per_partition,
            max_group_series: self.config.max_group_series,
        };
        // Dropping the returned future drops the sender, which ends the scrape.
        let (is_wanted, abandoned) = oneshot::channel::<()>();

        // A scrape is long and locks partitions, so it gets a thread of its own.
        let scraping = self.requests.spawn_blocking(move || {
            Handle::current().block_on(with_stall_protection(async {
                tokio::select! {
                    biased;
                    _ = abandoned => String::new(),
                    text = scrape::scrape(subject, format) => text,
                }
            }))
        });

        Box::pin(async move {
            let _is_wanted = is_wanted;
            scraping
                .await
                .unwrap_or_else(|failure| std::panic::resume_unwind(Box::new(failure)))
        })
    }

    fn unhealthy(&self) -> Option<&'static str> {
        if let Some(broker) = self.broker.get() {
            let dirs = broker.replicas.log_dirs().directories();
            if dirs.iter().all(|dir| !dir.online) {
                return Some("every log directory has failed");
            }
        }

        let node = self.node.get()?;
        let session_ms = u128::try_from(node.config().broker_session_timeout_ms).unwrap_or(0);
        if node.runtimes.stuck_for().as_millis() > session_ms {
            return Some("the request threads are stuck");
        }
        node.controller
            .has_failed()
            .then_some("the controller has failed")
    }

    fn not_serving(&self) -> Option<&'static str> {
        let Some(node) = self.node.get() else {
            return Some("starting: loading the logs");
        };
        if node.is_stopping() {
            return Some("shutting down");
        }
        if !node.config().is_broker() {
            let leader = node.controller.leader().borrow().id;
            return (leader < 0).then_some("no active controller is known");
        }

        if self.broker.get().is_none() {
            return Some("starting: waiting for the active controller");
        }

        match node.image().cluster.broker(node.node_id()) {
            Some(own) if own.is_active() => None,
            Some(own) if own.in_controlled_shutdown => {
                Some("shutting down: handing the partitions over")
            }
            _ => Some("fenced: not registered with the controller"),
        }
    }

    fn unready(&self) -> Option<String> {
        readiness::unready_reason(self.node.get()?)
    }

    fn wait_until_can_stop(&self) -> Option<Pending<'_, Option<&'static str>>> {
        can_stop::wait(self.node.get(), self.broker.get().is_some(), &self.requests)
    }
}
