//! Decides whether a statement runs on the topics, or on a server that the user has not named.
//!
//! Invariant: the route is chosen before the statement runs, and a rejection never changes it.
//! docs/sql/ad-hoc.md states the rule.

use ottla_java::json::Json;
use ottla_sql_formats::Format;
use ottla_sql_functions::function;
use ottla_sql_language::ast::CreateSource;
use ottla_sql_language::{Name, NoTypes};

use crate::function_help::standard_function_help;
use crate::server_rows::{parse_rows, pull_query};
use crate::stand_in::{self, items, text};
use crate::statement::{called_names, parse_standard, sources_in, uses_standard_engine};
use crate::topics::Topics;

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Route {
    /// The statement names none of the server's streams and tables.
    Topics,
    /// The query reads the topics of the server's sources, with their declared columns.
    DeclaredTopics,
    /// Has a notice if the user could expect standard SQL.
    Server(Option<String>),
}

/// The cluster id, streams, tables and functions reported by a SQL server.
pub struct ServerCatalog {
    cluster_id: String,
    descriptions: Vec<Json<'static>>,
    /// The user-defined functions of a ksqlDB server.
    custom_functions: Vec<String>,
}

impl ServerCatalog {
    pub const STATEMENTS: &str = "DESCRIBE STREAMS; DESCRIBE TABLES; SHOW FUNCTIONS;";

    /// Parses the server's responses to `/info` and [`ServerCatalog::STATEMENTS`].
    pub fn new<'a>(info: impl Into<Json<'a>>, described: impl Into<Json<'a>>) -> ServerCatalog {
        let info = info.into();
        let described = described.into();
        let listed = |member: &'static str| {
            items(&described)
                .iter()
                .flat_map(move |entity| items(&entity[member]))
        };
        let functions = listed("functions").map(|listed| text(&listed["name"]).to_uppercase());
        ServerCatalog {
            cluster_id: text(&info["KsqlServerInfo"]["kafkaClusterId"]),
            descriptions: listed("sourceDescriptions")
                .cloned()
                .map(Json::into_owned)
                .collect(),
            custom_functions: functions.filter(|name| function(name).is_none()).collect(),
        }
    }

    /// Returns whether a statement needs [`ServerCatalog::route`]. All others run on the server.
    pub fn may_bypass_server(statement: &str) -> bool {
        sources_in(statement).is_some() || standard_function_help(statement).is_some()
    }

    /// Chooses the route, and declares the sources that it needs in `topics`, which is `None` if
    /// the brokers are unreachable.
    pub async fn route(&self, topics: Option<&mut Topics>, statement: &str) -> Route {
        let names = sources_in(statement).unwrap_or_default();
        let is_declared = names.iter().any(|name| self.description(name).is_some());
        let is_table = |name: &Name| {
            self.description(name)
                .is_some_and(|source| source["type"].as_str() == Some("TABLE"))
        };
        if is_declared && !uses_standard_engine(statement, is_table) {
            return Route::Server(None);
        }

        let server = |reason: &str| {
            Route::Server(Some(format!(
                "the server runs this statement in ksqlDB's dialect, because {reason}"
            )))
        };
        let Some(topics) = topics else {
            return server("its brokers cannot be reached from here");
        };

        if !topics
            .admin()
            .describe_cluster(false)
            .await
            .is_ok_and(|cluster| cluster.cluster_id.as_ref() == Some(&self.cluster_id))
        {
            return server("it uses another cluster");
        }

        if !is_declared {
            return Route::Topics;
        }

        if parse_standard(statement, &NoTypes).is_err()
            || called_names(statement)
                .iter()
                .any(|name| self.custom_functions.contains(name))
        {
            return server("it uses a custom type or function");
        }

        match stand_in::declare(topics, &names, &self.descriptions).await {
            true => Route::DeclaredTopics,
            false => server("only the server can decode its streams and tables"),
        }
    }

    /// Prepares a query on [`Route::DeclaredTopics`] by taking the rows of materialized tables from
    /// the server. `pull` returns the delimited response of `/query-stream` to a query.
    ///
    /// The topic is read if the server cannot answer. Returns warnings where that may differ.
    pub async fn pull_tables<F: Future<Output = Option<Vec<u8>>>>(
        &self,
        topics: &mut Topics,
        statement: &str,
        pull: impl Fn(String) -> F,
    ) -> Vec<String> {
        let mut warnings = Vec::new();
        for name in sources_in(statement).unwrap_or_default() {
            let (Some(table), Some(source)) = (
                self.description(&name),
                topics.engine().source(&name).cloned(),
            ) else {
                continue;
            };
            let is_source = text(&table["statement"]).starts_with("CREATE SOURCE TABLE");
            let is_derived = !is_source && !items(&table["writeQueries"]).is_empty();
            if table["type"].as_str() != Some("TABLE") || !is_source && !is_derived {
                continue;
            }

            let needs_state = is_derived && source.value_format.format == Format::Protobuf;
            if let Some(query) = pull_query(&source, statement, needs_state)
                && let Some(response) = pull(query).await
                && let Some(rows) = parse_rows(&source, &response)
            {
                topics.server_rows.insert(name, rows.into());
            } else if needs_state {
                warnings.push(format!(
                    "{name} is read from its topic, where Protobuf has 0 or '' for NULL; query it \
                     with ottla sql URL"
                ));
            } else if is_source && topics.has_deleted_records(&source.topic).await {
                warnings.push(format!(
                    "the oldest records of {} were deleted, so {name} may have more rows on the \
                     server; query it with ottla sql URL",
                    source.topic
                ));
            }
        }
        warnings
    }

    /// Returns whether the server has a source that this statement would declare in the same way.
    pub fn has_declaration(&self, create: &CreateSource) -> bool {
        self.description(&create.name.name)
            .is_some_and(|description| stand_in::is_declared_by(description, create))
    }

    fn description(&self, name: &str) -> Option<&Json<'static>> {
        self.descriptions
            .iter()
            .find(|known| text(&known["name"]).eq_ignore_ascii_case(name))
    }
}
