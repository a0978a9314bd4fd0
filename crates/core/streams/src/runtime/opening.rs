//! Opens new tasks: finds their starting offsets, and validates local state against changelogs.
//!
//! This runs in the background, because it may wait for an open transaction.
//!
//! Invariant: committed offsets are fetched before changelog end offsets. Once the offsets are
//! stable, the end offsets therefore cover the whole transaction that committed them.
//!
//! Source: `StreamTask.completeRestoration`, `StreamThread.resetOffsets`.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use ottla_client_core::admin::{IsolationLevel, OffsetSpec};
use ottla_client_core::cluster::{AutoCreate, Topics};
use ottla_client_core::consumer::OffsetAndMetadata;
use ottla_client_core::metadata::TopicMetadata;
use ottla_client_core::{ErrorCode, TopicPartition};

use super::application::{Application, Mode};
use super::config::{OffsetReset, isolation_of};
use super::fault::client_error;
use super::membership::{MemberLink, Tasks};
use super::restore::{ChangelogPartition, task_changelogs};
use super::state::TaskState;
use super::status::{TaskId, TaskRole};
use super::topology_change::{self, Offsets};
use super::work::{Input, OpenTask};
use super::{internal_topics, leftovers, lost_offsets, offsets, patterns};
use crate::byte_store::ByteStore;
use crate::description::Changelog;
use crate::error::StreamsError;
use crate::task::Task;

type Metadata = BTreeMap<String, Arc<TopicMetadata>>;
type ListedOffsets = BTreeMap<TopicPartition, i64>;

/// Fetches metadata for the tasks' topics, and records their partition counts.
pub(super) async fn fetch_topic_metadata(
    app: &Application,
    global: bool,
    must_be_fresh: bool,
) -> Result<Metadata, StreamsError> {
    let mut names: Vec<String> = app
        .topics(global)
        .collect::<BTreeSet<_>>()
        .into_iter()
        .map(str::to_owned)
        .collect();
    names.extend(if global {
        Vec::new()
    } else {
        app.patterns.topics()
    });

    if must_be_fresh {
        // Any error resurfaces below.
        drop(
            app.cluster
                .refresh(Topics::Named(&names), AutoCreate::Never)
                .await,
        );
    }

    let found = app
        .cluster
        .topics(&names, AutoCreate::Never)
        .await
        .map_err(|error| client_error("cannot look up the topics", &error))?;
    let mut topics = Metadata::new();

    for (name, topic) in found {
        let topic = topic.map_err(|error| match error.code() {
            Some(ErrorCode::UnknownTopicOrPartition) if app.mode != Mode::Grouped || global => {
                missing_topic_error(&name)
            }
            _ => client_error(format_args!("cannot read the topic {name}"), &error),
        })?;
        app.status()
            .partitions
            .insert(name.clone(), topic.partitions.len());

        let old_partitions = if app.patterns.is_new(&name) {
            0
        } else {
            topic.partitions.len()
        };
        app.status()
            .first_start
            .see(&name, topic.id, old_partitions);
        topics.insert(name, topic);
    }

    patterns::record_task_counts(app);
    Ok(topics)
}

fn missing_topic_error(topic: &str) -> StreamsError {
    StreamsError::Cluster(format!(
        "the topic {topic} does not exist; create it, and start the application again"
    ))
}

/// Returns all global or all other tasks, for a member without a group. Its repartition topics are
/// in-memory queues, co-partitioned with the topics that they are joined or merged with.
pub(super) fn all_tasks(app: &Application, global: bool) -> Result<Tasks, StreamsError> {
    let partitions = &mut app.status().partitions;
    let mut tasks = Tasks::default();
    for (id, subtopology) in app
        .description()
        .subtopologies
        .iter()
        .enumerate()
        .filter(|(_, subtopology)| subtopology.global == global)
    {
        let widest = subtopology
            .inputs
            .iter()
            .filter_map(|input| partitions.get(&input.name).copied())
            .max()
            .unwrap_or(1);

        for group in &subtopology.copartitioned {
            let joined = || group.iter().map(|input| &subtopology.inputs[*input]);
            let counts: BTreeSet<usize> = joined()
                .filter_map(|input| partitions.get(&input.name).copied())
                .collect();
            if counts.len() > 1 {
                let names: Vec<&str> = joined().map(|input| input.name.as_str()).collect();
                return Err(StreamsError::Cluster(format!(
                    "the joined topics {} need the same number of partitions",
                    names.join(", ")
                )));
            }

            partitions.extend(joined().map(|input| {
                (
                    input.name.clone(),
                    counts.first().copied().unwrap_or(widest),
                )
            }));
        }

        let count = subtopology
            .inputs
            .iter()
            .map(|input| *partitions.entry(input.name.clone()).or_insert(widest))
            .max()
            .unwrap_or(0);
        tasks
            .active
            .extend((0..count as i32).map(|partition| TaskId::new(id, partition)));
    }

    Ok(tasks)
}

