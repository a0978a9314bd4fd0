//! A stream thread's main loop: applies assignments, restores, processes and commits.
//!
//! Group members get assigned tasks. Global and groupless members run one for every partition.
//!
//! Source: `StreamThread`, `TaskManager`, `GlobalStreamThread`.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::task::Wake;
use std::time::Duration;

use ottla_client_core::{ClientConfig, ConsumerError, PartitionReader, TopicPartition};
use tokio::sync::{Notify, oneshot};
use tokio::time::{Instant, sleep, sleep_until};

use super::application::{Application, MemberStatus, Mode};
use super::commit::ThreadTasks;
use super::fault::from_consumer_error;
use super::job::Job;
use super::membership::{self, MemberLink, Tasks};
use super::opening::{self, TaskOpener};
use super::progress::ProgressPoller;
use super::purging::PurgeHistory;
use super::stalls::Restarts;
use super::state::SYNC_INTERVAL;
use super::status::{TaskId, TaskRole};
use super::topology_change::{self, Offsets};
use super::watch::with_stall_detection;
use super::work::{Input, OpenTask};
use super::writer::Writer;
use super::{lost_offsets, offsets, patterns};
use crate::error::StreamsError;
use crate::settings::Counters;

/// How long a revoked task's state stays open before it is written and closed.
const REVOKED_STATE_TTL: Duration = Duration::from_secs(30);
const MAINTENANCE_INTERVAL: Duration = Duration::from_secs(10);

struct WakeMember(Arc<Notify>);

impl Wake for WakeMember {
    fn wake(self: Arc<Self>) {
        self.0.notify_one();
    }
}

struct MaintenanceResult {
    /// The committed offsets that standbys follow.
    committed: Offsets,
    may_have_backup_group: bool,
    /// All offsets are due to be recommitted, and the coordinator is reachable.
    must_renew: bool,
}

struct Member {
    app: Arc<Application>,
    /// This member's index within the application.
    number: usize,
    is_global: bool,
    /// The number of operators that have been flushed at the end of input.
    endings: usize,
    works: ThreadTasks,
    /// The tasks that this member owns or is opening.
    target: Option<Tasks>,
    opening: Option<Job<Result<Vec<OpenTask>, StreamsError>>>,
    maintenance: Option<Job<MaintenanceResult>>,
    progress: ProgressPoller,
    input: Arc<PartitionReader>,
    /// The changelog reader, present while there are restoring or standby tasks.
    changelogs: Option<Arc<PartitionReader>>,
    committed_at: Option<Instant>,
    next_maintenance_at: Instant,
    purged_at: Instant,
    purges: PurgeHistory,
    restores_logged_at: Instant,
    /// When all offsets were last recommitted, which keeps those of idle tasks from expiring.
    renewed_at: Instant,
    has_renewed: bool,
    may_have_backup_group: bool,
    /// The current streak of restarts. Cleared on success.
    failures: Option<Restarts>,
    /// Committed counter increments that are not yet published to the application.
    counters: Counters,
    has_updates: bool,
}

/// Runs one member until the application stops or fails.
pub(super) async fn run(
    app: Arc<Application>,
    number: usize,
    is_global: bool,
) -> Result<(), StreamsError> {
    let wake = Arc::clone(&app.wakes[number]);
    let thread = number + 1;
    let member_id = format!("{}-{thread}", app.directory.process_id);
    let link = (app.mode == Mode::Grouped && !is_global).then(|| {
        Arc::new(MemberLink::new(
            app.id.clone(),
            member_id,
            Arc::clone(&wake),
        ))
    });

    let input = reader(
        &app,
        if is_global {
            &app.config.global
        } else {
            &app.config.input
        },
        &format!("{thread}-consumer"),
    )?;

    let (leave, must_leave) = oneshot::channel::<()>();
    let heartbeats = link
        .clone()
        .map(|link| tokio::spawn(membership::run(Arc::clone(&app), link, must_leave)));

    let mut member = Member {
        may_have_backup_group: link.is_some() && number == 0,
        works: ThreadTasks {
            app: Arc::clone(&app),
            link,
            thread,
            wake,
            all: BTreeMap::new(),
            writer: None,
            local_offset: 0,
            local_commits: Offsets::new(),
        },
        app: Arc::clone(&app),
        number,
        is_global,
        target: None,
        opening: None,
        maintenance: None,
        progress: ProgressPoller::new(),
        input,
        changelogs: None,
        committed_at: None,
        next_maintenance_at: Instant::now(),
        purged_at: Instant::now(),
        purges: PurgeHistory::default(),
        restores_logged_at: Instant::now(),
        renewed_at: Instant::now(),
        has_renewed: false,
        failures: None,
        endings: 0,
        counters: Counters::default(),
        has_updates: false,
    };

    tokio::select! {
        biased;
        () = app.aborted() => {}
        outcome = member.work() => outcome.unwrap_or_else(|error| app.fail(error)),
    }
    member.drop_all().await;
    drop(leave);
    if let Some(heartbeats) = heartbeats {
        drop(heartbeats.await);
    }

    Ok(())
}

