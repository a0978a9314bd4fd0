//! Applies a request's filter to records, and renders the matches as rows.

use std::collections::BTreeSet;
use std::time::{Duration, Instant};

use ottla_client_core::ConsumerRecord;
use ottla_record_tools::lens::{RecordInspector, Search};
use ottla_record_tools::record_json::write_line;
use ottla_record_tools::to_print::{DataFormat, PrintableRecord};
use ottla_wire::common::topic_owner::TopicOwner;
use serde_json::Value;

use super::columns::{Columns, as_object};
use super::fetch::TxnOutcome;
use super::filter::{MAX_TIME_FOR_FETCH, parse_searches};
use super::formats::{Format, Formats};
use super::secrets::{copy_denied, hidden};
use super::{csv, show};
use crate::call::ApiCall;
use crate::fields::Fields;
use crate::problem::{Cause, Problem, Result, to_sentence};

/// How often a scan with a slow jq filter checks for cancellation.
const YIELD_AFTER: Duration = Duration::from_millis(20);

#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum ExportFormat {
    /// JSON Lines with the raw key and value bytes.
    Stored,
    /// JSON Lines with decoded keys and values.
    Decoded,
    Csv,
}

pub(crate) struct Matcher {
    /// One matcher for each part of the filter.
    lenses: Vec<RecordInspector>,
    viewer: RecordInspector,
    formats: Formats,
    pub(crate) columns: Option<Columns>,
    /// If set, rows are lines of an export file, and aborted records are skipped.
    pub(crate) export: Option<ExportFormat>,
    /// The partitions and offsets of the exported records that could not be decoded.
    pub(crate) undecoded: BTreeSet<(i32, i64)>,
    /// The service that owns the topic, whose secrets are redacted.
    pub(super) owner: Option<TopicOwner>,
    /// Why a record cannot be exported.
    refusal: Option<Problem>,
    /// The time spent in jq conditions since the last check and since the last yield.
    spent: Option<[Duration; 2]>,
}

impl Matcher {
    /// Builds the matcher from a request's filter and formats, with one inspector per filter
    /// clause.
    pub(crate) async fn read(call: &ApiCall, topic: &str) -> Result<Matcher> {
        let owner = call.admin().await?.topic_owner(topic).await?;
        let formats = Formats::read(call)?;
        let searches = parse_searches(
            call.value("filter"),
            Format::read(call, "keyFormat", Format::AUTO)?,
        )?;

        let parts = [
            formats.parts[0].with_file(call.value("keyProto"))?,
            formats.parts[1].with_file(call.value("valueProto"))?,
        ];
        let lens = |search: Option<&Search>| {
            RecordInspector::new(call.clients().registry().ok(), search, &parts)
        };

        Ok(Matcher {
            columns: Columns::read(call, |condition| lens(Some(condition)))?,
            lenses: searches.iter().map(|search| lens(Some(search))).collect(),
            viewer: lens(None),
            formats,
            export: None,
            owner,
            undecoded: BTreeSet::new(),
            refusal: None,
            spent: searches
                .iter()
                .any(Search::is_condition)
                .then(Default::default),
        })
    }

    pub(crate) fn filters(&self) -> bool {
        !self.lenses.is_empty()
    }

    /// Returns whether the redacted record passes every filter. An export also excludes aborted
    /// records.
    pub(crate) async fn matches_search(
        &mut self,
        record: &ConsumerRecord,
        txn_outcome: TxnOutcome,
    ) -> bool {
        let redacted = self.filters().then(|| hidden(self.owner, record)).flatten();
        let record = redacted.as_ref().unwrap_or(record);
        for lens in &mut self.lenses {
            lens.decode(record).await;
            let is_found = match &mut self.spent {
                None => lens.matches_search(record),
                // `check` reports the exceeded time limit.
                Some([in_fetch, _]) if *in_fetch > MAX_TIME_FOR_FETCH => false,
                Some([in_fetch, since_yield]) => {
                    let began = Instant::now();
                    let is_found = lens.matches_search(record);
                    let taken = began.elapsed();
                    *in_fetch += taken;
                    *since_yield += taken;
                    if *since_yield > YIELD_AFTER {
                        *since_yield = Duration::ZERO;
                        tokio::task::yield_now().await;
                    }
                    is_found
                }
            };
            if !is_found {
                return false;
            }
        }

        self.export.is_none() || txn_outcome != TxnOutcome::Aborted
    }

