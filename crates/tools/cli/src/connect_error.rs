//! Client configuration and connection errors, with Kafka's messages and with advice.

use std::io;

use ottla_client_core::conn::{self, ConnectFailures, RequestError};
use ottla_client_core::consumer::ConsumerError;
use ottla_client_core::{ClientError, ConfigError};
use ottla_wire::common::properties;
use ottla_wire::protocol::api_key::ApiKey;
use ottla_wire::protocol::error_code::ErrorCode;

use crate::exit::Failure;

/// An error from building a client configuration.
#[derive(Debug, thiserror::Error)]
pub enum ConnectError {
    #[error("cannot read {path}: {source}")]
    File { path: String, source: io::Error },
    #[error("{path}: {source}")]
    Malformed {
        path: String,
        source: properties::ParsePropertiesError,
    },
    #[error(transparent)]
    Config(#[from] ConfigError),
}

impl ConnectError {
    /// Returns the text of Apache Kafka's exception, which its tools print.
    pub fn kafka_message(&self) -> String {
        match self {
            ConnectError::File { path, source } => match source.kind() {
                io::ErrorKind::NotFound => path.clone(),
                io::ErrorKind::IsADirectory => "Is a directory".to_owned(),
                io::ErrorKind::PermissionDenied => path.clone(),
                _ => source.to_string(),
            },
            ConnectError::Malformed { .. } => "Malformed \\uxxxx encoding.".to_owned(),
            ConnectError::Config(error) if error.key() == "bootstrap.servers" => {
                ADMIN_CREATION_ERROR.to_owned()
            }
            ConnectError::Config(ConfigError::Rule { key, .. }) if key == "security.protocol" => {
                ADMIN_CREATION_ERROR.to_owned()
            }
            ConnectError::Config(error) => error.to_string(),
        }
    }

    /// Returns the Java class of an I/O error.
    pub fn kafka_exception(&self) -> Option<&'static str> {
        match self {
            ConnectError::File { source, .. } => Some(match source.kind() {
                io::ErrorKind::NotFound => "java.nio.file.NoSuchFileException",
                io::ErrorKind::PermissionDenied => "java.nio.file.AccessDeniedException",
                _ => "java.io.IOException",
            }),
            _ => None,
        }
    }

    /// Returns the Java exception class for an I/O error or an invalid property.
    pub(crate) fn kafka_class(&self) -> Option<&'static str> {
        self.kafka_exception()
            .or(matches!(self, ConnectError::Config(_)).then_some(CONFIG_EXCEPTION))
    }

    /// Returns the error as a failure, with advice where there is any.
    pub fn explained(&self) -> Failure {
        let failure = Failure::new(self.to_string());
        match self {
            ConnectError::Config(ConfigError::Missing { key }) if key == "bootstrap.servers" => {
                Failure::new("no broker to connect to").advise(
                    "give --bootstrap-server, KAFKA_BOOTSTRAP_SERVERS, or bootstrap.servers in the \
                     --command-config file",
                )
            }
            ConnectError::Config(error) if error.key() == "bootstrap.servers" => failure
                .advise("expected a comma-separated list of HOST:PORT, such as localhost:9092"),
            ConnectError::Config(ConfigError::Invalid { key, value, .. })
                if properties::is_quoted(value) =>
            {
                failure.advise(format!("write {key} without the quotes"))
            }
            _ => failure,
        }
    }
}

pub(crate) const CONFIG_EXCEPTION: &str = "org.apache.kafka.common.config.ConfigException";

/// What Kafka's tools print if none of the addresses can be resolved.
pub const ADMIN_CREATION_ERROR: &str = "Failed to create new KafkaAdminClient";

/// Converts a [`ConnectError`] to the message of Kafka's exception.
pub fn to_kafka_error(error: anyhow::Error) -> anyhow::Error {
    match error.downcast_ref::<ConnectError>() {
        Some(connect) => Failure::new(connect.kafka_message())
            .with_java_exception(connect.kafka_class().map(str::to_owned))
            .into(),
        None => error,
    }
}

/// Returns whether no address resolved, in which case Kafka's tools cannot create a client.
pub fn is_unresolvable(error: &anyhow::Error) -> bool {
    match error.downcast_ref::<ClientError>() {
        Some(ClientError::Connect(failures)) => has_no_address(failures),
        _ => false,
    }
}

/// Returns advice for a client that connected to a controller instead of a broker, or vice versa.
fn wrong_listener_hint(error: &ClientError) -> Option<&'static str> {
    match error {
        ClientError::Api(error) if error.code == ErrorCode::MismatchedEndpointType => {
            Some("a broker listens there: use --bootstrap-server for it")
        }
        ClientError::Request(RequestError::UnsupportedVersion {
            api: ApiKey::Metadata,
            ..
        }) => Some("this may be a controller; use a broker's port, often 9092"),
        _ => None,
    }
}

/// Unwraps a client's error, so that [`advice`] and other functions recognize it.
pub fn unwrap_client_error(error: ConsumerError) -> anyhow::Error {
    match error {
        ConsumerError::Client(error) => error.into(),
        other => other.into(),
    }
}

/// Returns advice for a connection that failed, if there is any.
pub fn advice(error: &anyhow::Error) -> Option<&'static str> {
    if let Some(advice) = error
        .chain()
        .find_map(|cause| wrong_listener_hint(cause.downcast_ref()?))
    {
        return Some(advice);
    }

    let failures = error
        .chain()
        .find_map(|cause| match cause.downcast_ref::<ClientError>() {
            Some(ClientError::Connect(failures)) => Some(failures),
            _ => None,
        })?;

    match failures.authentication() {
        Some(conn::AuthenticationError::Login(_)) => {
            return Some("check the credentials; the broker's log has the reason");
        }
        Some(conn::AuthenticationError::Mechanism(_)) => {
            return Some("set sasl.mechanism in the --command-config file");
        }
        _ => {}
    }

    let all = |matches: fn(&conn::ConnectError) -> bool| {
        failures
            .failures
            .iter()
            .all(|failure| matches(&failure.error))
    };

    if all(|error| matches!(error, conn::ConnectError::Io(_))) {
        Some("is a broker running there?")
    } else if all(|error| matches!(error, conn::ConnectError::TimedOut(_))) {
        Some("check the address and the firewall")
    } else if all(|error| matches!(error, conn::ConnectError::Resolve(_))) {
        Some("check the host name")
    } else {
        None
    }
}

/// Returns whether DNS resolution failed for every bootstrap address.
pub(crate) fn has_no_address(failures: &ConnectFailures) -> bool {
    failures
        .failures
        .iter()
        .all(|failure| matches!(failure.error, conn::ConnectError::Resolve(_)))
}