fn reader(
    app: &Application,
    config: &ClientConfig,
    name: &str,
) -> Result<Arc<PartitionReader>, StreamsError> {
    PartitionReader::start(config, &app.cluster, &format!("{}-{name}", app.id))
        .map(Arc::new)
        .map_err(from_consumer_error)
}

impl Member {
    /// Runs the thread's loop until it must stop or fails.
    async fn work(&mut self) -> Result<(), StreamsError> {
        loop {
            // Create these futures before polling, so that no wake-up is missed.
            let input = Arc::clone(&self.input);
            let changelogs = self.changelogs.clone();
            let fetched = input.changed();
            let logged = changelogs.as_ref().unwrap_or(&input).changed();
            let is_stopping = self.app.ending.borrow().is_stopping
                || (!self.is_global && self.app.patterns.is_changing());
            let outcome = if is_stopping {
                self.commit().await.map(|()| false)
            } else {
                self.run_once().await
            };
            if std::mem::take(&mut self.has_updates) {
                self.publish();
            }

            match outcome {
                // Safe to give up while stopping: the tasks' next owner reprocesses uncommitted
                // work.
                Err(StreamsError::Unavailable(reason)) if is_stopping => {
                    tracing::warn!(
                        application = self.app.id,
                        "stopping without a final commit: {reason}"
                    );
                    return Ok(());
                }
                outcome if is_stopping => return outcome.map(drop),
                Ok(true) => tokio::task::yield_now().await,
                Ok(false) => tokio::select! {
                    () = self.works.wake.notified() => {}
                    () = fetched => {}
                    () = logged => {}
                    () = sleep_until(self.next_deadline()) => {}
                },
                Err(StreamsError::Unavailable(reason)) if self.works.link.is_some() => {
                    self.restart_from_commit(reason).await?
                }
                Err(error) => return Err(error),
            }
        }
    }

    /// Runs one loop iteration. Returns whether more work may be ready at once.
    async fn run_once(&mut self) -> Result<bool, StreamsError> {
        let mut is_busy = self.follow_assignment().await?;
        if let Some(error) = self
            .input
            .take_error()
            .or_else(|| self.changelogs.as_ref()?.take_error())
        {
            if self.is_global && matches!(error, ConsumerError::LogTruncation { .. }) {
                self.app.status().is_global_truncated = true;
            }
            return Err(from_consumer_error(error));
        }

        if let Some(opened) = Job::finished(&mut self.opening) {
            opened?.into_iter().try_for_each(|work| self.add(work))?;
            // The new tasks may be those of new upstream partitions.
            for work in self.works.all.values_mut() {
                work.task.hold_time_if_needed(&self.app.status().partitions);
            }
            is_busy = true;
            self.has_updates = true;
        }

        is_busy |= self.restore()?;
        if self
            .works
            .all
            .values()
            .any(|work| work.is_running() && work.must_commit)
        {
            self.commit().await?;
            is_busy = true;
        }

        let may_process = self.is_global || self.app.may_process();
        let runnable: Vec<TaskId> = self
            .works
            .all
            .values()
            .filter(|work| may_process && work.is_running())
            .map(|work| work.id)
            .collect();

        self.works.update_local_lags();
        for id in runnable {
            let is_backpressured = self.works.is_backpressured(id);
            let Some(work) = self.works.all.get_mut(&id) else {
                continue;
            };

            if is_backpressured {
                // Report zero lag, so that the task does not wait for more input and block other
                // tasks.
                work.inputs
                    .iter()
                    .for_each(|input| work.task.set_lag(input.index, Some(0)));
            } else {
                work.feed(
                    &self.input,
                    self.app.mode == Mode::UntilEnd && !self.is_global,
                )?;
            }

            let local_offset_before = self.works.local_offset;
            let has_worked = work.process(self.app.clock.now_ms())?;
            with_stall_detection(
                &self.app,
                self.works.thread,
                "a write",
                self.works.send_if_due(id),
            )
            .await?;

            let has_queued_locally = local_offset_before != self.works.local_offset;
            is_busy |= has_worked || has_queued_locally;
            if has_worked {
                self.commit_if_due().await?;
                self.works
                    .link
                    .iter()
                    .for_each(|link| link.state().seen_at = Instant::now());
            }
        }

        is_busy |= self.works.update_local_lags();
        is_busy |= self.commit_if_due().await?;
        is_busy |= self.progress.run(&mut self.works);
        if self.next_maintenance_at <= Instant::now()
            && self.target.is_some()
            && self.opening.is_none()
        {
            self.start_maintenance()?;
        }

        if let Some(findings) = Job::finished(&mut self.maintenance) {
            self.apply_maintenance(findings)?;
            is_busy = true;
        }

        Ok(self.handle_reached_ends(is_busy)? || is_busy)
    }

