//! The `--remote` and `--remote-config` flags, for reading a tiered storage bucket directly.

use std::collections::BTreeMap;

use clap::{Arg, ValueHint};
use ottla_cli::args::{Options, file, value};
use ottla_cli::connect;
use ottla_cli::exit::{Failure, Usage};
use ottla_cli::session::Session;
use ottla_log::metadata::config::variables;
use ottla_tiered_storage::{RemoteError, RemoteStorage};
use ottla_wire::common::config_providers;

/// Defines `--remote` and `--remote-config`. `help` is the help text for `--remote`.
pub fn args(help: &'static str) -> [Arg; 2] {
    [
        value("remote", "URL", help).value_hint(ValueHint::DirPath),
        file(
            "remote-config",
            "With --remote: broker properties file with the bucket's credentials and encryption \
             keys (rsm.config.*)",
        ),
    ]
}

pub struct RemoteOptions {
    url: String,
    properties: BTreeMap<String, String>,
}

impl RemoteOptions {
    pub fn read(session: &mut Session, options: &Options) -> anyhow::Result<Option<RemoteOptions>> {
        options.require_used_with("remote-config", &["remote"])?;
        let Some(url) = options.value("remote")? else {
            return Ok(None);
        };
        RemoteOptions::from_url(session, Some(url), options.value("remote-config")?).map(Some)
    }

    /// Builds the options for a bucket URL. `config` is the path of a broker properties file,
    /// whose URL is the default, and has the options for the same URL without any.
    pub fn from_url(
        session: &mut Session,
        url: Option<&str>,
        config: Option<&str>,
    ) -> anyhow::Result<RemoteOptions> {
        let mut properties = match config {
            Some(path) => connect::properties_file(session, path)?,
            None => BTreeMap::new(),
        };
        // The broker's other settings may refer to secrets that this machine does not have.
        retain_store_settings(&mut properties);
        config_providers::resolve(&mut properties)?;
        properties.retain(|name, _| !name.starts_with("config.providers"));

        let configured = properties.get("rsm.config.storage.url");
        let url = choose_url(url, configured.map(|url| url.trim())).ok_or_else(|| {
            Usage::new("--from is missing, and no properties file has rsm.config.storage.url")
        })?;
        Ok(RemoteOptions {
            url: url.to_owned(),
            properties,
        })
    }

    pub fn url(&self) -> &str {
        &self.url
    }

    pub async fn open(&self, session: &mut Session) -> anyhow::Result<RemoteStorage> {
        let opening = RemoteStorage::discover(&self.url, &self.properties);
        let storage = session
            .with_notice(
                "Opening the bucket",
                "still waiting for the bucket",
                opening,
            )
            .await
            .map_err(to_user_error)?;
        if !session.quiet() {
            storage
                .warnings()
                .iter()
                .for_each(|warning| session.warn(warning));
        }
        Ok(storage)
    }
}

fn choose_url<'a>(given: Option<&'a str>, configured: Option<&'a str>) -> Option<&'a str> {
    let place = |url: &'a str| url.trim_end_matches('/');
    let configured_place = configured.and_then(|url| url.split('?').next());

    if given.is_none() || given.map(place) == configured_place.map(place) {
        configured
    } else {
        given
    }
}

/// Keeps only remote storage and config provider settings. If no key has the remote storage prefix,
/// unprefixed keys are accepted instead.
fn retain_store_settings(properties: &mut BTreeMap<String, String>) {
    const PREFIX_PROPERTY: &str = "remote.log.storage.manager.impl.prefix";
    const GROUPS: [&str; 10] = [
        "chunk.",
        "compression.",
        "custom.",
        "delete.",
        "encryption.",
        "fetch.",
        "key.",
        "segment.",
        "storage.",
        "upload.",
    ];

    let prefix = properties
        .get(PREFIX_PROPERTY)
        .map_or("rsm.config.", |prefix| prefix.trim())
        .to_owned();
    let has_prefix = properties.keys().any(|name| name.starts_with(&prefix));
    properties.retain(|name, _| match has_prefix {
        _ if name.starts_with("config.providers") => true,
        true => name.starts_with(&prefix) || name == PREFIX_PROPERTY,
        false => GROUPS.iter().any(|group| name.starts_with(group)) && !variables::is_known(name),
    });
}

/// Adds a suggested fix to a remote storage error.
pub fn to_user_error(error: RemoteError) -> anyhow::Error {
    let failure = Failure::new(error.to_string());
    match error {
        RemoteError::Key(_) => failure
            .advise("pass these settings with --remote-config FILE")
            .into(),
        RemoteError::Damaged { .. } | RemoteError::Missing { .. } => failure
            .advise("'ottla check --remote' lists all damage")
            .into(),
        _ => failure.into(),
    }
}

/// Returns the error for a bucket without segments.
pub fn no_segments_error(storage: &RemoteStorage, of_what: &str) -> anyhow::Error {
    let advice = "only closed segments of tiered topics are uploaded, and the URL must end with \
                  the brokers' prefix";
    Failure::new(format!("{storage} has no segment{of_what}"))
        .advise(advice)
        .into()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn retained(text: &str) -> String {
        let pairs = text.split(' ').map(|pair| pair.split_once('=').unwrap());
        let mut properties = pairs
            .map(|(name, value)| (name.to_owned(), value.to_owned()))
            .collect();
        retain_store_settings(&mut properties);
        Vec::from_iter(properties.into_keys()).join(" ")
    }

    #[test]
    fn the_files_url_is_the_default_and_completes_the_same_url() {
        let file = Some("s3://b/p?endpoint=http://store");
        for given in [None, Some("s3://b/p"), Some("s3://b/p/")] {
            assert_eq!(choose_url(given, file), file, "{given:?}");
        }
        for given in [Some("s3://b/copy"), Some("s3://b/p?region=r")] {
            assert_eq!(choose_url(given, file), given);
            assert_eq!(choose_url(given, None), given);
        }
        assert_eq!(choose_url(None, None), None);
    }

    #[test]
    fn broker_properties_are_not_passed_to_the_store() {
        assert_eq!(
            retained(
                "node.id=1 log.retention.hours=-1 remote.backup.interval.ms=1 compression.type=lz4"
            ),
            ""
        );
        assert_eq!(
            retained("node.id=1 key.prefix=a config.providers=env"),
            "config.providers key.prefix"
        );
        assert_eq!(
            retained("node.id=1 plugin.secret=a rsm.config.key.prefix=a"),
            "rsm.config.key.prefix"
        );
        let prefix = "remote.log.storage.manager.impl.prefix";
        assert_eq!(
            retained(&format!("{prefix}=my. my.key.prefix=a plugin.secret=a")),
            format!("my.key.prefix {prefix}")
        );
    }
}
