//! The PostgreSQL driver for the JDBC connectors. Values are sent as text for the server to parse.
//!
//! Invariant: no setting or prepared statement outlives its transaction, because a pooler may then
//! give the server connection to another client.

mod catalog;
mod url;

use std::error::Error;
use std::pin::Pin;

use async_trait::async_trait;
use bytes::BytesMut;
use futures_util::{FutureExt, StreamExt};
use ottla_connect_api::{ConnectError, Result};
use ottla_connector_jdbc::{
    Cell, Column, ConnectOptions, Dialect, Driver, Row, Session, SqlType, Statement, Table,
    TableEntry, TableId,
};
use tokio_postgres::types::{Format, IsNull, ToSql, Type, to_sql_checked};
use tokio_postgres::{Client, SimpleQueryMessage, SimpleQueryRow, SimpleQueryStream};

use crate::connection::{Connection, from_driver_error, server_error};

pub struct PostgresDriver;

#[async_trait]
impl Driver for PostgresDriver {
    fn dialect(&self) -> Dialect {
        Dialect::Postgres
    }

    fn check(&self, login: &ConnectOptions) -> Result<(), String> {
        url::options(&login.url).map(drop)
    }

    async fn connect(&self, login: &ConnectOptions) -> Result<Box<dyn Session>> {
        let (options, schemas) = url::options(&login.url).map_err(ConnectError::config)?;

        // Set a lock timeout, because a server waiting for a lock does not notice a disconnect.
        let lock_ms = (login.limit.as_millis() * 9 / 10).clamp(1, i32::MAX as u128);
        let mut settings = format!(
            "SET LOCAL DateStyle = ISO; SET LOCAL bytea_output = hex; SET LOCAL extra_float_digits \
             = 3; SET LOCAL lock_timeout = {lock_ms}"
        );

        if let Some(schemas) = schemas {
            settings += &format!(
                "; SELECT set_config('search_path', {}, true)",
                Dialect::Postgres.string(&schemas)
            );
        }

        let connection = options.connect().await?;

        // A pooler may not contact the server until the first statement.
        connection
            .client
            .batch_execute(&settings)
            .await
            .map_err(to_connect_error)?;

        let session = PostgresSession {
            connection,
            settings,
            type_lookups: String::new(),
            rows: None,
            is_binary: Vec::new(),
        };
        Ok(Box::new(session))
    }
}

struct PostgresSession {
    connection: Connection,
    /// The statements that begin each transaction, including the implicit one of a simple query.
    settings: String,
    /// The `PREPARE` statements that restore what [`Self::release_type_lookups`] has deallocated.
    type_lookups: String,
    rows: Option<Pin<Box<SimpleQueryStream>>>,
    /// For each column of the query, whether it is a `bytea`.
    is_binary: Vec<bool>,
}

impl PostgresSession {
    /// Runs `sql` after the session's settings, and returns the rows of the last result set.
    async fn all_rows(&mut self, sql: &str) -> Result<Vec<SimpleQueryRow>> {
        let mut rows = Vec::new();
        for message in self
            .connection
            .client
            .simple_query(&format!("{}; {sql}", self.settings))
            .await
            .map_err(to_connect_error)?
        {
            match message {
                SimpleQueryMessage::RowDescription(_) => rows.clear(),
                SimpleQueryMessage::Row(row) => rows.push(row),
                _ => {}
            }
        }
        Ok(rows)
    }

    /// Deallocates the statements that tokio-postgres prepares to look up user-defined types. It
    /// expects them to last as long as the connection.
    async fn release_type_lookups(&mut self) -> Result<()> {
        let query = "SELECT name, statement, from_sql FROM pg_prepared_statements WHERE \
                     prepare_time >= now() AND name ~ '^s[0-9]+$'";
        for row in self.all_rows(query).await? {
            let [name, statement, is_restored] = [0, 1, 2].map(|at| catalog::field(&row, at));
            if is_restored != "t" {
                self.type_lookups += &format!("PREPARE {name} AS {statement};");
            }
            self.connection
                .client
                .batch_execute(&format!("DEALLOCATE {name}"))
                .await
                .map_err(to_connect_error)?;
        }
        Ok(())
    }

    fn row(&self, row: &SimpleQueryRow) -> Result<Row> {
        let cell =
            |(at, is_binary): (usize, &bool)| match row.try_get(at).map_err(to_connect_error)? {
                None => Ok(Cell::Null),
                Some(text) if *is_binary => unhex(text)
                    .map(Cell::Bytes)
                    .ok_or_else(|| ConnectError::failed("a bytea is not hexadecimal")),
                Some(text) => Ok(Cell::Text(text.to_owned())),
            };
        self.is_binary.iter().enumerate().map(cell).collect()
    }
}

#[async_trait]
impl Session for PostgresSession {
    async fn command(&mut self, sql: &str) -> Result<()> {
        let sql = if matches!(sql, "COMMIT" | "ROLLBACK") {
            sql.to_owned()
        } else {
            format!("{}; {sql}", self.settings)
        };
        self.connection
            .client
            .batch_execute(&sql)
            .await
            .map_err(to_connect_error)
    }