    /// Returns when an idle thread must next wake up: for a task, a commit, a poll or maintenance.
    fn next_deadline(&self) -> Instant {
        let now = Instant::now();
        let now_ms = self.app.clock.now_ms();
        let running = self
            .works
            .all
            .values()
            .filter(|work| work.is_running() && (self.is_global || self.app.may_process()));
        let waits = running
            .filter_map(|work| work.task.deadline())
            .map(|at| Duration::from_millis(at.saturating_sub(now_ms).max(1).unsigned_abs()));
        let wait = waits
            .chain([self.maintenance_interval()])
            .min()
            .unwrap_or_default();
        let commit = self
            .committed_at
            .filter(|_| self.works.need_commit())
            .map(|at| at + self.commit_interval());
        commit
            .into_iter()
            .chain(self.progress.deadline(&self.works))
            .chain(Some(self.next_maintenance_at).filter(|at| *at > now))
            .fold(now + wait, Instant::min)
    }

    fn maintenance_interval(&self) -> Duration {
        let config = &self.app.config;
        MAINTENANCE_INTERVAL
            .min(config.purge_interval)
            .min(config.max_poll_interval / 4)
            .max(Duration::from_millis(10))
    }

    fn commit_interval(&self) -> Duration {
        // Global table rows are visible only after a commit.
        if self.is_global {
            Duration::ZERO
        } else {
            self.app.config.commit_interval
        }
    }

    /// Commits if the interval has passed or memory or the writer is full. Returns whether it did.
    async fn commit_if_due(&mut self) -> Result<bool, StreamsError> {
        let config = &self.app.config;
        let held_bytes: usize = self.works.all.values().map(OpenTask::held_bytes).sum();
        let is_full = held_bytes > config.memory_bytes / 4 / config.threads
            || self.works.writer.as_ref().is_some_and(Writer::is_full);
        let is_due = self.works.need_commit()
            && (self
                .committed_at
                .is_none_or(|at| at.elapsed() >= self.commit_interval())
                || is_full);
        if is_due {
            self.commit().await?;
        }
        Ok(is_due)
    }

    async fn commit(&mut self) -> Result<(), StreamsError> {
        if self.works.need_commit() {
            with_stall_detection(
                &self.app,
                self.works.thread,
                "a commit",
                self.works.commit(),
            )
            .await?;
            self.app.status().committed_at_ms = Some(self.app.clock.now_ms());
            self.committed_at = Some(Instant::now());
            self.failures = None;
            self.has_updates = true;
            self.works
                .all
                .values_mut()
                .for_each(|work| self.counters += work.task.take_counters());
        }
        Ok(())
    }

