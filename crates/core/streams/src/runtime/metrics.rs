//! An application's HTTP endpoint for metrics and health probes.

use std::sync::Arc;

use ottla_service::endpoint::{MonitoredServer, Pending};
use ottla_service::exposition::{Exposition, Format, Labels};
use ottla_service::http_server::{self, BindError, Sockets};
use ottla_service::metrics_port::{self, MetricsSecurity};
use ottla_wire::common::address::{BracketMode, split_host_port};

use super::application::Application;
use super::pool::Pool;
use super::status::{StreamsState, TaskRole, TaskStatus};
use crate::error::StreamsError;
use crate::settings::dropped_by_reason;

/// The states that can be reported while the metrics endpoint is up.
const STATES: [(&str, StreamsState); 4] = [
    ("rebalancing", StreamsState::Rebalancing),
    ("restoring", StreamsState::Restoring),
    ("running", StreamsState::Running),
    ("stalled", StreamsState::Stalled),
];
const ROLES: [(&str, TaskRole); 4] = [
    ("active", TaskRole::Active),
    ("restoring", TaskRole::Restoring),
    ("standby", TaskRole::Standby),
    ("global", TaskRole::Global),
];

pub(super) struct MetricsPort {
    host: String,
    sockets: Sockets,
}

impl MetricsPort {
    /// Binds the metrics port on the pool's I/O runtime.
    pub(super) async fn bind(pool: &Pool, address: String) -> Result<MetricsPort, StreamsError> {
        let parts = split_host_port(address.trim(), BracketMode::Paired)
            .filter(|(host, _)| !host.is_empty());
        let Some((host, port)) =
            parts.and_then(|(host, port)| Some((host.to_owned(), port.parse::<u16>().ok()?)))
        else {
            return Err(StreamsError::Config(format!(
                "metrics_listener must be HOST:PORT, not {address:?}"
            )));
        };

        let (name, url) = (host.clone(), address.clone());
        let binding = async move { http_server::bind(&name, port, &url).await };
        let problem = match pool.io().spawn(binding).await {
            Ok(Ok(sockets)) => return Ok(MetricsPort { host, sockets }),
            Ok(Err(BindError::Other(_, cause))) => cause.to_string(),
            Ok(Err(in_use)) => in_use.to_string(),
            Err(stopped) => stopped.to_string(),
        };
        Err(StreamsError::Config(format!(
            "cannot serve metrics at {address:?}: {problem}; choose another address"
        )))
    }

    pub(super) async fn serve(self, app: Arc<Application>) {
        if let Ok(address) = self.sockets.local_addr() {
            tracing::info!(
                application = app.id,
                "serving metrics at http://{address}/metrics"
            );
        }
        metrics_port::serve(
            app,
            MetricsSecurity {
                host: Some(self.host),
                ..MetricsSecurity::default()
            },
            self.sockets,
        )
        .await;
    }
}

fn exposition(app: &Application, format: Format) -> String {
    let state = app.current_state();
    let status = app.status();
    let tasks = status.tasks(false);
    let with_dropped = status.tasks(true);
    let counters = status.counters;
    let restarts = status.restarts;
    let committed_at_ms = status.committed_at_ms;
    drop(status);

    let app_label = || Labels::one("application", &app.id);
    let labels_with = |name, value| Labels::new([("application", app.id.as_str()), (name, value)]);
    let mut text = Exposition::new(format);
    let states =
        STATES.map(|(name, candidate)| (labels_with("state", name), f64::from(candidate == state)));
    text.gauge(
        "ottla_streams_state",
        "1 for the state that the application is in.",
        states,
    );

    let roles = ROLES.map(|(name, role)| {
        (
            labels_with("role", name),
            tasks.iter().filter(|task| task.role == role).count() as f64,
        )
    });
    text.gauge(
        "ottla_streams_tasks",
        "The tasks of this process by their role.",
        roles,
    );
    text.counter(
        "ottla_streams_records",
        "Records that were processed and committed.",
        [(app_label(), counters.processed as f64)],
    );

    let losses = dropped_by_reason(counters)
        .map(|(reason, count)| (labels_with("reason", reason), count as f64));
    text.counter(
        "ottla_streams_dropped_records",
        "Records that gave no result.",
        losses,
    );
    text.counter(
        "ottla_streams_restarts",
        "How often a thread has started over from its last commit.",
        [(app_label(), restarts as f64)],
    );

    let lag = |role| {
        with_dropped
            .iter()
            .filter(|task| task.role == role)
            .map(TaskStatus::lag)
            .sum::<i64>() as f64
    };

    let lags = ROLES.map(|(name, role)| (labels_with("role", name), lag(role)));
    text.gauge(
        "ottla_streams_lag",
        "Offsets that the tasks have yet to commit or restore.",
        lags,
    );

    let last_commit = committed_at_ms.map(|ms| (app_label(), ms as f64 / 1000.0));
    text.gauge(
        "ottla_streams_last_commit_timestamp_seconds",
        "When a thread has last committed.",
        last_commit,
    );
    text.into_text()
}

impl MonitoredServer for Application {
    fn metrics(&self, format: Format) -> Pending<'_, String> {
        Box::pin(async move { exposition(self, format) })
    }

    /// Stalls do not count as unhealthy: they are usually cluster issues that a restart cannot fix.
    fn unhealthy(&self) -> Option<&'static str> {
        self.ending
            .borrow()
            .error
            .is_some()
            .then_some("the application has failed")
    }

    fn not_serving(&self) -> Option<&'static str> {
        self.ending
            .borrow()
            .is_stopping
            .then_some("the application is stopping")
    }

    fn unready(&self) -> Option<String> {
        let stall = self.status().stall();
        stall.or_else(|| match *self.state.borrow() {
            StreamsState::Running => None,
            StreamsState::Restoring => Some("a task is being restored".to_owned()),
            _ => Some("a thread waits for its tasks".to_owned()),
        })
    }
}
