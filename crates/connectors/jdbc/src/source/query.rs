//! Builds a poll's query, which selects the table's columns and then the position columns.
//!
//! Source: `TimestampIncrementingCriteria`.
//!
//! Differs: the user's query becomes a subquery, so unlike in Java it may have its own WHERE.

use jiff::SignedDuration;
use jiff::civil::date;
use ottla_connect_api::{ConnectError, Result};
use ottla_connector_datum::time::{Moment, offset_at, sql_text, to_units};

use super::config::Settings;
use super::position::Position;
use crate::database::Connection;
use crate::dialect::{Dialect, TableId};
use crate::driver::{Cell, Column, Row, SqlType, find_column};

/// The start position without a stored offset. It is after MySQL's zero date and `-infinity`.
const MIN_TIMESTAMP: Moment = Moment::Local(date(1, 1, 2).at(0, 0, 0, 0));
/// The start of the year 10000. Larger values use a finer unit, and no poll would reach them.
const YEAR_10000_MS: i64 = 253_402_300_800_000;
/// `YEAR_10000_MS` in seconds. Read as milliseconds, it lies in January 1978.
const YEAR_10000_SECONDS: i64 = YEAR_10000_MS / 1000;

pub(super) struct Query {
    pub(super) sql: String,
    /// The table's columns. Empty for a custom query.
    pub(super) declared: Vec<Column>,
    has_timestamp: bool,
    has_id: bool,
    dialect: Dialect,
}

impl Query {
    pub(super) async fn from_position(
        position: Position,
        table: Option<&TableId>,
        settings: &Settings,
        connection: &mut Connection,
    ) -> Result<Query> {
        let dialect = settings.dialect;
        let query = settings.query.as_deref().unwrap_or_default();

        // The newline terminates any trailing SQL comment in the query.
        let from = table.map_or_else(
            || format!("({query}\n) t"),
            |id| format!("{} t", id.quoted(dialect)),
        );

        let declared = match table {
            Some(id) => {
                connection
                    .describe(id)
                    .await?
                    .ok_or_else(|| ConnectError::failed("the table does not exist"))?
                    .columns
            }
            None if settings.is_bulk() => Vec::new(),
            None => {
                let columns = connection
                    .query(&format!("SELECT * FROM {from} WHERE 1 = 0"))
                    .await?;
                while connection.next_row().await?.is_some() {}
                columns
            }
        };

        if settings.is_bulk() {
            let select = if table.is_some() {
                format!("SELECT * FROM {from}")
            } else {
                query.to_owned()
            };
            return Ok(Query {
                sql: format!("{select}\n{}", settings.suffix),
                declared,
                has_timestamp: false,
                has_id: false,
                dialect,
            });
        }

        let name = table.map_or_else(|| "query".to_owned(), TableId::to_string);
        let refuses_nulls = settings.refuses_nulls && table.is_some();
        let timestamp = (settings.timestamps.as_ref())
            .map(|choice| timestamp_sql(choice.of(&name)?, &declared, refuses_nulls, dialect));
        let id = settings
            .incrementing
            .as_ref()
            .map(|choice| id_sql(choice.of(&name)?.first(), &declared, refuses_nulls, dialect));
        let timestamp = timestamp.transpose().map_err(ConnectError::config)?;
        let id = id.transpose().map_err(ConnectError::config)?;
        let later_id = id.as_ref().map(|id| {
            position.id.map_or_else(
                || format!("{id} IS NOT NULL"),
                |last| format!("{id} > {last}"),
            )
        });

        let condition = match &timestamp {
            None => later_id.unwrap_or_default(),
            Some(TimestampSql {
                time,
                or_unreadable,
                has_date,
            }) => {
                let begin = literal(position.timestamp.unwrap_or(MIN_TIMESTAMP), settings)?;
                let end = poll_upper_bound(connection, settings, *has_date).await?;
                let before_end = format!(
                    "{time} < {}{}",
                    literal(end, settings)?,
                    unless_later_seconds(time, &from, end, settings)
                );

                match later_id {
                    Some(later) => format!(
                        "{time} >= {begin} AND {before_end} AND ({time} > {begin} OR \
                         {later}){or_unreadable}"
                    ),
                    None => format!("{time} > {begin} AND {before_end}{or_unreadable}"),
                }
            }
        };

        let has_timestamp = timestamp.is_some();
        let has_id = id.is_some();
        let order = timestamp
            .map(|timestamp| timestamp.time)
            .into_iter()
            .chain(id)
            .collect::<Vec<_>>()
            .join(", ");
        let sql = format!(
            "SELECT t.*, {order} FROM {from} WHERE {condition} ORDER BY {order} {}",
            settings.suffix
        );
        Ok(Query {
            sql,
            declared,
            has_timestamp,
            has_id,
            dialect,
        })
    }

