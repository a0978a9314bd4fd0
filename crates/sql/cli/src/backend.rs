//! Selects the backend that runs statements: a SQL server, or direct reads from topics.

use ottla_cli::session::Session;
use ottla_sql::Properties;
use ottla_sql_language::{Grammar, SqlError, SqlResult, split};
use ottla_sql_topics::{
    AnyType, Route, ServerCatalog, as_ksql_filter, ensure_semicolon, is_ad_hoc, is_standard,
    normalize_for_direct, parse_standard, sources_in,
};

use crate::diagnostic;
use crate::direct::{DirectBackend, DirectSettings};
use crate::remote::{RemoteBackend, ServerAccess};
use crate::screen::{Format, Screen};
use crate::script::begins_with;

const DIRECT_HINT: &str =
    "Without a server, a query on topics may use all of standard SQL: ottla sql -b HOST:PORT";

pub(crate) enum Backend {
    Remote(RemoteBackend),
    Direct(Box<DirectBackend>),
}

/// Where the user wants statements to run.
pub(crate) enum BackendChoice {
    /// On the server at this URL.
    Server(String),
    /// On the server at this URL if it runs, and otherwise on the topics.
    ServerIfRunning(String),
    Direct,
}

impl Backend {
    /// With `may_bypass`, a statement may read the topics although an unnamed server runs.
    pub(crate) async fn open(
        session: &mut Session,
        choice: &BackendChoice,
        access: &ServerAccess<'_>,
        direct: &DirectSettings,
        may_bypass: bool,
    ) -> anyhow::Result<Backend> {
        match choice {
            BackendChoice::Server(url) => {
                return Ok(Backend::Remote(RemoteBackend::new(session, access, url)?));
            }
            BackendChoice::ServerIfRunning(url) => {
                let mut server = RemoteBackend::new(session, access, url)?;
                if server.is_reachable().await {
                    server.bypass = may_bypass.then(|| Box::new(direct.clone()));
                    return Ok(Backend::Remote(server));
                }
            }
            BackendChoice::Direct => {}
        }

        Ok(Backend::Direct(Box::new(
            DirectBackend::connect(session, direct).await?,
        )))
    }

    /// Returns a direct backend if the statement bypasses a server that the user has not named.
    pub(crate) async fn route(
        &self,
        screen: &mut Screen<'_>,
        statement: &str,
        properties: &Properties,
    ) -> anyhow::Result<Option<Backend>> {
        let Backend::Remote(server) = self else {
            return Ok(None);
        };
        let Some(settings) = server
            .bypass
            .as_ref()
            .filter(|_| ServerCatalog::may_bypass_server(statement))
        else {
            return Ok(None);
        };

        let catalog = server.catalog().await?;
        let mut direct = DirectBackend::connect(screen.session, settings).await.ok();
        match (
            catalog
                .route(direct.as_mut().map(|direct| &mut direct.topics), statement)
                .await,
            &mut direct,
        ) {
            (Route::Server(notice), _) => {
                notice.iter().try_for_each(|notice| screen.notice(notice))?;
                return Ok(None);
            }
            // Programs expect the server's description of a query.
            (Route::DeclaredTopics, _)
                if screen.format != Format::Table
                    && begins_with(statement, &["EXPLAIN"])
                    && as_ksql_filter(statement).is_some() =>
            {
                screen.notice(
                    "the server explains this query, which runs here in standard SQL; --output \
                     table shows that plan",
                )?;
                return Ok(None);
            }
            (Route::DeclaredTopics, Some(direct)) => {
                catalog
                    .pull_tables(&mut direct.topics, statement, |query| {
                        server.pull(query, properties)
                    })
                    .await
                    .iter()
                    .try_for_each(|warning| screen.warn(warning))?;
                direct.has_server_sources = true;
                direct.starts_at_end =
                    !is_ad_hoc(statement) && !server.reads_from_earliest(properties).await;
            }
            _ if sources_in(statement).is_none_or(|names| names.is_empty()) => {}
            _ => screen.notice(
                "the server has no such stream or table, so the answer is from the topic",
            )?,
        }

        Ok(direct.map(|direct| Backend::Direct(Box::new(direct))))
    }

