//! A server session that queries settings, the binlog's end position and table definitions.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use mysql_async::prelude::Queryable;
use mysql_async::{Conn, Row, Value};
use ottla_connect_api::{ConnectError, Result};
use ottla_connector_capture::TableId;

use super::config::Settings;
use super::ddl::{Sql, fold_case};
use super::gtid::GtidSet;
use super::offset::Offset;
use crate::connection::{classify, code, quote, timed_out, with_timeout};

/// The error codes for an object that was dropped or that the user may not see.
const NOT_FOUND_CODES: &[u16] = &[1044, 1049, 1142, 1143, 1146, 1932];

pub(super) struct ServerInfo {
    pub(super) is_mariadb: bool,
    /// See [`Offset::origin`].
    pub(super) origin: String,
    pub(super) has_gtids: bool,
    /// Whether `lower_case_table_names` is on.
    pub(super) folds: bool,
    /// The character set of each collation id.
    pub(super) charsets: HashMap<usize, String>,
    variables: HashMap<String, String>,
}

impl ServerInfo {
    pub(super) fn variable(&self, name: &str) -> &str {
        self.variables.get(name).map_or("", String::as_str)
    }

    /// Returns whether the server's major version is at least `major`.
    pub(super) fn is_at_least(&self, major: u32) -> bool {
        self.variable("version")
            .split('.')
            .next()
            .and_then(|number| number.parse().ok())
            >= Some(major)
    }

    pub(super) fn with_variables(&self, variables: HashMap<String, String>) -> ServerInfo {
        ServerInfo {
            variables,
            origin: self.origin.clone(),
            charsets: self.charsets.clone(),
            ..*self
        }
    }

    pub(super) fn id(&self, database: &str, table: &str) -> TableId {
        TableId::new(
            fold_case(database, self.folds),
            fold_case(table, self.folds),
        )
    }

    /// Checks that the binlog has all columns of every changed row.
    pub(super) fn check(&self, settings: &Settings) -> Result<()> {
        for (name, wanted) in [
            ("log_bin", "ON"),
            ("binlog_format", "ROW"),
            ("binlog_row_image", "FULL"),
        ] {
            let value = self.variable(name);
            if value != wanted {
                let suggested_fix = if name == "log_bin" {
                    "start it with --log-bin".to_owned()
                } else {
                    format!("set {name}={wanted} there")
                };
                return Err(ConnectError::config(format!(
                    "the server {} has {name}={value}: {suggested_fix}",
                    settings.options
                )));
            }
        }

        if self.variable("server_id") == settings.replica_id.to_string() {
            return Err(ConnectError::config(
                "database.server.id is the server's own id: choose another",
            ));
        }

        if self.is_mariadb && settings.config.boolean("include.query") {
            return Err(ConnectError::config(
                "include.query is not supported on MariaDB: remove it",
            ));
        }

        Ok(())
    }
}

pub(super) struct Server {
    /// `None` only after [`Server::into_connection`] or [`Server::close`].
    connection: Option<Conn>,
    pub(super) timeout: Duration,
}

impl Server {
    pub(super) async fn connect(settings: &Settings) -> Result<Server> {
        Ok(Server {
            connection: Some(settings.options.connect().await?),
            timeout: settings.query_timeout,
        })
    }

    pub(super) fn connection(&mut self) -> &mut Conn {
        self.connection.as_mut().expect("the session is open")
    }

    pub(super) fn into_connection(mut self) -> Conn {
        self.connection.take().expect("the session is open")
    }

    /// Disconnects cleanly, so that the server logs no aborted connection.
    pub(super) async fn close(self) {
        let _ = with_timeout(Duration::from_secs(1), self.into_connection().disconnect()).await;
    }

    /// Returns the rows as text, or `None` if the query fails with an `expected` error code.
    pub(super) async fn try_query(
        &mut self,
        sql: &str,
        expected: &[u16],
    ) -> Result<Option<Vec<Vec<String>>>> {
        let text = |value| {
            if let Value::Bytes(bytes) = value {
                String::from_utf8_lossy(&bytes).into_owned()
            } else {
                String::new()
            }
        };

        let limit = self.timeout;
        match tokio::time::timeout(limit, self.connection().query::<Row, _>(sql))
            .await
            .map_err(|_| timed_out(limit))?
        {
            Ok(rows) => Ok(Some(
                rows.into_iter()
                    .map(|row| row.unwrap().into_iter().map(text).collect())
                    .collect(),
            )),
            Err(error) if code(&error).is_some_and(|code| expected.contains(&code)) => Ok(None),
            Err(error) => Err(classify(&error).context(sql.chars().take(100).collect::<String>())),
        }
    }

