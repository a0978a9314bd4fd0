//! Worker metrics, named after Java's JMX groups and attributes.
//!
//! Invariant: a worker reports only its own jobs, so sums across workers are correct.

use std::cmp::Reverse;
use std::sync::Arc;

use ottla_connect_core::storage::State;
use ottla_connect_worker::{Count, Counts, ProgressSnapshot, TaskId};
use ottla_service::exposition::{Exposition, Format, Labels};
use ottla_wire::common::clock::{Clock, SystemClock};

use super::gauges::PluginGauges;
use crate::herder::{Health, Herder};

/// The maximum number of per-partition series for a task. The most lagging ones are chosen.
const MAX_PARTITIONS: usize = 100;
const SOURCE: Option<&str> = Some("source");
const SINK: Option<&str> = Some("sink");

/// Each counter's name, help text, value, and connector type (`None` for both types).
const COUNTERS: [(&str, &str, Count, Option<&str>); 7] = [
    (
        "kafka_connect_source_task_source_record_poll",
        "The records that a source task has returned.",
        Count::Records,
        SOURCE,
    ),
    (
        "kafka_connect_source_task_source_record_write",
        "The records that the brokers have acknowledged.",
        Count::Written,
        SOURCE,
    ),
    (
        "kafka_connect_sink_task_sink_record_read",
        "The records that a sink task has read.",
        Count::Records,
        SINK,
    ),
    (
        "kafka_connect_task_error_records_skipped",
        "The bad records that errors.tolerance=all has skipped.",
        Count::Skipped,
        None,
    ),
    (
        "kafka_connect_task_error_deadletterqueue_produce_requests",
        "The dead letters that were sent.",
        Count::DeadLetters,
        SINK,
    ),
    (
        "kafka_connect_task_error_retries",
        "The calls that were retried after a transient error.",
        Count::Retries,
        None,
    ),
    (
        "kafka_connect_task_failures",
        "How often a task has failed.",
        Count::Failures,
        None,
    ),
];

type GaugeFn = fn(&ProgressSnapshot) -> Option<f64>;

const GAUGES: [(&str, &str, GaugeFn, Option<&str>); 8] = [
    (
        "kafka_connect_task_last_record_age_seconds",
        "The age of the last record that a task has delivered.",
        last_record_age,
        None,
    ),
    (
        "kafka_connect_task_last_commit_timestamp_seconds",
        "When a task has last stored offsets.",
        last_commit,
        None,
    ),
    (
        "kafka_connect_sink_task_partition_count",
        "The partitions of a sink task.",
        |progress| Some(progress.partition_count() as f64),
        SINK,
    ),
    (
        "kafka_connect_sink_task_sink_record_lag",
        "The records that a sink task has not committed.",
        |progress| Some(progress.lag()? as f64),
        SINK,
    ),
    (
        "kafka_connect_sink_task_sink_record_lag_max",
        "The largest lag among the partitions of a sink task.",
        largest_lag,
        SINK,
    ),
    (
        "kafka_connect_source_task_source_record_active_count",
        "The records that the brokers have yet to acknowledge.",
        |progress| Some(progress.active_records as f64),
        SOURCE,
    ),
    (
        "kafka_connect_source_task_held_partition_count",
        "The partitions that wait because the brokers refuse their records.",
        |progress| Some(progress.held_partitions as f64),
        SOURCE,
    ),
    (
        "kafka_connect_source_task_milliseconds_behind_source",
        "How old the last record was when the task read it.",
        |progress| Some(progress.behind_source_ms? as f64),
        SOURCE,
    ),
];

fn last_record_age(snapshot: &ProgressSnapshot) -> Option<f64> {
    Some(
        SystemClock::new()
            .now_ms()
            .saturating_sub(snapshot.last_record_ms?)
            .max(0) as f64
            / 1000.0,
    )
}

fn last_commit(snapshot: &ProgressSnapshot) -> Option<f64> {
    Some(snapshot.last_commit_ms? as f64 / 1000.0)
}

fn largest_lag(snapshot: &ProgressSnapshot) -> Option<f64> {
    snapshot.lags().map(|(_, lag)| lag as f64).reduce(f64::max)
}

pub(super) fn render_metrics(herder: &Herder, worker_id: &str, format: Format) -> String {
    let mut samples = Samples::default();
    let mut out = Exposition::new(format);
    samples.add(herder, worker_id, &[]);
    samples.write(&mut out);
    out.into_text()
}

struct TaskMetrics {
    labels: Labels,
    kind: &'static str,
    counts: Arc<Counts>,
    snapshot: ProgressSnapshot,
}