    /// Opens and closes tasks to match the group assignment. Returns whether anything changed.
    async fn follow_assignment(&mut self) -> Result<bool, StreamsError> {
        let Some(link) = self.works.link.clone() else {
            if self.target.is_none() {
                opening::fetch_topic_metadata(&self.app, self.is_global, true).await?;
                self.set_target_tasks(opening::all_tasks(&self.app, self.is_global)?);
            }
            return Ok(false);
        };

        let target = {
            let mut state = link.state();
            state.seen_at = Instant::now();
            if let Some(reason) = &state.lost {
                return Err(StreamsError::Unavailable(reason.clone()));
            }
            if state.target == self.target {
                return Ok(false);
            }
            state.target.clone()
        };

        self.opening = None;
        let tasks = target.clone().unwrap_or_default();
        let stays = |work: &OpenTask| {
            let assigned = if work.role == TaskRole::Standby {
                &tasks.standby
            } else {
                &tasks.active
            };
            assigned.contains(&work.id)
        };

        if self
            .works
            .all
            .values()
            .any(|work| work.is_running() && !stays(work))
        {
            self.commit().await?;
        }

        self.close(|work| !stays(work));
        link.own(tasks.clone());
        self.target = None;
        self.has_updates = true;

        if target.is_some() {
            if self.works.writer.is_none() {
                // Starting the producer ends a previous run's open transaction, which blocks
                // restores.
                let starting = Writer::start(&self.app, self.works.thread, Some(&link));
                self.works.writer = Some(
                    with_stall_detection(
                        &self.app,
                        self.works.thread,
                        "the start of the producer",
                        starting,
                    )
                    .await?,
                );
            }

            let list = |ids: &std::collections::BTreeSet<TaskId>| {
                ids.iter()
                    .map(TaskId::to_string)
                    .collect::<Vec<_>>()
                    .join(" ")
            };
            tracing::info!(
                application = self.app.id,
                thread = self.works.thread,
                active = list(&tasks.active),
                standby = list(&tasks.standby),
                "assigned"
            );
            self.set_target_tasks(tasks);
        }

        Ok(true)
    }

    /// Starts opening newly assigned tasks, and redistributes the memory budget.
    fn set_target_tasks(&mut self, target: Tasks) {
        let app = &self.app;
        let all = &self.works.all;

        let has_stores = |id: &&TaskId| {
            app.description()
                .subtopologies
                .get(id.subtopology)
                .is_some_and(|subtopology| !subtopology.stores.is_empty())
        };
        let sharers = target
            .active
            .iter()
            .chain(&target.standby)
            .filter(has_stores)
            .count()
            .max(1)
            * app.config.threads;

        let memory_bytes = app.config.memory_bytes / sharers;
        all.values()
            .filter(|_| !self.is_global)
            .for_each(|work| work.state.set_memory_bytes(memory_bytes));
        let mut tasks = target.clone();
        [&mut tasks.active, &mut tasks.standby]
            .into_iter()
            .for_each(|ids| ids.retain(|id| !all.contains_key(id)));

        let are_new = self.works.link.is_none() && self.target.is_some();
        let opening = TaskOpener {
            app: Arc::clone(app),
            link: self.works.link.clone(),
            is_global: self.is_global,
            tasks,
            memory_bytes,
            are_new,
        };
        self.opening = Some(Job::start(&self.works.wake, opening.open()));
        self.target = Some(target);
        self.has_updates = true;
    }

    /// Takes over an opened task, and starts reading its changelogs, or a global task's inputs.
    fn add(&mut self, mut work: OpenTask) -> Result<(), StreamsError> {
        work.task.set_async(
            Some(self.app.pool.io().clone()),
            Arc::new(WakeMember(Arc::clone(&self.works.wake))).into(),
        );

        if work.role == TaskRole::Global {
            std::mem::take(&mut work.inputs)
                .into_iter()
                .for_each(|input| work.read(input, &self.input));
        } else {
            for log in work
                .logs
                .iter()
                .filter(|log| work.role == TaskRole::Standby || log.position < log.end)
            {
                let changelogs = match &mut self.changelogs {
                    Some(changelogs) => changelogs,
                    none => none.insert(reader(
                        &self.app,
                        &self.app.config.restore,
                        &format!("{}-restore-consumer", self.works.thread),
                    )?),
                };
                changelogs.add(&log.partition, log.topic_id, log.position, log.leader_epoch);
            }
        }

        self.works.all.insert(work.id, work);
        Ok(())
    }

