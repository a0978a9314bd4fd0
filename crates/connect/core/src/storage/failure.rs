//! Converts Kafka client errors to retriable or fatal Connect errors.

use std::fmt::Display;

use ottla_client_core::ClientError;
use ottla_connect_api::ConnectError;

pub fn client_failure(doing: impl Display, error: &ClientError) -> ConnectError {
    let is_passing = error.authentication().is_none()
        && (matches!(
            error,
            ClientError::TimedOut { .. } | ClientError::Connect(_)
        ) || error.recovery().is_retriable());
    let message = format!("{doing}: {error}");
    if is_passing {
        ConnectError::retriable(message)
    } else {
        ConnectError::failed(message)
    }
}