/// The samples of all workers in the process, collected first to group them by metric.
#[derive(Default)]
pub(crate) struct Samples {
    healths: Vec<(Labels, f64)>,
    connector_counts: Vec<(Labels, f64)>,
    task_counts: Vec<(Labels, f64)>,
    connector_states: Vec<(Labels, f64)>,
    task_states: Vec<(Labels, f64)>,
    discrepancies: Vec<(Labels, f64)>,
    partition_lags: Vec<(Labels, f64)>,
    tasks: Vec<TaskMetrics>,
    own_gauges: PluginGauges,
}

impl Samples {
    /// Adds a worker's samples, with the `common` labels first.
    pub(crate) fn add(&mut self, herder: &Herder, worker_id: &str, common: &[(&str, &str)]) {
        let labels = |own: &[(&str, &str)]| Labels::new(common.iter().chain(own).copied());
        let mut counts = herder.task_counts();
        let connectors_before = self.connector_states.len();
        let tasks_before = self.task_states.len();

        for info in herder.known_statuses() {
            let connector = ("connector", info.name.as_str());
            if info.connector.worker_id == worker_id {
                self.connector_states.push((
                    labels(&[
                        connector,
                        ("status", &info.connector.state.name().to_ascii_lowercase()),
                    ]),
                    1.0,
                ));

                for (key, entry) in &info.ledger {
                    let column = key.column.as_deref().unwrap_or_default();
                    let labels = labels(&[
                        connector,
                        ("table", &key.table),
                        ("column", column),
                        ("kind", &key.kind),
                    ]);
                    self.discrepancies.push((labels, entry.cases() as f64));
                }
            }

            for (number, status) in info
                .tasks
                .iter()
                .filter(|(_, status)| status.worker_id == worker_id)
            {
                let own_counts = counts.remove(&TaskId::new(&info.name, *number));

                // A worker disconnected from the brokers stops its tasks, but cannot update their
                // statuses.
                let state = if own_counts.is_none() && status.state == State::Running {
                    State::Unassigned
                } else {
                    status.state
                };
                let task = number.to_string();
                let state = state.name().to_ascii_lowercase();
                let task = ("task", task.as_str());
                self.task_states
                    .push((labels(&[connector, task, ("status", &state)]), 1.0));

                let Some(counts) = own_counts else { continue };
                let snapshot = counts.progress.snapshot();
                let mut lags: Vec<_> = snapshot.lags().collect();
                lags.sort_by_key(|(_, lag)| Reverse(*lag));

                for (partition, lag) in lags.into_iter().take(MAX_PARTITIONS) {
                    let labels = labels(&[
                        connector,
                        task,
                        ("topic", &partition.topic),
                        ("partition", &partition.partition.to_string()),
                    ]);
                    self.partition_lags.push((labels, lag as f64));
                }

                self.tasks.push(TaskMetrics {
                    labels: labels(&[connector, task]),
                    kind: info.kind,
                    counts,
                    snapshot,
                });
            }
        }

        self.own_gauges.add(herder, common);
        self.healths
            .push((labels(&[]), f64::from(herder.health() == Health::Healthy)));
        self.connector_counts.push((
            labels(&[]),
            (self.connector_states.len() - connectors_before) as f64,
        ));
        self.task_counts
            .push((labels(&[]), (self.task_states.len() - tasks_before) as f64));
    }

    pub(crate) fn write(self, out: &mut Exposition) {
        out.gauge(
            "kafka_connect_worker_healthy",
            "1 if the worker has started and can handle requests.",
            self.healths,
        );
        out.gauge(
            "kafka_connect_worker_connector_count",
            "The connectors on this worker.",
            self.connector_counts,
        );
        out.gauge(
            "kafka_connect_worker_task_count",
            "The tasks on this worker.",
            self.task_counts,
        );

        out.gauge(
            "kafka_connect_connector_status",
            "1 for the state of each connector on this worker.",
            self.connector_states,
        );
        out.gauge(
            "kafka_connect_connector_task_status",
            "1 for the state of each task on this worker.",
            self.task_states,
        );
        out.gauge(
            "kafka_connect_connector_discrepancies",
            "The occurrence count of each entry in a connector's ledger.",
            self.discrepancies,
        );

        out.gauge(
            "kafka_connect_sink_task_partition_lag",
            "The records of a partition that its task has not committed.",
            self.partition_lags,
        );

        let of_kind = |only: Option<&'static str>| {
            self.tasks
                .iter()
                .filter(move |task| only.is_none_or(|only| only == task.kind))
        };

        for (name, help, count, only) in COUNTERS {
            out.counter(
                name,
                help,
                of_kind(only).map(|task| (&task.labels, task.counts.get(count) as f64)),
            );
        }

        for (name, help, reading, only) in GAUGES {
            out.gauge(
                name,
                help,
                of_kind(only).filter_map(|task| Some((&task.labels, reading(&task.snapshot)?))),
            );
        }
        self.own_gauges.write(out);
    }
}
