//! Applies a request's filter to records, and turns its hits into rows.

use ottla_client::ConsumerRecord;
use ottla_record_tools::lens::Lens;
use ottla_record_tools::record_json::write_line;
use serde_json::Value;

use super::fetch::Fate;
use super::filter::searches;
use super::secrets::{hidden, not_copied};
use super::show::{self, Format};
use crate::call::Call;
use crate::fields::Fields;
use crate::problem::{Cause, Problem, Result, sentence};

pub(crate) struct Judge {
    /// One for each part of the filter.
    lenses: Vec<Lens>,
    viewer: Lens,
    format: Format,
    /// Whether a row is the line of a file, and aborted records are left out.
    pub(crate) exports: bool,
    /// Why a record cannot be exported.
    refusal: Option<Problem>,
}

async fn decode(lens: &mut Lens, record: &ConsumerRecord) {
    if !lens.decode(record) {
        lens.decode_waiting(record).await;
    }
}

impl Judge {
    pub(crate) fn read(call: &Call) -> Result<Judge> {
        let format = match call.choice("format", &["auto", "text", "hex"])? {
            "auto" => Format::Auto,
            "text" => Format::Text,
            _ => Format::Hex,
        };
        let registry = call.clients().registry().ok().filter(|_| format == Format::Auto);
        let lenses = searches(call.value("filter"))?.iter().map(|search| Lens::new(registry, Some(search))).collect();
        Ok(Judge { lenses, viewer: Lens::new(registry, None), format, exports: false, refusal: None })
    }

    pub(crate) fn filters(&self) -> bool {
        !self.lenses.is_empty()
    }

    pub(crate) async fn finds(&mut self, record: &ConsumerRecord, fate: Fate) -> bool {
        let shown = self.filters().then(|| hidden(record)).flatten();
        let record = shown.as_ref().unwrap_or(record);
        for lens in &mut self.lenses {
            decode(lens, record).await;
            if !lens.finds(record) {
                return false;
            }
        }
        !self.exports || fate != Fate::Aborted
    }

    /// Returns a record as JSON.
    pub(crate) async fn row(&mut self, record: &ConsumerRecord, fate: Fate) -> String {
        let shown = hidden(record);
        let record = shown.as_ref().unwrap_or(record);
        if self.exports {
            self.refusal = self.refusal.take().or_else(|| shown.as_ref().map(not_copied));
            let mut line = Vec::new();
            write_line(&mut line, &record.into());
            return String::from_utf8(line).unwrap_or_default();
        }
        decode(&mut self.viewer, record).await;
        let mut row = show::row(record, fate, &self.viewer, self.format);
        row["hidesSecrets"] = shown.is_some().into();
        row.to_string()
    }

    pub(crate) async fn detail(&mut self, record: &ConsumerRecord, fate: Fate) -> Value {
        let shown = hidden(record);
        let record = shown.as_ref().unwrap_or(record);
        decode(&mut self.viewer, record).await;
        let mut detail = show::detail(record, fate, &self.viewer, self.format);
        detail["record"]["hidesSecrets"] = shown.is_some().into();
        detail
    }

    /// Fails if the filter has stopped finding records, or an export has met a secret.
    pub(crate) fn check(&self) -> Result<()> {
        self.refusal.clone().map_or(Ok(()), Err)?;
        self.lenses.iter().find_map(Lens::failure).map_or(Ok(()), |failure| Err(Cause::Limit.because(failure)))
    }

    /// Returns why the filter may have missed records.
    pub(crate) fn omission(&self) -> Option<String> {
        self.lenses.iter().find_map(Lens::outage).map(|why| sentence(&format!("the filter has seen records without their schemas: {why}")))
    }

    /// Returns what may explain why a comparison finds nothing, such as a misspelt field.
    pub(crate) fn remarks(&self) -> Vec<String> {
        self.lenses.iter().flat_map(Lens::remarks).map(|remark| sentence(&remark.replacen("where", "the filter", 1))).collect()
    }
}
