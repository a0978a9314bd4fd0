//! Classifies PostgreSQL's errors by SQLSTATE.
//!
//! No error has the kind `Data` here, because only the caller knows whether one record caused it.

use std::error::Error;
use std::io;

use ottla_connect_api::ConnectError;
use ottla_connector_jdbc::sqlstate;
use ottla_wire::common::escape;

/// Converts a server error. `detail` may contain row values.
pub(crate) fn server_error(
    code: &str,
    message: &str,
    detail: Option<&str>,
    hint: Option<&str>,
) -> ConnectError {
    // PgBouncer reports all its own errors as protocol violations.
    let is_from_pooler =
        |signs: &[&str]| code == "08P01" && signs.iter().any(|sign| message.contains(sign));
    let is_wrong_password = code == "28P01" || is_from_pooler(&["authentication failed"]);
    let advice = match code {
        _ if is_wrong_password => Some("Check the user and the password."),
        _ if is_from_pooler(&["unsupported startup parameter"]) => {
            Some("Connect directly to PostgreSQL, not through a pooler.")
        }
        "3D000" => Some("Check the name of the database."),
        _ => hint,
    };

    let mut text = format!("{message} {}", sqlstate(code));
    for more in [detail, advice].into_iter().flatten() {
        text.push_str(if text.ends_with('.') { " " } else { ". " });
        text.push_str(more);
    }

    let text = escape::line(&text);
    // The first two characters are the class: 28 is invalid authorization, 3D an unknown database.
    match (code.get(..2).unwrap_or_default(), code) {
        _ if is_wrong_password => ConnectError::config(text).with_slow_restart(),
        _ if is_from_pooler(&[
            "server conn crashed",
            "_timeout",
            "cannot connect",
            "server_login_retry",
            "no more connections",
        ]) =>
        {
            ConnectError::retriable(text)
        }
        (_, "08P01") => ConnectError::failed(text),
        // Transient errors: connection failure, deadlock or serialization conflict, resource
        // shortage, shutdown, lock timeout, object in use, or read-only after failover.
        ("08" | "40" | "53" | "57", _) | (_, "55P03" | "55006" | "25006") => {
            ConnectError::retriable(text)
        }
        ("28", _) => ConnectError::config(text).with_slow_restart(),
        ("3D", _) => ConnectError::config(text),
        _ => ConnectError::failed(text),
    }
}

/// Returns whether the server has reported this SQLSTATE.
pub(crate) fn has_code(error: &ConnectError, code: &str) -> bool {
    error.to_string().contains(&sqlstate(code))
}

pub(crate) fn from_driver_error(error: &tokio_postgres::Error) -> ConnectError {
    if let Some(error) = error.as_db_error() {
        return server_error(
            error.code().code(),
            error.message(),
            error.detail(),
            error.hint(),
        );
    }
    let text = error
        .source()
        .map_or_else(|| error.to_string(), |cause| format!("{error}: {cause}"));
    let is_lost = error.is_closed() || error.source().is_some_and(|cause| cause.is::<io::Error>());
    if is_lost {
        ConnectError::retriable(escape::line(&text))
    } else {
        ConnectError::failed(escape::line(&text))
    }
}

#[cfg(test)]
mod tests {
    use ottla_connect_api::ErrorKind;

    use super::*;

    #[test]
    fn a_shutdown_is_retriable_and_a_wrong_password_is_not() {
        let kind = |code| server_error(code, "", None, None).kind();
        assert_eq!(
            ["57P01", "28P01", "42P01", ""].map(kind),
            [
                ErrorKind::Retriable,
                ErrorKind::Config,
                ErrorKind::Failed,
                ErrorKind::Failed
            ]
        );
    }
}
