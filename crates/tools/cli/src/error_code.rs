//! The stable code of an error in `--output json`: the name of Kafka's error if there is one, and
//! otherwise one of ottla's own.
//!
//! Invariant: a code follows from an error's type, or from the exception class that a [`Failure`]
//! carries. It never depends on the wording of a message.

use ottla_client_core::conn::RequestError;
use ottla_client_core::consumer::ConsumerError;
use ottla_client_core::{ClientError, ConfigError};
use ottla_serdes_core::SerdesError;
use ottla_wire::protocol::error_code::ErrorCode;

use crate::connect_error::{CONFIG_EXCEPTION, ConnectError};
use crate::exit::{Failure, Usage};
use crate::java_exception::{self, CAUSED_BY};

/// The code of an error that has no other.
pub(crate) const FAILED: &str = "FAILED";
pub(crate) const CONFIRMATION_REQUIRED: &str = "CONFIRMATION_REQUIRED";
pub(crate) const REFUSED_BY_PROFILE: &str = "REFUSED_BY_PROFILE";
const INVALID_ARGUMENTS: &str = "INVALID_ARGUMENTS";
pub const INVALID_STATEMENT: &str = "INVALID_STATEMENT";

/// The error code of a Schema Registry for an unknown subject.
const REGISTRY_SUBJECT_NOT_FOUND: i32 = 40401;

/// A code for a Java exception that has no error in Kafka's protocol.
#[derive(Clone, Copy)]
pub struct OwnCode {
    name: &'static str,
    class: &'static str,
}

pub const CONNECTION_FAILED: OwnCode = OwnCode {
    name: "CONNECTION_FAILED",
    class: "java.net.ConnectException",
};
pub const TLS_HANDSHAKE_FAILED: OwnCode = OwnCode {
    name: "TLS_HANDSHAKE_FAILED",
    class: "javax.net.ssl.SSLHandshakeException",
};
pub const AUTHENTICATION_FAILED: OwnCode = OwnCode {
    name: "AUTHENTICATION_FAILED",
    class: "org.apache.kafka.common.errors.AuthenticationException",
};
pub const AUTHORIZATION_FAILED: OwnCode = OwnCode {
    name: "AUTHORIZATION_FAILED",
    class: "org.apache.kafka.common.errors.AuthorizationException",
};
pub const TOO_FEW_RECORDS: OwnCode = OwnCode {
    name: "TOO_FEW_RECORDS",
    class: "java.util.concurrent.TimeoutException",
};
const INVALID_CLIENT_CONFIG: OwnCode = OwnCode {
    name: "INVALID_CLIENT_CONFIG",
    class: CONFIG_EXCEPTION,
};
const SUBJECT_NOT_FOUND: OwnCode = OwnCode {
    name: "SUBJECT_NOT_FOUND",
    class: "SubjectNotFoundException",
};

const OWN_CODES: [OwnCode; 7] = [
    CONNECTION_FAILED,
    TLS_HANDSHAKE_FAILED,
    AUTHENTICATION_FAILED,
    AUTHORIZATION_FAILED,
    TOO_FEW_RECORDS,
    INVALID_CLIENT_CONFIG,
    SUBJECT_NOT_FOUND,
];

impl OwnCode {
    /// Gives a failure this code, as [`Failure::with_code`] does for Kafka's.
    pub fn attach(self, failure: Failure) -> Failure {
        failure.with_java_exception(self.class.to_owned())
    }
}

/// Returns the code of an error.
pub(crate) fn of(error: &anyhow::Error) -> &'static str {
    if error.is::<Usage>() {
        return INVALID_ARGUMENTS;
    }

    error
        .chain()
        .find_map(of_cause)
        .or_else(|| of_exception(&java_exception::from_error_type(error)?))
        .unwrap_or(FAILED)
}

