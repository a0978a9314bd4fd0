//! The metrics of Java's workers and of their connectors.
//!
//! Invariant: only the leader reports them, so sums over all workers are right.

use ottla_service::exposition::{Exposition, Format, Labels};

use super::sanitize::{fix_stale_state, status_objects};
use crate::herder::Herder;
use crate::java::JavaWorkers;

/// Returns metric lines to prepend to the worker's own.
pub(in crate::rest) async fn metrics(
    herder: &Herder,
    java: &JavaWorkers,
    format: Format,
) -> String {
    if herder.remote_leader_url().is_some() {
        return String::new();
    }

    let mut answer = java
        .read("/connectors?expand=status")
        .await
        .ok()
        .filter(|(status, _)| status.is_success());
    let mut connectors = Vec::new();
    let mut tasks = Vec::new();

    for (name, expanded) in answer
        .as_mut()
        .and_then(|(_, all)| all.as_object_mut())
        .into_iter()
        .flatten()
    {
        for part in expanded
            .get_mut("status")
            .map(status_objects)
            .unwrap_or_default()
        {
            fix_stale_state(java, part);
            let state = part["state"]
                .as_str()
                .unwrap_or_default()
                .to_ascii_lowercase();

            // Only a task's status has an id.
            match part["id"].as_u64().map(|task| task.to_string()) {
                None => connectors.push((
                    Labels::new([("connector", name.as_str()), ("status", &state)]),
                    1.0,
                )),
                Some(task) => tasks.push((
                    Labels::new([
                        ("connector", name.as_str()),
                        ("task", &task),
                        ("status", &state),
                    ]),
                    1.0,
                )),
            }
        }
    }

    let mut out = Exposition::new(format);
    out.value(
        "kafka_connect_java_worker_up",
        "1 if Java's worker answers.",
        f64::from(answer.is_some()),
    );
    out.count(
        "kafka_connect_java_worker_failures",
        "The number of unexpected Java worker exits.",
        java.failures() as f64,
    );
    out.gauge(
        "kafka_connect_java_connector_status",
        "1 for the state of each connector that runs in Java.",
        connectors,
    );

    out.gauge(
        "kafka_connect_java_task_status",
        "1 for the state of each task that runs in Java.",
        tasks,
    );
    out.into_text().trim_end_matches("# EOF\n").to_owned()
}