/// Opens a batch of tasks for one member.
pub(super) struct TaskOpener {
    pub(super) app: Arc<Application>,
    pub(super) link: Option<Arc<MemberLink>>,
    pub(super) is_global: bool,
    pub(super) tasks: Tasks,
    /// Each task's share of `statestore.memory.max.bytes`.
    pub(super) memory_bytes: usize,
    /// Whether the partitions were just added, so that all their records count as new.
    pub(super) are_new: bool,
}

/// The offsets that decide where a task starts.
struct KnownOffsets<'a> {
    firsts: &'a ListedOffsets,
    ends: &'a ListedOffsets,
    committed: &'a Offsets,
    /// The offsets to resume from, which may also come from a backup or from the offset file.
    stored: &'a Offsets,
    /// Where the leader epoch of each stored offset ends, which reveals a truncation.
    epoch_ends: &'a ListedOffsets,
}

impl TaskOpener {
    /// Opens the tasks, without starting to fetch.
    pub(super) async fn open(self) -> Result<Vec<OpenTask>, StreamsError> {
        let app = &self.app;
        let topics = fetch_topic_metadata(app, self.is_global, self.link.is_some()).await?;
        if self.link.is_some() {
            let check = || async {
                tokio::try_join!(
                    leftovers::check_no_stranded_records(app, &[]),
                    internal_topics::reconcile_configs(app)
                )
                .map(|((), found)| found)
            };
            app.retentions.get_or_try_init(check).await?;
            self.prune_offset_file(&topics);
        }

        let mut works = self.create_tasks(&topics).await?;
        let inputs: Vec<TopicPartition> = works
            .iter()
            .flat_map(|work| &work.inputs)
            .map(|input| input.partition.clone())
            .collect();
        let mut committed = Offsets::new();
        let mut in_group = Offsets::new();

        if let Some(link) = &self.link {
            committed = offsets::committed(app, link, &inputs).await?;
            let is_incomplete = committed.len() < inputs.len();
            let is_latest = |work: &OpenTask, input: &Input| {
                self.policy(work.id, input.index, &input.partition) == OffsetReset::Latest
            };

            if is_incomplete {
                in_group = topology_change::backup_offsets(app)
                    .await
                    .map_err(|error| {
                        client_error("failed to read offsets from the backup group", &error)
                    })?;
            }

            if is_incomplete
                || works
                    .iter()
                    .any(|work| work.inputs.iter().any(|input| is_latest(work, input)))
            {
                in_group.extend(offsets::fetch_all(app).await?);
            }

            in_group.extend(committed.clone());
            self.drop_outdated(&mut works, &mut in_group);
        }

        let logs = works
            .iter()
            .flat_map(|work| &work.logs)
            .map(|log| log.partition.clone());
        let all: Vec<TopicPartition> = inputs.into_iter().chain(logs).collect();
        if self.link.is_some() {
            offsets::refresh_leaders(app, &all).await?;
        }

        let query_all = |spec: OffsetSpec| {
            all.iter()
                .map(|partition| (partition.clone(), spec))
                .collect::<Vec<_>>()
        };
        let firsts = app
            .list_offsets(
                query_all(OffsetSpec::Earliest),
                IsolationLevel::ReadUncommitted,
            )
            .await?;
        let isolation = if self.link.is_some() {
            IsolationLevel::ReadUncommitted
        } else {
            self.isolation()
        };
        let ends = app
            .list_offsets(query_all(OffsetSpec::Latest), isolation)
            .await?;

        app.status().first_start.learn(&in_group);
        let (stored, from_offset_file) = self.stored_offsets(&works, &in_group);
        let known_offsets = KnownOffsets {
            firsts: &firsts,
            ends: &ends,
            committed: &committed,
            stored: &stored,
            epoch_ends: &offsets::epoch_ends(app, &stored).await?,
        };

        for work in &mut works {
            for input in std::mem::take(&mut work.inputs) {
                let input = self.position_input(work, input, &known_offsets).await?;
                work.inputs.push(input);
            }

            for log in &mut work.logs {
                // A changelog that is also an input is restored only up to the committed offset.
                let source = work
                    .inputs
                    .iter()
                    .find(|input| self.link.is_some() && input.partition == log.partition);
                log.position = offset_in(&firsts, &log.partition);
                log.end = source.map_or(offset_in(&ends, &log.partition), |input| {
                    input.committed.offset
                });
            }
        }

        if self.link.is_some() {
            let active = Vec::from_iter(
                works
                    .iter_mut()
                    .filter(|work| work.role != TaskRole::Standby),
            );
            lost_offsets::warn(app, active, &in_group, &from_offset_file).await;
        }

        let epoch_ends = offsets::epoch_ends(app, &checkpoints_of(&works)).await?;
        if self.link.is_some() {
            works.iter_mut().try_for_each(|work| {
                self.use_checkpoints(std::slice::from_mut(work), &epoch_ends)
            })?;
        } else if !self.are_new {
            // All global tables share one state.
            self.use_checkpoints(&mut works, &epoch_ends)?;
        }

        Ok(works)
    }

