//! Reads a table's chunks, each in a short read-only transaction.

use std::sync::Arc;

use mysql_async::prelude::Queryable;
use mysql_async::{Row, Value as Raw};
use ottla_connect_api::{ConnectError, Result, async_trait};
use ottla_connector_capture::TableId;
use ottla_connector_capture::incremental::{
    CapturedTable, ChunkRows, Definition, Key, Reader, Scan, SortColumn,
};
use ottla_connector_jdbc::mysql_code;

use super::commits::{self, Visibility};
use crate::capture::config::Settings;
use crate::capture::definition::{ColumnDefinition, Kind, TableDefinition, same_name};
use crate::capture::gtid::GtidSet;
use crate::capture::offset::Offset;
use crate::capture::schemas::parse_show_create;
use crate::capture::server::{Server, ServerInfo, quoted};
use crate::connection::{quote, with_timeout};

/// The code of the server's error for a NOWAIT query that hit a lock.
const LOCK_NOWAIT: u16 = 3572;

pub(super) struct ChunkReader {
    settings: Arc<Settings>,
    facts: Arc<ServerInfo>,
    server: Option<Server>,
    /// The open table's quoted name, and its definition.
    from: String,
    table: Arc<TableDefinition>,
    proof: Visibility,
}

/// How a column value is encoded in a [`Key`], so that it compares in SQL as ORDER BY does.
#[derive(Clone, Copy)]
enum KeyEncoding {
    Number,
    /// ENUM and SET use their ordinal: they sort by it, whereas strings compare by label.
    Ordinal,
    Double,
    Text,
    /// Text stays in its character set, because a conversion may not be reversible.
    Bytes,
}

impl KeyEncoding {
    fn from_column(column: &ColumnDefinition) -> Result<KeyEncoding> {
        Ok(match column.kind {
            Kind::TinyInt
            | Kind::SmallInt
            | Kind::MediumInt
            | Kind::Int
            | Kind::BigInt
            | Kind::Boolean
            | Kind::Decimal
            | Kind::Year => KeyEncoding::Number,
            Kind::Enum | Kind::Set | Kind::Bit => KeyEncoding::Ordinal,
            Kind::Float | Kind::Real | Kind::Double => KeyEncoding::Double,
            Kind::Date
            | Kind::Time
            | Kind::DateTime
            | Kind::Timestamp
            | Kind::Uuid
            | Kind::Inet4
            | Kind::Inet6 => KeyEncoding::Text,
            Kind::Char
            | Kind::VarChar
            | Kind::Text
            | Kind::Binary
            | Kind::VarBinary
            | Kind::Blob => KeyEncoding::Bytes,
            Kind::Json | Kind::Point | Kind::Geometry | Kind::Vector => {
                let problem = format!(
                    "its column {} is a {}, which has no order",
                    column.name, column.type_name
                );
                return Err(ConnectError::failed(format!(
                    "{problem}: read it by a primary key, or by another surrogate-key"
                )));
            }
        })
    }
}

fn key_expression(column: &ColumnDefinition) -> Result<String> {
    let name = quote(&column.name);
    Ok(match KeyEncoding::from_column(column)? {
        KeyEncoding::Number => format!("CAST({name} + 0 AS CHAR)"),
        KeyEncoding::Ordinal => format!("CAST(CAST({name} AS UNSIGNED) AS CHAR)"),
        KeyEncoding::Double => format!("{name} + 0e0"),
        KeyEncoding::Text => format!("CAST({name} AS CHAR)"),
        KeyEncoding::Bytes => format!("HEX({name})"),
    })
}

fn key_of(values: &[Raw]) -> Key {
    let text = |value: &Raw| match value {
        Raw::Bytes(bytes) => String::from_utf8_lossy(bytes).into_owned(),
        Raw::Double(number) => format!("{number:e}"),
        _ => String::new(),
    };
    values.iter().map(text).collect()
}