    pub(super) fn added(&self) -> usize {
        usize::from(self.has_timestamp) + usize::from(self.has_id)
    }

    /// Removes the added columns from a row.
    pub(super) fn take_position(&self, row: &mut Row) -> Result<Position> {
        let mut position = Position::default();
        if self.has_id {
            let id = match row.pop() {
                Some(Cell::Integer(id)) => Some(id),
                // SQLite sorts text after all numbers, so every poll would re-read such a row.
                Some(Cell::Text(text)) if self.dialect != Dialect::Sqlite => text.parse().ok(),
                _ => None,
            };
            position.id = Some(id.ok_or_else(|| {
                ConnectError::failed(
                    "a value of the incrementing column is not an integer of 64 bits",
                )
            })?);
        }
        if self.has_timestamp {
            position.timestamp = Some(parse_timestamp(row.pop())?);
        }
        Ok(position)
    }
}

fn column<'a>(columns: &'a [Column], name: &str) -> Result<&'a Column, String> {
    let known = || {
        columns
            .iter()
            .map(|column| column.name.as_str())
            .collect::<Vec<_>>()
            .join(", ")
    };
    find_column(columns, name).ok_or_else(|| {
        format!(
            "the column {name} does not exist; the columns are {}",
            known()
        )
    })
}

fn nullable_column_error(names: &str) -> String {
    format!(
        "{names} may be null, and a poll cannot find such rows; declare it NOT NULL, or set \
         validate.non.null=false"
    )
}

/// Returns the SQL for the incrementing column: the one named, or else the auto-increment column.
fn id_sql(
    name: Option<&String>,
    columns: &[Column],
    refuses_nulls: bool,
    dialect: Dialect,
) -> Result<String, String> {
    let column = match name {
        Some(name) => column(columns, name)?,
        None => columns
            .iter()
            .find(|column| column.auto_increment)
            .ok_or("the table has no auto-increment column; set incrementing.column.name")?,
    };

    use SqlType::{Any, Decimal, Integer, Numeric, ScaledFloat, Unsigned, Year};

    if !matches!(
        column.ty,
        Integer(_)
            | Unsigned
            | Year
            | Decimal(None | Some((_, 0)))
            | ScaledFloat { scale: 0, .. }
            | Any
            | Numeric
    ) {
        Err(format!(
            "the incrementing column {} does not hold integers",
            column.name
        ))
    } else if refuses_nulls && column.nullable {
        Err(nullable_column_error(&column.name))
    } else {
        Ok(format!("t.{}", dialect.quote(&column.name)))
    }
}

struct TimestampSql {
    time: String,
    /// A WHERE suffix that selects rows whose time SQLite cannot parse, so they fail the task.
    or_unreadable: String,
    has_date: bool,
}

/// Builds the expression for a row's timestamp: the first of the named columns that is not null.
fn timestamp_sql(
    names: &[String],
    columns: &[Column],
    refuses_nulls: bool,
    dialect: Dialect,
) -> Result<TimestampSql, String> {
    let columns = names
        .iter()
        .map(|name| column(columns, name))
        .collect::<Result<Vec<_>, _>>()?;

    let is_temporal = |ty: &SqlType| {
        matches!(
            ty,
            SqlType::Timestamp(_)
                | SqlType::ZonedTimestamp(_)
                | SqlType::SessionTimestamp { .. }
                | SqlType::Date
        )
    };

    if let Some(column) = columns
        .iter()
        .find(|column| dialect != Dialect::Sqlite && !is_temporal(&column.ty))
    {
        return Err(format!(
            "the column {} does not hold timestamps",
            column.name
        ));
    } else if refuses_nulls && columns.iter().all(|column| column.nullable) {
        return Err(nullable_column_error(&names.join(" and ")));
    }

    let quoted: Vec<String> = columns
        .iter()
        .map(|column| format!("t.{}", dialect.quote(&column.name)))
        .collect();
    let first = if quoted.len() == 1 {
        quoted.concat()
    } else {
        format!("COALESCE({})", quoted.join(", "))
    };
    let has_date = columns.iter().any(|column| column.ty == SqlType::Date);

    if dialect != Dialect::Sqlite {
        return Ok(TimestampSql {
            time: first,
            or_unreadable: String::new(),
            has_date,
        });
    }

    let time = sqlite_millis(&first);
    let or_unreadable = format!(" OR ({first} IS NOT NULL AND {time} IS NULL)");
    Ok(TimestampSql {
        time,
        or_unreadable,
        has_date,
    })
}

