//! MirrorMaker's metrics and health probes, served on its internal port or on `metrics.listener`.
//!
//! Each flow's worker metrics carry a `flow` label. A stopped flow fails only `/ready`, because
//! restarting the process would not fix it and would interrupt the other flows.

use std::collections::BTreeMap;
use std::sync::Arc;

use anyhow::Context;
use ottla_connect_core::storage::{Job, State};
use ottla_service::endpoint::{MonitoredServer, Pending};
use ottla_service::exposition::{Exposition, Format, Labels};
use ottla_service::http_server::{self, Sockets};
use ottla_service::metrics_port::{self, MetricsSecurity};
use ottla_wire::common::address::{BracketMode, split_host_port};
use tracing::info;

use super::metrics::Samples;
use crate::herder::{Health, Herder};

/// Each flow's herder, keyed by (source, target).
pub(crate) type Herders = BTreeMap<(String, String), Arc<Herder>>;

/// Returns why a flow is unhealthy here. Omits task errors, as probes are unauthenticated.
fn unhealthy_reason(herder: &Herder) -> Option<String> {
    if let Health::Starting(reason) | Health::Unhealthy(reason) = herder.health() {
        return Some(reason);
    }
    for info in herder.known_statuses() {
        let tasks = info
            .tasks
            .iter()
            .map(|(number, status)| (Job::task(&info.name, *number), status));
        let mut jobs = std::iter::once((Job::connector(&info.name), &info.connector)).chain(tasks);
        if let Some((job, _)) = jobs.find(|(_, status)| {
            status.state == State::Failed && status.worker_id == herder.worker_id()
        }) {
            return Some(format!("{job} has failed; the log has the cause"));
        }
    }
    herder.gauges().into_iter().find_map(|(connector, gauges)| {
        Some(format!("{connector} has stalled: {}", gauges.stall()?))
    })
}

pub(super) fn not_ready_reason(herders: &Herders) -> Option<String> {
    herders.iter().find_map(|((source, target), herder)| {
        Some(format!("{source}->{target}: {}", unhealthy_reason(herder)?))
    })
}

pub(super) fn render_metrics(herders: &Herders, format: Format) -> String {
    let mut samples = Samples::default();
    let mut states = Vec::new();
    let mut out = Exposition::new(format);
    for ((source, target), herder) in herders {
        let flow = format!("{source}->{target}");
        samples.add(herder, herder.worker_id(), &[("flow", &flow)]);
        states.push((
            Labels::one("flow", &flow),
            f64::from(unhealthy_reason(herder).is_none()),
        ));
    }
    samples.write(&mut out);
    out.gauge(
        "kafka_connect_mirror_flow_healthy",
        "1 if nothing of the flow has failed or stalled in this process.",
        states,
    );
    out.into_text()
}

/// The `metrics.listener` port, bound but not yet serving.
pub(crate) struct MetricsPort {
    host: String,
    sockets: Sockets,
}

impl MetricsPort {
    pub(crate) async fn bind(address: &str) -> anyhow::Result<MetricsPort> {
        let plain = address.trim().trim_start_matches("http://");
        let parts =
            split_host_port(plain, BracketMode::Paired).filter(|(host, _)| !host.contains('/'));
        let parts =
            parts.and_then(|(host, port)| Some((host.to_owned(), port.parse::<u16>().ok()?)));
        let (host, port) = parts.with_context(|| {
            format!("metrics.listener has {address:?}; expected HOST:PORT, such as localhost:9404")
        })?;
        let sockets = http_server::bind(&host, port, address)
            .await
            .context("metrics.listener")?;
        info!(
            "serving metrics at http://{}/metrics",
            sockets.local_addr()?
        );
        Ok(MetricsPort { host, sockets })
    }

    /// Serves requests until the future is dropped.
    pub(crate) fn serve(self, herders: Arc<Herders>) -> Pending<'static, ()> {
        metrics_port::serve(
            Arc::new(FlowProbes(herders)),
            MetricsSecurity {
                host: Some(self.host),
                ..MetricsSecurity::default()
            },
            self.sockets,
        )
    }
}

struct FlowProbes(Arc<Herders>);

impl MonitoredServer for FlowProbes {
    fn metrics(&self, format: Format) -> Pending<'_, String> {
        Box::pin(std::future::ready(render_metrics(&self.0, format)))
    }

    fn unhealthy(&self) -> Option<&'static str> {
        None
    }

    fn not_serving(&self) -> Option<&'static str> {
        self.0
            .values()
            .any(|herder| matches!(herder.health(), Health::Starting(_)))
            .then_some("the worker is starting")
    }

    fn unready(&self) -> Option<String> {
        not_ready_reason(&self.0)
    }
}
