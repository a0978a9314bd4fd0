//! The MySQL and MariaDB driver for the JDBC source and sink.

mod catalog;
mod url;

use async_trait::async_trait;
use mysql_async::consts::ColumnType;
use mysql_async::prelude::Queryable;
use mysql_async::{BinaryProtocol, Conn, Error, Params, QueryResult, Value};
use ottla_connect_api::{ConnectError, Result};
use ottla_connector_jdbc::{
    Cell, Column, ConnectOptions, Dialect, Driver, Row, Session, SqlType, Statement, Table,
    TableEntry, TableId,
};

use self::catalog::TextRow;
use crate::connection::{classify, code};

/// The session rejects values instead of truncating them, stores a key of 0 as 0, allows zero
/// timestamps and honors backslash escapes. Other modes are kept for the user's query.
const SQL_MODE: &str = "SET sql_mode = CONCAT(
    REPLACE(REPLACE(@@sql_mode, 'NO_BACKSLASH_ESCAPES', 'STRICT_ALL_TABLES'), 'NO_ZERO_DATE', \
    'STRICT_ALL_TABLES'),
    IF(@@sql_mode = '', '', ','), 'STRICT_ALL_TABLES,NO_AUTO_VALUE_ON_ZERO')";

pub struct MysqlDriver;

#[async_trait]
impl Driver for MysqlDriver {
    fn dialect(&self) -> Dialect {
        Dialect::Mysql
    }

    fn check(&self, login: &ConnectOptions) -> Result<(), String> {
        url::options(&login.url).map(drop)
    }

    async fn connect(&self, login: &ConnectOptions) -> Result<Box<dyn Session>> {
        let (mut options, nulls_zero_dates) =
            url::options(&login.url).map_err(ConnectError::config)?;
        // Set a lock timeout, because a server waiting for a lock does not notice a disconnect.
        let seconds = (login.limit.as_secs() * 9 / 10).max(1);
        let limits = format!(
            "SET autocommit = 1, lock_wait_timeout = {seconds}, innodb_lock_wait_timeout = \
             {seconds}"
        );
        options.init.extend([SQL_MODE.to_owned(), limits]);
        Ok(Box::new(MysqlSession {
            connection: options.connect().await?,
            nulls_zero_dates,
            columns: Vec::new(),
        }))
    }
}

struct MysqlSession {
    connection: Conn,
    nulls_zero_dates: bool,
    /// The type of each column of the query, and whether it is a `BIT`.
    columns: Vec<(SqlType, bool)>,
}

impl MysqlSession {
    async fn query_text_rows(&mut self, sql: &str) -> Result<Vec<TextRow>> {
        let rows: Vec<mysql_async::Row> =
            self.connection.query(sql).await.map_err(to_connect_error)?;
        let text = |value| {
            if let Value::Bytes(bytes) = value {
                String::from_utf8_lossy(&bytes).into_owned()
            } else {
                String::new()
            }
        };
        Ok(rows
            .into_iter()
            .map(|row| row.unwrap().into_iter().map(text).collect())
            .collect())
    }

    fn cell(&self, value: Value, (ty, is_bits): &(SqlType, bool)) -> Cell {
        let bytes = match value {
            Value::NULL => return Cell::Null,
            Value::Int(number) => return Cell::Integer(number),
            Value::UInt(number) => {
                return number
                    .try_into()
                    .map_or_else(|_| Cell::Text(number.to_string()), Cell::Integer);
            }
            Value::Float(number) => return Cell::Text(number.to_string()),
            Value::Double(number) => return Cell::Float(number),
            Value::Date(year, month, day, hours, minutes, seconds, micros) => format!(
                "{year:04}-{month:02}-{day:02} {hours:02}:{minutes:02}:{seconds:02}.{micros:06}"
            )
            .into_bytes(),
            Value::Time(is_negative, days, hours, minutes, seconds, micros) => {
                let sign = if is_negative { "-" } else { "" };
                let hours = u64::from(days) * 24 + u64::from(hours);
                format!("{sign}{hours:02}:{minutes:02}:{seconds:02}.{micros:06}").into_bytes()
            }
            Value::Bytes(bytes) => bytes,
        };

        match ty {
            _ if *is_bits => Cell::Integer(
                bytes
                    .iter()
                    .fold(0, |all, byte| all << 8 | i64::from(*byte)),
            ),
            SqlType::Bytes => Cell::Bytes(bytes),
            SqlType::Date | SqlType::Timestamp(_)
                if self.nulls_zero_dates && bytes.starts_with(b"0000-00-00") =>
            {
                Cell::Null
            }
            _ => String::from_utf8(bytes)
                .map_or_else(|error| Cell::Bytes(error.into_bytes()), Cell::Text),
        }
    }
}