    async fn execute(&mut self, statements: Vec<Statement>) -> Result<Vec<u64>> {
        // Polling a future once sends its statement, so all are pipelined before any is awaited.
        let mut sent = Vec::new();
        for statement in statements {
            let mut answer = Box::pin(run(&self.connection.client, statement));
            let early = (&mut answer).now_or_never();
            sent.push((early, answer));
        }
        let mut counts = Vec::with_capacity(sent.len());
        for (early, answer) in sent {
            counts.push(match early {
                Some(result) => result?,
                None => answer.await?,
            });
        }
        Ok(counts)
    }

    async fn query(&mut self, sql: &str) -> Result<Vec<Column>> {
        let client = &self.connection.client;

        // Prepare the statement to get column types, then run a simple query to get text values.
        // The transaction's lock prevents DDL between the two.
        client
            .batch_execute(&format!("BEGIN; {}; {}", self.settings, self.type_lookups))
            .await
            .map_err(to_connect_error)?;

        let statement = client.prepare(sql).await.map_err(to_connect_error)?;
        let columns = statement.columns().iter().map(|column| {
            Column::new(
                column.name(),
                catalog::sql_type(column.type_(), column.type_modifier()),
            )
        });
        let columns: Vec<Column> = columns.collect();
        self.is_binary = columns
            .iter()
            .map(|column| column.ty == SqlType::Bytes)
            .collect();

        let has_custom_type = statement
            .columns()
            .iter()
            .any(|column| Type::from_oid(column.type_().oid()).is_none());
        drop(statement);
        if has_custom_type || !self.type_lookups.is_empty() {
            self.release_type_lookups().await?;
        }

        let client = &self.connection.client;
        self.rows = Some(Box::pin(
            client
                .simple_query_raw(&format!("{sql}\n; COMMIT"))
                .await
                .map_err(to_connect_error)?,
        ));
        Ok(columns)
    }

    async fn next_row(&mut self) -> Result<Option<Row>> {
        while let Some(rows) = &mut self.rows {
            match rows.next().await.transpose().map_err(to_connect_error)? {
                Some(SimpleQueryMessage::Row(row)) => return self.row(&row).map(Some),
                Some(_) => {}
                None => self.rows = None,
            }
        }
        Ok(None)
    }

    async fn set_isolation(&mut self, level: &str) -> Result<()> {
        self.settings
            .insert_str(0, &format!("SET TRANSACTION ISOLATION LEVEL {level}; "));
        Ok(())
    }

    async fn tables(&mut self) -> Result<Vec<TableEntry>> {
        Ok(self
            .all_rows(catalog::TABLES)
            .await?
            .iter()
            .map(catalog::entry)
            .collect())
    }

    async fn describe(&mut self, id: &TableId) -> Result<Option<Table>> {
        Ok(catalog::table(
            &self.all_rows(&catalog::columns_sql(id)).await?,
        ))
    }
}

async fn run(client: &Client, statement: Statement) -> Result<u64> {
    let values: Vec<Parameter> = statement.parameters.into_iter().map(Parameter).collect();
    let parameters: Vec<(&(dyn ToSql + Sync), Type)> = values
        .iter()
        .map(|value| (value as _, Type::UNKNOWN))
        .collect();
    client
        .execute_typed(&statement.sql, &parameters)
        .await
        .map_err(to_connect_error)
}

#[derive(Debug)]
struct Parameter(Cell);

impl ToSql for Parameter {
    fn to_sql(&self, _: &Type, out: &mut BytesMut) -> Result<IsNull, Box<dyn Error + Sync + Send>> {
        use std::fmt::Write;
        match &self.0 {
            Cell::Null => return Ok(IsNull::Yes),
            Cell::Integer(number) => write!(out, "{number}")?,
            Cell::Unsigned(number) => write!(out, "{number}")?,
            Cell::Float(number) => write!(out, "{number:?}")?,
            Cell::Text(text) => out.extend_from_slice(text.as_bytes()),
            Cell::Bytes(bytes) => out.extend_from_slice(bytes),
        }
        Ok(IsNull::No)
    }

    fn accepts(_: &Type) -> bool {
        true
    }

    fn encode_format(&self, _: &Type) -> Format {
        if matches!(self.0, Cell::Bytes(_)) {
            Format::Binary
        } else {
            Format::Text
        }
    }

    to_sql_checked!();
}

fn unhex(text: &str) -> Option<Vec<u8>> {
    let digit = |byte: u8| char::from(byte).to_digit(16);
    let (pairs, _) = text.strip_prefix("\\x")?.as_bytes().as_chunks();
    pairs
        .iter()
        .map(|&[high, low]| u8::try_from(digit(high)? * 16 + digit(low)?).ok())
        .collect()
}

/// Classifies errors caused by row values as `Data`, and omits the row from the message.
fn to_connect_error(error: tokio_postgres::Error) -> ConnectError {
    let Some(refusal) = error.as_db_error() else {
        return from_driver_error(&error);
    };
    let is_data = match refusal.code().code() {
        // An unnamed check violation means a missing table partition, which affects later rows too.
        "23514" => refusal.constraint().is_some(),
        // One upsert had two keys that are equal but differ as text. They succeed separately.
        "21000" => true,
        "54000" => refusal.message().contains("index row"),
        code => code.starts_with("22") || code.starts_with("23"),
    };
    if is_data {
        ConnectError::data(server_error(
            refusal.code().code(),
            refusal.message(),
            None,
            None,
        ))
    } else {
        from_driver_error(&error)
    }
}
