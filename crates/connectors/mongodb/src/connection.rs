//! Connects to MongoDB, and gives each call a timeout.

use std::time::Duration;

use mongodb::Client;
use mongodb::bson::doc;
use mongodb::error::{Error, ErrorKind};
use mongodb::options::ClientOptions;
use ottla_connect_api::{
    Config, ConfigKey, ConfigProblem, ConfigType, ConnectError, Context, Result,
};

pub(crate) const URI: &str = "connection.uri";
const TIMEOUT: &str = "connection.timeout.ms";
/// How long a call without a timeout may take before the server is pinged.
const PING_AFTER: Duration = Duration::from_secs(20);

pub(crate) const KEYS: [ConfigKey; 2] = [
    ConfigKey::new(URI, ConfigType::Password, "The servers, the login and TLS.")
        .default("mongodb://localhost:27017"),
    ConfigKey::new(
        TIMEOUT,
        ConfigType::Long,
        "How long an answer of the server may take.",
    )
    .default("60000")
    .at_least(1000),
];

/// Defines a Java connector key for which only the default value is supported.
pub(crate) const fn default_only_key(name: &'static str, default: &'static str) -> ConfigKey {
    ConfigKey::new(name, ConfigType::String, "Only the default is supported.")
        .default(default)
        .fixed("only the default is supported")
}

pub(crate) fn simple_name(class: &str) -> &str {
    class.rsplit('.').next().unwrap_or(class)
}

/// URI options that tune Java's driver and change no record. The Rust driver rejects them.
const IGNORED_OPTIONS: &str = "compressors maxLifeTimeMS socketTimeoutMS timeoutMS \
    serverSelectionTryOnce socketCheckIntervalMS uuidRepresentation waitQueueMultiple \
    safe streamType waitQueueTimeoutMS zlibCompressionLevel";

/// Splits a URI into its start, the options for the driver, and the ignored options.
fn split_options(uri: &str) -> (&str, Vec<&str>, Vec<&str>) {
    let (start, query) = uri.split_once('?').unwrap_or((uri, ""));
    let is_used = |pair: &&str| {
        let mut ignored = IGNORED_OPTIONS.split(' ');
        !ignored.any(|name| name.eq_ignore_ascii_case(option_name(pair)))
    };
    let pairs = query.split('&').filter(|pair| !pair.is_empty());
    let (used, ignored) = pairs.partition(is_used);
    (start, used, ignored)
}

fn option_name(pair: &str) -> &str {
    pair.split('=').next().unwrap_or(pair)
}

pub(crate) fn warn_of_ignored_options(config: &Config, key: &str, context: &Context) {
    let (_, _, ignored) = split_options(config.string(key));
    let names = Vec::from_iter(ignored.into_iter().map(option_name)).join(", ");
    if !names.is_empty() {
        context.warn(&format!("these options of {key} have no effect: {names}"));
    }
}

/// Parses the connection URI in the config key `key`.
pub(crate) async fn options(config: &Config, key: &str) -> Result<ClientOptions> {
    let (start, mut pairs, _) = split_options(config.string(key));

    // The driver's message may quote the password, so drop options until the rest is valid.
    let mut rejected: Option<&str> = None;
    loop {
        let uri = format!("{start}?{}", pairs.join("&"));
        let parsed = ClientOptions::parse(uri.trim_end_matches('?')).await;
        match (parsed, rejected) {
            (Ok(options), None) => return Ok(options),
            (Ok(_), Some(pair)) => {
                return Err(ConnectError::config(format!(
                    "{key} has the option {}, which is unsupported, or invalid with this value or \
                     login; correct or remove it",
                    option_name(pair)
                )));
            }
            (Err(error), _) if matches!(*error.kind, ErrorKind::DnsResolve { .. }) => {
                return Err(failure(&error, key));
            }
            // What precedes an @ may be part of a password.
            _ if pairs.is_empty() || pairs.concat().contains('@') => {
                return Err(ConnectError::config(format!(
                    "{key} is not a valid URI of MongoDB; percent-encode a password's special \
                     characters"
                )));
            }
            _ => rejected = pairs.pop(),
        }
    }
}

