//! `MirrorSourceConnector`. `target` prepares topics and their `configs`, each `task` copies a
//! share of the partitions, `syncs` writes offset syncs, and `progress` has the metrics.
//!
//! Source: `MirrorSourceConnector`.

mod configs;
mod progress;
mod syncs;
mod target;
mod task;

use std::collections::BTreeMap;
use std::time::Duration;

use async_trait::async_trait;
use ottla_connect_api::{
    Config, ConfigProblem, Connector, Context, JsonMap, Offsets, Properties, Result,
    SourceConnector, SourceTask, TopicPartition,
};
use tokio::time::{Instant, timeout};

use self::target::{Clusters, ConfigHistories, PartitionCounts};
use self::task::{ASSIGNED_PARTITIONS_KEY, Task};
use crate::flow::{Flow, interval};
use crate::formats::check_offsets;
use crate::keys::{AWS_POLICY, BYTE_CONVERTER, DEFAULT_POLICY, IDENTITY_POLICY};
use crate::topics::ensure_offset_syncs;

const TOPICS: &str = "refresh.topics";
const CONFIGS: &str = "sync.topic.configs";
const ACLS: &str = "sync.topic.acls";
/// If the clusters do not respond in this time, validation passes, as in Java.
const VALIDATION_TIMEOUT: Duration = Duration::from_secs(5);

#[derive(Default)]
pub(crate) struct MirrorSource {
    /// The topics being mirrored. `None` before the first refresh.
    topics: Option<PartitionCounts>,
    memory: ConfigHistories,
    /// When each periodic activity, such as the topic refresh, last started.
    began: BTreeMap<&'static str, Instant>,
}

impl MirrorSource {
    fn is_due(&self, flow: &Flow, activity: &str) -> bool {
        flow.interval(activity).is_some_and(|pause| {
            self.began
                .get(activity)
                .is_none_or(|began| began.elapsed() >= pause)
        })
    }

    fn begin_if_due(&mut self, flow: &Flow, activity: &'static str) -> bool {
        let is_due = self.is_due(flow, activity);
        if is_due {
            self.began.insert(activity, Instant::now());
        }
        is_due
    }
}

#[async_trait]
impl Connector for MirrorSource {
    fn problems(&self, config: &Config) -> Vec<ConfigProblem> {
        let mut problems = Flow::problems(config, true);
        for key in [
            "consumer.auto.offset.reset",
            "source.consumer.auto.offset.reset",
        ] {
            if config
                .originals()
                .get(key)
                .is_some_and(|reset| !["earliest", "latest", "none"].contains(&reset.trim()))
            {
                problems.push(ConfigProblem::new(
                    key,
                    format!("{key} must be earliest, latest or none."),
                ));
            }
        }
        problems
    }

    async fn validate(&self, config: &Config) -> Vec<ConfigProblem> {
        let problems = self.problems(config);
        let flow = Flow::new(config, &Properties::new())
            .ok()
            .filter(|_| problems.is_empty() && config.boolean("enabled"));
        let Some(flow) = flow else { return problems };
        // Only a config error counts. Unreachable clusters do not fail validation.
        let selection_error = async {
            Clusters::connect(&flow)
                .await
                .ok()?
                .selected_topics()
                .await
                .err()
        };
        let error = timeout(VALIDATION_TIMEOUT, selection_error)
            .await
            .ok()
            .flatten();
        let refusal = error.filter(|error| error.kind() == ottla_connect_api::ErrorKind::Config);
        refusal
            .map(|error| ConfigProblem::new("topics", error.to_string()))
            .into_iter()
            .collect()
    }

