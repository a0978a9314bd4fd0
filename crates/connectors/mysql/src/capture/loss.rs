//! The ways in which an event's value can differ from its column's, and the fix for each.

use ottla_connect_api::Discrepancy;
use ottla_connector_capture::{Events, TableId};

use super::definition::ColumnDefinition;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Loss {
    NegativeBigint,
    Boolean,
    RoundedDecimal,
    MovedYear,
    ZeroDate,
    CutMicros,
    EndOfDay,
    InvalidLabel,
    LostLabel,
    Character,
    NoShape,
}

impl Loss {
    pub(super) fn discrepancy(
        self,
        table: &TableId,
        column: &ColumnDefinition,
        events: &Events,
    ) -> Discrepancy {
        const MICROSECONDS: &str = "set time.precision.mode=adaptive_time_microseconds";

        let (kind, problem, change) = match self {
            Loss::NegativeBigint => (
                "negative-bigint",
                "a value of 2^63 or more has become negative",
                "set bigint.unsigned.handling.mode=precise",
            ),
            Loss::Boolean => (
                "number-as-boolean",
                "a number other than 0 and 1 has become true",
                "change the column's type to TINYINT",
            ),
            Loss::RoundedDecimal => (
                "rounded-decimal",
                "a decimal has been rounded to a double",
                "set decimal.handling.mode=precise",
            ),
            Loss::MovedYear => (
                "moved-year",
                "a year below 100 has become one from 1970 to 2069",
                "set enable.time.adjuster=false",
            ),
            Loss::ZeroDate => {
                let problem = match column.is_optional {
                    true => "a date whose month or day is zero has become null",
                    false => {
                        "a date whose month or day is zero has become the column's default, or 1970"
                    }
                };
                return fixable_discrepancy(
                    "zero-date",
                    table,
                    column,
                    problem,
                    "replace such dates in the table, because no field can hold them",
                );
            }
            Loss::CutMicros => (
                "cut-fraction",
                "a time has lost its digits after the milliseconds",
                MICROSECONDS,
            ),
            Loss::EndOfDay => ("end-of-day", "24:00:00 has become 00:00:00", MICROSECONDS),
            Loss::InvalidLabel => {
                let problem = "the server's mark for an invalid value has become an empty string, \
                               which the ENUM does not allow";
                return fixable_discrepancy(
                    "invalid-label",
                    table,
                    column,
                    problem,
                    "give a label to the rows in which the column equals 0",
                );
            }
            Loss::LostLabel => (
                "lost-label",
                "a label has a ?, which is also how the server shows an emoji in a definition",
                "set binlog_row_metadata=FULL on the server",
            ),
            Loss::Character => {
                let problem =
                    "bytes that are no character in the column's character set have been replaced";
                return fixable_discrepancy(
                    "unmapped-character",
                    table,
                    column,
                    problem,
                    "correct the text in the table",
                );
            }
            Loss::NoShape => {
                let problem = "a row without a shape has got an empty one, or the point (0 0)";
                return fixable_discrepancy(
                    "no-shape",
                    table,
                    column,
                    problem,
                    "give those rows a shape",
                );
            }
        };

        Discrepancy::new(
            kind,
            table,
            problem,
            format!("{change}, and then {}", events.read_again(table)),
        )
        .in_column(&column.name)
    }
}

/// For a loss fixed by updating the row, which emits an event and so needs no snapshot.
fn fixable_discrepancy(
    kind: &'static str,
    table: &TableId,
    column: &ColumnDefinition,
    problem: &str,
    suggested_fix: &str,
) -> Discrepancy {
    Discrepancy::new(kind, table, problem, suggested_fix).in_column(&column.name)
}
