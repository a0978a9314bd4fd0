//! Compares the captured tables with their baseline to find row changes that had no event.
//!
//! The catalog does not record whether a migration changed values. So a table rewrite counts as a
//! change, unless `VACUUM FULL` or a streamed truncate explains it.

use std::collections::{HashMap, HashSet};

use ottla_connect_api::{Discrepancy, Result};
use ottla_connector_capture::{Events, TableId};

use super::baseline::{Baseline, ColumnDetail, TableDetails, TableState};
use super::catalog::{self, PgTable};
use super::coverage::PublicationView;
use super::kinds::ValueModes;
use super::position::Lsn;
use super::probes;
use super::session::Session;
use super::tables::has_default;

/// The table metadata seen in the stream since the last comparison.
#[derive(Default)]
pub(super) struct StreamObservations {
    /// Column name hashes, by table OID.
    pub(super) columns: HashMap<i64, HashSet<u16>>,
    /// The tables that the stream described under a different name than the baseline's.
    pub(super) other_names: HashSet<i64>,
    pub(super) truncated: HashSet<i64>,
    /// The previous comparison's truncates, which its queries may not have seen yet.
    pub(super) truncated_earlier: HashSet<i64>,
    /// The rewritten tables whose truncate event may still arrive, each with its deadline LSN.
    pub(super) suspects: HashMap<i64, Lsn>,
}

pub(super) struct Comparison<'a> {
    pub(super) session: &'a mut Session,
    pub(super) coverage: &'a PublicationView,
    pub(super) events: &'a mut Events,
    pub(super) forms: &'a ValueModes,
    pub(super) evidence: &'a StreamObservations,
    /// The stream's current LSN.
    pub(super) reached: Lsn,
    /// SQL for a transaction id below which the previous comparison has seen everything.
    pub(super) horizon: &'a str,
    pub(super) drift: Drift,
}

#[derive(Default)]
pub(super) struct Drift {
    pub(super) found: Vec<Discrepancy>,
    /// Rewritten tables to check again in the next comparison.
    pub(super) suspects: HashMap<i64, Lsn>,
}

pub(super) fn dropped_table_entry(name: &TableId, events: &Events) -> Discrepancy {
    let suggested_fix = format!(
        "empty its copy; if another table has its name, also {}",
        events.read_again(name)
    );
    Discrepancy::new(
        "dropped-table",
        name,
        "it was dropped, and no event removes its rows",
        suggested_fix,
    )
}

fn renamed_table_entry(name: &TableId, events: &Events) -> Discrepancy {
    let suggested_fix = format!(
        "empty its copy; if a table has its name, also {}",
        events.read_again(name)
    );
    Discrepancy::new(
        "renamed-table",
        name,
        "it was renamed, and changes under another name do not reach its topic",
        suggested_fix,
    )
}