    /// Renders a record as a JSON row, or as a line of the export file.
    pub(crate) async fn row(&mut self, record: &ConsumerRecord, txn_outcome: TxnOutcome) -> String {
        let redacted = hidden(self.owner, record);
        let record = redacted.as_ref().unwrap_or(record);
        if self.export != Some(ExportFormat::Stored) {
            self.viewer.decode(record).await;
        }

        let cells = match &mut self.columns {
            Some(columns) => Some(columns.cells(record).await),
            None => None,
        };

        let Some(export) = self.export else {
            let mut row = show::row(record, txn_outcome, &self.viewer, self.formats);
            row["hidesSecrets"] = redacted.is_some().into();
            if let Some(cells) = &cells {
                row["cells"] = cells.iter().map(show::cell).collect();
            }
            return row.to_string();
        };

        let outage = self.viewer.outage().map(|why| {
            Cause::Unreachable
                .because(why)
                .of("the records cannot be decoded")
        });
        let outage = outage
            .map(|problem| problem.advise("start the schema registry, or export the stored bytes"));
        // Keep the first reason to refuse the export, which `check` reports.
        self.refusal = self
            .refusal
            .take()
            .or_else(|| redacted.as_ref().map(copy_denied))
            .or(outage);

        let seen = if export == ExportFormat::Stored {
            record.into()
        } else {
            self.viewer.view(record)
        };
        let mut line = Vec::new();
        if export != ExportFormat::Stored && self.viewer.problem().is_some() {
            self.undecoded.insert((record.partition, record.offset));
        }

        if export == ExportFormat::Csv {
            return csv::line(&seen, self.formats, cells.as_deref());
        }

        match cells.as_deref().map(as_object) {
            Some(object) => {
                let selected = PrintableRecord {
                    value: seen.value.map(|_| object.as_bytes()),
                    shown: &[seen.shown[0], DataFormat::Json(None)],
                    ..seen
                };
                write_line(&mut line, &selected);
            }
            None => write_line(&mut line, &seen),
        }
        String::from_utf8(line).unwrap_or_default()
    }

    pub(crate) async fn detail(
        &mut self,
        record: &ConsumerRecord,
        txn_outcome: TxnOutcome,
    ) -> Value {
        let shown = hidden(self.owner, record);
        let record = shown.as_ref().unwrap_or(record);
        self.viewer.decode(record).await;
        let mut detail = show::detail(record, txn_outcome, &self.viewer, self.formats);
        detail["record"]["hidesSecrets"] = shown.is_some().into();
        detail
    }

    /// Fails if the filter has exceeded a limit or a record cannot be exported.
    /// Also resets the time that the filter has spent on the current fetch.
    pub(crate) fn check(&mut self) -> Result<()> {
        self.refusal.clone().map_or(Ok(()), Err)?;
        self.columns.as_mut().map_or(Ok(()), Columns::check)?;
        if self
            .spent
            .as_mut()
            .is_some_and(|[in_fetch, _]| std::mem::take(in_fetch) > MAX_TIME_FOR_FETCH)
        {
            return Err(Cause::Limit
                .because("the condition takes more than a minute for the records of one fetch")
                .advise("simplify it"));
        }
        self.lenses
            .iter()
            .find_map(RecordInspector::failure)
            .map_or(Ok(()), |failure| {
                Err(Cause::Limit.because(failure).advise("simplify it"))
            })
    }

    /// Returns why the filter may have missed records.
    pub(crate) fn incomplete_reason(&self) -> Option<String> {
        self.lenses
            .iter()
            .find_map(RecordInspector::outage)
            .map(|why| {
                to_sentence(&format!(
                    "some records were filtered without their schemas: {why}"
                ))
            })
    }

    /// Returns decoding warnings, and hints on why nothing matched, such as a misspelt field.
    pub(crate) fn remarks(&self) -> Vec<String> {
        let reworded = |remark: String| {
            let remark = remark.replacen("where", "the filter", 1);
            to_sentence(&remark.replace(
                "which needs --schema-registry or --value-schema",
                "which needs a registry, or be a number",
            ))
        };
        let notices = self
            .viewer
            .notices()
            .into_iter()
            .map(|notice| to_sentence(&notice));
        self.lenses
            .iter()
            .flat_map(RecordInspector::remarks)
            .map(reworded)
            .chain(notices)
            .chain(self.columns.iter().flat_map(Columns::remarks))
            .collect()
    }
}