/// Validates the key value, because it comes from an offset that users can edit.
fn literal(column: &ColumnDefinition, text: &str) -> Result<String> {
    let form = KeyEncoding::from_column(column)?;
    let has_only = |others: &str| {
        text.chars()
            .all(|character| character.is_ascii_hexdigit() || others.contains(character))
    };
    match (form, &column.charset) {
        (KeyEncoding::Number | KeyEncoding::Ordinal | KeyEncoding::Double, _)
            if text.parse::<f64>().is_ok() && has_only("-.") =>
        {
            Ok(text.to_owned())
        }
        (KeyEncoding::Text, _) if has_only("-.: ") => Ok(format!("'{text}'")),
        (KeyEncoding::Bytes, Some(charset)) if has_only("") => Ok(format!("_{charset} x'{text}'")),
        (KeyEncoding::Bytes, None) if has_only("") => Ok(format!("x'{text}'")),
        _ => Err(ConnectError::failed(format!(
            "the offset has no valid value of {} to resume from: request the snapshot again",
            column.name
        ))),
    }
}

/// Builds a column-by-column key comparison, because row-value comparisons use no index.
/// `last` is the operator for the last column, and `strict` the one for the others.
fn comparison(
    table: &TableDefinition,
    order: &[usize],
    key: &Key,
    [strict, last]: [&str; 2],
) -> Result<String> {
    let mut rest = None;
    for (&place, text) in order.iter().zip(key).rev() {
        let name = quote(&table.columns[place].name);
        let value = literal(&table.columns[place], text)?;
        rest = Some(match rest {
            None => format!("{name} {last} {value}"),
            Some(rest) => format!("({name} {strict} {value} OR {name} = {value} AND {rest})"),
        });
    }
    Ok(rest.unwrap_or_default())
}

impl ChunkReader {
    pub(super) fn new(settings: Arc<Settings>, facts: Arc<ServerInfo>) -> ChunkReader {
        ChunkReader {
            settings,
            facts,
            server: None,
            from: String::new(),
            table: Arc::default(),
            proof: Visibility::NeedsLocks,
        }
    }

    async fn server(&mut self) -> Result<&mut Server> {
        let server = match self.server.take() {
            Some(server) => server,
            None => self.connect().await?,
        };
        Ok(self.server.insert(server))
    }

    async fn connect(&mut self) -> Result<Server> {
        let mut server = Server::connect(&self.settings).await?;
        if server.facts().await?.origin != self.facts.origin {
            return Err(ConnectError::retriable(
                "the query connection reached a different server than the binlog connection",
            ));
        }

        let time_limit_variable = if self.facts.is_mariadb {
            "max_statement_time"
        } else {
            "max_execution_time"
        };
        let seconds = self
            .settings
            .config
            .millis("snapshot.lock.timeout.ms")
            .as_secs()
            .max(1);

        // Without an index, the server would sort by the first kilobyte of each value.
        let sorting = "max_sort_length = 65536, sort_buffer_size = 4194304";
        server
            .query(&format!(
                "SET {time_limit_variable} = 0, lock_wait_timeout = {seconds}, {sorting}"
            ))
            .await?;
        server
            .query("SET SESSION TRANSACTION ISOLATION LEVEL READ COMMITTED")
            .await?;
        Ok(server)
    }

    fn names(&self, columns: &[usize], suffix: &str) -> Vec<String> {
        columns
            .iter()
            .map(|&column| format!("{}{suffix}", quote(&self.table.columns[column].name)))
            .collect()
    }

    fn key_expressions(&self, order: &[usize]) -> Result<Vec<String>> {
        order
            .iter()
            .map(|&column| key_expression(&self.table.columns[column]))
            .collect()
    }

