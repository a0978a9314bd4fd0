//! Tracks the repair status of corrupt logs, and the counts for `ottla health` and the metrics. See
//! also `storage::damage` in `ottla-log`.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

use ottla_log::storage::damage::report::{DamageReport, DamagedRange};
use ottla_log::storage::damage::{DamageStats, subscribe_to_damage};
use ottla_log::storage::log_dirs::LogDirs;
use ottla_wire::common::topic_partition::TopicPartition;
use parking_lot::Mutex;
use tokio::sync::{Notify, watch};

/// How long repaired corruption is still reported, because it hints at a failing disk.
const REPORT_REPAIRED_FOR_MS: i64 = 24 * 3_600_000;

#[derive(Default)]
struct RepairStatus {
    advice: Option<String>,
    is_lost: bool,
}

#[derive(Default)]
pub struct Repairs {
    statuses: Mutex<BTreeMap<TopicPartition, RepairStatus>>,
    /// The partitions that were loaded with unexplained gaps, until the node takes them to check.
    pub logs_with_gaps: Mutex<Vec<TopicPartition>>,
    /// Whether a task takes `logs_with_gaps`, so that followers can wait for it.
    pub fills_holes: AtomicBool,
    /// Notified when a follower begins to fill an empty compacted log.
    pub first_copy_began: Notify,
    pub repaired: AtomicU64,
    pub scrubbed_bytes: AtomicU64,
    /// The number of log scrubs requested so far.
    pub scrubs_requested: watch::Sender<u64>,
    /// Per log directory, the number of scrub requests that its last complete scrub covered.
    scrubs_answered: Mutex<BTreeMap<usize, u64>>,
}

impl Repairs {
    /// Starts tracking the repair of a damaged log, or stops once it is intact.
    pub fn note(&self, topic_partition: &TopicPartition, is_damaged: bool) {
        if is_damaged {
            self.statuses
                .lock()
                .entry(topic_partition.clone())
                .or_default();
        } else {
            self.statuses.lock().remove(topic_partition);
        }
    }

    /// Records why a repair failed and whether data is lost. Returns whether the advice is new.
    pub fn advise(&self, topic_partition: &TopicPartition, advice: &str, is_lost: bool) -> bool {
        let mut statuses = self.statuses.lock();
        let Some(status) = statuses.get_mut(topic_partition) else {
            return false;
        };

        let is_new = status.advice.as_deref() != Some(advice);
        status.advice = Some(advice.to_owned());
        status.is_lost = is_lost;
        is_new
    }

    /// Returns whether no other replica could supply the log's damaged records.
    pub(crate) fn is_lost(&self, topic_partition: &TopicPartition) -> bool {
        self.statuses
            .lock()
            .get(topic_partition)
            .is_some_and(|status| status.is_lost)
    }

    pub fn damaged_logs(&self) -> usize {
        self.statuses.lock().len()
    }

    /// Records that log directory `dir` has finished a scrub that covers the first `requests`.
    pub fn note_scrubbed(&self, dir: usize, requests: u64) {
        self.scrubs_answered.lock().insert(dir, requests);
    }

    /// Builds the damage report. May block on disk I/O, but skips disks known to be stalled.
    pub fn report(&self, log_dirs: &LogDirs, now_ms: i64) -> DamageReport {
        // Read the scrub counters first, so that the report includes all damage those scrubs found.
        let (scrubs_requested, answered) = (
            *self.scrubs_requested.borrow(),
            self.scrubs_answered.lock().clone(),
        );
        let online = log_dirs
            .directories()
            .into_iter()
            .enumerate()
            .filter(|(_, dir)| dir.online);
        let scrubs_answered = online
            .map(|(dir, _)| answered.get(&dir).copied().unwrap_or(0))
            .min()
            .unwrap_or(scrubs_requested);

        let damaged = self.damaged_ranges(log_dirs);
        let repaired = self.repaired.load(Ordering::Relaxed);
        let scrubbed_bytes = self.scrubbed_bytes.load(Ordering::Relaxed);
        let stalled = stalled_directories(log_dirs);

        let discoveries = subscribe_to_damage();
        let DamageStats {
            count: found,
            latest,
        } = &*discoveries.borrow();
        let latest = latest
            .as_ref()
            .filter(|(at_ms, _)| now_ms - at_ms < REPORT_REPAIRED_FOR_MS)
            .map(|(_, text)| text.clone());

        DamageReport {
            damaged,
            found: *found,
            latest,
            repaired,
            stalled,
            scrubs_requested,
            scrubs_answered,
            scrubbed_bytes,
            blocked_compactions: log_dirs.blocked_compactions(),
            ..Default::default()
        }
    }

    fn damaged_ranges(&self, log_dirs: &LogDirs) -> Vec<DamagedRange> {
        let mut ranges = Vec::new();
        for log in log_dirs.logs().iter() {
            if !log.has_damage() || log.dir_health().may_block() {
                continue;
            }

            let advice = self
                .statuses
                .lock()
                .get(log.topic_partition())
                .and_then(|status| status.advice.clone());
            ranges.extend(log.damage().iter().map(|damage| DamagedRange {
                partition: log.topic_partition().to_string(),
                description: format!("{} {damage}", damage.path.display()),
                advice: advice.clone(),
            }));
        }
        ranges
    }
}

/// Returns the absolute paths of the log directories that are stalled or unresponsive.
fn stalled_directories(log_dirs: &LogDirs) -> Vec<String> {
    let stalled = log_dirs.health_by_dir().into_iter().filter(|(_, health)| {
        health.is_stalled() || (health.is_online() && health.unresponsive_ms() > 0)
    });
    stalled
        .map(|(path, _)| std::path::absolute(&path).unwrap_or(path))
        .map(|path| path.display().to_string())
        .collect()
}