    /// Restores from changelogs, and activates the tasks that have caught up. Returns whether it
    /// made progress.
    fn restore(&mut self) -> Result<bool, StreamsError> {
        let mut is_busy = false;
        for work in self
            .works
            .all
            .values_mut()
            .filter(|work| !work.is_running())
        {
            if let Some(changelogs) = &self.changelogs {
                is_busy |= work.restore(changelogs, self.app.clock.now_ms())?;
            }

            if work.role == TaskRole::Restoring && work.is_restored() {
                self.changelogs.iter().for_each(|changelogs| {
                    work.logs
                        .iter_mut()
                        .for_each(|log| log.stop_reading(changelogs))
                });
                std::mem::take(&mut work.inputs)
                    .into_iter()
                    .for_each(|input| work.read(input, &self.input));
                work.role = TaskRole::Active;
                is_busy = true;
            }
        }

        if self.works.all.values().all(OpenTask::is_running) {
            self.changelogs = None;
        }

        self.has_updates |= is_busy;
        Ok(is_busy)
    }

    /// Drops the matching tasks and their uncommitted work.
    fn close(&mut self, should_close: impl Fn(&OpenTask) -> bool) {
        self.check_retentions();
        for (id, mut work) in self.works.all.extract_if(.., |_, work| should_close(work)) {
            work.back_up_offsets(&self.app.offset_file);
            work.inputs
                .iter()
                .for_each(|input| self.input.remove(&input.partition));
            self.changelogs.iter().for_each(|changelogs| {
                work.logs
                    .iter_mut()
                    .for_each(|log| log.stop_reading(changelogs))
            });
            self.app.park(id, work.state);
        }
    }

    async fn drop_all(&mut self) {
        self.target = None;
        self.opening = None;
        self.maintenance = None;
        self.changelogs = None;
        self.close(|_| true);
        self.publish();
        if let Some(writer) = self.works.writer.take() {
            writer.close().await;
        }
    }

    /// Rolls back to the last commit and rejoins, or fails after `task.timeout.ms`.
    async fn restart_from_commit(&mut self, reason: String) -> Result<(), StreamsError> {
        let (count, since) = self
            .failures
            .as_ref()
            .map_or((0, Instant::now()), |restarts| {
                (restarts.count, restarts.since)
            });

        if count >= 2 && since.elapsed() >= self.app.config.task_timeout {
            return Err(StreamsError::Unavailable(format!(
                "nothing was committed for longer than task.timeout.ms: {reason}"
            )));
        }

        tracing::warn!(
            application = self.app.id,
            thread = self.works.thread,
            "starting over from the last commit: {reason}"
        );
        self.failures = Some(Restarts {
            count: count + 1,
            since,
            last_at: Instant::now(),
            reason,
        });
        self.app.status().restarts += 1;
        self.drop_all().await;
        while self.input.take_error().is_some() {}
        sleep(self.app.cluster.backoff().pause(count)).await;
        self.works.link.iter().for_each(|link| link.rejoin());
        Ok(())
    }

    /// Handles inputs that reached their initial end offsets. Returns whether that made more work.
    fn handle_reached_ends(&mut self, is_busy: bool) -> Result<bool, StreamsError> {
        let has_all_tasks = self.target.is_some() && self.opening.is_none();
        let is_caught_up = |work: &OpenTask| {
            work.role == TaskRole::Standby || work.is_running() && work.has_reached_initial_ends()
        };
        if !has_all_tasks || !self.works.all.values().all(is_caught_up) {
            return Ok(false);
        }

        if self.is_global {
            if self.app.awaits_global.swap(false, Ordering::SeqCst) {
                self.has_updates = true;
                self.app.wake_members();
            }
        } else if !is_busy && !self.works.need_commit() && self.app.may_process() {
            self.has_updates |= self.failures.take().is_some();

            // Records that were repartitioned in memory may still wait for `max.task.idle.ms`.
            let is_waiting =
                |work: &OpenTask| work.task.has_records() || work.task.held_time().is_some();
            let is_at_end =
                self.app.mode == Mode::UntilEnd && !self.works.all.values().any(is_waiting);
            if is_at_end && self.endings < self.app.plan.endings {
                self.works
                    .all
                    .values_mut()
                    .try_for_each(|work| work.task.end_input(self.endings))?;
                self.endings += 1;
                return Ok(true);
            } else if is_at_end {
                self.app.stop();
            }
        }

        Ok(false)
    }