    fn select(&self, scan: &Scan<'_>) -> Result<String> {
        let columns = [
            self.names(scan.columns, ""),
            self.key_expressions(scan.order)?,
        ]
        .concat()
        .join(", ");
        let mut conditions = vec!["TRUE".to_owned()];
        conditions.extend(
            scan.after
                .map(|key| comparison(&self.table, scan.order, key, [">", ">"]))
                .transpose()?,
        );
        conditions.extend(
            scan.last
                .map(|key| comparison(&self.table, scan.order, key, ["<", "<="]))
                .transpose()?,
        );

        // The newline terminates any comment in the condition.
        conditions.extend(scan.condition.map(|condition| format!("({condition}\n)")));
        let order = if scan.order.is_empty() {
            String::new()
        } else {
            format!("ORDER BY {}", self.names(scan.order, "").join(", "))
        };

        // NOWAIT cannot deadlock, so the query never causes a writer to fail.
        let locks = if self.proof == Visibility::NeedsLocks {
            "FOR SHARE NOWAIT"
        } else {
            ""
        };
        let columns = if columns.is_empty() { "1" } else { &columns };
        Ok(format!(
            "SELECT {columns} FROM {} WHERE {} {order} LIMIT {} {locks}",
            self.from,
            conditions.join(" AND "),
            scan.limit
        ))
    }

    /// Uses a prepared statement, which prevents stacked queries and keeps FLOAT precision.
    async fn fetch(&mut self, sql: String) -> Result<ChunkRows<Vec<Raw>>> {
        let server = self.server().await?;
        let mut piece = ChunkRows::default();
        let limit = server.timeout;
        let statement = with_timeout(limit, server.connection().prep(sql)).await?;
        let mut result = with_timeout(limit, server.connection().exec_iter(&statement, ())).await?;

        while let Some(row) = with_timeout(limit, result.next()).await? {
            let row = Row::unwrap(row);
            let cells = row.len();

            let bytes = row
                .iter()
                .map(|value| {
                    if let Raw::Bytes(bytes) = value {
                        bytes.len()
                    } else {
                        8
                    }
                })
                .sum();

            if !piece.push(row, cells, bytes) {
                // The chunk is full. Drop the connection rather than read the remaining rows.
                drop(result);
                self.server = None;
                return Ok(piece);
            }
        }

        drop(result);
        with_timeout(limit, server.connection().close(statement)).await?;
        Ok(piece)
    }

    async fn has_row(&mut self, clause: &str) -> Result<bool> {
        let query = format!("SELECT 1 FROM {} {clause} LIMIT 1", self.from);
        Ok(!self.server().await?.query(&query).await?.is_empty())
    }
}

#[async_trait]
impl Reader for ChunkReader {
    type Floor = Option<GtidSet>;
    type Mark = Offset;
    type Described = Arc<TableDefinition>;
    type Row = Vec<Raw>;

    async fn tables(&mut self) -> Result<Vec<CapturedTable>> {
        let facts = self.facts.clone();
        let mut captured = Vec::new();
        for id in self.server().await?.tables(&facts).await? {
            if self.settings.captures(&id)? {
                captured.push(CapturedTable {
                    parts: vec![id.clone()],
                    id,
                    is_streamed: true,
                });
            }
        }
        Ok(captured)
    }

