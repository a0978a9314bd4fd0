//! The config keys shared by the JDBC sink and source, and a connection with timeouts.

use std::future::Future;
use std::pin::Pin;
use std::time::Duration;

use jiff::tz::TimeZone;
use ottla_connect_api::ConfigType::{Boolean, Int, Long, Password, String as Text};
use ottla_connect_api::{
    Config, ConfigDef, ConfigKey, ConfigProblem, ConnectError, Context, ErrorKind, Properties,
    Result,
};
use ottla_connector_datum::time;

use crate::dialect::{Dialect, TableId};
use crate::driver::{
    Cell, Column, ConnectOptions, Driver, Row, Session, Statement, Table, TableEntry, TableKind,
};
use crate::url::Url;

pub(crate) type Drivers = &'static [&'static dyn Driver];

/// The maximum length of a server's error message, which may quote a value of any size.
const MAX_ERROR_CHARS: usize = 600;

pub(crate) const CONNECTION_KEYS: &[ConfigKey] = &[
    ConfigKey::new(
        "connection.url",
        Text,
        "The database, such as jdbc:postgresql://localhost:5432/shop or jdbc:sqlite:shop.db.",
    )
    .required(),
    ConfigKey::new("connection.password", Password, "The user's password."),
    ConfigKey::new(
        "connection.attempts",
        Int,
        "How often a task tries to connect before it fails.",
    )
    .default("3")
    .at_least(1),
    ConfigKey::new(
        "connection.backoff.ms",
        Long,
        "The wait between tries to connect.",
    )
    .default("10000")
    .at_least(0),
];

const CONFLUENT_KEYS: &[ConfigKey] = &[
    ConfigKey::new("connection.user", Text, "The user."),
    ConfigKey::new(
        "db.timezone",
        Text,
        "The time zone of timestamp columns that have none.",
    )
    .default("UTC")
    .check(|name| time::parse_zone(name).map(drop)),
    ConfigKey::new(
        "dialect.name",
        Text,
        "The kind of SQL. The URL already decides it.",
    )
    .default("")
    .one_of(&[
        "",
        Dialect::Postgres.java_name(),
        Dialect::Mysql.java_name(),
        Dialect::Sqlite.java_name(),
    ]),
    ConfigKey::new(
        "quote.sql.identifiers",
        Text,
        "With never, PostgreSQL gets the sink's names in lower case, as if they had no quotes.",
    )
    .default("always")
    .one_of(&["always", "never"]),
    ConfigKey::new(
        "sql.quote.identifiers",
        Boolean,
        "False is the same as quote.sql.identifiers=never.",
    )
    .default("true"),
];

/// Returns `keys` plus Confluent's shared keys. Other `connection.*` keys are URL parameters.
pub(crate) fn config_def(keys: &[ConfigKey]) -> ConfigDef {
    ConfigDef::new(CONNECTION_KEYS)
        .with_keys(CONFLUENT_KEYS)
        .with_keys(keys)
        .with_prefix("connection.")
}

pub(crate) fn config_error(problem: ConfigProblem) -> ConnectError {
    ConnectError::config(format!("{}: {}", problem.key, problem.message))
}

pub(crate) fn table_kinds(config: &Config) -> Result<Vec<TableKind>, ConfigProblem> {
    let kind = |word: &String| {
        TableKind::ALL
            .into_iter()
            .find(|kind| kind.name().eq_ignore_ascii_case(&word.replace('_', " ")))
            .ok_or_else(|| {
                ConfigProblem::new(
                    "table.types",
                    format!(
                        "{word} is not one of {}",
                        TableKind::ALL.map(TableKind::name).join(", ")
                    ),
                )
            })
    };
    config.list("table.types").iter().map(kind).collect()
}

/// Converts a `Data` error to `Failed`, for errors not caused by a single record.
pub(crate) fn to_fatal_error(error: ConnectError) -> ConnectError {
    if error.kind() == ErrorKind::Data {
        ConnectError::failed(error)
    } else {
        error
    }
}

pub(crate) struct Database {
    driver: &'static dyn Driver,
    login: ConnectOptions,
    attempts: usize,
    backoff: Duration,
    pub(crate) zone: TimeZone,
}

impl Database {
    /// Parses the connection settings of Confluent's connectors.
    pub(crate) fn new(
        drivers: Drivers,
        config: &Config,
        creates: bool,
    ) -> Result<Database, ConfigProblem> {
        let database = Database::with_parameters(
            drivers,
            config,
            creates,
            "db.timezone",
            config.with_prefix("connection."),
        )?;
        let needed = database.dialect().java_name();
        if config
            .optional("dialect.name")
            .is_some_and(|name| name != needed)
        {
            return Err(ConfigProblem::new(
                "dialect.name",
                format!("the URL needs {needed}"),
            ));
        }
        Ok(database)
    }

