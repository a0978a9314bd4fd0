//! `MirrorCheckpointConnector`, which splits the source's consumer groups among its tasks. In
//! periodic `rounds`, a task translates offsets using offset syncs or a log `comparison`, and
//! `commits` them to the target.
//!
//! Source: `MirrorCheckpointConnector`, `MirrorCheckpointTask`.

mod commits;
mod comparison;
mod progress;
mod reader;
mod rounds;

use std::collections::{BTreeSet, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use ottla_client_core::admin::{GroupListing, ListGroupsFilter};
use ottla_connect_api::{
    Config, ConfigProblem, ConnectError, Connector, Context, JsonMap, Offsets, Properties, Result,
    SourceBatch, SourceConnector, SourceTask, TopicPartition, Written,
};
use tokio::sync::mpsc;
use tokio::task::JoinSet;
use tokio::time::{Instant, timeout};

use self::progress::Progress;
use self::rounds::CheckpointLoop;
use crate::flow::{Flow, Side, interval};
use crate::formats::{Checkpoint, check_offsets, json_map};
use crate::topics::{ensure_compacted, ensure_offset_syncs};

const ASSIGNED_GROUPS_KEY: &str = "task.assigned.groups";
const MAX_POLL_WAIT: Duration = Duration::from_millis(500);

pub(crate) struct MirrorCheckpoint;

fn is_active(config: &Config) -> bool {
    config.boolean("enabled")
        && config.boolean("emit.offset-syncs.enabled")
        && interval(config, "emit.checkpoints").is_some()
}

#[async_trait]
impl Connector for MirrorCheckpoint {
    fn problems(&self, config: &Config) -> Vec<ConfigProblem> {
        let mut problems = Flow::problems(config, true);
        let key = "sync.group.offsets.enabled";
        if config.boolean("enabled") && config.boolean(key) && !is_active(config) {
            problems.push(ConfigProblem::new(
                key,
                format!("{key} needs emit.checkpoints.enabled and emit.offset-syncs.enabled."),
            ));
        }
        problems
    }

    async fn task_configs(
        &mut self,
        config: &Config,
        context: &Context,
        max_tasks: usize,
    ) -> Result<Vec<Properties>> {
        if !is_active(config) {
            return Ok(Vec::new());
        }

        let flow = Flow::new(config, &context.admin)?;
        let source = flow.admin(Side::Source).await?;

        let target = flow.admin(Side::Target).await?;
        ensure_compacted(
            &flow,
            Side::Target,
            &target,
            &flow.checkpoints_topic(),
            "checkpoints.topic.replication.factor",
        )
        .await?;

        ensure_offset_syncs(&flow, &source, &target).await?;
        let listed = source.list_groups(&ListGroupsFilter::default()).await;
        let listed =
            listed.map_err(|error| flow.failure(Side::Source, "list the groups", &error))?;
        for (broker, error) in &listed.errors {
            context.warn(
                &flow
                    .failure(
                        Side::Source,
                        &format!("list the groups of the broker {broker}"),
                        error,
                    )
                    .to_string(),
            );
        }

        let is_chosen = |listing: &GroupListing| {
            ["", "consumer", "streams"].contains(&listing.protocol.as_str())
                && flow.selects_group(&listing.group_id)
        };
        let names: BTreeSet<String> = listed
            .groups
            .into_iter()
            .filter(is_chosen)
            .map(|group| group.group_id)
            .collect();
        let mut groups = Vec::new();

        for group in names {
            // Keep the group on error, so that its task reports the problem.
            let offsets = source.list_group_offsets(&group, None, false).await;
            let reads_no_mirrored_topic = offsets.is_ok_and(|offsets| {
                !offsets
                    .keys()
                    .any(|partition| flow.selects_topic(&partition.topic))
            });
            if reads_no_mirrored_topic {
                continue;
            } else if group.contains(',') {
                context.warn(&format!(
                    "the group {group} gets no checkpoints, because {ASSIGNED_GROUPS_KEY} cannot \
                     hold a name with a comma"
                ));
                continue;
            }
            groups.push(group);
        }

        let shares = groups.chunks(groups.len().div_ceil(max_tasks).max(1));
        let task = |(index, share): (usize, &[String])| {
            [
                (ASSIGNED_GROUPS_KEY.to_owned(), share.join(",")),
                ("task.index".to_owned(), index.to_string()),
            ]
        };
        Ok(shares.enumerate().map(task).map(Properties::from).collect())
    }

    fn refresh_interval(&self, config: &Config) -> Option<Duration> {
        interval(config, "refresh.groups").filter(|_| is_active(config))
    }
}

#[async_trait]
impl SourceConnector for MirrorCheckpoint {
    async fn start_task(
        &self,
        config: &Config,
        context: Context,
        _offsets: Offsets,
    ) -> Result<Box<dyn SourceTask>> {
        let flow = Flow::new(config, &context.admin)?;
        let groups: BTreeSet<String> = config
            .originals()
            .get(ASSIGNED_GROUPS_KEY)
            .iter()
            .flat_map(|all| all.split(','))
            .map(str::to_owned)
            .collect();

        let topic = flow.checkpoints_topic();
        let (sender, checkpoints) = mpsc::channel(1);
        let mut rounds = JoinSet::new();
        let progress = Progress::register(&flow, &context, &groups);
        rounds.spawn(
            CheckpointLoop::start(flow, groups, context)
                .await?
                .run(sender, Arc::clone(&progress)),
        );
        Ok(Box::new(Task {
            topic,
            checkpoints,
            rounds,
            progress,
            in_flight: VecDeque::new(),
        }))
    }

    async fn alter_offsets(
        &self,
        _config: &Config,
        offsets: &[(JsonMap, Option<JsonMap>)],
    ) -> Result<bool> {
        check_offsets(offsets, &["group", "topic", "partition"], false)
    }
}

/// Runs the translation rounds in the background, as one may take longer than a poll.
struct Task {
    topic: String,
    checkpoints: mpsc::Receiver<Vec<Checkpoint>>,
    rounds: JoinSet<Result<()>>,
    progress: Arc<Progress>,
    /// For each in-flight batch: its creation time, and each checkpoint's group and partition.
    in_flight: VecDeque<(Instant, Vec<(String, TopicPartition)>)>,
}

#[async_trait]
impl SourceTask for Task {
    async fn poll(&mut self) -> Result<SourceBatch> {
        let mut batch = SourceBatch::default();

        // Poll briefly while records are in flight, because acks are reported only between polls.
        let longest = if self.in_flight.is_empty() {
            MAX_POLL_WAIT
        } else {
            MAX_POLL_WAIT / 10
        };
        let Ok(received) = timeout(longest, self.checkpoints.recv()).await else {
            return Ok(batch);
        };

        // The channel closes when the loop ends, so report its error, if it has one.
        let Some(checkpoints) = received else {
            self.rounds
                .join_next()
                .await
                .transpose()
                .map_err(ConnectError::failed)?
                .transpose()?;
            return Err(ConnectError::failed(
                "the checkpoint loop has stopped; restart the connector",
            ));
        };

        self.in_flight.push_back((
            Instant::now(),
            checkpoints
                .iter()
                .map(|checkpoint| (checkpoint.group.clone(), checkpoint.partition.clone()))
                .collect(),
        ));

        for checkpoint in checkpoints {
            batch.records.push(checkpoint.record(&self.topic));
            let Checkpoint {
                group, partition, ..
            } = checkpoint;
            let key = json_map(&[
                ("partition", partition.partition.into()),
                ("topic", partition.topic.into()),
                ("group", group.into()),
            ]);
            batch.offsets.insert(key, json_map(&[("offset", 0.into())]));
        }

        Ok(batch)
    }

    async fn written(&mut self, _records: &[Option<Written>]) -> Result<()> {
        if let Some((made_at, checkpoints)) = self.in_flight.pop_front() {
            checkpoints.into_iter().for_each(|(group, partition)| {
                self.progress.note_written(&group, partition, made_at)
            });
        }
        Ok(())
    }

    async fn stop(&mut self) {
        self.rounds.shutdown().await;
    }
}
