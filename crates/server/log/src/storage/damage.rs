//! Tracks corrupt byte ranges of segments. Kafka instead fails every read that hits them.
//!
//! ```text
//!   a read, the cleaner, a move or the scrub meets bytes that it cannot verify
//!     -> segment::survey finds where they begin and end, logs that once and remembers it
//!     -> reads of those offsets fail, and all other reads go on
//!     -> the node fetches the offsets from another replica, and the log takes them
//!        (log::repair, log_dirs::rebuild)
//! ```
//!
//! Invariant: unreadable offsets are never skipped as if they had no records.
//! Invariant: corruption, including [`super::bad_blocks`], does not take the directory offline. A
//! failed disk is detected by its failing writes.
//! Invariant: corrupt bytes are quarantined before they are replaced.
//!
//! Corrupt ranges are tracked only in memory, and are detected again after a restart; see
//! `log_dirs::scrub`.

use std::ops::Range;
use std::path::{Path, PathBuf};
use std::sync::LazyLock;
use std::sync::atomic::{AtomicU8, Ordering};

use ottla_wire::common::clock::{Clock, SystemClock};
use ottla_wire::common::topic_partition::TopicPartition;
use ottla_wire::common::uuid::Uuid;
use tokio::sync::watch;

use super::dir_names::quarantine_dir_name;
use super::errors::{CorruptionReason, StorageError};
use super::quarantine::{DAMAGED_DIR, Marker};
use super::{fs, partition_metadata};

pub mod report;

/// Process-wide corruption statistics.
static DAMAGE_STATS: LazyLock<watch::Sender<DamageStats>> = LazyLock::new(watch::Sender::default);

#[derive(Default)]
pub struct DamageStats {
    pub count: u64,
    /// The time (Unix ms) and the log message of the latest corruption.
    pub latest: Option<(i64, String)>,
}

/// Returns a channel that is notified whenever corruption is found.
pub fn subscribe_to_damage() -> watch::Receiver<DamageStats> {
    DAMAGE_STATS.subscribe()
}

/// Logs corruption and counts it for `ottla health`. `what` describes the problem.
pub fn report_damage(path: &Path, position: u64, what: std::fmt::Arguments<'_>) {
    let text = format!("{} is damaged at byte {position} {what}", path.display());
    tracing::error!("{text}");
    DAMAGE_STATS.send_modify(|stats| {
        stats.count += 1;
        stats.latest = Some((SystemClock::new().now_ms(), text));
    });
}

/// A countdown in [`tick_verification_window`] calls. While nonzero, reads verify recent writes.
static VERIFY_RECENT_WRITES_TICKS: AtomicU8 = AtomicU8::new(0);

/// Temporarily makes reads verify recently written bytes too. Called when a sender finds a file too
/// short and does not know which log owns it.
pub fn start_verifying_recent_writes() {
    VERIFY_RECENT_WRITES_TICKS.store(2, Ordering::Relaxed);
}

/// Counts down the process-wide window in which reads verify recent writes.
pub fn tick_verification_window() {
    let _ = VERIFY_RECENT_WRITES_TICKS.try_update(Ordering::Relaxed, Ordering::Relaxed, |ticks| {
        ticks.checked_sub(1)
    });
}

pub(super) fn skips_verifying_recent_writes() -> bool {
    VERIFY_RECENT_WRITES_TICKS.load(Ordering::Relaxed) == 0
}

/// A damaged range of one segment.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Damage {
    pub path: PathBuf,
    pub bytes: Range<u64>,
    /// The offsets between the intact batches before and after the range.
    pub offsets: Range<i64>,
    pub problem: String,
    pub(super) segment_base_offset: i64,
    pub(super) taints: TaintedState,
}

/// The derived state that is unreliable because it was rebuilt without the corrupt batches.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum TaintedState {
    Nothing,
    /// The indexes or the producer state are unreliable.
    State,
    /// The transaction index is unreliable too, so it is unknown which earlier records are aborted.
    AbortedTransactions,
}

pub(super) const MISSING_SEGMENT: &str = "the next segment is missing";

impl Damage {
    /// Returns whether this is a gap between segments that another replica was able to fill.
    pub fn is_hole(&self) -> bool {
        self.problem == MISSING_SEGMENT
    }

    pub(super) fn announce(&self) {
        report_damage(
            &self.path,
            self.bytes.start,
            format_args!("{}", self.describe_impact()),
        );
    }

    fn describe_impact(&self) -> String {
        if self.offsets.is_empty() {
            return format!("({}): {} bytes hold no batch", self.problem, self.len());
        }
        format!(
            "({}): offsets {} to {} cannot be read",
            self.problem,
            self.offsets.start,
            self.offsets.end - 1
        )
    }

    pub(super) fn len(&self) -> u64 {
        self.bytes.end - self.bytes.start
    }
}

/// Formats the part of the message after the file name.
impl std::fmt::Display for Damage {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(
            f,
            "is damaged at byte {} {}",
            self.bytes.start,
            self.describe_impact()
        )
    }
}

impl From<Damage> for StorageError {
    fn from(damage: Damage) -> StorageError {
        let reason = std::io::Error::new(
            std::io::ErrorKind::InvalidData,
            CorruptionReason(format!("the file {damage}")),
        );
        StorageError::new(damage.path, reason)
    }
}

/// Creates the quarantine directory for the log in `dir`. It is nested in a stray directory, where
/// Apache Kafka neither rejects nor reads it.
pub(super) fn create_quarantine_dir(
    dir: &Path,
    topic_partition: &TopicPartition,
) -> Result<PathBuf, StorageError> {
    let topic_id = partition_metadata::read(dir).ok().flatten();
    let entry = dir.with_file_name(quarantine_dir_name(
        topic_partition,
        topic_id.unwrap_or(Uuid::ZERO),
    ));
    let aside = entry.join(DAMAGED_DIR);
    fs::create_dir(&aside)?;

    // Each addition restarts the entry's retention period.
    if let Some(topic_id) = topic_id {
        Marker::new(topic_id, dir).write_synced(&entry)?;
    }

    // Sync the entry and the log directory, which hold the two new names.
    for parent in aside.ancestors().skip(1).take(2) {
        fs::sync_dir(parent)?;
    }
    Ok(aside)
}

/// Returns `path`, with a numeric suffix if it already exists.
pub(super) fn unique_path(path: &Path) -> PathBuf {
    let numbered = (2u64..).map(|n| fs::with_suffix(path, &format!(".{n}")));
    std::iter::once(path.to_owned())
        .chain(numbered)
        .find(|path| !fs::exists(path))
        .unwrap_or_default()
}

/// Copies `bytes` of the file at `path` to `<aside>/<its name>.at-<position>`, durably.
pub(super) fn quarantine(path: &Path, bytes: Range<u64>, aside: &Path) -> Result<(), StorageError> {
    let name = aside.join(path.file_name().unwrap_or_default());
    let to = unique_path(&fs::with_suffix(&name, &format!(".at-{}", bytes.start)));
    let copy = || {
        let copied = fs::copy_range(&fs::open(path)?, path, bytes, &to)?;
        fs::sync(&copied, &to)?;
        fs::sync_dir(aside)
    };
    copy().inspect_err(|_| drop(fs::remove_file(&to)))
}
