//! The statements that work without a server.

use std::sync::Arc;

use ottla_cli::connect::{
    Connection, admin_config, client_builder, connect_with_retry, describe_servers,
};
use ottla_cli::session::Session;
use ottla_cli::{local_registry, schema_registry};
use ottla_client_core::ClientKind;
use ottla_client_core::cluster::AutoCreate;
use ottla_record_tools::formats::{PartFormat, json_converter};
use ottla_serdes_core::Notices;
use ottla_sql::{Engine, Properties, Source, check_property, session_property};
use ottla_sql_formats::{HttpRegistry, SchemaRegistry};
use ottla_sql_language::ast::{Identifier, Listing, Query, SourceKind, Statement};
use ottla_sql_language::lexer::{is_reserved, tokens};
use ottla_sql_language::{Name, Span, SqlError, SqlResult, quoted, quoted_if_needed};
use ottla_sql_server::SUBSTITUTION_KEY;
use ottla_sql_topics::{
    FIXED_CONFIG, Request, Topics, as_ksql_filter, consumer_config, has_query, source_words,
};
use serde_json::{Value, json};

use super::listings;
use super::printer::Printer;
use crate::entities;
use crate::screen::{Format, Screen};

#[derive(Clone)]
pub(crate) struct DirectSettings {
    pub(crate) connection: Connection,
    pub(crate) max_memory_mb: u32,
    /// The formats of keys and of values.
    pub(crate) formats: [PartFormat; 2],
}

pub(crate) struct DirectBackend {
    pub(crate) topics: Topics,
    /// Whether the sources and the session's properties are a server's.
    pub(crate) has_server_sources: bool,
    pub(crate) starts_at_end: bool,
    /// The declared sources and types that no later statement has named.
    unused: Vec<Name>,
    servers: String,
    /// The warnings about records that do not fit the formats of the command line.
    format_notices: Notices,
    _notices: ottla_cli::lost_brokers::NoticeGuard,
}

impl DirectBackend {
    pub(crate) async fn connect(
        session: &mut Session,
        settings: &DirectSettings,
    ) -> anyhow::Result<DirectBackend> {
        let connection = &settings.connection;
        let config = admin_config(session, connection, None)?;
        let registry = match schema_registry::find(session, connection, &Default::default())? {
            // Auto-detect the registry even when piped: topics with schemas need it.
            None => local_registry::find(session, connection).await,
            named => named,
        };
        let format_notices = Notices::default();
        let converter = json_converter(
            &settings.formats,
            registry.is_some(),
            format_notices.clone(),
        );
        let registry = registry
            .map(|registry| Arc::new(HttpRegistry::from(registry)) as Arc<dyn SchemaRegistry>);
        let reader_config =
            consumer_config(client_builder(session, connection, ClientKind::Consumer)?)?;

        let admin: ottla_client_core::Admin = connect_with_retry(session, &config).await?;
        let consumer = connect_with_retry(session, &reader_config).await?;
        let _notices = session.report_lost_brokers(admin.cluster());
        let mut topics = Topics::new(
            admin,
            consumer,
            registry,
            (settings.max_memory_mb as usize).saturating_mul(1 << 20),
        )?;
        if let Some(converter) = converter {
            topics.convert_records(converter);
        }

        Ok(DirectBackend {
            topics,
            has_server_sources: false,
            starts_at_end: false,
            unused: Vec::new(),
            servers: describe_servers(&config),
            format_notices,
            _notices,
        })
    }

    fn engine(&self) -> &Engine {
        self.topics.engine()
    }

    /// Rejects a property that a direct query would ignore.
    pub(crate) fn check_property(name: &str, value: &str) -> SqlResult<()> {
        if name == SUBSTITUTION_KEY {
            return Ok(());
        }
        check_property(name, value)?;
        match FIXED_CONFIG.iter().find(|(fixed, only)| {
            session_property(name) == Some(*fixed) && !value.trim().eq_ignore_ascii_case(only)
        }) {
            Some((fixed, only)) => Err(SqlError::new(format!(
                "Without a server, {fixed} is always {only}. WHERE can choose the records."
            ))),
            None => Ok(()),
        }
    }

    /// Warns at the end of a session about declarations that had no effect.
    pub(crate) fn warn_of_unused_declarations(&self, session: &mut Session) {
        if !self.unused.is_empty() {
            session.warn(format_args!(
                "the declaration of {} was not stored or used: without a SQL server it lasts only \
                 for this session; give a server's URL to store it",
                self.unused.join(", ")
            ));
        }
    }

    pub(crate) fn describe(&self) -> String {
        format!(
            "Queries read the topics of {}, and change nothing. SHOW TOPICS; lists them.",
            self.servers
        )
    }