    async fn task_configs(
        &mut self,
        config: &Config,
        context: &Context,
        max_tasks: usize,
    ) -> Result<Vec<Properties>> {
        if !config.boolean("enabled") {
            return Ok(Vec::new());
        }

        let flow = Flow::new(config, &context.admin)?;
        let clusters = Clusters::connect(&flow).await?;
        if self.topics.is_none() {
            clusters.check_worker(context).await?;
            let policy = config.string("replication.policy.class");
            // Apache's class would rename topics such as device-heartbeats, unlike AWS's.
            if ![DEFAULT_POLICY, IDENTITY_POLICY, AWS_POLICY].contains(&policy) {
                context.warn(&format!(
                    "{policy} runs as {IDENTITY_POLICY}; write that in replication.policy.class"
                ));
            }
        }

        if self.is_due(&flow, TOPICS) || self.topics.is_none() {
            let began = Instant::now();
            let selected = clusters.selected_topics().await?;
            if config.boolean("emit.offset-syncs.enabled") {
                ensure_offset_syncs(&flow, &clusters.source, &clusters.target).await?;
            }
            self.topics = Some(
                clusters
                    .prepare(&selected, &mut self.memory, context)
                    .await?,
            );
            // A failed refresh stays due, so it is retried before it counts as a stall.
            self.began.insert(TOPICS, began);
        }

        let are_configs_due = self.begin_if_due(&flow, CONFIGS);
        let are_acls_due = self.begin_if_due(&flow, ACLS);

        let topics = self.topics.get_or_insert_default();
        if are_configs_due {
            clusters
                .sync_configs(topics, &mut self.memory, context)
                .await;
        }

        if are_acls_due && let Err(error) = clusters.sync_acls().await {
            context.warn(&format!(
                "{error}; grant the right, or set {ACLS}.enabled=false"
            ));
        }

        let partitions = topics.iter().flat_map(|(topic, count)| {
            (0..*count).map(move |index| TopicPartition::new(topic.as_str(), index))
        });
        let mut shares: Vec<Vec<String>> = Vec::new();
        for (index, partition) in partitions.enumerate() {
            match shares.get_mut(index % max_tasks) {
                Some(share) => share.push(partition.to_string()),
                None => shares.push(vec![partition.to_string()]),
            }
        }

        let task = |(index, share): (usize, &Vec<String>)| {
            [
                (ASSIGNED_PARTITIONS_KEY.to_owned(), share.join(",")),
                ("task.index".to_owned(), index.to_string()),
            ]
        };
        Ok(shares
            .iter()
            .enumerate()
            .map(task)
            .map(Properties::from)
            .collect())
    }

    fn refresh_interval(&self, config: &Config) -> Option<Duration> {
        let time_left = |activity| {
            Some(interval(config, activity)?.saturating_sub(self.began.get(activity)?.elapsed()))
        };
        // An overdue activity has just failed, so back off briefly.
        let pause = |time_left: Duration| {
            if time_left.is_zero() {
                Duration::from_secs(1)
            } else {
                time_left
            }
        };
        [TOPICS, CONFIGS, ACLS]
            .into_iter()
            .filter_map(time_left)
            .min()
            .map(pause)
    }
}

#[async_trait]
impl SourceConnector for MirrorSource {
    async fn start_task(
        &self,
        config: &Config,
        context: Context,
        offsets: Offsets,
    ) -> Result<Box<dyn SourceTask>> {
        let keys = ["key.converter", "value.converter", "header.converter"].into_iter();
        let others: Vec<_> = keys
            .filter(|key| {
                config
                    .originals()
                    .get(*key)
                    .is_some_and(|class| class != BYTE_CONVERTER)
            })
            .collect();
        if !others.is_empty() {
            context.warn(&format!(
                "the copies differ from their originals, as Base64 for example; set {} to \
                 {BYTE_CONVERTER}",
                others.join(", ")
            ));
        }
        Ok(Box::new(
            Task::start(Flow::new(config, &context.admin)?, context, &offsets).await?,
        ))
    }

    fn supports_exactly_once(&self, config: &Config) -> bool {
        Flow::new(config, &Properties::new())
            .ok()
            .is_none_or(|flow| flow.reads_only_committed())
    }

    async fn alter_offsets(
        &self,
        _config: &Config,
        offsets: &[(JsonMap, Option<JsonMap>)],
    ) -> Result<bool> {
        check_offsets(offsets, &["cluster", "topic", "partition"], true)
    }
}
