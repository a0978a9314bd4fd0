//! Where statements go: to a server, or straight to the topics.

use ottla_cli::args::Options;
use ottla_cli::exit::Usage;
use ottla_cli::session::Session;
use ottla_sql::Properties;
use ottla_sql_language::SqlError;
use ottla_sql_server::DEFAULT_PORT;

use crate::direct::Direct;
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
            let server = Remote::new(session, options, url.as_deref().unwrap_or(&format!("localhost:{DEFAULT_PORT}")))?;
            if url.is_some() || wants_server || server.is_there().await {
                return Ok(Backend::Remote(server));
            }
        }
        Ok(Backend::Direct(Box::new(Direct::connect(session, options).await?)))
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

/// A server knows only what was declared, and it gets the questions about topics while it runs on
/// this machine.
fn with_way_to_topics(mut error: anyhow::Error) -> anyhow::Error {
    let is_unknown_source =
        |message: &str| message.lines().next().is_some_and(|line| line.split_once(' ').is_some_and(|(_, rest)| rest == "does not exist."));
    if let Some(refusal) = error.downcast_mut::<SqlError>().filter(|refusal| is_unknown_source(&refusal.message)) {
        let advice = "does not exist. Declare it with CREATE STREAM, or query the topic without the server: ottla sql -b HOST:PORT";
        refusal.message = refusal.message.replacen("does not exist.", advice, 1);
    }
    error
}
