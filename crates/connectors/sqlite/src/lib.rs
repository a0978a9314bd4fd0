//! The SQLite driver for ottla's JDBC source and sink. SQLite is called on blocking threads.
//!
//! This crate has no API: any release may change it, and the crate `ottla` does not re-export it.

mod catalog;

use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use ottla_connect_api::{ConnectError, Result};
use ottla_connector_jdbc::{
    Cell, Column, ConnectOptions, Dialect, Driver, Row, Session, Statement, Table, TableEntry,
    TableId,
};
use ottla_sys::files::FileId;
use parking_lot::Mutex;
use percent_encoding::percent_decode_str;
use rusqlite::types::{Value, ValueRef};
use rusqlite::{Connection, ErrorCode, InterruptHandle, OpenFlags};
use tokio::sync::{mpsc, oneshot};
use tokio::task::spawn_blocking;

/// The size of each chunk of rows sent by the reader thread.
const CHUNK_BYTES: usize = 64 << 10;

pub struct SqliteDriver;

struct Options {
    path: String,
    busy_timeout: Duration,
    pragmas: String,
}

impl Options {
    fn new(login: &ConnectOptions) -> Result<Options, String> {
        let address = &login.url.address;
        let mut parameters = login.url.parameters.clone();

        let path = address
            .strip_prefix("file:")
            .map_or(address.clone(), |path| {
                percent_decode_str(path).decode_utf8_lossy().into_owned()
            });
        if path.is_empty() || path.starts_with(':') {
            return Err(
                "the URL must name a file, such as jdbc:sqlite:/var/lib/shop.db".to_owned(),
            );
        }

        // As in Java's driver, foreign keys are off unless the URL turns them on.
        let switch = [
            ("true", "ON"),
            ("on", "ON"),
            ("false", "OFF"),
            ("off", "OFF"),
        ];
        let mut pragmas = format!(
            "PRAGMA foreign_keys = {};",
            parameters.choice("foreign_keys", &switch)?.unwrap_or("OFF")
        );

        for (name, words) in [
            ("journal_mode", ["DELETE", "TRUNCATE", "PERSIST", "WAL"]),
            ("synchronous", ["OFF", "NORMAL", "FULL", "EXTRA"]),
        ] {
            if let Some(word) = parameters.choice(name, &words.map(|word| (word, word)))? {
                pragmas += &format!("PRAGMA {name} = {word};");
            }
        }

        let busy_timeout = parameters
            .limit("busy_timeout", Duration::from_millis(1))?
            .unwrap_or(Duration::from_secs(3));

        // SQLite has no credentials, but many configs set them anyway.
        parameters.finish(&["user", "password"])?;
        Ok(Options {
            path,
            busy_timeout: busy_timeout.min(login.limit),
            pragmas,
        })
    }
}

#[async_trait]
impl Driver for SqliteDriver {
    fn dialect(&self) -> Dialect {
        Dialect::Sqlite
    }

    fn check(&self, login: &ConnectOptions) -> Result<(), String> {
        Options::new(login).map(drop)
    }

    async fn connect(&self, login: &ConnectOptions) -> Result<Box<dyn Session>> {
        let options = Options::new(login).map_err(ConnectError::config)?;
        let create = if login.creates {
            OpenFlags::SQLITE_OPEN_CREATE
        } else {
            OpenFlags::empty()
        };
        let path = options.path.clone();

        let open = move || {
            let identity_before = file_identity(&options.path);
            let opened = Connection::open_with_flags(
                &options.path,
                OpenFlags::SQLITE_OPEN_READ_WRITE | create,
            )
            .and_then(|connection| {
                connection.busy_timeout(options.busy_timeout)?;
                connection.execute_batch(&options.pragmas)?;
                Ok((
                    connection,
                    identity_before.or_else(|| file_identity(&options.path)),
                ))
            });
            opened.map_err(|error| {
                to_connect_error(error).context(format_args!("cannot open {}", options.path))
            })
        };

        let (connection, file) = spawn_blocking(open).await.map_err(ConnectError::failed)??;
        let interrupt = connection.get_interrupt_handle();
        Ok(Box::new(SqliteSession {
            connection: Arc::new(Mutex::new(connection)),
            interrupt,
            path,
            file,
            chunks: None,
            rows: Vec::new().into_iter(),
        }))
    }
}

fn file_identity(path: &str) -> Option<FileId> {
    FileId::at(path.as_ref()).ok()
}

struct SqliteSession {
    connection: Arc<Mutex<Connection>>,
    interrupt: InterruptHandle,
    path: String,
    file: Option<FileId>,
    /// The current query's rows. An empty chunk marks the end.
    chunks: Option<mpsc::Receiver<Result<Vec<Row>>>>,
    rows: std::vec::IntoIter<Row>,
}

impl SqliteSession {
    async fn call<T: Send + 'static>(
        &mut self,
        work: impl FnOnce(&Connection) -> rusqlite::Result<T> + Send + 'static,
    ) -> Result<T> {
        let connection = self.connection.clone();
        let result = spawn_blocking(move || work(&connection.lock())).await;
        result
            .map_err(ConnectError::failed)?
            .map_err(to_connect_error)
    }
}

impl Drop for SqliteSession {
    fn drop(&mut self) {
        self.interrupt.interrupt();
    }
}

