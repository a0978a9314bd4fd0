//! The kinds of data loss that the JDBC sink records in the ledger.

use ottla_connect_api::{Context, Discrepancy, Origin};
use ottla_connector_datum::Placeholder;

use super::config::Settings;
use super::keys::SINGLE_SOURCE;
use crate::dialect::TableId;

const RESNAPSHOT_HINT: &str =
    "read the table again with ottla connect snapshot on the source connector";
/// The repair advice for records that may not come from CDC.
const REPLAY_HINT: &str = "and move the offsets back to upsert those records again";

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Loss {
    NullReplaced,
    Unavailable,
    CutFraction,
    RemovedNul,
    MergedKeys,
    SkippedRule,
    NegativeUnsigned,
    TextAsBytes,
    PaddedBytes,
    LengthOfBits,
    SessionZone,
    JsonFraction,
    HiddenId,
    RespelledText,
    ConvertedKey,
    UpdateWithoutRow,
    UpdateInserted,
    DeleteSkipped,
    TombstoneWithoutTable,
    TruncateSkipped,
    TruncateInPartitions,
    TruncateOfSharedTable,
    TruncateOfUnknownSources,
    SharedTableEmptied,
    TruncateWithCascade,
}

impl Loss {
    pub(super) fn discrepancy(
        self,
        table: &TableId,
        column: Option<&str>,
        settings: &Settings,
    ) -> Discrepancy {
        let (kind, problem, suggested_fix) = match self {
            Loss::NullReplaced => (
                "null-replaced",
                "a null has become the default of its field",
                format!("set replace.null.with.default=false, {REPLAY_HINT}"),
            ),
            Loss::Unavailable => (
                "unavailable-value",
                "an event lacks a large value and no row has it, so the new row has null, or else \
                 a default or the placeholder",
                Placeholder::FIX_HINT.to_owned(),
            ),
            Loss::CutFraction => (
                "cut-fraction",
                "a time has lost the fraction of a second that its column does not keep",
                format!("give the column more digits, as in DATETIME(6), {REPLAY_HINT}"),
            ),
            Loss::RemovedNul => (
                "removed-nul",
                "a string has lost its NUL characters, which PostgreSQL cannot store",
                "remove them in the source too".to_owned(),
            ),
            Loss::MergedKeys => (
                "merged-keys",
                "different keys share a row, because the key's collation treats them as equal",
                format!("give the key a binary collation, {REPLAY_HINT}"),
            ),
            Loss::SkippedRule => (
                "skipped-rule",
                "a row was written as a replica, without the table's triggers or a foreign key to \
                 a table that the sink does not write",
                "set replica.mode=always if those come from the source; otherwise check them by \
                 hand, and set replica.mode=cascade, or run ALTER TABLE with ENABLE ALWAYS TRIGGER"
                    .to_owned(),
            ),
            Loss::NegativeUnsigned => (
                "negative-unsigned",
                "a negative number was taken for the unsigned one that has the same 64 bits",
                format!(
                    "set bigint.unsigned.handling.mode=precise in the source, and {RESNAPSHOT_HINT}"
                ),
            ),
            Loss::TextAsBytes => (
                "text-as-bytes",
                "a string that may be Base64 or hexadecimal was stored as its own bytes",
                format!("set binary.handling.mode to what the source has, and {RESNAPSHOT_HINT}"),
            ),
            Loss::PaddedBytes => (
                "padded-bytes",
                "the column has filled a shorter value with zeros",
                format!("make it a VARBINARY, {REPLAY_HINT}"),
            ),
            Loss::LengthOfBits => (
                "unknown-length-of-bits",
                "events lack the length of a string of bits, so it has lost its leading zeros",
                format!(
                    "give the source's column a fixed length or the type text, and \
                     {RESNAPSHOT_HINT}"
                ),
            ),
            Loss::SessionZone => (
                "other-time-zone",
                "the server reads a TIMESTAMP in another zone than the sink has written it in",
                format!(
                    "set {} to the server's zone, {REPLAY_HINT}",
                    settings.words.zone
                ),
            ),
            Loss::JsonFraction => (
                "rounded-json-number",
                "MySQL changes the last digits of a long number in JSON",
                format!("make the column a LONGTEXT, {REPLAY_HINT}"),
            ),
            Loss::HiddenId => (
                "hidden-field",
                "a document has a field id of its own, and the column has the key in its place",
                "rename the key's field with ReplaceField$Key and renames=id:_id, and fill a new \
                 table whose key is _id"
                    .to_owned(),
            ),
            Loss::RespelledText => (
                "converted-text",
                "a string has become a number or a boolean that reads otherwise, as 01067 becomes \
                 1067",
                format!("give the column the type TEXT, and {RESNAPSHOT_HINT}"),
            ),
            Loss::ConvertedKey => (
                "converted-key",
                "a document's _id has another type than its column, so two such as \"1\" and 1 \
                 would share a row",
                format!(
                    "give every _id of the collection and the column one type, empty the table, \
                     and {RESNAPSHOT_HINT}"
                ),
            ),
            Loss::UpdateWithoutRow => (
                "update-without-row",
                "a record was skipped, because no row has its key",
                format!("set insert.mode=upsert, {REPLAY_HINT}"),
            ),
            Loss::UpdateInserted => (
                "update-inserted",
                "an update has become a new row, and the old one stays",
                format!(
                    "set insert.mode=upsert and primary.key.mode=record_key, empty the table, give \
                     it that key, and {RESNAPSHOT_HINT}"
                ),
            ),
            Loss::DeleteSkipped => (
                "skipped-delete",
                "a delete or a tombstone was skipped, so its row stays",
                format!(
                    "set delete.enabled=true and primary.key.mode=record_key, empty the table, and \
                     {RESNAPSHOT_HINT}"
                ),
            ),
            Loss::TombstoneWithoutTable => (
                "tombstone-without-table",
                "a tombstone came without its delete, as after a compaction, so it names no table \
                 and its row may stay",
                format!(
                    "name the table without ${{source.…}} in collection.name.format, empty it, and \
                     {RESNAPSHOT_HINT}"
                ),
            ),
            Loss::TruncateSkipped => (
                "skipped-truncate",
                "a truncate was skipped, so the old rows stay",
                format!("set truncate.enabled=true, empty the table, and {RESNAPSHOT_HINT}"),
            ),
            Loss::TruncateInPartitions => (
                "unordered-truncate",
                "a truncate was skipped, because newer rows may have come before it through the \
                 topic's other partitions",
                format!(
                    "empty the table and {RESNAPSHOT_HINT}; only a topic with one partition can \
                     truncate"
                ),
            ),
            Loss::TruncateOfSharedTable => (
                "truncate-of-shared-table",
                "a truncate was skipped, because another topic or source leads to the same table",
                format!(
                    "give each source a table of its own, empty that table, and {RESNAPSHOT_HINT}"
                ),
            ),
            Loss::TruncateOfUnknownSources => (
                "truncate-of-unknown-sources",
                "a truncate was skipped, because the config does not rule out that the table has \
                 the rows of another source",
                format!(
                    "if it has only one source, name it in {SINGLE_SOURCE}, empty it, and \
                     {RESNAPSHOT_HINT}"
                ),
            ),
            Loss::SharedTableEmptied => (
                "emptied-shared-table",
                "the table has a second source, whose rows an earlier truncate may have deleted",
                format!("give each source a table of its own, and for each {RESNAPSHOT_HINT}"),
            ),
            Loss::TruncateWithCascade => (
                "cascading-truncate",
                "a truncate was skipped, because a foreign key would delete or change the rows of \
                 another table",
                format!(
                    "drop the foreign keys that refer to the table, empty it, and {RESNAPSHOT_HINT}"
                ),
            ),
        };

        Discrepancy {
            column: column.map(str::to_owned),
            ..Discrepancy::new(kind, table, problem, suggested_fix)
        }
    }
}

/// A transaction's losses. Recorded only after commit, as failed records are redelivered.
pub(super) struct Losses<'a> {
    settings: &'a Settings,
    cases: Vec<(Discrepancy, &'a Origin)>,
}

impl<'a> Losses<'a> {
    pub(super) fn new(settings: &'a Settings) -> Losses<'a> {
        Losses {
            settings,
            cases: Vec::new(),
        }
    }

    pub(super) fn add(
        &mut self,
        loss: Loss,
        table: &TableId,
        column: Option<&str>,
        origin: &'a Origin,
    ) {
        self.cases
            .push((loss.discrepancy(table, column, self.settings), origin));
    }

    pub(super) fn record(self, context: &Context) {
        for (discrepancy, origin) in self.cases {
            context.record(&discrepancy, origin);
        }
    }
}
