//! Finds the type that a column needs for a value, and the statement that changes the column.

use ottla_connect_api::{ConnectError, Result};
use ottla_connector_datum::Datum;

use super::change::Entry;
use crate::database::Connection;
use crate::dialect::{Dialect, TableId};
use crate::driver::{Column, SqlType};

/// The longest `VARCHAR` that InnoDB can index in utf8mb4.
const MAX_INDEXED_CHARS: usize = 768;

/// Returns a larger type of the same kind that holds the entry's value and every existing one.
/// In a whole document, all numbers are of one kind.
pub(super) fn wider_type(
    entry: &Entry,
    column: &Column,
    is_whole: bool,
    dialect: Dialect,
) -> Option<String> {
    let is_mysql = dialect == Dialect::Mysql;
    let datum = Datum::from_value(entry.schema, &entry.value)?;

    let decimal = |whole_digits: i64, old_scale: i32| {
        // The scale does not depend on the value, so that no task narrows what another has widened.
        let scale = i64::from(entry.schema?.scale().unwrap_or(30).max(old_scale));
        if is_mysql {
            (scale <= 30 && whole_digits + scale <= 65).then(|| format!("DECIMAL(65,{scale})"))
        } else {
            Some("DECIMAL".to_owned())
        }
    };

    let name = match (&column.ty, &datum) {
        (SqlType::Integer(_), Datum::Integer(_)) => "BIGINT",
        (SqlType::Integer(_), Datum::Decimal(_)) => return decimal(20, 0),
        (SqlType::Integer(_), Datum::Float(..)) if is_whole && column.range.is_some() => {
            "DOUBLE PRECISION"
        }
        (SqlType::Integer(_), _) if is_whole => return decimal(20, 0),
        (SqlType::Float64, _) if is_whole && !is_mysql => "DECIMAL",
        (SqlType::Array(element), _)
            if is_whole && matches!(**element, SqlType::Integer(_) | SqlType::Float64) =>
        {
            "DECIMAL[]"
        }
        (SqlType::Decimal(Some((precision, scale))), _) => {
            // 65 digits stand for an unknown precision, and strict mode rejects an overflow.
            let whole_digits = if *precision == 65 {
                0
            } else {
                i64::from(*precision) - i64::from(*scale)
            };
            return decimal(whole_digits, *scale);
        }
        (SqlType::Text(Some(_)), Datum::Text(text)) if is_mysql => match text.chars().count() {
            length @ ..=MAX_INDEXED_CHARS => {
                return Some(format!(
                    "VARCHAR({})",
                    length.next_power_of_two().min(MAX_INDEXED_CHARS)
                ));
            }
            _ => "LONGTEXT",
        },
        (SqlType::Text(Some(_)), Datum::Text(_)) => "TEXT",
        (SqlType::Time(..6), _) => "TIME(6)",
        (SqlType::Timestamp(..6), _) if is_mysql => "DATETIME(6)",
        (SqlType::Timestamp(..6) | SqlType::SessionTimestamp { digits: ..6, .. }, _) => {
            "TIMESTAMP(6)"
        }
        (SqlType::ZonedTimestamp(..6), _) => "TIMESTAMPTZ(6)",
        _ => return None,
    };

    Some(name.to_owned())
}

pub(super) enum Alteration<'a> {
    Widen(&'a str),
    Convert(&'a str),
    /// Makes a string column compare exactly. MySQL needs this `COLLATE` clause.
    Collate(&'a str),
}

/// Returns the `ALTER TABLE` for PostgreSQL or MySQL. SQLite cannot alter a column.
pub(super) async fn alter_sql(
    connection: &mut Connection,
    id: &TableId,
    column: &str,
    how: Alteration<'_>,
    dialect: Dialect,
) -> Result<String> {
    let table = id.quoted(dialect);
    let name = dialect.quote(column);
    if dialect == Dialect::Postgres {
        let ty = match how {
            Alteration::Widen(ty) => ty.to_owned(),
            Alteration::Convert(ty) => format!("{ty} USING {name}::text::{ty}"),
            Alteration::Collate(_) => "TEXT".to_owned(),
        };
        return Ok(format!("ALTER TABLE {table} ALTER {name} TYPE {ty}"));
    }

    // MODIFY drops every attribute that it does not repeat.
    let created = connection
        .texts(&format!("SHOW CREATE TABLE {table}"), 1)
        .await?
        .concat();
    // The name is in backticks, or in double quotes with ANSI_QUOTES.
    let starts = [
        format!("  {name} "),
        format!("  {} ", Dialect::Postgres.quote(column)),
    ];
    let old = created.lines().find_map(|line| {
        starts
            .iter()
            .find_map(|start| line.strip_prefix(start.as_str()))
    });
    let old = old.ok_or_else(|| {
        ConnectError::failed(format!(
            "SHOW CREATE TABLE does not show the column {column}"
        ))
    })?;
    Ok(format!(
        "ALTER TABLE {table} MODIFY {name} {}",
        redefine(old.trim_end_matches(','), &how)
    ))
}

/// Changes a column definition as `SHOW CREATE TABLE` prints it.
fn redefine(old: &str, how: &Alteration) -> String {
    let mut is_quoted = false;
    let mut words = old.split(|character| {
        is_quoted ^= character == '\'';
        character == ' ' && !is_quoted
    });
    let old_type = words.next().unwrap_or_default();
    let mut parts = vec![match how {
        Alteration::Widen(ty) | Alteration::Convert(ty) => (*ty).to_owned(),
        Alteration::Collate(clause) => format!("{old_type}{clause}"),
    }];

    while let Some(word) = words.next() {
        match (word, how) {
            ("unsigned" | "zerofill", _) | ("AUTO_INCREMENT", Alteration::Convert(_)) => {}
            // Skip the rest of `CHARACTER SET name`.
            ("CHARACTER", Alteration::Convert(_) | Alteration::Collate(_)) => _ = words.nth(1),
            ("COLLATE", Alteration::Convert(_) | Alteration::Collate(_))
            | ("DEFAULT", Alteration::Convert(_)) => _ = words.next(),
            _ if word.to_ascii_uppercase().starts_with("CURRENT_TIMESTAMP") => {
                parts.push("CURRENT_TIMESTAMP(6)".to_owned())
            }
            // MySQL accepts the default of a TEXT only as an expression.
            ("DEFAULT", Alteration::Widen("LONGTEXT")) => {
                parts.extend(words.next().map(|default| {
                    if default.starts_with('\'') {
                        format!("DEFAULT ({default})")
                    } else {
                        format!("DEFAULT {default}")
                    }
                }));
            }
            _ => parts.push(word.to_owned()),
        }
    }

    parts.join(" ")
}
