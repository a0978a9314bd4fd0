//! The metrics of a worker. Their names are those that the usual rules of Prometheus's JMX exporter
//! give to Java's.
//!
//! Invariant: a worker reports only the connectors and tasks that it runs, so sums over all are right.

use ottla_service::exposition::{Exposition, Format, Labels};

use crate::herder::{Health, Herder};

pub(super) async fn text(herder: &Herder, worker_id: &str, format: Format) -> String {
    let is_healthy = herder.health() == Health::Healthy;
    let (mut connectors, mut tasks) = (Vec::new(), Vec::new());
    // A herder that is starting would make the scrape wait.
    let names = if is_healthy { herder.connectors().await.unwrap_or_default() } else { Vec::new() };
    for name in &names {
        let Ok(info) = herder.connector_status(name).await else { continue };
        if info.connector.worker_id == worker_id {
            let state = info.connector.state.name().to_ascii_lowercase();
            connectors.push((Labels::new([("connector", name.as_str()), ("status", &state)]), 1.0));
        }
        for (task, status) in info.tasks.iter().filter(|(_, status)| status.worker_id == worker_id) {
            let (task, state) = (task.to_string(), status.state.name().to_ascii_lowercase());
            tasks.push((Labels::new([("connector", name.as_str()), ("task", &task), ("status", &state)]), 1.0));
        }
    }
    let mut out = Exposition::new(format);
    out.value("kafka_connect_worker_healthy", "1 if the worker has started and can handle requests.", f64::from(is_healthy));
    out.value("kafka_connect_worker_connector_count", "The connectors on this worker.", connectors.len() as f64);
    out.value("kafka_connect_worker_task_count", "The tasks on this worker.", tasks.len() as f64);
    out.gauge("kafka_connect_connector_status", "1 for the state of each connector on this worker.", connectors);
    out.gauge("kafka_connect_connector_task_status", "1 for the state of each task on this worker.", tasks);
    out.into_text()
}