#[async_trait]
impl Session for MysqlSession {
    async fn command(&mut self, sql: &str) -> Result<()> {
        self.connection
            .query_drop(sql)
            .await
            .map_err(to_connect_error)
    }

    async fn execute(&mut self, statements: Vec<Statement>) -> Result<Vec<u64>> {
        let mut counts = Vec::with_capacity(statements.len());
        for Statement { sql, parameters } in statements {
            let parameters = Params::from(parameters.into_iter().map(value).collect::<Vec<_>>());
            self.connection
                .exec_drop(sql, parameters)
                .await
                .map_err(to_connect_error)?;
            counts.push(self.connection.affected_rows());
        }
        Ok(counts)
    }

    async fn query(&mut self, sql: &str) -> Result<Vec<Column>> {
        // A prepared statement returns numbers in binary. As text, a FLOAT would lose digits.
        // The rows stay with the connection when the result is dropped.
        let result = self
            .connection
            .exec_iter(sql, ())
            .await
            .map_err(to_connect_error)?;
        let columns = result.columns_ref();

        self.columns = columns
            .iter()
            .map(|column| {
                (
                    catalog::result_type(column),
                    column.column_type() == ColumnType::MYSQL_TYPE_BIT,
                )
            })
            .collect();

        Ok(columns
            .iter()
            .zip(&self.columns)
            .map(|(column, (ty, _))| Column::new(column.name_str(), ty.clone()))
            .collect())
    }

    async fn next_row(&mut self) -> Result<Option<Row>> {
        let row = QueryResult::<BinaryProtocol>::new(&mut self.connection)
            .next()
            .await
            .map_err(to_connect_error)?;
        Ok(row.map(|row| {
            row.unwrap()
                .into_iter()
                .zip(&self.columns)
                .map(|(value, column)| self.cell(value, column))
                .collect()
        }))
    }

    async fn set_isolation(&mut self, level: &str) -> Result<()> {
        self.command(&format!("SET SESSION TRANSACTION ISOLATION LEVEL {level}"))
            .await
    }

    async fn tables(&mut self) -> Result<Vec<TableEntry>> {
        Ok(self
            .query_text_rows(catalog::TABLES)
            .await?
            .iter()
            .map(catalog::entry)
            .collect())
    }

    async fn describe(&mut self, id: &TableId) -> Result<Option<Table>> {
        let [tables, columns, indexes] = catalog::describe_queries(id);
        Ok(catalog::table([
            self.query_text_rows(&tables).await?,
            self.query_text_rows(&columns).await?,
            self.query_text_rows(&indexes).await?,
        ]))
    }
}

fn value(cell: Cell) -> Value {
    match cell {
        Cell::Null => Value::NULL,
        Cell::Integer(number) => Value::Int(number),
        Cell::Unsigned(number) => Value::UInt(number),
        Cell::Float(number) => Value::Double(number),
        Cell::Text(text) => Value::Bytes(text.into_bytes()),
        Cell::Bytes(bytes) => Value::Bytes(bytes),
    }
}

fn to_connect_error(error: Error) -> ConnectError {
    match code(&error) {
        // No table partition fits the row. Fatal, because later rows would fail too.
        Some(1526) => ConnectError::failed(classify(&error)),
        // A character that the column's character set lacks.
        Some(3988) => ConnectError::data(classify(&error)),
        // Match by message, because this arrives as several error types, including I/O.
        _ if error.to_string().contains("max_allowed_packet") => {
            ConnectError::data("the row is larger than the server's max_allowed_packet")
        }
        _ => classify(&error),
    }
}