    /// Creates the active and the standby tasks, whose offsets are not known yet.
    async fn create_tasks(&self, topics: &Metadata) -> Result<Vec<OpenTask>, StreamsError> {
        let mut works = Vec::new();
        for (ids, role) in [
            (&self.tasks.active, TaskRole::Restoring),
            (&self.tasks.standby, TaskRole::Standby),
        ] {
            for id in ids {
                works.push(self.create_task(*id, role, topics).await?);
            }
        }

        // Standbys need offsets only for source changelogs, and for stream times that they cannot
        // take from the changelogs: without EOS, or behind a repartition.
        for work in works
            .iter_mut()
            .filter(|work| work.role == TaskRole::Standby && self.app.config.exactly_once)
            .filter(|work| !work.task.holds_time())
        {
            work.inputs
                .retain(|input| work.logs.iter().any(|log| log.partition == input.partition));
        }

        Ok(works)
    }

    /// Returns the input with the offset at which the task starts to read it.
    async fn position_input(
        &self,
        work: &mut OpenTask,
        input: Input,
        offsets: &KnownOffsets<'_>,
    ) -> Result<Input, StreamsError> {
        let Input {
            index,
            partition,
            topic_id,
            ..
        } = input;
        let first = offset_in(offsets.firsts, &partition);
        let end = offset_in(offsets.ends, &partition);
        let known = offsets.stored.get(&partition);
        let is_active = work.role != TaskRole::Standby;
        let mut start = known.cloned().unwrap_or_default();

        match offsets.epoch_ends.get(&partition) {
            Some(&epoch_end) if epoch_end < start.offset => {
                if is_active {
                    self.report_truncation(work.id, index, &partition, (epoch_end, start.offset))?;
                }

                start = OffsetAndMetadata {
                    offset: epoch_end.min(end),
                    leader_epoch: None,
                    ..start
                };
                work.must_commit = true;
            }
            Some(_) => {}
            // Clear an unknown leader epoch, or the reader would wait for a leader with
            // that epoch.
            None => start.leader_epoch = None,
        }

        if known.is_none() || !(first..=end).contains(&start.offset) {
            let offset = if is_active {
                self.reset(work.id, index, &partition, known, (first, end))
                    .await?
            } else {
                first
            };

            // Commit even for an empty partition: a second reset to the end would skip new
            // records.
            let may_skip = is_active
                && self.link.is_some()
                && self.policy(work.id, index, &partition) != OffsetReset::Earliest;
            work.must_commit |= known.is_some() || offset != first || may_skip;
            start = OffsetAndMetadata {
                offset,
                leader_epoch: None,
                ..start
            };
        }

        work.must_commit |= known.is_some() && !offsets.committed.contains_key(&partition);
        work.task.load_store_times(&start.metadata);
        let mut input = Input::new(index, partition, topic_id, start, end);
        input.is_committed =
            is_active && offsets.committed.get(&input.partition) == Some(&input.committed);

        if self.policy(work.id, index, &input.partition) == OffsetReset::Latest {
            input.first_partitions = self
                .app
                .status()
                .first_start
                .partitions(&input.partition.topic);
        }

        Ok(input)
    }