    /// Logs restores that are slow or blocked by an open transaction.
    fn log_restores(&mut self) {
        if self.restores_logged_at.elapsed() < MAINTENANCE_INTERVAL {
            return;
        }

        self.restores_logged_at = Instant::now();
        let restoring = self
            .works
            .all
            .values()
            .filter(|work| work.role == TaskRole::Restoring);

        for log in restoring
            .flat_map(|work| &work.logs)
            .filter(|log| log.position < log.end)
        {
            tracing::info!(
                application = self.app.id,
                "restoring {}: at offset {} of {}",
                log.partition,
                log.position,
                log.end
            );
        }
    }

    /// Does the periodic local maintenance, and starts a background job for the part that needs the
    /// brokers, unless the previous job is still running.
    fn start_maintenance(&mut self) -> Result<(), StreamsError> {
        let app = Arc::clone(&self.app);
        // The state shared with the heartbeat task, or `None` if this member is not in a group.
        let link = self.works.link.clone();
        self.next_maintenance_at = Instant::now() + self.maintenance_interval();

        // Save the tasks' state and committed offsets to the local disk.
        self.works
            .all
            .values()
            .try_for_each(|work| work.state.sync(SYNC_INTERVAL))?;
        self.works
            .all
            .values()
            .for_each(|work| work.back_up_offsets(&app.offset_file));
        app.offset_file.save();

        // Clean up unused state. The application's members share it, so only the first does this.
        if self.number == 0 {
            app.close_parked(REVOKED_STATE_TTL.min(app.config.state_cleanup_delay))?;
            app.directory.remove_unused(app.config.state_cleanup_delay);
        }

        self.check_retentions();
        self.log_restores();
        if self.maintenance.is_some() {
            return Ok(());
        }

        // Find the committed records of internal topics, which the job deletes.
        let mut purge_offsets = BTreeMap::new();
        if self.purged_at.elapsed() >= app.config.purge_interval {
            self.purged_at = Instant::now();
            for work in self
                .works
                .all
                .values_mut()
                .filter(|work| work.is_running() && !work.must_commit)
            {
                let inputs = &app.description().subtopologies[work.id.subtopology].inputs;
                let is_internal =
                    |input: &Input| inputs.get(input.index).is_some_and(|topic| topic.internal);
                for input in work
                    .inputs
                    .iter_mut()
                    .filter(|input| is_internal(input) && input.committed.offset > input.purged)
                {
                    input.purged = input.committed.offset;
                    purge_offsets.insert(input.partition.clone(), input.purged);
                }
            }
        }
        let purge = self.purges.advance(Instant::now(), purge_offsets);

        // List the standby tasks' inputs, whose committed offsets the job fetches.
        let standbys = self
            .works
            .all
            .values()
            .filter(|work| work.role == TaskRole::Standby);
        let standby_inputs: Vec<_> = standbys
            .flat_map(|work| &work.inputs)
            .map(|input| input.partition.clone())
            .collect();

        // Offsets expire by commit time once the group is empty, so a restart would reprocess idle
        // partitions. Renew them soon after startup too, in case no run lasts a full interval.
        let is_first_renewal_due = !self.has_renewed
            && self
                .works
                .all
                .values()
                .all(|work| work.role != TaskRole::Restoring)
            && self
                .works
                .all
                .values()
                .flat_map(|work| &work.inputs)
                .any(|input| input.committed.offset > 0);

        let is_renewal_due =
            is_first_renewal_due || self.renewed_at.elapsed() >= app.config.max_poll_interval;
        let to_renew = self
            .works
            .all
            .values()
            .filter(|work| is_renewal_due && work.is_running());
        let to_renew: Vec<_> = to_renew
            .flat_map(|work| &work.inputs)
            .map(|input| input.partition.clone())
            .collect();

        // The backup group is a second group that holds a copy of the offsets during a topology
        // change. It is deleted once the main group has them all.
        let must_delete_backup_group = self.may_have_backup_group;
        let is_global = self.is_global;
        // The members share the local offset file, so only the first copies the group's offsets.
        let backs_up_group_offsets = self.number == 0 && lost_offsets::uses_offset_backup(&app);

        // Make the broker requests in the background. Failures are retried in the next run.
        let maintenance = async move {
            purge.run(&app).await;

            // Without a group, new partitions must be discovered here. So must a second writer of
            // a repartition topic, whose readers then hold back stream time.
            let must_be_fresh = app.mode == Mode::Alone || app.description().has_repartitions();
            drop(opening::fetch_topic_metadata(&app, is_global, must_be_fresh).await);

            let may_have_backup_group = must_delete_backup_group
                && !topology_change::delete_backup_group(&app)
                    .await
                    .unwrap_or(false);
            let Some(link) = link else {
                return MaintenanceResult {
                    committed: Offsets::new(),
                    may_have_backup_group,
                    must_renew: false,
                };
            };

            let committed = offsets::committed(&app, &link, &standby_inputs)
                .await
                .unwrap_or_default();

            // Check connectivity first: a failed commit would drop tasks that can still serve
            // queries.
            let must_renew =
                !to_renew.is_empty() && offsets::committed(&app, &link, &to_renew).await.is_ok();
            if backs_up_group_offsets && let Ok(group_offsets) = offsets::fetch_all(&app).await {
                app.offset_file.record_group_offsets(&group_offsets);
            }

            MaintenanceResult {
                committed,
                may_have_backup_group,
                must_renew,
            }
        };
        self.maintenance = Some(Job::start(&self.works.wake, maintenance));
        Ok(())
    }