/// A timeout, and the config key that sets it.
pub(crate) type NamedTimeout = (Duration, &'static str);

#[derive(Clone)]
pub(crate) struct Connection {
    pub(crate) client: Client,
    /// If `None`, a call may take as long as the server responds to pings.
    limit: Option<NamedTimeout>,
    /// The config key that holds the credentials.
    login: &'static str,
}

impl Connection {
    /// Connects and authenticates, using the config keys of MongoDB's own connector.
    pub(crate) async fn open(config: &Config) -> Result<Connection> {
        Connection::from_options(
            options(config, URI).await?,
            Some((config.millis(TIMEOUT), TIMEOUT)),
            URI,
        )
        .await
    }

    /// Connects and pings the server. `login` names the config keys to blame if authentication
    /// fails.
    pub(crate) async fn from_options(
        mut options: ClientOptions,
        limit: Option<NamedTimeout>,
        login: &'static str,
    ) -> Result<Connection> {
        options
            .server_selection_timeout
            .get_or_insert(Duration::from_secs(10));
        options
            .app_name
            .get_or_insert_with(|| "ottla connect".to_owned());

        let connection = Connection {
            client: Client::with_options(options).map_err(|error| failure(&error, login))?,
            limit,
            login,
        };

        connection
            .call(
                connection
                    .client
                    .database("admin")
                    .run_command(doc! {"ping": 1}),
            )
            .await?;

        Ok(connection)
    }

    pub(crate) async fn call<T>(
        &self,
        call: impl IntoFuture<Output = Result<T, Error>>,
    ) -> Result<T> {
        self.answer(call)
            .await?
            .map_err(|error| self.failure(&error))
    }

    /// Awaits a driver call with the timeout, and returns its raw result.
    pub(crate) async fn answer<T>(&self, call: impl IntoFuture<Output = T>) -> Result<T> {
        if let Some((limit, key)) = self.limit {
            let timed_out = |_| {
                ConnectError::failed(format!(
                    "MongoDB has not answered within {} ms ({key})",
                    limit.as_millis()
                ))
            };
            return tokio::time::timeout(limit, call).await.map_err(timed_out);
        }
        tokio::select! {
            biased;
            answer = call.into_future() => Ok(answer),
            error = self.ping_until_failure() => Err(error),
        }
    }

    async fn ping_until_failure(&self) -> ConnectError {
        loop {
            tokio::time::sleep(PING_AFTER).await;
            match tokio::time::timeout(
                PING_AFTER,
                self.client.database("admin").run_command(doc! {"ping": 1}),
            )
            .await
            {
                Ok(Ok(_)) => {}
                Ok(Err(error)) => return self.failure(&error),
                Err(_) => {
                    return ConnectError::failed(format!(
                        "MongoDB has not answered a ping within {} seconds",
                        PING_AFTER.as_secs()
                    ));
                }
            }
        }
    }

    pub(crate) fn failure(&self, error: &Error) -> ConnectError {
        failure(error, self.login)
    }
}

pub(crate) async fn validate(config: &Config) -> Vec<ConfigProblem> {
    Vec::from_iter(
        Connection::open(config)
            .await
            .err()
            .map(|error| ConfigProblem::new(URI, error.to_string())),
    )
}

/// Converts to a fatal error, because the driver has already done all safe retries.
fn failure(error: &Error, login: &str) -> ConnectError {
    ConnectError::failed(match &*error.kind {
        ErrorKind::Authentication { message, .. } => {
            return ConnectError::failed(format!(
                "MongoDB has refused the login in {login}: {message}"
            ))
            .with_slow_restart();
        }
        ErrorKind::Command(refusal) => format!(
            "MongoDB has refused with {} ({}): {}",
            refusal.code_name, refusal.code, refusal.message
        ),
        other => format!("MongoDB communication failed: {other}"),
    })
}

#[cfg(test)]
mod tests {
    use ottla_connect_api::{ConfigDef, Properties};

    use super::*;

    async fn problem(uri: &str) -> Option<String> {
        let properties = Properties::from([(URI.to_owned(), uri.to_owned())]);
        let config = ConfigDef::new(&KEYS).parse(&properties).unwrap();
        let parsed = options(&config, URI).await;
        parsed.err().map(|error| error.to_string())
    }

    #[tokio::test]
    async fn tuning_options_are_ignored_and_others_are_named_without_the_password() {
        for name in IGNORED_OPTIONS.split(' ') {
            let uri = format!("mongodb://localhost/?{name}=1&replicaSet=rs");
            assert_eq!(problem(&uri).await, None, "{name}");
        }

        let unknown = problem("mongodb://u:secret@localhost/?w=1&colour=red&tls=true").await;
        assert!(unknown.unwrap().contains("the option colour,"));
        let unescaped = problem("mongodb://u:12?secret=1@localhost/").await.unwrap();
        assert!(unescaped.contains("percent-encode") && !unescaped.contains("secret"));
    }
}