impl Comparison<'_> {
    /// Runs the comparison, and updates `now` with the state that the next one needs.
    pub(super) async fn run(
        mut self,
        before: &Baseline,
        now: &mut Baseline,
        details: &HashMap<i64, TableDetails>,
    ) -> Result<Drift> {
        let coverage = self.coverage;
        for (oid, old) in &before.tables {
            self.table_removed(*oid, old);
        }

        let (xid, options_hash) = now.publication;
        let (old_xid, old_options_hash) = before.publication;
        // The publication was altered but has its old options, so they may have differed meanwhile.
        let is_altered_in_vain = xid != old_xid && options_hash == old_options_hash;
        for (oid, known) in now.tables.iter_mut() {
            let Some(leaf) = coverage.table(*oid) else {
                continue;
            };

            let details = details.get(oid);
            match before.tables.get(oid) {
                Some(old) => {
                    self.route(leaf, old, known, is_altered_in_vain).await?;
                    self.contents(leaf, old, known, details).await?;
                }
                None => {
                    self.check_new_table(leaf, known, details, before.lists != now.lists)
                        .await?
                }
            }
        }

        for (oid, labels) in &now.enums {
            if before
                .enums
                .get(oid)
                .is_some_and(|old| old.iter().any(|label| !labels.contains(label)))
            {
                self.report_enum_rename(*oid, now).await?;
            }
        }

        Ok(self.drift)
    }

    fn report_stale_rows(&mut self, kind: &'static str, name: &TableId, problem: &str) {
        self.drift.found.push(Discrepancy::new(
            kind,
            name,
            problem,
            self.events.read_again(name),
        ));
    }

    /// Reports rows that may also have been deleted without an event.
    fn report_missed_deletes(&mut self, kind: &'static str, name: &TableId, problem: &str) {
        self.drift.found.push(Discrepancy::new(
            kind,
            name,
            problem,
            self.events.refill_advice(name),
        ));
    }

    fn report_stale_column(
        &mut self,
        kind: &'static str,
        name: &TableId,
        column: &str,
        is_key: bool,
        problem: &str,
    ) -> Result<()> {
        if is_key || self.events.includes_column(name, column)? {
            let suggested_fix = if is_key {
                self.events.refill_advice(name)
            } else {
                self.events.read_again(name)
            };
            self.drift
                .found
                .push(Discrepancy::new(kind, name, problem, suggested_fix).in_column(column));
        }
        Ok(())
    }

    /// Reports a leaf table that was dropped or detached from its captured table.
    fn table_removed(&mut self, oid: i64, old: &TableState) {
        let coverage = self.coverage;
        let is_partition = |leaf| {
            coverage
                .self_and_ancestors(leaf)
                .any(|table| table.oid == old.carrier)
        };

        match coverage.table(old.carrier) {
            None => self
                .drift
                .found
                .push(dropped_table_entry(&old.name, self.events)),
            Some(carrier) if carrier.id != old.name || self.evidence.other_names.contains(&oid) => {
                self.drift
                    .found
                    .push(renamed_table_entry(&old.name, self.events))
            }
            Some(_) if coverage.table(oid).is_some_and(is_partition) => {}
            Some(_) => self.report_missed_deletes(
                "removed-partition",
                &old.name,
                "a partition was detached or dropped, and no event removes its rows",
            ),
        }
    }

    fn table_added(&mut self, leaf: &PgTable, known: &TableState) {
        match known.carrier == leaf.oid {
            true => self.report_stale_rows(
                "joined-table",
                &known.name,
                "it had rows before it joined the capture under this name, and they have no events",
            ),
            false => self.report_stale_rows(
                "attached-partition",
                &known.name,
                "a partition had rows before it joined the capture, and they have no events",
            ),
        }
    }

    /// Reports a leaf's changes that were not published under its current name.
    async fn route(
        &mut self,
        leaf: &PgTable,
        old: &TableState,
        known: &TableState,
        is_altered_in_vain: bool,
    ) -> Result<()> {
        // A membership of 0 means that the table's changes are not streamed.
        if known.membership == 0 {
            return Ok(());
        }

        if old.membership == 0 || old.name != known.name {
            if probes::has_rows(self.session, leaf).await? {
                self.table_added(leaf, known);
            }
        } else if is_altered_in_vain
            || self
                .coverage
                .memberships(leaf)
                .all(|membership| membership != old.membership)
        {
            self.report_missed_deletes(
                "altered-publication",
                &known.name,
                "the publication was altered, and may have left out its changes for a time",
            );
        } else if old.link != known.link && old.link != 0 && known.link != 0 {
            let is_sent_alone =
                known.carrier == leaf.oid && self.coverage.own_memberships(leaf).next().is_some();
            if !is_sent_alone {
                self.report_missed_deletes(
                    "removed-partition",
                    &known.name,
                    "a partition was detached for a time, and its changes of that time are lost",
                );
            }
        }

        Ok(())
    }

    /// Reports changes to a leaf's key and columns, and rewrites, that altered rows without events.
    async fn contents(
        &mut self,
        leaf: &PgTable,
        old: &TableState,
        known: &mut TableState,
        details: Option<&TableDetails>,
    ) -> Result<()> {
        let is_rewritten = old.file != known.file;
        let vacuum = if is_rewritten {
            self.harmless_rewrite(leaf, known).await?
        } else {
            None
        };
        let start = self.drift.found.len();

        if old.key != known.key {
            self.report_missed_deletes(
                "changed-key",
                &known.name,
                "its key has changed, so the earlier records of its rows have other keys",
            );
        }

        let is_explained = match details {
            Some(details) => self.columns(old, known, details, vacuum).await?,
            None => false,
        };
        // These findings do not matter for an empty table.
        if self.drift.found.len() > start && !probes::has_rows(self.session, leaf).await? {
            self.drift.found.truncate(start);
        }

        let is_suspect_rewrite = is_rewritten && !is_explained && !self.is_protected(leaf, known);
        if is_suspect_rewrite
            && (vacuum.is_none() || self.may_hide_other_rewrite(leaf, known).await?)
        {
            self.rewrite(leaf, old.file, known).await?;
        }

        Ok(())
    }

    /// The server does not publish a single partition's truncate under the parent table's name.
    fn sends_truncates(&self, leaf: &PgTable, known: &TableState) -> bool {
        self.coverage.publication.has_truncates() && known.carrier == leaf.oid
    }

    /// Explicitly published tables cannot be SET UNLOGGED, so only column migrations change their
    /// rows without events. New tables are not protected, because a migration in the creating
    /// transaction leaves no trace in the columns.
    fn is_protected(&self, leaf: &PgTable, known: &TableState) -> bool {
        let is_named = self.coverage.members.contains_key(&leaf.oid);
        is_named
            && self.sends_truncates(leaf, known)
            && !self.evidence.suspects.contains_key(&leaf.oid)
    }

    /// Returns the last rewrite's transaction id, if it changed no rows without events. This is
    /// detectable only until all rows have been updated.
    async fn harmless_rewrite(
        &mut self,
        leaf: &PgTable,
        known: &TableState,
    ) -> Result<Option<i64>> {
        match probes::last_vacuum_full_xid(self.session, leaf).await? {
            None if self.sends_truncates(leaf, known) => {
                probes::vacuum_or_truncate_xid(self.session, leaf).await
            }
            vacuum => Ok(vacuum),
        }
    }

    /// Returns whether a harmless rewrite may be hiding an earlier rewrite that changed rows.
    async fn may_hide_other_rewrite(&mut self, leaf: &PgTable, known: &TableState) -> Result<bool> {
        // The suspicious rewrite is already older than the horizon.
        if self.evidence.suspects.contains_key(&leaf.oid) {
            return Ok(true);
        }
        if self.sends_truncates(leaf, known)
            && probes::has_old_toast(self.session, leaf, self.horizon).await?
        {
            return Ok(false);
        }
        Ok(!probes::has_old_row(self.session, leaf, self.horizon).await?)
    }

    /// Compares a table's columns. Returns whether a column change explains any rewrite.
    async fn columns(
        &mut self,
        old: &TableState,
        known: &mut TableState,
        details: &TableDetails,
        vacuum: Option<i64>,
    ) -> Result<bool> {
        let is_rewritten = old.file != known.file;
        let mut is_explained = false;
        let sent = self.evidence.columns.get(&known.carrier);

        // A column may have been added and dropped, or renamed, between two comparisons.
        let has_unseen_past = details
            .columns
            .iter()
            .skip(old.columns.len())
            .any(|detail| detail.is_dropped)
            || sent.is_some_and(|sent| {
                sent.iter()
                    .any(|name| !old.has_or_had_column(*name) && !known.has_or_had_column(*name))
            });

        for (index, detail) in details
            .columns
            .iter()
            .enumerate()
            .filter(|(_, detail)| !detail.is_dropped)
        {
            let before = old.columns.get(index);
            let column = known.columns[index];
            let is_altered = before.is_none_or(|before| {
                before.version != column.version && vacuum != Some(detail.xid)
            });
            let is_added = before.is_none_or(|before| before.is_unsent);
            is_explained |= is_altered;

            let (kind, problem) = if before.is_some_and(|before| before.name != column.name) {
                (
                    "renamed-column",
                    "it was renamed, so the earlier records have its values under another name",
                )
            } else if is_altered && is_rewritten && before.is_some() {
                let is_widened_integer = before
                    .is_some_and(|old| (1..column.integer_bytes).contains(&old.integer_bytes));
                if is_widened_integer {
                    let fix = self.events.read_again(&known.name);
                    self.events.warn_once(&format!(
                        "the column {} of {} was widened; if a USING clause has changed its \
                         values, {fix}",
                        detail.name, known.name
                    ));
                    continue;
                }
                (
                    "rewritten-column",
                    "a migration has rewritten its values without events",
                )
            } else if before.is_some_and(|before| before.is_left_out) && !column.is_left_out {
                (
                    "added-column",
                    "the config has left it out until now, so the earlier records lack its values",
                )
            } else if !is_added {
                continue;
            } else if has_unseen_past || (before.is_none() && old.has_or_had_column(column.name)) {
                (
                    "added-column",
                    "it may have taken the name or the place of another column, whose values a \
                     copy still has",
                )
            } else if is_altered && (is_rewritten || !self.is_default(known, detail).await?) {
                (
                    "added-column",
                    "it was added with values for the existing rows that no event has, and that \
                     its schema's default does not give",
                )
            } else {
                known.columns[index].is_unsent =
                    !sent.is_some_and(|sent| sent.contains(&column.name));
                continue;
            };
            self.report_stale_column(kind, &known.name, &detail.name, detail.is_key, problem)?;
        }

        Ok(is_explained)
    }

    /// Returns whether rows that predate a column hold its schema default, as a sink assumes.
    async fn is_default(&mut self, known: &TableState, detail: &ColumnDetail) -> Result<bool> {
        let mut attributes = catalog::attributes(self.session, known.carrier).await?;
        attributes.retain(|attribute| attribute.name == detail.name);
        let types = catalog::types(self.session, &attributes).await?;
        Ok(attributes.first().is_some_and(|attribute| {
            has_default(attribute, &types, self.forms, detail.missing.as_deref())
        }))
    }

    /// Classifies a rewrite that no column change explains. `file` is the previous file node.
    async fn rewrite(&mut self, leaf: &PgTable, file: i64, known: &mut TableState) -> Result<()> {
        let StreamObservations {
            truncated,
            truncated_earlier,
            suspects,
            ..
        } = self.evidence;

        if known.membership == 0
            || truncated.contains(&known.carrier)
            || truncated_earlier.contains(&known.carrier)
        {
            return Ok(());
        }

        if self.sends_truncates(leaf, known) && !probes::has_rows(self.session, leaf).await? {
            return Ok(());
        }

        let end = match suspects.get(&leaf.oid) {
            Some(end) => *end,
            None => catalog::log_end(self.session).await?,
        };
        // A truncate event may still arrive. Keep the old file node, so that the next comparison
        // sees the rewrite again.
        if self.reached < end {
            self.drift.suspects.insert(leaf.oid, end);
            known.file = file;
        } else {
            let problem = "it or a partition was rewritten, which changes rows without events if \
                           it was by TRUNCATE or around SET UNLOGGED";
            self.report_missed_deletes("rewritten-table", &known.name, problem);
        }

        Ok(())
    }

    /// Checks a table missing from the baseline. If it is new and unaltered, no rows were missed.
    async fn check_new_table(
        &mut self,
        leaf: &PgTable,
        known: &mut TableState,
        details: Option<&TableDetails>,
        has_other_lists: bool,
    ) -> Result<()> {
        let coverage = self.coverage;
        let (Some(carrier), Some(details)) = (coverage.receiver(leaf), details) else {
            return Ok(());
        };

        let self_and_ancestors: Vec<&PgTable> = coverage.self_and_ancestors(leaf).collect();
        let has_uncaptured_rows = match has_other_lists {
            true => probes::has_rows(self.session, leaf).await?,
            false => {
                probes::had_rows_before_capture(
                    self.session,
                    &self_and_ancestors,
                    carrier,
                    known.membership,
                )
                .await?
            }
        };
        if has_uncaptured_rows {
            self.table_added(leaf, known);
            return Ok(());
        }

        // A table's first file node equals its OID.
        let is_rewritten = leaf.file != leaf.oid;
        let mut is_explained = false;
        for (index, detail) in details.columns.iter().enumerate() {
            if detail.is_dropped || (detail.xid == details.created_xid && detail.missing.is_none())
            {
                continue;
            }

            is_explained = true;
            let mark = format!(
                "SELECT xmin, cmin FROM pg_attribute WHERE attrelid = {} AND attnum = {}",
                leaf.oid,
                index + 1
            );

            if detail.missing.is_some() && self.is_default(known, detail).await? {
                known.columns[index].is_unsent = true;
            } else if (is_rewritten && probes::has_rows(self.session, leaf).await?)
                || probes::has_rows_before(self.session, leaf, &mark).await?
            {
                let problem = "it was added or altered after rows were written, which may have \
                               changed them without events";
                self.report_stale_column(
                    "altered-column",
                    &known.name,
                    &detail.name,
                    detail.is_key,
                    problem,
                )?;
            }
        }

        // A new table has no old rows that could prove its rewrites harmless.
        if is_rewritten && !is_explained {
            self.rewrite(leaf, leaf.oid, known).await?;
        }

        Ok(())
    }

    /// Reports the columns of an enum type whose label was renamed.
    async fn report_enum_rename(&mut self, enum_oid: i64, now: &Baseline) -> Result<()> {
        let query = format!(
            "WITH RECURSIVE users(id) AS (SELECT {enum_oid}::oid UNION SELECT t.oid FROM users, \
             pg_type t WHERE id IN (typbasetype, typelem))
             SELECT attrelid, attname, attnum = ANY (indkey) FROM pg_attribute LEFT JOIN pg_index \
             ON indrelid = attrelid AND indisprimary
             WHERE atttypid IN (SELECT id FROM users) AND NOT attisdropped"
        );
        for row in self.session.query(&query).await? {
            if let Some(known) = now.tables.get(&row.number(0)) {
                let problem =
                    "a label of its enum was renamed, which changes values without events";
                self.report_stale_column(
                    "renamed-label",
                    &known.name,
                    row.text(1),
                    row.flag(2),
                    problem,
                )?;
            }
        }
        Ok(())
    }
}