    fn check_retentions(&mut self) {
        for (store, kept_ms) in self.app.retentions.get().into_iter().flatten() {
            let has_store =
                |work: &&mut OpenTask| work.logs.iter().any(|log| log.stores.contains(store));
            for work in self
                .works
                .all
                .values_mut()
                .filter(|work| work.is_running())
                .filter(has_store)
            {
                if work
                    .task
                    .check_retention(*store, *kept_ms, self.app.clock.now_ms())
                {
                    work.state.force_persistence();
                }
                self.has_updates = true;
            }
        }
    }

    /// Renews offsets, updates the standbys' end offsets and times, and reads new partitions.
    fn apply_maintenance(&mut self, findings: MaintenanceResult) -> Result<(), StreamsError> {
        self.may_have_backup_group = findings.may_have_backup_group;
        if findings.must_renew {
            self.renewed_at = Instant::now();
            self.has_renewed = true;
            self.works
                .all
                .values_mut()
                .filter(|work| work.is_running())
                .for_each(|work| work.must_commit = true);
        }

        let app = Arc::clone(&self.app);
        let metadata = self.app.cluster.metadata();
        for work in self.works.all.values_mut() {
            work.task.hold_time_if_needed(&app.status().partitions);
            for log in work
                .logs
                .iter_mut()
                .filter(|_| work.role == TaskRole::Standby)
            {
                log.end = log.end.max(
                    findings
                        .committed
                        .get(&log.partition)
                        .map_or(0, |committed| committed.offset),
                );
            }

            for committed in work
                .inputs
                .iter()
                .filter_map(|input| findings.committed.get(&input.partition))
            {
                if work.role == TaskRole::Standby {
                    work.task.load_store_times(&committed.metadata);
                }
            }

            for (index, input) in patterns::inputs(&app, work.id.subtopology, &mut work.task) {
                let is_new = work.is_running()
                    && !input.internal
                    && work.inputs.iter().all(|known| known.index != index);
                if let Some(topic) = metadata
                    .topic(&input.name)
                    .filter(|topic| is_new && topic.partition(work.id.partition).is_some())
                {
                    work.read(
                        Input::new(
                            index,
                            TopicPartition::new(&input.name, work.id.partition),
                            topic.id,
                            0.into(),
                            0,
                        ),
                        &self.input,
                    );
                    work.must_commit = true;
                }
            }
        }

        if self.works.link.is_none() && self.opening.is_none() && app.mode != Mode::UntilEnd {
            let target = opening::all_tasks(&app, self.is_global)?;
            if self.target.as_ref() != Some(&target) {
                self.set_target_tasks(target);
            }
        }

        Ok(())
    }

    fn publish(&mut self) {
        let is_complete = !self.is_global || !self.app.awaits_global.load(Ordering::SeqCst);
        let works = || self.works.all.values();
        let status = MemberStatus {
            assigned: self.target.as_ref().map(|target| target.active.clone()),
            is_running: is_complete
                && self.opening.is_none()
                && works().all(|work| work.role != TaskRole::Restoring),
            tasks: works().map(OpenTask::status).collect(),
            dropped: Vec::new(),
            restarts: self.failures.clone(),
            leases: works()
                .filter(|work| is_complete && work.is_running())
                .map(|work| (work.id, work.state.lease()))
                .collect(),
        };
        self.app
            .publish(self.number, status, std::mem::take(&mut self.counters));
    }
}