    /// Removes backed-up offsets of deleted topics, and detects recreated topics.
    fn prune_offset_file(&self, topics: &Metadata) {
        let app = &self.app;
        let ids = topics
            .iter()
            .map(|(name, topic)| (name.as_str(), topic.id))
            .collect();
        let cluster_id = app.cluster.metadata().cluster_id.clone();
        let owner = match app.settings.host.as_ref().and_then(|host| host.origin()) {
            Some(origin) => cluster_id.map(|cluster_id| format!("{cluster_id} {origin}")),
            None => cluster_id,
        };
        let replaced = app
            .offset_file
            .fit(owner, &ids, |name| app.description().is_internal(name));
        replaced
            .iter()
            .for_each(|name| app.status().first_start.limit(name, 0));
        if lost_offsets::uses_offset_backup(app) {
            app.status().first_start.load_from_file(&app.offset_file);
        }
    }

    /// Removes the group's offsets for deleted topics, and makes their tasks commit new ones.
    fn drop_outdated(&self, works: &mut [OpenTask], in_group: &mut Offsets) {
        for work in works {
            for Input {
                partition,
                topic_id,
                ..
            } in &work.inputs
            {
                if in_group.get(partition).is_some_and(|offset| {
                    self.app
                        .offset_file
                        .predates_topic_recreation(partition, *topic_id, offset)
                }) {
                    in_group.remove(partition);
                    work.must_commit = true;
                }
            }
        }
    }

    /// Returns the offsets from all sources (group, backup, host), and the backup-only subset.
    fn stored_offsets(&self, works: &[OpenTask], in_group: &Offsets) -> (Offsets, Offsets) {
        let mut stored = Offsets::new();
        let mut copied = Offsets::new();
        for work in works {
            for Input {
                index,
                partition,
                topic_id,
                ..
            } in &work.inputs
            {
                let in_file = || {
                    let offset =
                        self.app.offset_file.get(partition).filter(|_| {
                            self.policy(work.id, *index, partition) != OffsetReset::None
                        })?;
                    copied.insert(partition.clone(), offset.clone());
                    lost_offsets::uses_offset_backup(&self.app).then_some(offset)
                };

                let of_host = || {
                    self.app
                        .settings
                        .host
                        .as_ref()?
                        .first_offset(*topic_id, partition.partition)
                        .map(OffsetAndMetadata::from)
                };

                let known = in_group
                    .get(partition)
                    .cloned()
                    .or_else(in_file)
                    .or_else(of_host);
                stored.extend(known.map(|known| (partition.clone(), known)));
            }
        }

        (stored, copied)
    }

    fn isolation(&self) -> IsolationLevel {
        isolation_of(if self.is_global {
            &self.app.config.global
        } else {
            &self.app.config.input
        })
    }

    /// Returns a task with its state and its partitions, but without offsets.
    async fn create_task(
        &self,
        id: TaskId,
        role: TaskRole,
        topics: &Metadata,
    ) -> Result<OpenTask, StreamsError> {
        let app = &self.app;
        let unknown = || {
            StreamsError::Unavailable(format!(
                "the group has assigned the task {id}, whose partitions are not known yet"
            ))
        };
        let subtopology = app
            .description()
            .subtopologies
            .get(id.subtopology)
            .ok_or_else(unknown)?;
        let state = match app.global.as_ref().filter(|_| subtopology.global) {
            Some(global) => Arc::clone(global),
            None => self.state(id).await?,
        };

        let global = app
            .global
            .clone()
            .map(|global| global as Arc<dyn ByteStore>);
        let mut task = Task::new(
            Arc::clone(&app.plan),
            id.subtopology,
            id.partition,
            Arc::clone(&app.settings),
            state.clone(),
            global,
        );

        task.hold_time_if_needed(&app.status().partitions);

        let mut inputs = Vec::new();
        for (index, input) in patterns::inputs(app, id.subtopology, &mut task) {
            // A merged topic may lack this partition, so don't wait for it.
            task.set_lag(index, Some(0));

            if let Some(topic) = topics
                .get(&input.name)
                .filter(|topic| topic.partition(id.partition).is_some())
            {
                task.set_partitions(index, topic.partitions.len());
                inputs.push(Input::new(
                    index,
                    TopicPartition::new(&input.name, id.partition),
                    topic.id,
                    OffsetAndMetadata::default(),
                    0,
                ));
            }
        }

        if self.link.is_some() && inputs.is_empty() {
            return Err(unknown());
        }

        let mut logs = if self.link.is_some() || subtopology.global {
            task_changelogs(app.description(), id, role == TaskRole::Standby)
        } else {
            Vec::new()
        };
        for log in &mut logs {
            log.topic_id = topics.get(&log.partition.topic).ok_or_else(unknown)?.id;
        }

        logs.retain(|log| {
            !log.is_source || inputs.iter().any(|input| input.partition == log.partition)
        });

        let role = if subtopology.global {
            TaskRole::Global
        } else {
            role
        };
        Ok(OpenTask {
            id,
            role,
            task,
            state,
            inputs,
            logs,
            must_commit: false,
            logged: Vec::new(),
            unlogged: BTreeMap::new(),
            slice: 1,
        })
    }