fn of_cause(cause: &(dyn std::error::Error + 'static)) -> Option<&'static str> {
    if let Some(ConsumerError::Client(error)) = cause.downcast_ref() {
        return of_client_error(error);
    }
    match cause.downcast_ref::<ConnectError>() {
        Some(ConnectError::Config(error)) => return Some(of_config_error(error)),
        Some(_) => return Some(INVALID_CLIENT_CONFIG.name),
        None => {}
    }

    (cause.downcast_ref::<ErrorCode>().map(|code| code.name()))
        .or_else(|| of_client_error(cause.downcast_ref()?))
        .or_else(|| cause.downcast_ref().map(of_config_error))
        .or_else(|| of_registry_error(cause.downcast_ref()?))
}

/// Returns `None` if the error's Java exception already tells its code.
fn of_client_error(error: &ClientError) -> Option<&'static str> {
    match error {
        _ if error.authentication().is_some() => {
            of_exception(&java_exception::from_client_error(error)?)
        }
        ClientError::Connect(_) | ClientError::Request(RequestError::Disconnected { .. }) => {
            Some(CONNECTION_FAILED.name)
        }
        ClientError::Request(RequestError::Guarded { .. }) => Some(REFUSED_BY_PROFILE),
        ClientError::Config(error) => Some(of_config_error(error)),
        ClientError::TimedOut {
            last: Some(last), ..
        } => of_client_error(last),
        _ => error.code().map(ErrorCode::name),
    }
}

/// A profile refuses a producer or a group's member already when that client is configured.
fn of_config_error(error: &ConfigError) -> &'static str {
    match error.key() {
        "profile" => REFUSED_BY_PROFILE,
        _ => INVALID_CLIENT_CONFIG.name,
    }
}

fn of_registry_error(error: &SerdesError) -> Option<&'static str> {
    match error {
        SerdesError::Unavailable(_) => Some(CONNECTION_FAILED.name),
        SerdesError::Registry { status: 401, .. } => Some(AUTHENTICATION_FAILED.name),
        SerdesError::Registry { status: 403, .. } => Some(AUTHORIZATION_FAILED.name),
        _ if error.error_code() == Some(REGISTRY_SUBJECT_NOT_FOUND) => Some(SUBJECT_NOT_FOUND.name),
        _ if error.is_not_found() => Some(ErrorCode::ResourceNotFound.name()),
        _ => None,
    }
}

/// Returns the code of the innermost class in an exception that has one. An exception is a class
/// with a message or with the class that it wraps, followed by its causes.
fn of_exception(exception: &str) -> Option<&'static str> {
    let parts = exception
        .split(CAUSED_BY)
        .flat_map(|cause| cause.splitn(2, ": "));
    parts.filter_map(of_class).last()
}

fn of_class(class: &str) -> Option<&'static str> {
    let own = OWN_CODES.iter().find(|own| own.class == class);
    let kafkas = || {
        let mut codes = ErrorCode::ALL.iter();
        codes.find(|code| code.exception_class() == class)
    };

    own.map(|own| own.name)
        .or_else(|| kafkas().map(|code| code.name()))
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;
    use crate::java_exception::CausedBy;

    #[test]
    fn a_code_survives_rewording_and_ignores_the_message() {
        let timed_out = |last: Option<ErrorCode>| ClientError::TimedOut {
            call: "send",
            timeout: Duration::ZERO,
            last: last.map(|code| Box::new(code.into())),
        };

        for (error, code) in [
            (
                ErrorCode::GroupAuthorizationFailed.into(),
                "GROUP_AUTHORIZATION_FAILED",
            ),
            (timed_out(None), "REQUEST_TIMED_OUT"),
            (
                timed_out(Some(ErrorCode::NotEnoughReplicas)),
                "NOT_ENOUGH_REPLICAS",
            ),
        ] {
            let reworded = Failure::new("other words").caused_by(&error);
            assert_eq!(of(&reworded.into()), code);
            assert_eq!(of(&anyhow::Error::new(error).context("sending")), code);
        }

        let only_words = Failure::new(ErrorCode::UnknownTopicOrPartition.message());
        assert_eq!(of(&only_words.into()), FAILED);
    }
}
