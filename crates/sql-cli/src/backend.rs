//! Where statements go: to a server, or straight to the topics.

use ottla_cli::args::Options;
use ottla_cli::exit::Usage;
use ottla_cli::session::Session;
use ottla_sql::Properties;
use ottla_sql_language::ast::Statement;
use ottla_sql_language::lexer::tokens;
use ottla_sql_language::{Name, NoTypes, SqlError, parse_statement};
use ottla_sql_server::DEFAULT_PORT;

use crate::direct::{Direct, with_quoted_topics};
use crate::options::{DIRECT_FLAGS, REMOTE_FLAGS};
use crate::remote::Remote;
use crate::screen::Screen;

pub(crate) enum Backend {
    Remote(Remote),
    Direct(Box<Direct>),
}

impl Backend {
    /// The command line goes before the environment, and that before what runs on this machine.
    /// `names_brokers` says whether a flag, a variable or a profile names a cluster.
    pub(crate) async fn choose(
        session: &mut Session,
        options: &Options,
        url: Option<&str>,
        names_brokers: bool,
    ) -> anyhow::Result<Backend> {
        let [remote, direct] = [REMOTE_FLAGS, DIRECT_FLAGS].map(|flags| flags.iter().find(|flag| options.has(flag)));
        let wants_server = url.is_some() || remote.is_some();
        if let Some(flag) = direct.filter(|_| wants_server) {
            return Err(Usage(format!("--{flag} is for queries without a server; a server has its own brokers and registry")).into());
        }
        let url = url.or(session.variable("KSQL_URL").filter(|url| !url.is_empty())).map(str::to_owned);
        if direct.is_none() && (url.is_some() || wants_server || !names_brokers) {
            let mut server = Remote::new(session, options, url.as_deref().unwrap_or(&format!("localhost:{DEFAULT_PORT}")))?;
            let is_named = url.is_some() || wants_server;
            if is_named || server.is_there().await {
                server.found_with = (!is_named && !options.has("as-ksql")).then(|| Box::new(options.clone()));
                return Ok(Backend::Remote(server));
            }
        }
        Ok(Backend::Direct(Box::new(Direct::connect(session, options).await?)))
    }

    /// Returns the topics, if the user has named no server and asks only about topics that the one
    /// on this machine does not know. So starting a server breaks no question that worked before.
    ///
    /// A name that the server knows always means its stream or table, and in any doubt the server answers.
    pub(crate) async fn topics_for(&self, session: &mut Session, statement: &str) -> Option<Backend> {
        let Backend::Remote(server) = self else { return None };
        let (options, names) = (server.found_with.as_ref()?, asked_about(statement)?);
        let known = server.sources().await.ok()?;
        if names.iter().any(|name| known.iter().any(|(known, _)| known.eq_ignore_ascii_case(name))) {
            return None;
        }
        let direct = Direct::connect(session, options).await.ok()?;
        direct.has_topics(&server.cluster_id().await.ok()?, &names).await.ok()?.then(|| Backend::Direct(Box::new(direct)))
    }

    /// Returns a statement in the form whose syntax can be checked before it is known who will answer.
    pub(crate) fn as_checked(&self, statement: &str) -> String {
        match self {
            Backend::Remote(server) if server.found_with.is_some() && asked_about(statement).is_some() => for_topics(statement),
            _ => self.as_sent(statement),
        }
    }

    pub(crate) fn as_sent(&self, statement: &str) -> String {
        if let Backend::Direct(_) = self { for_topics(statement) } else { terminated(statement) }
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
            Backend::Direct(_) => Ok(Direct::check_property(name, value)?),
        }
    }

    /// Returns what a query can read, with the columns of at least those that `typed` names.
    pub(crate) async fn sources(&self, typed: &str) -> anyhow::Result<Vec<(String, Vec<String>)>> {
        match self {
            Backend::Remote(server) => server.sources().await,
            Backend::Direct(direct) => direct.sources(typed).await,
        }
    }

    /// Returns false if the result lacks records that could not be read.
    pub(crate) async fn execute(&mut self, screen: &mut Screen<'_>, statement: &str, properties: &Properties) -> anyhow::Result<bool> {
        match self {
            Backend::Remote(server) => server.execute(screen, statement, properties).await.map(|()| true).map_err(with_way_to_topics),
            Backend::Direct(direct) => direct.execute(screen, statement, properties).await,
        }
    }
}

/// Adds the semicolon that the last statement may lack.
fn terminated(statement: &str) -> String {
    let end = tokens(statement).filter(|token| !token.is_trivia() && !token.is(";")).last();
    format!("{};", &statement[..end.map_or(0, |token| token.place.end as usize)])
}

fn for_topics(statement: &str) -> String {
    with_quoted_topics(&terminated(statement))
}

/// Returns the sources of a `SELECT` or `DESCRIBE`.
fn asked_about(statement: &str) -> Option<Vec<Name>> {
    match parse_statement(&for_topics(statement), &NoTypes).ok()? {
        Statement::Query(query) => {
            let relations = std::iter::once(&query.from).chain(query.joins.iter().map(|join| &join.relation));
            Some(relations.map(|relation| relation.source.name.clone()).collect())
        }
        Statement::Describe { name, .. } => Some(vec![name.name]),
        _ => None,
    }
}

/// A server knows only what was declared.
fn with_way_to_topics(mut error: anyhow::Error) -> anyhow::Error {
    let is_unknown_source =
        |message: &str| message.lines().next().is_some_and(|line| line.split_once(' ').is_some_and(|(_, rest)| rest == "does not exist."));
    if let Some(refusal) = error.downcast_mut::<SqlError>().filter(|refusal| is_unknown_source(&refusal.message)) {
        let advice = "does not exist. Declare it with CREATE STREAM, or query the topic without the server: ottla sql -b HOST:PORT";
        refusal.message = refusal.message.replacen("does not exist.", advice, 1);
    }
    error
}
