//! Checkpoint metrics for each consumer group.
//!
//! Source: `MirrorCheckpointMetrics`.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use ottla_connect_api::{Context, Gauge, Gauges, SampleCallback, TopicPartition};
use parking_lot::Mutex;
use tokio::time::Instant;

use crate::flow::Flow;
use crate::window::{Stats, Window};

macro_rules! gauge {
    ($name:literal, $help:literal) => {
        Gauge {
            name: concat!("kafka_connect_mirror_mirrorcheckpointconnector_", $name),
            help: $help,
        }
    };
}

const LATENCY: Gauge<'_> = gauge!(
    "checkpoint_latency_ms",
    "The age of checkpoints when the target acknowledged them."
);
const STALENESS: Gauge<'_> = gauge!(
    "staleness_ms",
    "The time since the group's last successful checkpoint round."
);
const UNTRANSLATED: Gauge<'_> = gauge!(
    "untranslated_partitions",
    "The copied partitions in which the group's offset has no checkpoint."
);

struct Group {
    /// Initially the time at which the task was assigned to this worker.
    translated_at: Instant,
    untranslated: usize,
    /// Keyed by target partition.
    latencies: BTreeMap<TopicPartition, Window>,
}

pub(super) struct Progress {
    aliases: [String; 2],
    groups: Mutex<BTreeMap<String, Group>>,
}

impl Progress {
    pub(super) fn register(
        flow: &Flow,
        context: &Context,
        groups: &BTreeSet<String>,
    ) -> Arc<Progress> {
        let new = |name: &String| {
            (
                name.clone(),
                Group {
                    translated_at: Instant::now(),
                    untranslated: 0,
                    latencies: BTreeMap::new(),
                },
            )
        };
        context.gauges(|| Progress {
            aliases: flow.aliases(),
            groups: Mutex::new(groups.iter().map(new).collect()),
        })
    }

    /// Records a round, started at `began`, that succeeded for this group.
    pub(super) fn record_round(&self, name: &str, began: Instant, untranslated: usize) {
        if let Some(group) = self.groups.lock().get_mut(name) {
            group.translated_at = began;
            group.untranslated = untranslated;
        }
    }

    /// Records a checkpoint that the target has acknowledged.
    pub(super) fn note_written(&self, name: &str, partition: TopicPartition, made_at: Instant) {
        if let Some(group) = self.groups.lock().get_mut(name) {
            group.latencies.entry(partition).or_default().add(
                &Stats::from_value(made_at.elapsed().as_millis() as f64),
                Instant::now(),
            );
        }
    }
}

impl Gauges for Progress {
    fn read(&self, report: &mut SampleCallback<'_>) {
        let [source, target] = &self.aliases;
        let now = Instant::now();
        for (name, group) in self.groups.lock().iter() {
            let of_group: [(&str, &str); 3] =
                [("source", source), ("target", target), ("group", name)];
            report(
                STALENESS,
                &of_group,
                (now - group.translated_at).as_millis() as f64,
            );
            report(UNTRANSLATED, &of_group, group.untranslated as f64);

            for (partition, latency) in &group.latencies {
                let number = partition.partition.to_string();
                let of_partition: [(&str, &str); 2] =
                    [("topic", &partition.topic), ("partition", &number)];
                latency.report_values(
                    LATENCY,
                    &[&of_group[..], &of_partition[..]].concat(),
                    now,
                    report,
                );
            }
        }
    }
}
