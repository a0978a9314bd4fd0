//! Connects to MongoDB, and gives each call a timeout.

use std::time::Duration;

use mongodb::Client;
use mongodb::bson::doc;
use mongodb::error::{Error, ErrorKind};
use mongodb::options::ClientOptions;
use ottla_connect_api::{Config, ConfigKey, ConfigProblem, ConfigType, ConnectError, Result};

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

/// Parses the connection URI in the config key `key`.
pub(crate) async fn options(config: &Config, key: &str) -> Result<ClientOptions> {
    ClientOptions::parse(config.string(key))
        .await
        .map_err(|error| match *error.kind {
            ErrorKind::DnsResolve { .. } => failure(&error, key),
            // The driver's message may quote the password.
            _ => ConnectError::config(format!(
                "{key} is not a valid URI of MongoDB; percent-encode a password's special \
                 characters"
            )),
        })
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
            let late = |_| {
                ConnectError::failed(format!(
                    "MongoDB has not answered within {} ms ({key})",
                    limit.as_millis()
                ))
            };
            return tokio::time::timeout(limit, call).await.map_err(late);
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
