//! Adds advice to an error of the cluster.

use ottla_cli::exit::Failure;
use ottla_cli::java_exception::CausedBy;
use ottla_client_core::ClientError;

/// Appends advice to an error. The broker's message stays first, because scripts may match it.
pub(crate) fn with_advice(error: &ClientError, advice: Option<String>) -> anyhow::Error {
    match advice {
        Some(advice) => Failure::new(error.to_string())
            .caused_by(error)
            .advise(advice)
            .into(),
        None => error.clone().into(),
    }
}
