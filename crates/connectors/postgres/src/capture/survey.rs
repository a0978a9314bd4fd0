//! Checks the catalog at startup and periodically, and records in the ledger what the stream does
//! not show: current `conditions`, and `drift` since the last check.

use std::collections::HashSet;
use std::time::Duration;

use ottla_connect_api::{JsonMap, Result};
use ottla_connector_capture::{ChangePosition, Events, TableId};
use tokio::time::Instant;

use super::baseline::{self, Baseline, digest};
use super::changes::Changes;
use super::config::Settings;
use super::coverage::PublicationView;
use super::drift::{Comparison, Drift, StreamObservations};
use super::outlet::BatchSender;
use super::pgoutput::Relation;
use super::session::{Session, literal};
use super::{conditions, publication};

/// A check blocks the stream, so the next one waits this multiple of its duration.
const IDLE_FACTOR: u32 = 10;
/// An offset must fit into a record.
const MAX_OFFSET_BYTES: usize = 512 << 10;

pub(super) struct CatalogMonitor {
    baseline: Option<Baseline>,
    is_stored: bool,
    evidence: StreamObservations,
    /// Renamed tables whose new name is in the baseline but has not appeared in the stream yet.
    ahead: HashSet<i64>,
    /// The oldest transaction that the last check may have missed.
    horizon: Option<i64>,
    earliest: Instant,
    due: Instant,
}

impl CatalogMonitor {
    /// Without a baseline, the first check creates one.
    pub(super) fn new(baseline: Option<Baseline>) -> CatalogMonitor {
        let now = Instant::now();
        let is_stored = baseline.is_some();
        CatalogMonitor {
            is_stored,
            baseline,
            evidence: StreamObservations::default(),
            ahead: HashSet::new(),
            horizon: None,
            earliest: now,
            due: now,
        }
    }

    pub(super) fn is_due(&self) -> bool {
        Instant::now() >= self.due
    }

    /// Schedules the next check, after one that started at `began`.
    pub(super) fn rest(&mut self, began: Instant, interval: Duration) {
        self.earliest = Instant::now() + began.elapsed() * IDLE_FACTOR;
        let interval = if self.evidence.suspects.is_empty() {
            interval
        } else {
            interval.min(Duration::from_secs(1))
        };
        self.due = self.earliest.max(began + interval);
    }

    /// Records a Relation message. One follows each migration, so it triggers a check.
    pub(super) fn described(&mut self, relation: &Relation) {
        let oid = i64::from(relation.oid);
        let known = self
            .baseline
            .as_ref()
            .and_then(|baseline| baseline.tables.get(&oid))
            .filter(|known| known.carrier == oid);
        if known.is_some_and(|known| known.name == relation.id) {
            self.ahead.remove(&oid);
        } else if known.is_some() && !self.ahead.contains(&oid) {
            // Record this now, because the table may be renamed back before the next check.
            self.evidence.other_names.insert(oid);
        }
        self.evidence
            .columns
            .entry(oid)
            .or_default()
            .extend(relation.columns.iter().map(|column| digest(&column.name)));
        self.due = self.earliest;
    }

    pub(super) fn truncated(&mut self, relations: &[u32]) {
        self.evidence
            .truncated
            .extend(relations.iter().map(|&oid| i64::from(oid)));
    }

    /// Uses the current state as the baseline, if there is none.
    pub(super) async fn begin(&mut self, session: &mut Session, settings: &Settings) -> Result<()> {
        if self.baseline.is_none()
            && let Some(coverage) = PublicationView::read(session, settings).await?
        {
            self.baseline = Some(Baseline::read(session, settings, &coverage, None).await?.0);
        }
        Ok(())
    }