#[async_trait]
impl Session for SqliteSession {
    async fn command(&mut self, sql: &str) -> Result<()> {
        let (sql, is_commit) = (sql.to_owned(), sql == "COMMIT");
        // Unlike other databases, SQLite rejects a rollback outside a transaction.
        self.call(move |connection| {
            if sql == "ROLLBACK" && connection.is_autocommit() {
                Ok(())
            } else {
                connection.execute(&sql, []).map(drop)
            }
        })
        .await?;
        // With a write-ahead log, SQLite commits to a deleted file without an error.
        if is_commit && self.is_replaced().await {
            return Err(ConnectError::retriable(format!(
                "{} was deleted or replaced during a transaction",
                self.path
            )));
        }
        Ok(())
    }

    async fn execute(&mut self, statements: Vec<Statement>) -> Result<Vec<u64>> {
        self.call(move |connection| {
            let run = |Statement { sql, parameters }| {
                let rows = connection
                    .prepare_cached(&sql)?
                    .execute(rusqlite::params_from_iter(
                        parameters.into_iter().map(value),
                    ))?;
                Ok(rows as u64)
            };
            statements.into_iter().map(run).collect()
        })
        .await
    }

    async fn query(&mut self, sql: &str) -> Result<Vec<Column>> {
        let connection = self.connection.clone();
        let sql = sql.to_owned();
        let (columns_sender, columns) = oneshot::channel();
        let (sender, mut chunks) = mpsc::channel(1);
        spawn_blocking(move || {
            let end = read(&connection.lock(), &sql, columns_sender, &sender);
            // The last message is an empty chunk or the error.
            let _ = sender.blocking_send(end.map(|()| Vec::new()).map_err(to_connect_error));
        });
        // If the statement cannot be prepared, no columns are sent, and the error follows as a
        // chunk.
        let Ok(columns) = columns.await else {
            return Err(chunks
                .recv()
                .await
                .and_then(Result::err)
                .unwrap_or_else(reader_exited_error));
        };
        self.chunks = Some(chunks);
        Ok(columns)
    }

    async fn next_row(&mut self) -> Result<Option<Row>> {
        if let Some(chunks) = self.chunks.as_mut().filter(|_| self.rows.len() == 0) {
            self.rows = chunks
                .recv()
                .await
                .ok_or_else(reader_exited_error)??
                .into_iter();
        }
        Ok(self.rows.next())
    }

    async fn tables(&mut self) -> Result<Vec<TableEntry>> {
        self.call(catalog::tables).await
    }

    async fn describe(&mut self, id: &TableId) -> Result<Option<Table>> {
        let id = id.clone();
        self.call(move |connection| catalog::describe(connection, &id))
            .await
    }

    async fn is_replaced(&mut self) -> bool {
        let path = self.path.clone();
        let file = self.file;
        spawn_blocking(move || file_identity(&path) != file)
            .await
            .unwrap_or(true)
    }
}

fn reader_exited_error() -> ConnectError {
    ConnectError::failed("the SQLite reader thread exited unexpectedly")
}

/// Sends a query's columns and rows, until they run out or the receiver is dropped.
fn read(
    connection: &Connection,
    sql: &str,
    columns: oneshot::Sender<Vec<Column>>,
    chunks: &mpsc::Sender<Result<Vec<Row>>>,
) -> rusqlite::Result<()> {
    let mut statement = connection.prepare(sql)?;
    let width = statement.column_count();
    let described = statement.columns().map(|column| {
        Column::new(
            column.name(),
            catalog::sql_type(column.decl_type().unwrap_or_default()),
        )
    });
    let _ = columns.send(described.collect());
    let mut rows = statement.query([])?;
    let mut chunk = Vec::new();
    let mut size_bytes = 0;

    while let Some(row) = rows.next()? {
        let row = (0..width)
            .map(|at| row.get_ref(at).map(cell))
            .collect::<rusqlite::Result<Row>>()?;
        size_bytes += row.iter().map(Cell::size_bytes).sum::<usize>();
        chunk.push(row);

        if size_bytes >= CHUNK_BYTES {
            size_bytes = 0;
            if chunks
                .blocking_send(Ok(std::mem::take(&mut chunk)))
                .is_err()
            {
                break;
            }
        }
    }

    if !chunk.is_empty() {
        let _ = chunks.blocking_send(Ok(chunk));
    }

    Ok(())
}

fn cell(value: ValueRef) -> Cell {
    match value {
        ValueRef::Null => Cell::Null,
        ValueRef::Integer(number) => Cell::Integer(number),
        ValueRef::Real(number) => Cell::Float(number),
        ValueRef::Text(bytes) => String::from_utf8(bytes.to_vec())
            .map_or_else(|error| Cell::Bytes(error.into_bytes()), Cell::Text),
        ValueRef::Blob(bytes) => Cell::Bytes(bytes.to_vec()),
    }
}

fn value(cell: Cell) -> Value {
    match cell {
        Cell::Null => Value::Null,
        Cell::Integer(number) => Value::Integer(number),
        Cell::Unsigned(number) => Value::Text(number.to_string()),
        Cell::Float(number) => Value::Real(number),
        Cell::Text(text) => Value::Text(text),
        Cell::Bytes(bytes) => Value::Blob(bytes),
    }
}

fn to_connect_error(error: rusqlite::Error) -> ConnectError {
    // The full error text includes the SQL, which may be a query that must stay masked.
    if let rusqlite::Error::SqlInputError { msg, .. } = error {
        return ConnectError::failed(msg);
    }
    match error.sqlite_error_code() {
        Some(ErrorCode::ConstraintViolation | ErrorCode::TypeMismatch | ErrorCode::TooBig) => {
            ConnectError::data(error)
        }
        Some(ErrorCode::DatabaseBusy | ErrorCode::DatabaseLocked | ErrorCode::DiskFull) => {
            ConnectError::retriable(error)
        }
        _ => ConnectError::failed(error),
    }
}