    /// Returns the declared sources and the topics, each with its columns, for completion. A
    /// topic's columns are looked up only if `typed` names it.
    pub(crate) async fn sources(&self, typed: &str) -> anyhow::Result<Vec<(String, Vec<String>)>> {
        let columns = |source: &Source| {
            source
                .schema
                .columns
                .iter()
                .map(|column| column.name.to_string())
                .collect::<Vec<_>>()
        };

        let mut sources: Vec<_> = self
            .engine()
            .sources()
            .map(|source| (quoted_if_needed(&source.name), columns(source)))
            .collect();
        let named: Vec<&str> = source_words(typed)
            .into_iter()
            .map(|range| typed[range].trim_matches(['`', '"']))
            .collect();

        for topic in self
            .topics
            .names()
            .await?
            .into_iter()
            .filter(|topic| !topic.starts_with("__"))
        {
            let mut known = Vec::new();
            if named.iter().any(|name| name.eq_ignore_ascii_case(&topic)) {
                let name = Identifier {
                    name: topic.replace('.', "_").into(),
                    place: Span::default(),
                };
                known = self
                    .topics
                    .describe(&name, "")
                    .await
                    .map(|described| columns(&described.source))
                    .unwrap_or_default();
            }

            sources.push((
                if is_reserved(&topic.to_uppercase()) {
                    quoted(&topic)
                } else {
                    topic
                },
                known,
            ));
        }

        Ok(sources)
    }

    /// Returns the query if its output ends with the status lines of a server, which scripts
    /// expect.
    pub(crate) fn server_form(&self, screen: &Screen<'_>, text: &str) -> Option<Query> {
        (self.has_server_sources && screen.format == Format::Plain)
            .then(|| as_ksql_filter(text))
            .flatten()
    }

    fn final_message(&self, query: &Query, row_count: u64) -> Option<&'static str> {
        self.engine()
            .source(&query.from.source.name)
            .filter(|source| source.kind == SourceKind::Stream)?;
        if query.limit.map(u64::from) == Some(row_count) {
            Some("Limit Reached")
        } else {
            query.is_pull().then_some("Query Completed")
        }
    }

    /// Runs a statement. Returns false if unreadable records were skipped.
    pub(crate) async fn execute(
        &mut self,
        screen: &mut Screen<'_>,
        text: &str,
        properties: &Properties,
    ) -> anyhow::Result<bool> {
        // Properties from `--config-file` have not been validated yet.
        if !self.has_server_sources {
            properties
                .iter()
                .try_for_each(|(name, value)| DirectBackend::check_property(name, value))?;
        }

        self.unused
            .retain(|name| !tokens(text).any(|token| token.unquoted().eq_ignore_ascii_case(name)));

        if has_query(text) {
            let row_limit = screen.row_limit;
            let keeps_case = screen.keeps_case;
            let starts_at_end = self.starts_at_end;
            let request = Request {
                text: text.to_owned(),
                properties: properties.clone(),
                row_limit,
                keeps_case,
                starts_at_end,
            };

            let mut printer = Printer::new(screen);
            let outcome = self.topics.answer(request, &mut printer).await;
            let row_count = printer.row_count;
            drop(printer);
            for notice in self.format_notices.take() {
                screen.warn(&notice.text)?;
            }

            let is_whole = outcome?;
            let query = self
                .server_form(screen, text)
                .filter(|_| row_limit != Some(row_count));
            if let Some(message) = query.and_then(|query| self.final_message(&query, row_count)) {
                screen.line(message)?;
            }
            return Ok(is_whole);
        }

        let statement = self.engine().parse(text)?;
        let entity = match &statement {
            Statement::CreateSource(_)
            | Statement::CreateType { .. }
            | Statement::DropType { .. }
            | Statement::DropSource {
                delete_topic: false,
                ..
            } => {
                self.topics.declare(&statement, text, properties).await?;
                match &statement {
                    Statement::CreateSource(create) => self.unused.push(create.name.name.clone()),
                    Statement::CreateType { name, .. } => self.unused.push(name.name.clone()),
                    _ => {}
                }
                return Ok(true);
            }
            Statement::List(Listing::Topics { all, .. }) => {
                let mut listed = Vec::new();
                for name in self
                    .topics
                    .names()
                    .await?
                    .iter()
                    .filter(|name| *all || !name.starts_with('_'))
                {
                    let topic = self
                        .topics
                        .admin()
                        .cluster()
                        .topic(name, AutoCreate::Never)
                        .await?;
                    listed.push(json!({
                        "name": name,
                        "replicaInfo": topic
                            .partitions
                            .iter()
                            .map(|one| one.replicas.len())
                            .collect::<Value>(),
                    }));
                }

                json!({"@type": "kafka_topics", "topics": listed})
            }
            Statement::List(Listing::Sources { kind, .. }) => {
                listings::sources(*kind, self.engine().sources().map(|source| &**source))
            }
            Statement::List(Listing::Types) => {
                let types: serde_json::Map<_, _> = self
                    .engine()
                    .types()
                    .map(|(name, sql_type)| (name.to_string(), listings::schema(sql_type)))
                    .collect();
                json!({"@type": "type_list", "types": types})
            }
            Statement::List(Listing::Functions) => listings::function_names(),
            Statement::DescribeFunction(name) => listings::function_description(name, text)?,
            Statement::Describe { name, .. } => {
                let described = self.topics.describe(name, text).await?;
                described
                    .hint
                    .iter()
                    .try_for_each(|hint| screen.notice(hint))?;
                listings::description(&described.source)
            }
            _ => {
                let message = "This statement needs a server: start one with 'ottla serve --with \
                               sql', and give its URL.\n\
                               Without one there are SELECT, SHOW TOPICS, DESCRIBE, and CREATE \
                               STREAM or TABLE with columns.";
                return Err(SqlError::new(message).into());
            }
        };
        entities::print(screen, &[entity])?;
        Ok(true)
    }
}