    /// Runs one check, which is safe to cancel and retry. `is_read_next` means a snapshot follows.
    pub(super) async fn check_catalog(
        &mut self,
        session: &mut Session,
        settings: &Settings,
        changes: &mut Changes,
        is_read_next: bool,
    ) -> Result<()> {
        const BEGIN: &str = "BEGIN READ ONLY ISOLATION LEVEL REPEATABLE READ";

        let Changes {
            events,
            forms,
            position,
            ..
        } = changes;
        session.query(BEGIN).await?;

        let mut coverage = PublicationView::read(session, settings).await?;
        let new_tables = coverage
            .as_ref()
            .filter(|_| settings.is_filtered())
            .map(publication::new_tables)
            .unwrap_or_default();

        if !new_tables.is_empty() {
            session.query("COMMIT").await?;
            publication::add(session, settings, &new_tables, events).await?;
            session.query(BEGIN).await?;
            coverage = PublicationView::read(session, settings).await?;
        }

        let Some(coverage) = coverage else {
            events.warn_once(&format!(
                "the publication {} has been dropped, so the next change fails the task",
                settings.publication()
            ));
            return session.query("COMMIT").await.map(drop);
        };

        let (mut now, details) =
            Baseline::read(session, settings, &coverage, self.baseline.as_ref()).await?;
        let next_horizon = session
            .query_one("SELECT txid_snapshot_xmin(txid_current_snapshot()) % 4294967296")
            .await?
            .number(0);
        session.query("COMMIT").await?;

        conditions::check(&coverage, settings, events);

        let evidence = &self.evidence;
        let reached = position.commit;
        let mut drift = Drift::default();
        if let Some(before) = &self.baseline {
            // A new task uses the slot's horizon. Storing ours would churn the offset.
            let horizon = &match self.horizon {
                Some(xid) => format!("'{xid}'::xid"),
                None => format!(
                    "(SELECT catalog_xmin FROM pg_replication_slots WHERE slot_name = {})",
                    literal(settings.slot())
                ),
            };

            let comparison = Comparison {
                session,
                coverage: &coverage,
                events,
                forms,
                evidence,
                reached,
                horizon,
                drift,
            };
            drift = comparison.run(before, &mut now, &details).await?;

            let renamed = now.tables.iter().filter(|(oid, known)| {
                before
                    .tables
                    .get(oid)
                    .is_none_or(|old| old.name != known.name)
            });
            self.ahead.extend(renamed.map(|(oid, _)| *oid));
        }

        // Drop the discrepancies whose fix is to read a table that the snapshot reads anyway.
        if is_read_next {
            let mut fixed_by_snapshot = HashSet::new();
            for known in now
                .tables
                .values()
                .filter(|known| settings.filter.snapshots(&known.name).unwrap_or(false))
            {
                fixed_by_snapshot.insert(events.read_again(&known.name));
            }
            drift
                .found
                .retain(|found| !fixed_by_snapshot.contains(&found.suggested_fix));
        }

        // Deduplicate, because all partitions of a table report the same discrepancy.
        let mut seen = HashSet::new();
        events.place = ChangePosition::Lsn(reached.0);
        drift
            .found
            .iter()
            .filter(|discrepancy| {
                seen.insert((discrepancy.kind, &discrepancy.table, &discrepancy.column))
            })
            .for_each(|found| events.record(found));

        let truncated_earlier = std::mem::take(&mut self.evidence.truncated);
        self.evidence = StreamObservations {
            truncated_earlier,
            suspects: drift.suspects,
            ..StreamObservations::default()
        };
        self.ahead.retain(|oid| now.tables.contains_key(oid));
        self.is_stored &= self.baseline.as_ref() == Some(&now);
        self.baseline = Some(now);
        self.horizon = Some(next_horizon);
        Ok(())
    }

    /// Returns the names under which rows are captured.
    pub(super) fn names(&self) -> HashSet<&TableId> {
        self.baseline
            .iter()
            .flat_map(|baseline| baseline.tables.values())
            .map(|known| &known.name)
            .collect()
    }

    /// Stores the baseline with the next position, if it has changed since the last call.
    pub(super) fn store(
        &mut self,
        settings: &Settings,
        events: &mut Events,
        outlet: &mut BatchSender,
    ) {
        let Some(baseline) = self.baseline.as_ref().filter(|_| !self.is_stored) else {
            return;
        };
        let mut offset = baseline.to_offset();
        if offset
            .iter()
            .map(|(key, value)| key.len() + value.as_str().map_or(0, str::len))
            .sum::<usize>()
            > MAX_OFFSET_BYTES
        {
            events.warn_once(
                "too many tables are captured to notice their migrations while the task is down: \
                 divide them among connectors",
            );
            offset = JsonMap::from_iter([("omitted".to_owned(), true.into())]);
        }

        outlet.waiting().insert(
            baseline::partition(settings.config.string("topic.prefix")),
            offset,
        );
        self.is_stored = true;
    }
}
