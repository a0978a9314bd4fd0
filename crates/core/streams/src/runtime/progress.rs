//! Polls the application's progress for the tasks that hold back stream time. `barriers.rs` has the
//! design, which depends on the order of the requests.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use ottla_client_core::TopicPartition;
use ottla_client_core::admin::{IsolationLevel, OffsetSpec};
use tokio::time::{Instant, timeout};

use super::application::{Application, Mode};
use super::commit::ThreadTasks;
use super::job::Job;
use super::topology_change::Offsets;
use super::{offsets, opening};
use crate::barriers::Progress;
use crate::error::StreamsError;

/// The bounds of the polling interval, which is half the commit interval.
const MIN_INTERVAL: Duration = Duration::from_millis(10);
const MAX_INTERVAL: Duration = Duration::from_millis(250);
const POLL_TIMEOUT: Duration = Duration::from_secs(10);
/// How long a poll may overlook a new partition, whose records would then be late.
const MAX_METADATA_AGE: Duration = Duration::from_millis(500);

type EndOffsets = BTreeMap<TopicPartition, i64>;

pub(super) struct ProgressPoller {
    job: Option<Job<Result<Progress, StreamsError>>>,
    latest: Arc<Progress>,
    polled_at: Instant,
    metadata_expires_at: Instant,
    is_failing: bool,
}

impl ProgressPoller {
    pub(super) fn new() -> ProgressPoller {
        ProgressPoller {
            job: None,
            latest: Arc::default(),
            polled_at: Instant::now(),
            metadata_expires_at: Instant::now(),
            is_failing: false,
        }
    }

    /// Returns when to start the next poll, if a task needs one.
    pub(super) fn deadline(&self, works: &ThreadTasks) -> Option<Instant> {
        let running = || works.all.values().filter(|work| work.is_running());
        let interval = if self.job.is_some() || !works.app.may_process() {
            return None;
        } else if running().any(|work| work.task.held_time().is_some()) {
            (works.app.config.commit_interval / 2).clamp(MIN_INTERVAL, MAX_INTERVAL)
        } else if running().any(|work| work.task.has_idle_limit()) {
            MAX_INTERVAL
        } else {
            return None;
        };
        Some(self.polled_at + interval)
    }

    /// Passes a finished poll to the tasks, or starts one that is due. Returns whether the tasks
    /// may have new work.
    pub(super) fn run(&mut self, works: &mut ThreadTasks) -> bool {
        let Some(outcome) = Job::finished(&mut self.job) else {
            if self.deadline(works).is_some_and(|at| at <= Instant::now()) {
                self.start(works);
            }
            return false;
        };

        let was_failing = std::mem::replace(&mut self.is_failing, outcome.is_err());
        match outcome {
            Ok(progress) => self.latest = Arc::new(progress),
            Err(_) if was_failing => {}
            Err(error) => tracing::warn!(
                application = works.app.id,
                "windows stay open until the progress of upstream tasks is known: {error}"
            ),
        }

        let progress = (!self.is_failing).then_some(&self.latest);
        for work in works.all.values_mut().filter(|work| work.is_running()) {
            work.task.end_poll(progress);
        }
        true
    }

    fn start(&mut self, works: &mut ThreadTasks) {
        self.polled_at = Instant::now();
        let needs_metadata = self.metadata_expires_at <= self.polled_at;
        if needs_metadata {
            self.metadata_expires_at = self.polled_at + MAX_METADATA_AGE;
        }

        for work in works.all.values_mut().filter(|work| work.is_running()) {
            work.task.begin_poll();
        }

        let app = Arc::clone(&works.app);
        let latest = Arc::clone(&self.latest);
        let (mut committed, mut ends) = local_offsets(works);
        let poll = async move {
            let readers = readers_by_topic(&app);
            if app.mode != Mode::UntilEnd {
                let fetching = fetch(&app, &readers, needs_metadata, &mut committed, &mut ends);
                let no_answer = |_| StreamsError::Unavailable("a broker does not answer".into());
                timeout(POLL_TIMEOUT, fetching).await.map_err(no_answer)??;
            }
            Ok(latest.next(&readers, &committed, ends))
        };
        self.job = Some(Job::start(&works.wake, poll));
    }
}

/// Returns the sub-topology that reads each topic, and whether it is a repartition topic.
fn readers_by_topic(app: &Application) -> BTreeMap<String, (usize, bool)> {
    let mut readers = app.description().readers_by_topic();
    for (topic, (subtopology, _)) in &app.patterns.found().matched {
        readers.insert(topic.clone(), (*subtopology, false));
    }
    readers
}

/// Returns the committed and end offsets that only this thread knows, if it has no group.
fn local_offsets(works: &ThreadTasks) -> (Offsets, EndOffsets) {
    let mut committed = works.local_commits.clone();
    let mut ends = EndOffsets::new();
    for work in works.all.values().filter(|_| works.link.is_none()) {
        ends.extend(work.task.queue_ends());
        for input in &work.inputs {
            committed.insert(input.partition.clone(), input.committed.clone());
            ends.insert(input.partition.clone(), input.first_end);
        }
    }
    (committed, ends)
}

/// Adds the offsets that the brokers know.
async fn fetch(
    app: &Application,
    readers: &BTreeMap<String, (usize, bool)>,
    needs_metadata: bool,
    committed: &mut Offsets,
    ends: &mut EndOffsets,
) -> Result<(), StreamsError> {
    if app.mode == Mode::Grouped {
        *committed = offsets::fetch_all(app).await?;
    }

    let mut repartitions = Vec::new();
    let mut inputs = Vec::new();
    for (name, topic) in opening::fetch_topic_metadata(app, false, needs_metadata).await? {
        let partitions =
            (0..topic.partitions.len() as i32).map(|at| TopicPartition::new(&name, at));
        match readers.get(&name) {
            Some((_, true)) => repartitions.extend(partitions),
            Some((_, false)) => inputs.extend(partitions),
            None => {}
        }
    }

    // Records in or behind an open transaction are yet to be read, so they count as lag.
    let list = |partitions: &[TopicPartition], spec: OffsetSpec| {
        let specs = Vec::from_iter(partitions.iter().map(|partition| (partition.clone(), spec)));
        app.list_offsets(specs, IsolationLevel::ReadUncommitted)
    };
    ends.extend(list(&repartitions, OffsetSpec::Latest).await?);
    ends.extend(list(&inputs, OffsetSpec::Latest).await?);

    // A task commits nothing for a partition whose records were all deleted before it started.
    inputs.append(&mut repartitions);
    inputs.retain(|partition| !committed.contains_key(partition) && ends.get(partition) > Some(&0));
    for (partition, start) in list(&inputs, OffsetSpec::Earliest).await? {
        committed.insert(partition, start.into());
    }

    Ok(())
}
