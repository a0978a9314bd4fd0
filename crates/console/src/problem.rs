//! The console's API error type: a cause and a suggested fix.

use std::ops::Range;

use hyper::StatusCode;
use ottla_cli::exit::{Failure, Usage, one_line};
use ottla_client_core::conn::RequestError;
use ottla_client_core::{ClientError, ConfigError, ConsumerError, ErrorCode};
use ottla_serdes_core::SerdesError;
use serde_json::{Value, json};

pub(crate) type Result<T> = std::result::Result<T, Problem>;

/// The kind of error. `assets/api.js` documents each.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Cause {
    Login,
    Denied,
    ReadOnly,
    Unreachable,
    Absent,
    Unsupported,
    NotFound,
    Limit,
    Invalid,
    Failed,
}

impl Cause {
    /// Returns the name, HTTP status and default hint.
    fn details(self) -> (&'static str, u16, &'static str) {
        match self {
            Cause::Login => ("login", 401, "Log in again."),
            Cause::Denied => (
                "denied",
                403,
                "Ask an administrator for permission. The Access page shows which ACL applies.",
            ),
            Cause::ReadOnly => (
                "readOnly",
                403,
                "Use a console that was started without --read-only or a read-only profile.",
            ),
            Cause::Unreachable => (
                "unreachable",
                502,
                "Start the brokers, or check their address and advertised.listeners.",
            ),
            Cause::Absent => (
                "absent",
                404,
                "Specify the service when you start the console.",
            ),
            Cause::Unsupported => (
                "unsupported",
                501,
                "This feature needs a newer version of Kafka.",
            ),
            Cause::NotFound => ("notFound", 404, "Check the name. It may have been deleted."),
            Cause::Limit => ("limit", 429, "Request less data, or try again later."),
            Cause::Invalid => ("invalid", 400, "Correct it, and try again."),
            Cause::Failed => ("failed", 409, "Remove the cause, and try again."),
        }
    }

    pub(crate) fn because(self, message: impl AsRef<str>) -> Problem {
        Problem {
            cause: self,
            message: to_sentence(message.as_ref()),
            advice: self.details().2.to_owned(),
            place: None,
        }
    }
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Problem {
    pub(crate) cause: Cause,
    pub(crate) message: String,
    advice: String,
    /// The error's range in the request's text, in UTF-16 units as in JavaScript.
    pub(crate) place: Option<Range<usize>>,
}

/// Turns a CLI error into a sentence. A first word that may be a name keeps its case.
pub(crate) fn to_sentence(clause: &str) -> String {
    let mut text: String = clause.trim().chars().take(2000).collect();
    if text
        .split([' ', ',', ';'])
        .next()
        .is_some_and(|word| !word.is_empty() && word.bytes().all(|byte| byte.is_ascii_lowercase()))
    {
        text[..1].make_ascii_uppercase();
    }
    if !text.ends_with(['.', '?']) {
        text.push('.');
    }
    text
}

impl Problem {
    pub(crate) fn invalid(
        Failure {
            message, advice, ..
        }: Failure,
    ) -> Problem {
        advice
            .into_iter()
            .fold(Cause::Invalid.because(message), Problem::advise)
    }

    pub(crate) fn advise(self, advice: impl AsRef<str>) -> Problem {
        Problem {
            advice: to_sentence(advice.as_ref()),
            ..self
        }
    }

    /// Prefixes the message with the data that is missing because of this error.
    pub(crate) fn of(self, missing: &str) -> Problem {
        Problem {
            message: format!("{} {}", to_sentence(missing), self.message),
            ..self
        }
    }

    pub(crate) fn status(&self) -> StatusCode {
        StatusCode::from_u16(self.cause.details().1).unwrap_or(StatusCode::BAD_REQUEST)
    }