    pub(crate) fn text_to_check(&self, statement: &str) -> String {
        if self.is_undecided() && sources_in(statement).is_some() {
            normalize_for_direct(statement)
        } else {
            self.text_to_send(statement)
        }
    }

    pub(crate) fn check_syntax(&self, statement: &str) -> SqlResult<()> {
        if is_standard(statement) && (self.is_undecided() || matches!(self, Backend::Direct(_))) {
            return parse_standard(statement, &AnyType).map(drop);
        }
        split(statement)
            .iter()
            .try_for_each(|piece| piece.check_syntax(Grammar::Server))
            .map_err(|error| with_direct_hint(error, statement))
    }

    /// Returns whether the choice between server and direct mode is made per query.
    pub(crate) fn is_undecided(&self) -> bool {
        matches!(self, Backend::Remote(server) if server.bypass.is_some())
    }

    pub(crate) fn text_to_send(&self, statement: &str) -> String {
        if let Backend::Direct(_) = self {
            normalize_for_direct(statement)
        } else {
            ensure_semicolon(statement)
        }
    }

    pub(crate) async fn describe(&self) -> anyhow::Result<String> {
        match self {
            Backend::Remote(server) => server.describe().await,
            Backend::Direct(direct) => Ok(direct.describe()),
        }
    }

    pub(crate) async fn check_property(&self, name: &str, value: &str) -> anyhow::Result<()> {
        match self {
            Backend::Remote(server) => server.check_property(name).await,
            Backend::Direct(_) => Ok(DirectBackend::check_property(name, value)?),
        }
    }

    /// Lists the queryable sources. Columns are loaded at least for sources named in `typed`.
    pub(crate) async fn sources(&self, typed: &str) -> anyhow::Result<Vec<(String, Vec<String>)>> {
        match self {
            Backend::Remote(server) => server.sources().await,
            Backend::Direct(direct) => direct.sources(typed).await,
        }
    }

    /// Runs a statement. Returns false if unreadable records were skipped.
    pub(crate) async fn execute(
        &mut self,
        screen: &mut Screen<'_>,
        statement: &str,
        properties: &Properties,
    ) -> anyhow::Result<bool> {
        match self {
            Backend::Remote(server) => match server
                .execute(screen, statement, properties)
                .await
                .map_err(anyhow::Error::downcast)
            {
                Ok(()) => Ok(true),
                // The inner result is that of the downcast: `Ok` is a `SqlError`.
                Err(Ok(refusal)) => Err(with_direct_hint(refusal, statement).into()),
                Err(Err(failure)) => Err(failure),
            },
            Backend::Direct(direct) => direct.execute(screen, statement, properties).await,
        }
    }
}

/// Suggests a direct query: a server knows only declared sources and ksqlDB's dialect.
fn with_direct_hint(mut error: SqlError, statement: &str) -> SqlError {
    let first_line = error.message.lines().next().unwrap_or_default();
    let is_dialect_error = [
        "Syntax Error",
        "Pull queries don't support",
        "Can't find any functions",
    ]
    .iter()
    .any(|words| first_line.contains(words));
    if first_line
        .split_once(' ')
        .is_some_and(|(_, rest)| rest == "does not exist.")
    {
        let advice = "does not exist. Declare it with CREATE STREAM, or query the topic without \
                      the server: ottla sql -b HOST:PORT";
        error.message = error.message.replacen("does not exist.", advice, 1);
    } else if is_dialect_error
        && is_standard(statement)
        && parse_standard(statement, &AnyType).is_ok()
    {
        diagnostic::add_line(&mut error, DIRECT_HINT);
    }
    error
}
