//! Inter-node connections, for replication, controller requests and quorum elections.
//!
//! The caller says where to connect, because the addresses come from the metadata log and not from
//! Metadata responses. [`super::pool`] is the counterpart for programs.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use ottla_security::settings::SettingError;
use ottla_wire::protocol::api_key::ApiKey;
use ottla_wire::protocol::codec::Request;
use parking_lot::Mutex;
use tokio::sync::watch;
use tokio::time::Instant;

use super::conn::{
    ConnectError, ConnectFailure, ConnectFailures, Connection, ConnectionOptions, Credentials,
    Disconnect, RequestError,
};
use super::outage_log::OutageLog;
use super::pool::{self, connect_any};

/// The minimum interval between warnings about failed inter-node authentication.
const WARNING_INTERVAL: Duration = Duration::from_secs(10);

/// A watch of the node's current credentials, or of the error from loading them.
pub type NodeCredentials = watch::Receiver<Result<Credentials, SettingError>>;

/// What a connection is used for. A node responds to the requests of one connection in their order,
/// so a fetch that waits for records would delay every request behind it.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub enum Purpose {
    /// Elections.
    Votes,
    /// Fetches of the metadata log and of its snapshots.
    Metadata,
    /// A broker's registration and heartbeats.
    Heartbeats,
    /// Requests for metadata changes, sent to the active controller.
    Changes,
    /// Replica fetches, with one connection per fetcher id.
    Replication(u32),
    /// Coordinator RPCs, with one connection per API because marker writes await replication.
    Coordination(ApiKey),
}

/// An error from an inter-node request.
#[derive(Debug, Clone, thiserror::Error)]
pub enum NodeError {
    #[error(transparent)]
    Unreachable(#[from] ConnectFailures),
    #[error(transparent)]
    Request(#[from] RequestError),
}

/// The slot's lock is held while its connection is set up, so that callers share one attempt.
type Slot = Arc<tokio::sync::Mutex<Option<Connection>>>;

/// At most one connection for each purpose and address; a closed one is replaced at the next use.
#[derive(Debug)]
pub struct NodeConnections {
    options: ConnectionOptions,
    credentials: NodeCredentials,
    warned_at: Mutex<Option<Instant>>,
    unreachable: OutageLog,
    slots: Mutex<HashMap<(Purpose, String, u16), Slot>>,
}

impl NodeConnections {
    /// Returns connections to PLAINTEXT listeners.
    pub fn new(options: ConnectionOptions) -> NodeConnections {
        NodeConnections::with_credentials(options, watch::channel(Ok(Credentials::default())).1)
    }

    pub fn with_credentials(
        options: ConnectionOptions,
        credentials: NodeCredentials,
    ) -> NodeConnections {
        NodeConnections {
            options,
            credentials,
            warned_at: Mutex::default(),
            unreachable: OutageLog::default(),
            slots: Mutex::default(),
        }
    }

    /// Returns the open connection to `host:port` for this purpose, or makes one.
    pub async fn connection(
        &self,
        purpose: Purpose,
        host: &str,
        port: u16,
    ) -> Result<Connection, ConnectFailures> {
        let slot = {
            let mut slots = self.slots.lock();
            Arc::clone(slots.entry((purpose, host.to_owned(), port)).or_default())
        };
        let mut slot = slot.lock().await;
        if let Some(connection) = slot.as_ref().filter(|connection| !connection.is_closed()) {
            return Ok(connection.clone());
        }
        let connection = self.connect((host.to_owned(), port)).await?;
        *slot = Some(connection.clone());
        Ok(connection)
    }

    async fn connect(&self, server: (String, u16)) -> Result<Connection, ConnectFailures> {
        let credentials = self.credentials.borrow().clone().map_err(|error| {
            let failure = ConnectFailure {
                server: pool::format_address(&server),
                address: None,
                error: ConnectError::Io(error.0),
            };
            self.warned(ConnectFailures {
                failures: vec![failure],
            })
        })?;

        match connect_any(std::slice::from_ref(&server), &self.options, &credentials).await {
            Ok((connection, _)) => {
                self.unreachable.succeeded((&server.0, server.1));
                Ok(connection)
            }
            Err(failures) if failures.failures.iter().any(is_security_failure) => {
                Err(self.warned(failures))
            }
            Err(failures) => {
                self.unreachable
                    .failed((&server.0, server.1), format!("this node {failures}"));
                Err(failures)
            }
        }
    }

    /// Logs a rate-limited warning for a failure that needs an operator. Callers only retry.
    fn warned(&self, failures: ConnectFailures) -> ConnectFailures {
        let mut warned_at = self.warned_at.lock();
        if warned_at.is_none_or(|at| at.elapsed() >= WARNING_INTERVAL) {
            *warned_at = Some(Instant::now());
            tracing::warn!("this node {failures}");
        }
        failures
    }

    /// Sends a request in the highest common version, and waits at most `limit` for the response.
    pub async fn call<R: Request>(
        &self,
        purpose: Purpose,
        (host, port): (&str, u16),
        request: &R,
        limit: Duration,
    ) -> Result<R::Response, NodeError> {
        let connection = self.connection(purpose, host, port).await?;
        Ok(connection.send_within(request, limit).await?)
    }
}

/// Returns whether the node is up, but TLS or SASL failed.
fn is_security_failure(failure: &ConnectFailure) -> bool {
    matches!(
        failure.error,
        ConnectError::Disconnected(
            Disconnect::Authentication(_) | Disconnect::AnswersTls | Disconnect::Io(_)
        )
    )
}