/// Normalizes SQLite's times (milliseconds or several text formats) so that they sort.
fn sqlite_millis(time: &str) -> String {
    let integer = format!("CASE WHEN {time} < {YEAR_10000_MS} THEN {time} END");
    format!(
        "(CASE typeof({time}) WHEN 'integer' THEN {integer} ELSE CAST(round(unixepoch({time}, \
         'subsec') * 1000) AS INTEGER) END)"
    )
}

fn parse_timestamp(cell: Option<Cell>) -> Result<Moment> {
    let moment = match cell {
        Some(Cell::Integer(ms)) => Some(Moment::Instant(SignedDuration::from_millis(ms))),
        Some(Cell::Text(text)) => Moment::parse(&text),
        _ => None,
    };
    moment.ok_or_else(|| {
        ConnectError::failed(
            "a value of the timestamp column is not a time; correct it, or convert it in a query",
        )
    })
}

/// Returns the time on the database's clock.
pub(super) async fn now(connection: &mut Connection, dialect: Dialect) -> Result<Moment> {
    let time = if dialect == Dialect::Sqlite {
        sqlite_millis("'now'")
    } else {
        "CURRENT_TIMESTAMP".to_owned()
    };
    connection.query(&format!("SELECT {time}")).await?;
    let mut last = None;
    while let Some(mut row) = connection.next_row().await? {
        last = row.pop();
    }
    parse_timestamp(last)
}

/// Rounds down to a whole second, because a second-precision column may still get rows for the
/// current second. Likewise rounds down to midnight for date columns.
async fn poll_upper_bound(
    connection: &mut Connection,
    settings: &Settings,
    has_date: bool,
) -> Result<Moment> {
    let now = now(connection, settings.dialect)
        .await?
        .instant(&settings.zone);
    let delay = SignedDuration::try_from(settings.delay).unwrap_or(SignedDuration::MAX);
    let end = Moment::Instant(SignedDuration::from_secs(
        now.saturating_sub(delay).as_secs(),
    ));
    Ok(end
        .local(&settings.zone)
        .filter(|_| has_date)
        .map_or(end, |local| Moment::Local(local.date().at(0, 0, 0, 0))))
}

/// Returns a WHERE suffix for SQLite columns that hold epoch seconds, which would otherwise look
/// like 1970s milliseconds and bypass the upper bound. One larger value exempts the whole table.
fn unless_later_seconds(time: &str, from: &str, end: Moment, settings: &Settings) -> String {
    if settings.dialect != Dialect::Sqlite {
        return String::new();
    }
    let first = end.instant(&settings.zone).as_secs();
    format!(
        " AND ({time} < {first} OR EXISTS (SELECT 1 FROM {from} WHERE {time} >= \
         {YEAR_10000_SECONDS}))"
    )
}

/// Formats a moment as an SQL literal. SQLite gets milliseconds since the epoch.
fn literal(moment: Moment, settings: &Settings) -> Result<String> {
    let zone = &settings.zone;
    let instant = moment.instant(&settings.zone);
    let text = match settings.dialect {
        Dialect::Sqlite => to_units(instant, 1_000_000).map(|ms| ms.to_string()),
        Dialect::Mysql => moment
            .local(zone)
            .map(|local| format!("'{}'", sql_text(local))),
        // PostgreSQL ignores the offset if the column has no zone.
        Dialect::Postgres => moment
            .local(zone)
            .map(|local| format!("'{}{}'", sql_text(local), offset_at(instant, zone))),
    };
    text.ok_or_else(|| {
        ConnectError::config(
            "the offset, timestamp.initial or timestamp.delay.interval.ms is out of range",
        )
    })
}
