//! Determines whether ALTER TABLE preserves a column's values when it redefines the column.
//!
//! Invariant: when in doubt, the values are assumed to change.

use std::collections::HashSet;

use super::ddl::Changes;
use super::definition::{ColumnDefinition, Kind, same_encoding};

/// Returns whether all values are preserved. Strict mode rejects oversized or unconvertible values,
/// but still rounds and pads.
pub(super) fn keeps_values(
    old: &ColumnDefinition,
    new: &ColumnDefinition,
    changes: &Changes,
) -> bool {
    // The server replaces a null TIMESTAMP with the current time.
    let replaces_nulls =
        old.is_optional && !new.is_optional && (!changes.is_strict || new.kind == Kind::Timestamp);
    let numbers_zeros = new.is_auto_increment && !old.is_auto_increment;
    !replaces_nulls && !numbers_zeros && can_hold_old_values(old, new, changes)
}

fn can_hold_old_values(old: &ColumnDefinition, new: &ColumnDefinition, changes: &Changes) -> bool {
    use Kind::*;

    // In strict mode the statement fails rather than change a value that does not fit.
    let is_strict = changes.is_strict;
    let keeps_sign = is_strict || old.is_unsigned || !new.is_unsigned;
    if let Some((old_bits, new_bits)) = old.kind.integer_bits().zip(new.kind.integer_bits()) {
        return is_strict
            || keeps_sign && old_bits + u32::from(old.is_unsigned != new.is_unsigned) <= new_bits;
    }

    // TEXT is measured in bytes, and a character takes up to four.
    let width = if old.kind != Text && new.kind == Text {
        4
    } else {
        1
    };

    // Even strict mode truncates the trailing spaces of a TEXT.
    let rejects_truncation = is_strict && old.kind != Text && new.kind != Text;
    let is_long_enough = rejects_truncation || capacity(old) * width <= capacity(new);
    let keeps_characters = match (old.charset.as_deref(), new.charset.as_deref()) {
        _ if is_strict || old.charset == new.charset => true,
        (Some(one), Some(other)) if one != "utf8mb4" && same_encoding(one, other) => true,
        // The length of a TEXT is in bytes, and only CONVERT TO adapts it.
        _ => new.has_full_unicode() && (new.kind != Text || changes.converted.is_some()),
    };

    match (old.kind, new.kind) {
        (Decimal, Decimal) => {
            let whole = |column: &ColumnDefinition| {
                column
                    .length
                    .unwrap_or(0)
                    .saturating_sub(column.scale.unwrap_or(0))
            };
            old.scale <= new.scale && keeps_sign && (is_strict || whole(old) <= whole(new))
        }
        (TinyInt | SmallInt | MediumInt | Int | BigInt, Decimal) => is_strict,
        (Float, Float) | (Real | Double, Real | Double) => {
            old.scale == new.scale
                && keeps_sign
                && (is_strict || old.scale.is_none() || old.length <= new.length)
        }
        (Time, Time) | (DateTime, DateTime) | (Timestamp, Timestamp) => {
            old.length.unwrap_or(0) <= new.length.unwrap_or(0)
        }
        (Char, Char) | (Char | VarChar | Text, VarChar | Text) => {
            is_long_enough && keeps_characters
        }
        (Enum | Set, VarChar | Text) => is_strict,
        (Binary, Binary) => capacity(old) == capacity(new),
        (Binary | VarBinary | Blob, VarBinary | Blob) => is_long_enough,
        (Enum, Enum) => {
            new.labels.starts_with(&old.labels)
                || keeps_characters && is_subset(&old.labels, &new.labels)
        }
        (Set, Set) => {
            // A SET value lists its labels in definition order, so reordering them changes values.
            let mut rest = new.labels.iter();
            old.labels
                .iter()
                .all(|label| rest.any(|other| other == label))
        }
        (Bit, Bit) => old.length == new.length,
        (Json, Json) => {
            is_strict
                || new.charset.is_none()
                || old.charset == new.charset
                || new.has_full_unicode()
        }
        (one, other) => one == other,
    }
}

fn is_subset(some: &[String], all: &[String]) -> bool {
    let all: HashSet<_> = all.iter().collect();
    some.iter().all(|label| all.contains(label))
}

/// Returns how many characters or bytes a column holds.
fn capacity(column: &ColumnDefinition) -> u64 {
    if !matches!(column.kind, Kind::Text | Kind::Blob) {
        return column.length.unwrap_or(1).into();
    }
    match column.type_name.as_str() {
        "TINYTEXT" | "TINYBLOB" => 0xff,
        "TEXT" | "BLOB" => column.length.map_or(0xffff, u64::from),
        "LONGTEXT" | "LONGBLOB" => 0xffff_ffff,
        _ => 0xff_ffff,
    }
}