    pub(super) async fn query(&mut self, sql: &str) -> Result<Vec<Vec<String>>> {
        Ok(self.try_query(sql, &[]).await?.unwrap_or_default())
    }

    /// Returns the first two columns of each row.
    pub(super) async fn pairs(&mut self, sql: &str) -> Result<Vec<(String, String)>> {
        Ok(self
            .query(sql)
            .await?
            .into_iter()
            .filter_map(pair)
            .collect())
    }

    pub(super) async fn variables(&mut self) -> Result<HashMap<String, String>> {
        let sql = "SHOW GLOBAL VARIABLES WHERE Variable_name IN ('version', 'log_bin', \
                   'binlog_format', 'binlog_row_image', 'log_slave_updates', \
                   'log_replica_updates', 'read_only', 'system_time_zone', \
                   'explicit_defaults_for_timestamp', 'default_storage_engine', \
                   'binlog_row_metadata', 'server_id', 'server_uuid', 'gtid_mode', \
                   'lower_case_table_names', 'character_set_server', 'collation_server')";
        Ok(self.pairs(sql).await?.into_iter().collect())
    }

    pub(super) async fn facts(&mut self) -> Result<Arc<ServerInfo>> {
        const UNKNOWN_COLUMN: u16 = 1054;

        let variables = self.variables().await?;
        let is_mariadb = variables
            .get("version")
            .is_some_and(|version| version.contains("MariaDB"));

        // Since MariaDB 10.10, only the first of these tables has all collations.
        let sql = "SELECT ID, CHARACTER_SET_NAME FROM information_schema.";
        let collations = match self
            .try_query(
                &format!("{sql}COLLATION_CHARACTER_SET_APPLICABILITY"),
                &[UNKNOWN_COLUMN],
            )
            .await?
        {
            Some(rows) => rows,
            None => self.query(&format!("{sql}COLLATIONS")).await?,
        };

        Ok(Arc::new(ServerInfo {
            is_mariadb,
            origin: variables
                .get("server_uuid")
                .or(variables.get("server_id"))
                .cloned()
                .unwrap_or_default(),
            has_gtids: is_mariadb || variables.get("gtid_mode").is_some_and(|mode| mode == "ON"),
            folds: variables
                .get("lower_case_table_names")
                .is_some_and(|value| value != "0"),
            charsets: collations
                .into_iter()
                .filter_map(pair)
                .filter_map(|(id, charset)| Some((id.parse().ok()?, charset)))
                .collect(),
            variables,
        }))
    }

    /// Returns the binlog's end position, and its included and ignored databases.
    pub(super) async fn status(&mut self, facts: &ServerInfo) -> Result<Vec<Vec<String>>> {
        let is_renamed = !facts.is_mariadb && self.connection().server_version() >= (8, 2, 0);
        self.query(if is_renamed {
            "SHOW BINARY LOG STATUS"
        } else {
            "SHOW MASTER STATUS"
        })
        .await
    }

    /// Returns the binlog's end. MySQL's GTID set may not match it under concurrent commits.
    pub(super) async fn end(&mut self, facts: &ServerInfo) -> Result<Offset> {
        let rows = self.status(facts).await?;
        let [file, pos, rest @ ..] = rows.first().map_or(&[][..], Vec::as_slice) else {
            return Err(ConnectError::config(
                "the server writes no binlog: start it with --log-bin",
            ));
        };

        let gtids = match facts.is_mariadb {
            true => self
                .query("SELECT @@global.gtid_binlog_pos")
                .await?
                .concat()
                .pop(),
            // The fifth column of the status is `Executed_Gtid_Set`.
            false => rest.get(2).filter(|_| facts.has_gtids).cloned(),
        };

        let gtids = gtids.and_then(|text| GtidSet::parse(&text));
        Ok(Offset {
            file: file.clone(),
            pos: pos.parse().unwrap_or(0),
            gtids,
            ..Offset::default()
        })
    }