    /// Reuses a task's parked state, or opens its file once no other thread holds it.
    async fn state(&self, id: TaskId) -> Result<Arc<TaskState>, StreamsError> {
        let app = &self.app;
        loop {
            if let Some((state, _)) = app.parked().remove(&id) {
                return Ok(state);
            }

            if let Some(claim) = app.directory.claim(&id.to_string()) {
                let description = Arc::clone(&app.plan.description);
                let bytes = self.memory_bytes;
                let is_kept = self.link.is_some();
                let has_file = claim.path().exists();
                let open =
                    move || TaskState::open(description, claim, bytes, is_kept).map(Arc::new);
                if !has_file {
                    return open();
                }
                return tokio::task::spawn_blocking(open)
                    .await
                    .map_err(|error| StreamsError::State(error.to_string()))?;
            }

            tokio::time::sleep(Duration::from_millis(50)).await;
        }
    }

    /// Returns the offset reset policy of a task's input.
    fn policy(&self, id: TaskId, input: usize, partition: &TopicPartition) -> OffsetReset {
        let subtopology = &self.app.description().subtopologies[id.subtopology];
        match self.app.offset_resets.get(&partition.topic) {
            _ if subtopology.global
                || subtopology
                    .inputs
                    .get(input)
                    .is_some_and(|topic| topic.internal)
                || self.are_new =>
            {
                OffsetReset::Earliest
            }
            own => own.copied().unwrap_or(self.app.config.offset_reset),
        }
    }

    /// Warns that offsets `kept..committed` were truncated, or fails if resets are disabled.
    fn report_truncation(
        &self,
        id: TaskId,
        input: usize,
        partition: &TopicPartition,
        (kept, committed): (i64, i64),
    ) -> Result<(), StreamsError> {
        let problem = format!(
            "the log of {partition} was truncated to {kept}, below the committed offset {committed}"
        );
        if self.policy(id, input, partition) == OffsetReset::None {
            return Err(StreamsError::Cluster(format!(
                "{problem}, and auto.offset.reset is none; set an offset with kafka-streams-groups"
            )));
        }
        tracing::warn!(
            application = self.app.id,
            "{problem}: resuming with the records written after the truncation"
        );
        Ok(())
    }

    /// Applies the reset policy to an input whose offset is missing or out of range.
    async fn reset(
        &self,
        id: TaskId,
        input: usize,
        partition: &TopicPartition,
        known: Option<&OffsetAndMetadata>,
        (first, end): (i64, i64),
    ) -> Result<i64, StreamsError> {
        let app = &self.app;
        let problem = known.map(|committed| {
            format!(
                "the committed offset {} of {partition} is outside its offsets {first} to {end}",
                committed.offset
            )
        });
        let listed = async |spec| {
            app.list_offsets([(partition.clone(), spec)], self.isolation())
                .await
                .map(|offsets| offset_in(&offsets, partition))
        };
        let was_added_later = app.status().first_start.was_added_later(partition);
        let policy = self.policy(id, input, partition);

        let offset = match policy {
            OffsetReset::Earliest => first,
            OffsetReset::Latest if known.is_none() && was_added_later => first,
            // A hosted application resets an out-of-range offset to the earliest record.
            OffsetReset::Latest if known.is_some() && app.settings.host.is_some() => first,
            OffsetReset::Latest if self.link.is_none() => end,
            OffsetReset::Latest => listed(OffsetSpec::Latest).await?,
            OffsetReset::ByDuration(age) => {
                let time = app
                    .clock
                    .now_ms()
                    .saturating_sub(i64::try_from(age.as_millis()).unwrap_or(i64::MAX))
                    .max(0);
                // The offset is negative if no record is that recent.
                Some(listed(OffsetSpec::Timestamp(time)).await?)
                    .filter(|offset| *offset >= 0)
                    .unwrap_or(end)
            }
            OffsetReset::None => {
                let problem = problem
                    .unwrap_or_else(|| format!("there is no committed offset for {partition}"));
                return Err(StreamsError::Cluster(format!(
                    "{problem}, and auto.offset.reset is none; set one with kafka-streams-groups"
                )));
            }
        };

        if let Some(problem) = problem {
            tracing::warn!(
                application = app.id,
                "{problem}, so records may be missed: going on at {offset}"
            );
        } else if policy == OffsetReset::Latest && self.link.is_some() && offset > first {
            tracing::warn!(
                application = app.id,
                "{partition} has no committed offset, so auto.offset.reset=latest skips its \
                 records before offset {offset}"
            );
        } else if policy == OffsetReset::Latest && was_added_later && end > first {
            tracing::warn!(
                application = app.id,
                "{partition} is treated as added after the first start, so \
                 auto.offset.reset=latest skips none of its records"
            );
        }

        Ok(offset)
    }

