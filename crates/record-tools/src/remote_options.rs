//! `--remote` and `--remote-config`, with which a tool reads the bucket of tiered storage itself.

use std::collections::BTreeMap;

use clap::{Arg, ValueHint};
use ottla_remote::{RemoteError, RemoteStorage};

use crate::args::{Options, file, value};
use crate::common::config_providers;
use crate::connect;
use crate::exit::Failure;
use crate::session::Session;

/// Returns both flags. `help` says what the tool does with the bucket.
pub fn args(help: &'static str) -> [Arg; 2] {
    [
        value("remote", "URL", help).value_hint(ValueHint::DirPath),
        file("remote-config", "With --remote: a broker's properties, whose rsm.config.* have the bucket's login and encryption keys"),
    ]
}

pub struct Remote {
    url: String,
    properties: BTreeMap<String, String>,
}

impl Remote {
    pub fn read(session: &mut Session, options: &Options) -> anyhow::Result<Option<Remote>> {
        options.only_with("remote-config", &["remote"])?;
        let Some(url) = options.value("remote")? else { return Ok(None) };
        Remote::at(session, url, options.value("remote-config")?).map(Some)
    }

    /// `config` is the path of a broker's properties.
    pub fn at(session: &mut Session, url: &str, config: Option<&str>) -> anyhow::Result<Remote> {
        let mut properties = match config {
            Some(path) => connect::properties_file(session, path)?,
            None => BTreeMap::new(),
        };
        // The broker's other settings may refer to secrets that this machine does not have.
        if properties.keys().any(|name| name.starts_with("rsm.config.")) {
            properties.retain(|name, _| ["rsm.config.", "config.providers", "remote.log."].iter().any(|start| name.starts_with(*start)));
        }
        // A restore reads the retention settings from the same file. They are not the store's.
        properties.retain(|name, _| !name.starts_with("log.") && !name.starts_with("offsets."));
        config_providers::resolve(&mut properties)?;
        properties.retain(|name, _| !name.starts_with("config.providers"));
        Ok(Remote { url: url.to_owned(), properties })
    }

    pub async fn open(&self, session: &mut Session) -> anyhow::Result<RemoteStorage> {
        let opening = RemoteStorage::discover(&self.url, &self.properties);
        let storage = session.patiently("Opening the bucket", "the bucket has not answered yet", opening).await.map_err(explained)?;
        if !session.quiet() {
            storage.warnings().iter().for_each(|warning| session.warn(warning));
        }
        Ok(storage)
    }
}

/// Adds the next step to an error.
pub fn explained(error: RemoteError) -> anyhow::Error {
    let failure = Failure::new(error.to_string());
    match error {
        RemoteError::Key(_) => failure.advise("--remote-config names the file with these settings").into(),
        RemoteError::Damaged { .. } | RemoteError::Missing { .. } => failure.advise("'ottla check --remote' lists all damage").into(),
        _ => failure.into(),
    }
}

/// Returns the error for a bucket without segments.
pub fn no_segments(storage: &RemoteStorage, of_what: &str) -> anyhow::Error {
    let advice = "only closed segments of tiered topics are uploaded, and the URL must end with the brokers' prefix";
    Failure::new(format!("{storage} has no segment{of_what}")).advise(advice).into()
}
