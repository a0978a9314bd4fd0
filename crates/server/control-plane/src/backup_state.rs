//! The state shared by the backup tasks and the request handlers.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use ottla_tiered_storage::backup::tails::LogTails;
use ottla_tiered_storage::backup::topic::{PrepareLogsRequest, PrepareLogsResponse};
use ottla_tiered_storage::report::BackupReport;
use ottla_wire::common::topic_partition::TopicPartition;
use ottla_wire::common::uuid::Uuid;
use parking_lot::{Mutex, MutexGuard};
use tokio::sync::watch;
use tokio::time::Instant;
use tracing::{info, warn};

use crate::config::{BackupConfig, BrokerConfig};

/// How long DeleteRecords waits for the new log start offsets to be backed up.
const OFFSETS_BACKUP_TIMEOUT: Duration = Duration::from_secs(5);

/// A unit of backup.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
pub enum BackupUnit {
    Metadata,
    Checkpoint,
    Log(TopicPartition),
    /// The tail of a log, whose backup is blocked by the open transaction at this offset.
    Unstable(TopicPartition, i64),
}

/// A backup unit with changes that are not backed up yet.
pub struct PendingBackup {
    since: Instant,
    problem: Option<String>,
}

pub struct BackupState {
    pub config: BackupConfig,
    due: Mutex<BTreeMap<BackupUnit, PendingBackup>>,
    /// Counts the requests for an immediate backup of the log start and end offsets.
    pub positions_requested: watch::Sender<u64>,
    /// The request count that the last attempt covered, and whether it succeeded.
    pub positions_answered: watch::Sender<(u64, bool)>,
    pub tails: LogTails,
    /// The leader epoch and end offset of each log whose index and tail are current.
    stored_logs: Mutex<BTreeMap<(Uuid, i32), (i32, i64)>>,
    /// The latest restore request and its progress, by the id of the deleted topic.
    prepared: Mutex<BTreeMap<Uuid, (PrepareLogsRequest, PrepareLogsResponse)>>,
}

impl BackupState {
    /// Returns `None` if backups are disabled.
    pub fn new(config: &BrokerConfig) -> Option<BackupState> {
        Some(BackupState {
            config: BackupConfig::of(config).ok()??,
            due: Mutex::default(),
            positions_requested: watch::Sender::new(0),
            positions_answered: watch::Sender::new((0, true)),
            tails: LogTails::default(),
            stored_logs: Mutex::default(),
            prepared: Mutex::default(),
        })
    }

    pub fn due(&self) -> MutexGuard<'_, BTreeMap<BackupUnit, PendingBackup>> {
        self.due.lock()
    }

    pub fn stored_logs(&self) -> MutexGuard<'_, BTreeMap<(Uuid, i32), (i32, i64)>> {
        self.stored_logs.lock()
    }

    pub fn prepared(
        &self,
    ) -> MutexGuard<'_, BTreeMap<Uuid, (PrepareLogsRequest, PrepareLogsResponse)>> {
        self.prepared.lock()
    }

    /// Backs up one unit and records the result. Single failures are normal during broker restarts,
    /// so only a repeated failure is reported, and only the first such problem is logged.
    pub async fn attempt<T>(
        &self,
        part: BackupUnit,
        work: impl Future<Output = Result<T, String>>,
    ) -> Option<T> {
        let has_failed_before = self.due().contains_key(&part);
        let since = self
            .due()
            .entry(part.clone())
            .or_insert(PendingBackup {
                since: Instant::now(),
                problem: None,
            })
            .since;

        let result = work.await;
        let has_any_problem = |due: &BTreeMap<BackupUnit, PendingBackup>| {
            due.values().any(|due| due.problem.is_some())
        };
        let mut due = self.due();

        let Err(reason) = &result else {
            if due.remove(&part).is_some_and(|old| old.problem.is_some()) && !has_any_problem(&due)
            {
                info!("backups work again");
            }
            return result.ok();
        };

        let problem = match &part {
            _ if !has_failed_before => return None,
            BackupUnit::Metadata => format!("cannot back up the metadata: {reason}"),
            BackupUnit::Checkpoint => {
                format!("cannot back up the partitions' offsets and newest records: {reason}")
            }
            BackupUnit::Log(name) | BackupUnit::Unstable(name, _) => {
                format!("cannot back up {name}: {reason}")
            }
        };

        if !has_any_problem(&due) {
            warn!("{problem}");
        }

        due.insert(
            part,
            PendingBackup {
                since,
                problem: Some(problem),
            },
        );

        None
    }

    /// Sets the units that are blocked by open transactions. Still blocked units keep their age.
    pub fn set_waiting_for_txn(&self, parts: BTreeSet<BackupUnit>) {
        let mut due = self.due();
        due.retain(|part, _| !matches!(part, BackupUnit::Unstable(..)) || parts.contains(part));
        for part in parts {
            due.entry(part).or_insert(PendingBackup {
                since: Instant::now(),
                problem: None,
            });
        }
    }

    pub fn report(&self) -> BackupReport {
        let due = self.due();
        BackupReport {
            behind_ms: due
                .values()
                .map(|due| due.since.elapsed().as_millis() as u64)
                .max()
                .unwrap_or(0),
            interval_ms: self.config.interval.as_millis() as u64,
            problem: due.values().find_map(|due| due.problem.clone()),
        }
    }

    /// Has a checkpoint written now, and returns whether that has succeeded.
    pub async fn request_checkpoint(&self) -> bool {
        self.positions_requested
            .send_modify(|requests| *requests += 1);
        let own = *self.positions_requested.borrow();
        self.positions_answered
            .subscribe()
            .wait_for(|(answered, _)| *answered >= own)
            .await
            .is_ok_and(|answer| answer.1)
    }

    /// Waits until the log start offsets are backed up, so that a restore cannot resurrect deleted
    /// records. Times out, because DeleteRecords must work while the bucket is unavailable.
    pub async fn store_log_starts(&self, timeout: Duration) {
        if tokio::time::timeout(
            timeout.min(OFFSETS_BACKUP_TIMEOUT),
            self.request_checkpoint(),
        )
        .await
            != Ok(true)
        {
            warn!(
                "the new log start offsets are not backed up yet; until they are, a restore would \
                 bring deleted records back"
            );
        }
    }
}