    pub(crate) fn to_json(&self) -> Value {
        let mut json =
            json!({"kind": self.cause.details().0, "message": self.message, "advice": self.advice});
        if let Some(place) = &self.place {
            json["place"] = json!({"start": place.start, "end": place.end});
        }
        json
    }
}

impl From<ClientError> for Problem {
    fn from(error: ClientError) -> Problem {
        let text = error.to_string();
        if error.authentication().is_some() {
            return Cause::Denied
                .because(format!("the brokers refuse the connection: {text}"))
                .advise("check the login and the certificates");
        }

        match (&error, error.code()) {
            (ClientError::Request(RequestError::Guarded { reason, .. }), _) => {
                Cause::ReadOnly.because(reason)
            }
            (ClientError::Config(ConfigError::Rule { key, message }), _) if key == "profile" => {
                Cause::ReadOnly.because(message)
            }
            _ if error.is_unsupported_version() => Cause::Unsupported.because(text),
            (_, Some(code)) if code.name().ends_with("AUTHORIZATION_FAILED") => {
                let resource = code
                    .name()
                    .trim_end_matches("_AUTHORIZATION_FAILED")
                    .replace('_', " ")
                    .to_lowercase();
                Cause::Denied.because(format!(
                    "the ACLs do not give this user permission on the {resource}"
                ))
            }
            (_, Some(ErrorCode::SecurityDisabled)) => Cause::Unsupported
                .because("the brokers have no authorizer, so everybody may do everything")
                .advise("set authorizer.class.name, or run 'ottla serve --secure'"),
            (_, Some(ErrorCode::UnknownTopicOrPartition)) => {
                Cause::NotFound.because("there is no such topic or partition")
            }
            (
                _,
                Some(
                    ErrorCode::GroupIdNotFound
                    | ErrorCode::TransactionalIdNotFound
                    | ErrorCode::ResourceNotFound,
                ),
            ) => Cause::NotFound.because(text),
            (
                ClientError::Connect(_) | ClientError::Request(_) | ClientError::TimedOut { .. },
                _,
            ) => Cause::Unreachable.because(format!("the cluster does not answer: {text}")),
            (_, Some(ErrorCode::InvalidConfig)) => Cause::Failed
                .because(text)
                .advise("correct the config, and try again"),
            _ => Cause::Failed.because(text),
        }
    }
}

impl From<ConsumerError> for Problem {
    fn from(error: ConsumerError) -> Problem {
        anyhow::Error::from(error).into()
    }
}

impl From<SerdesError> for Problem {
    fn from(error: SerdesError) -> Problem {
        let text = error.to_string();
        match error {
            SerdesError::Unavailable(_) => Cause::Unreachable
                .because(text)
                .advise("start the schema registry, or check its address"),
            SerdesError::Registry {
                status: 401 | 403, ..
            } => Cause::Denied
                .because(text)
                .advise("ask for a login at the schema registry"),
            _ if error.is_not_found() => Cause::NotFound.because(text),
            SerdesError::Schema(_) | SerdesError::Record(_) => Cause::Invalid.because(text),
            _ => Cause::Failed.because(text),
        }
    }
}

impl From<Failure> for Problem {
    fn from(
        Failure {
            message, advice, ..
        }: Failure,
    ) -> Problem {
        // Some tools report authorization errors only as text.
        let lower = message.to_lowercase();
        let cause = if lower.contains("authorization failed") || lower.contains("not authorized") {
            Cause::Denied
        } else {
            Cause::Failed
        };
        advice
            .into_iter()
            .fold(cause.because(message), Problem::advise)
    }
}

impl From<anyhow::Error> for Problem {
    fn from(error: anyhow::Error) -> Problem {
        if let Some(cause) = error.chain().find_map(client_error) {
            let problem = Problem::from(cause.clone());
            return if error.to_string() == cause.to_string() {
                problem
            } else {
                problem.of(&error.to_string())
            };
        }
        if error.is::<Usage>() {
            return Cause::Invalid.because(error.to_string());
        }
        match error.downcast::<SerdesError>() {
            Ok(error) => error.into(),
            Err(error) => error
                .downcast::<Failure>()
                .unwrap_or_else(|error| Failure::new(one_line(&error)))
                .into(),
        }
    }
}

fn client_error<'a>(cause: &'a (dyn std::error::Error + 'static)) -> Option<&'a ClientError> {
    match cause.downcast_ref() {
        Some(ConsumerError::Client(error)) => Some(error),
        _ => cause.downcast_ref(),
    }
}

pub(crate) fn single_result<K, T>(results: ottla_client_core::admin::Results<K, T>) -> Result<T> {
    Ok(results.into_values().next().ok_or_else(|| {
        Cause::Failed.because("the brokers' response has no result for this request")
    })??)
}

/// Fails if any item of an admin call failed. The error states whether other items succeeded.
pub(crate) fn require_all_ok<K, T>(results: ottla_client_core::admin::Results<K, T>) -> Result<()> {
    let total = results.len();
    let mut errors = results.into_values().filter_map(|result| result.err());
    let Some(first) = errors.next().map(Problem::from) else {
        return Ok(());
    };
    match total - 1 - errors.count() {
        0 => Err(first),
        done => Err(first.of(&format!("only {done} of {total} changes were made"))),
    }
}