    /// Returns the names and sizes of the binlog's files, from the oldest.
    pub(super) async fn files(&mut self) -> Result<Vec<(String, u64)>> {
        Ok(self
            .pairs("SHOW BINARY LOGS")
            .await?
            .into_iter()
            .map(|(name, size)| (name, size.parse().unwrap_or(0)))
            .collect())
    }

    /// Returns each database with its CREATE statement.
    pub(super) async fn databases(&mut self, facts: &ServerInfo) -> Result<Vec<(String, Sql)>> {
        let sql = "SELECT SCHEMA_NAME, CONCAT(DEFAULT_CHARACTER_SET_NAME, ' COLLATE ', \
                   DEFAULT_COLLATION_NAME) FROM information_schema.SCHEMATA";
        let statement = |(name, charset): (String, String)| {
            let name = fold_case(&name, facts.folds);
            let sql = Sql::new(
                &name,
                format!("CREATE DATABASE {} CHARSET {charset}", quote(&name)),
            );
            (name, sql)
        };
        Ok(self.pairs(sql).await?.into_iter().map(statement).collect())
    }

    /// Returns the tables that the user may see, sorted by name.
    pub(super) async fn tables(&mut self, facts: &ServerInfo) -> Result<Vec<TableId>> {
        let sql = "SELECT TABLE_SCHEMA, TABLE_NAME FROM information_schema.TABLES \
            WHERE TABLE_TYPE IN ('BASE TABLE', 'SYSTEM VERSIONED', 'SEQUENCE')";
        let mut tables: Vec<_> = self
            .pairs(sql)
            .await?
            .iter()
            .map(|(database, table)| facts.id(database, table))
            .collect();
        tables.sort();
        Ok(tables)
    }

    pub(super) async fn captured_tables(
        &mut self,
        settings: &Settings,
        facts: &ServerInfo,
    ) -> Result<Vec<TableId>> {
        let mut captured = Vec::new();
        for table in self.tables(facts).await? {
            if settings.captures(&table)? {
                captured.push(table);
            }
        }
        Ok(captured)
    }

    /// Returns a table's current CREATE statement.
    pub(super) async fn definition(&mut self, table: &TableId) -> Result<Option<Sql>> {
        let rows = self
            .try_query(
                &format!("SHOW CREATE TABLE {}", quoted(table)),
                NOT_FOUND_CODES,
            )
            .await?;
        let is_sequence = |text: &str| {
            text.rsplit_once("\n)")
                .is_some_and(|(_, options)| options.contains(" SEQUENCE=1"))
        };

        Ok(rows.into_iter().flatten().find_map(pair).map(|(_, text)| {
            let text = if is_sequence(&text) {
                format!("CREATE SEQUENCE {}", quote(&table.name))
            } else {
                text
            };
            Sql {
                is_shown: true,
                ..Sql::new(&table.namespace, text)
            }
        }))
    }
}

/// Drops the connection outside the runtime, which closes the socket. Inside a runtime the driver
/// would first drain the result, possibly a whole table, while holding the session's locks.
impl Drop for Server {
    fn drop(&mut self) {
        if let Some(connection) = self.connection.take() {
            let _ = std::thread::Builder::new().spawn(move || drop(connection));
        }
    }
}

fn pair(row: Vec<String>) -> Option<(String, String)> {
    let mut columns = row.into_iter();
    columns.next().zip(columns.next())
}

pub(super) fn quoted(table: &TableId) -> String {
    format!("{}.{}", quote(&table.namespace), quote(&table.name))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_row_image_that_leaves_out_unchanged_columns_is_refused() {
        let pairs =
            |pairs: [(&str, &str); 3]| pairs.map(|(key, value)| (key.to_owned(), value.to_owned()));
        let settings = crate::capture::config::test_settings(&[]);

        let variables = pairs([
            ("log_bin", "ON"),
            ("binlog_format", "ROW"),
            ("binlog_row_image", "FULL_NODUP"),
        ])
        .into();
        let facts = ServerInfo {
            is_mariadb: true,
            origin: String::new(),
            has_gtids: true,
            folds: false,
            charsets: HashMap::new(),
            variables,
        };
        assert!(
            facts
                .check(&settings)
                .unwrap_err()
                .to_string()
                .contains("set binlog_row_image=FULL")
        );
    }
}
