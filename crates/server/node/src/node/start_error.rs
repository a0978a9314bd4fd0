//! The reasons why a node cannot start.

use std::io;

use ottla_control_plane::quorum::QuorumError;
use ottla_log::metadata::format::FormatError;
use ottla_log::storage::log_dirs::OpenError;

use crate::node::bootstrap_check::OtherNodes;

/// An error that prevents a node from starting. Each displays as one human-readable line.
#[derive(Debug, thiserror::Error)]
pub(crate) enum StartError {
    #[error("{0}")]
    Config(String),
    /// A listener could not be bound. `source` describes the cause.
    #[error("cannot listen on {address}: {source}")]
    Listen { address: String, source: io::Error },
    #[error(transparent)]
    OtherNodes(#[from] OtherNodes),
    #[error(transparent)]
    Format(#[from] FormatError),
    #[error(transparent)]
    LogDirs(#[from] OpenError),
    #[error(transparent)]
    Quorum(#[from] QuorumError),
    /// No working log directory is left.
    #[error("{0}")]
    LogDirsFailed(String),
}
