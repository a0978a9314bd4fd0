//! The status of the `ottla serve --with` services, for `ottla health` and the metrics. Under
//! `--nodes`, the parent process runs them and sends their status to each node's standard input.

use std::sync::LazyLock;

use ottla_service::exposition::{Exposition, Labels};
use ottla_wire::protocol::service_report;
use ottla_wire::protocol::service_report::{QueryFinding, ServiceReport, State};
use tokio::sync::watch;

/// The environment variable that tells a node to read service states from standard input.
pub(crate) const READ_STDIN_ENV: &str = "OTTLA_SERVICES_ON_STDIN";
/// The setting that lists the parent's services. A node that is restarted by hand still has it.
pub(crate) const EXPECTED_KEY: &str = "ottla.parent.services";

static SERVICES: LazyLock<watch::Sender<Vec<ServiceReport>>> =
    LazyLock::new(watch::Sender::default);

pub(crate) fn subscribe() -> watch::Receiver<Vec<ServiceReport>> {
    SERVICES.subscribe()
}

pub(crate) fn all() -> Vec<ServiceReport> {
    SERVICES.borrow().clone()
}

fn update(name: &str, change: impl FnOnce(&mut ServiceReport)) {
    SERVICES.send_modify(|services| {
        let known = services.iter().position(|service| service.name == name);
        let index = known.unwrap_or(services.len());
        if known.is_none() {
            services.push(ServiceReport {
                name: name.to_owned(),
                state: State::Restarting,
                ends: 0,
                last_end: None,
                failed: Vec::new(),
                queries: Vec::new(),
            });
        }
        change(&mut services[index]);
    });
}

/// Records what a service has found about its connectors and queries.
pub(crate) fn set_findings(name: &str, failed: &[String], queries: &[QueryFinding]) {
    SERVICES.send_if_modified(|services| {
        let changed = services
            .iter_mut()
            .find(|service| service.name == name)
            .filter(|service| service.failed != failed || service.queries != queries);
        let Some(service) = changed else {
            return false;
        };
        service.failed = failed.to_vec();
        service.queries = queries.to_vec();
        true
    });
}

pub(crate) fn set_state(name: &str, state: State) {
    update(name, |service| service.state = state);
}

pub(crate) fn notify_subscribers() {
    SERVICES.send_modify(|_| {});
}

/// Records that a process has ended. A service that has never run has not stopped, so its failed
/// starts are not counted, and leave no warning once it runs.
pub(crate) fn record_exit(name: &str, now_ms: i64, cause: String, has_run: bool) {
    update(name, |service| {
        service.state = State::Restarting;
        service.last_end = Some((now_ms, cause));
        if has_run {
            service.ends += 1;
        }
    });
}

pub(crate) fn parse_state_line(line: &[u8]) {
    if let Some(services) = service_report::from_json(line) {
        SERVICES.send_replace(services);
    }
}

pub(crate) fn metrics(out: &mut Exposition) {
    // A node may recover its logs for a long time, which must not raise an alert for its services.
    let mut services = all();
    services.retain(|service| service.state != State::Starting);
    if services.is_empty() {
        return;
    }

    let each = |value: fn(&ServiceReport) -> f64| {
        services
            .iter()
            .map(move |service| (Labels::one("service", &service.name), value(service)))
    };
    out.gauge(
        "ottla_service_up",
        "1 if the process of a service is ready and answers.",
        each(|service| f64::from(service.state == State::Running)),
    );
    out.counter(
        "ottla_service_restarts",
        "How often the process of a service has ended.",
        each(|service| service.ends as f64),
    );
}