    async fn open(
        &mut self,
        id: &TableId,
        sent: Option<GtidSet>,
    ) -> Result<(Definition, Arc<TableDefinition>)> {
        let facts = self.facts.clone();
        let from = quoted(id);
        if !self.settings.captures(id)? {
            return Err(ConnectError::failed(format!("{id} is no longer captured")));
        }

        let server = self.server().await?;
        let proof = commits::wait(server, &facts, sent).await?;
        server.query("START TRANSACTION READ ONLY").await?;

        // Take the metadata lock, which blocks DDL on the table until the commit.
        server
            .query(&format!("SELECT 1 FROM {from} LIMIT 0"))
            .await?;

        let sql = server
            .definition(id)
            .await?
            .ok_or_else(|| ConnectError::failed(format!("grant the user SELECT on all of {id}")))?;
        let table = parse_show_create(id, &sql, &facts).map_err(ConnectError::failed)?;
        if table.is_sequence {
            return Err(ConnectError::failed(format!(
                "{id} is a sequence, which has no events"
            )));
        }

        let shown = server
            .query(&format!("SHOW FULL COLUMNS FROM {from}"))
            .await?;
        let column = |column: &ColumnDefinition| SortColumn {
            name: column.name.clone(),
            // Result columns 1 and 2 are the type and the collation.
            sorting: shown
                .iter()
                .find(|row| row.first() == Some(&column.name))
                .and_then(|row| row.get(1..3))
                .unwrap_or_default()
                .join(" "),
            is_required: !column.is_optional,
            is_unique: table.indexes.iter().any(|index| {
                index.is_unique
                    && matches!(&index.columns[..], [only] if same_name(only, &column.name))
            }),
        };

        // The binlog has every schema change, so no version stamp is needed.
        let definition = Definition {
            columns: table.columns.iter().map(column).collect(),
            key: table.key(),
            identity: table.key(),
            stamp: String::new(),
        };
        self.from = from;
        self.table = table.clone();
        self.proof = proof;
        Ok((definition, table))
    }

    async fn has_nulls(&mut self, columns: &[usize]) -> Result<bool> {
        self.has_row(&format!(
            "WHERE {}",
            self.names(columns, " IS NULL").join(" OR ")
        ))
        .await
    }

    async fn has_duplicates(&mut self, columns: &[usize]) -> Result<bool> {
        self.has_row(&format!(
            "GROUP BY {} HAVING COUNT(*) > 1",
            self.names(columns, "").join(", ")
        ))
        .await
    }

    async fn last_key(&mut self, order: &[usize]) -> Result<Option<Key>> {
        let key = self.key_expressions(order)?.join(", ");
        let order = self.names(order, " DESC").join(", ");
        let piece = self
            .fetch(format!(
                "SELECT {key} FROM {} ORDER BY {order} LIMIT 1",
                self.from
            ))
            .await?;
        Ok(piece.rows.first().map(|row| key_of(row)))
    }

    async fn scan(&mut self, scan: &Scan<'_>) -> Result<ChunkRows<Vec<Raw>>> {
        let mut piece = self.fetch(self.select(scan)?).await.map_err(|error| {
            match error.to_string().ends_with(&mysql_code(LOCK_NOWAIT)) {
                true => ConnectError::retriable(
                    "the next rows are locked, and without gtid_mode=ON a pending commit cannot be \
                     ruled out",
                ),
                false => error,
            }
        })?;
        piece.key = piece
            .rows
            .last()
            // `select` puts the key's expressions last.
            .map(|row| key_of(&row[row.len() - scan.order.len()..]))
            .unwrap_or_default();
        Ok(piece)
    }

    /// Returns the end of the binlog, which includes every commit that a query has seen.
    async fn mark(&mut self) -> Result<Offset> {
        let facts = self.facts.clone();
        let server = self.server().await?;
        server.query("COMMIT").await?;
        server.end(&facts).await
    }

    async fn close(self) {
        if let Some(server) = self.server {
            server.close().await;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn composite_keys_compare_per_column_and_cannot_inject_sql() {
        let mut columns = vec![
            ColumnDefinition::new("a".to_owned(), Kind::Enum, ""),
            ColumnDefinition::new("b".to_owned(), Kind::VarChar, ""),
        ];
        columns[1].set_charset("latin1");

        let table = TableDefinition {
            columns,
            ..TableDefinition::default()
        };
        let compare = |a: &str, b: &str| {
            comparison(
                &table,
                &[0, 1],
                &vec![a.to_owned(), b.to_owned()],
                ["<", "<="],
            )
            .ok()
        };
        assert_eq!(
            compare("2", "E9").as_deref(),
            Some("(`a` < 2 OR `a` = 2 AND `b` <= _latin1 x'E9')")
        );
        assert_eq!(
            [
                compare("2 OR 1", "E9"),
                compare("a", "E9"),
                compare("2", "E9' OR '")
            ],
            [None, None, None]
        );
    }
}