    /// `parameters` override the URL's parameters.
    pub(crate) fn with_parameters(
        drivers: Drivers,
        config: &Config,
        creates: bool,
        zone_key: &str,
        parameters: Properties,
    ) -> Result<Database, ConfigProblem> {
        let problem = |message| ConfigProblem::new("connection.url", message);
        let mut url = Url::parse(config.string("connection.url")).map_err(problem)?;
        let dialect = url.dialect;
        let Some(driver) = drivers.iter().find(|driver| driver.dialect() == dialect) else {
            return Err(problem(format!(
                "this build of ottla lacks the driver; build it with --features {}",
                dialect.feature()
            )));
        };

        for (name, value) in parameters {
            if !["url", "attempts", "backoff.ms"].contains(&name.as_str()) && !value.is_empty() {
                url.parameters.set(&name, value.trim().to_owned());
            }
        }

        // `socketTimeout` is in seconds for PostgreSQL, and otherwise in milliseconds.
        let unit = Duration::from_millis(if dialect == Dialect::Postgres {
            1000
        } else {
            1
        });
        let url_timeout = url
            .parameters
            .limit("socketTimeout", unit)
            .map_err(problem)?
            .filter(|_| !config.is_set("query.timeout.ms"));
        let login = ConnectOptions {
            url,
            limit: url_timeout.unwrap_or(config.millis("query.timeout.ms")),
            creates,
        };
        driver.check(&login).map_err(problem)?;

        Ok(Database {
            driver: *driver,
            login,
            attempts: config.count("connection.attempts"),
            backoff: config.millis("connection.backoff.ms"),
            zone: time::parse_zone(config.string(zone_key))
                .map_err(|message| ConfigProblem::new(zone_key, message))?,
        })
    }

    pub(crate) fn dialect(&self) -> Dialect {
        self.login.url.dialect
    }

    pub(crate) async fn connect_once(&self) -> Result<Connection> {
        let limit = self.login.limit;
        Ok(Connection {
            session: run_with_timeout(limit, self.driver.connect(&self.login))
                .await
                .map_err(to_fatal_error)?,
            limit,
        })
    }

    /// Retries up to `connection.attempts` times, so the returned error is fatal.
    pub(crate) async fn connect(&self, context: &Context) -> Result<Connection> {
        let mut attempt = 1;
        loop {
            match self.connect_once().await {
                Err(error) if error.kind() == ErrorKind::Retriable && attempt < self.attempts => {
                    context.warn(&format!("{error} (attempt {attempt} of {})", self.attempts));
                }
                Err(error) if error.kind() == ErrorKind::Retriable => {
                    return Err(ConnectError::failed(error));
                }
                result => return result,
            }
            attempt += 1;
            tokio::time::sleep(self.backoff).await;
        }
    }
}

/// A database connection. It must be dropped after a retriable error, as its state is unknown.
pub(crate) struct Connection {
    session: Box<dyn Session>,
    limit: Duration,
}

impl Connection {
    /// Takes an idle connection, and closes it if its database has been replaced.
    pub(crate) async fn reuse(idle: &mut Option<Connection>) -> Option<Connection> {
        let mut connection = idle.take()?;
        let is_replaced =
            tokio::time::timeout(connection.limit, connection.session.is_replaced()).await;
        matches!(is_replaced, Ok(false)).then_some(connection)
    }

    pub(crate) async fn command(&mut self, sql: &str) -> Result<()> {
        run_with_timeout(self.limit, self.session.command(sql)).await
    }

    pub(crate) async fn execute(&mut self, statements: Vec<Statement>) -> Result<Vec<u64>> {
        run_with_timeout(self.limit, self.session.execute(statements)).await
    }

    pub(crate) async fn query(&mut self, sql: &str) -> Result<Vec<Column>> {
        run_with_timeout(self.limit, self.session.query(sql)).await
    }

    pub(crate) async fn next_row(&mut self) -> Result<Option<Row>> {
        run_with_timeout(self.limit, self.session.next_row()).await
    }

    /// Returns one column of a catalog query. Values other than strings are empty.
    pub(crate) async fn texts(&mut self, sql: &str, column: usize) -> Result<Vec<String>> {
        self.query(sql).await.map_err(to_fatal_error)?;
        let mut texts = Vec::new();
        while let Some(row) = self.next_row().await.map_err(to_fatal_error)? {
            texts.push(
                row.get(column)
                    .and_then(Cell::as_text)
                    .unwrap_or_default()
                    .to_owned(),
            );
        }
        Ok(texts)
    }

    pub(crate) async fn set_isolation(&mut self, level: &str) -> Result<()> {
        run_with_timeout(self.limit, self.session.set_isolation(level)).await
    }

    pub(crate) async fn tables(&mut self) -> Result<Vec<TableEntry>> {
        run_with_timeout(self.limit, self.session.tables())
            .await
            .map_err(to_fatal_error)
    }

    pub(crate) async fn describe(&mut self, id: &TableId) -> Result<Option<Table>> {
        run_with_timeout(self.limit, self.session.describe(id))
            .await
            .map_err(to_fatal_error)
    }
}

async fn run_with_timeout<T>(
    limit: Duration,
    call: Pin<Box<dyn Future<Output = Result<T>> + Send + '_>>,
) -> Result<T> {
    match tokio::time::timeout(limit, call).await {
        Ok(result) => result.map_err(truncate_error),
        Err(_) => Err(ConnectError::retriable(format!(
            "the database did not answer within {} ms; if it is only slow, raise query.timeout.ms",
            limit.as_millis()
        ))),
    }
}

fn truncate_error(error: ConnectError) -> ConnectError {
    let message = error.to_string();
    match message.char_indices().nth(MAX_ERROR_CHARS) {
        Some((end, _)) if error.kind() == ErrorKind::Data => {
            ConnectError::data(format!("{}...", &message[..end]))
        }
        _ => error,
    }
}
