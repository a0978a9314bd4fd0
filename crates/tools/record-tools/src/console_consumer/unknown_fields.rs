//! Counts record fields that are not in the schema. Protobuf skips them, so with the wrong schema a
//! record can decode to nothing but defaults.

use ottla_wire::common::errors::pluralize;

use crate::to_print::PrintableRecord;

#[derive(Default)]
pub(super) struct UnknownFields {
    fields: u64,
    records: u64,
    /// The position of the first record with unknown fields.
    first: String,
}

impl UnknownFields {
    #[inline]
    pub(super) fn add(&mut self, record: &PrintableRecord<'_>, fields: usize) {
        if fields == 0 {
            return;
        }

        if self.records == 0 {
            self.first = format!(
                "offset {} of {}-{}",
                record.offset, record.topic, record.partition
            );
        }
        self.fields += fields as u64;
        self.records += 1;
    }

    pub(super) fn is_empty(&self) -> bool {
        self.records == 0
    }

    /// Builds the warning message. `effect` describes what happened to the unknown fields.
    pub(super) fn notice(&self, effect: &str) -> Option<String> {
        if self.is_empty() {
            return None;
        }

        let fields = pluralize(self.fields, "field");
        let records = pluralize(self.records, "record");
        let first = &self.first;
        Some(format!(
            "the schema lacks {fields} of {records}, first at {first}, which {effect}; check that \
             it is the writer's schema"
        ))
    }
}