    /// Resumes restoring the tasks' shared state from its checkpoints, or wipes it if invalid.
    fn use_checkpoints(
        &self,
        works: &mut [OpenTask],
        epoch_ends: &ListedOffsets,
    ) -> Result<(), StreamsError> {
        let app = &self.app;
        let now_ms = self.app.clock.now_ms();
        let Some((state, id)) = works.first().map(|work| (Arc::clone(&work.state), work.id)) else {
            return Ok(());
        };

        let logs = || works.iter().flat_map(|work| &work.logs);
        let mut checkpoints = state.checkpoints();
        let checkpoint_problem = checkpoints.iter().find_map(|(name, checkpoint)| {
            match logs().find(|log: &&ChangelogPartition| log.name == *name) {
                Some(log) => log
                    .checkpoint_problem(
                        checkpoint,
                        epoch_ends.get(&log.partition).copied(),
                        now_ms,
                        &app.config,
                    )
                    .map(|why| format!("{}: it {why}", log.partition)),
                None => Some("the topology, whose stores have changed".to_owned()),
            }
        });

        let subtopology = &app.description().subtopologies[id.subtopology];
        // Nothing can bring a store without a changelog up to date, so it starts empty.
        let is_unlogged = |store: &usize| {
            !subtopology.global && app.description().stores[*store].changelog == Changelog::None
        };
        if checkpoint_problem.is_some() || subtopology.stores.iter().any(is_unlogged) {
            if let Some(what) = &checkpoint_problem {
                tracing::warn!(
                    application = app.id,
                    task = %id,
                    "discarding the local state, which does not fit {what}"
                );
            }
            state.clear()?;
            checkpoints.clear();
        }

        for work in works {
            for log in &mut work.logs {
                match checkpoints.get(&log.name) {
                    Some(checkpoint) if checkpoint.offset >= log.position => {
                        log.position = checkpoint.offset;
                        log.leader_epoch = checkpoint.leader_epoch;
                    }
                    Some(_) => {}
                    None => {
                        state.apply(Vec::new(), [log.checkpoint(log.position, None, now_ms)])?
                    }
                }

                // A global table is restored by processing its input.
                if work.role == TaskRole::Global {
                    for input in work
                        .inputs
                        .iter_mut()
                        .filter(|input| input.partition == log.partition)
                    {
                        let start = OffsetAndMetadata {
                            leader_epoch: log.leader_epoch,
                            ..log.position.into()
                        };
                        *input = Input::new(
                            input.index,
                            log.partition.clone(),
                            log.topic_id,
                            start,
                            log.end,
                        );
                    }
                }
            }
        }

        Ok(())
    }
}

/// Returns the checkpointed offsets with their leader epochs, which reveal log truncation.
fn checkpoints_of(works: &[OpenTask]) -> Offsets {
    let mut offsets = Offsets::new();
    for work in works {
        let checkpoints = work.state.checkpoints();
        for log in &work.logs {
            let known = checkpoints
                .get(&log.name)
                .filter(|checkpoint| checkpoint.topic_id == log.topic_id);
            let offset = known.map(|known| OffsetAndMetadata {
                leader_epoch: known.leader_epoch,
                ..known.offset.into()
            });
            offsets.extend(offset.map(|offset| (log.partition.clone(), offset)));
        }
    }
    offsets
}

fn offset_in(listed: &ListedOffsets, partition: &TopicPartition) -> i64 {
    listed.get(partition).copied().unwrap_or(0)
}
