//! Checks that a new connection has reached the broker that the metadata names, and not another one
//! that has taken over its address (KIP-1242). Source: `NetworkClient.handleApiVersionsResponse`.
//!
//! The check is a second ApiVersions request, because Kafka ignores the ids before a login. Brokers
//! that lack version 5 do not get it.
//!
//! Differs: behind a proxy that changes ids, or serves several brokers at one address, Kafka's client
//! starts over for ever. This one accepts an address that the bootstrap servers confirm, unless the
//! user has set `metadata.cluster.check.enable`.

use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use super::{AutoCreate, Cluster, Topics, metadata_request};
use crate::boxed::Boxed;
use crate::config::ClientConfig;
use crate::conn::{ConnectError, Connection, RequestError, api_versions_request};
use crate::error::ClientError;
use crate::metadata::Broker;
use crate::pool::connect_any;
use crate::protocol::error_code::ErrorCode;
use crate::protocol::messages::{ApiVersionsRequest, MetadataRequest};

const PROPERTY: &str = "metadata.cluster.check.enable";

/// The first version of ApiVersions with the ids.
const FIRST_VERSION: i16 = 5;

pub(super) struct IdentityCheck {
    allows_proxies: bool,
    /// The brokers whose addresses were accepted although another node answered there.
    proxied: Mutex<Vec<Broker>>,
}

impl IdentityCheck {
    /// Returns `None` if the check is off. Controllers do not support it.
    pub(super) fn new(config: &ClientConfig) -> Option<IdentityCheck> {
        let is_on = config.boolean(PROPERTY) && !config.uses_controllers();
        is_on.then(|| IdentityCheck { allows_proxies: !config.is_set(PROPERTY), proxied: Mutex::default() })
    }

    fn proxied(&self) -> MutexGuard<'_, Vec<Broker>> {
        self.proxied.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Cluster {
    /// Fails, and returns to the bootstrap servers, if `connection` does not lead to `broker`.
    #[inline(never)]
    pub(super) fn check_identity<'a>(
        &'a self,
        broker: &'a Broker,
        connection: Connection,
        limit: Duration,
    ) -> Boxed<'a, Result<(), ConnectError>> {
        Box::pin(async move {
            let (Some(check), Some(cluster_id)) = (&self.inner.identity_check, self.metadata().cluster_id.clone()) else { return Ok(()) };
            let can_check = connection.version_of::<ApiVersionsRequest>().is_ok_and(|version| version >= FIRST_VERSION);
            if !can_check || check.proxied().contains(broker) {
                return Ok(());
            }
            let request = ApiVersionsRequest { cluster_id: Some(cluster_id.clone()), node_id: broker.id, ..api_versions_request() };
            let response = connection.send_within(&request, limit).await.map_err(while_connecting)?;
            if response.error_code != ErrorCode::RebootstrapRequired.code() {
                return Ok(());
            }
            let mismatch = format!("the node at this address is not broker {} of cluster {cluster_id}", broker.id);
            let is_proxied = if check.allows_proxies { self.is_announced(broker, &cluster_id, limit).await } else { Ok(false) };
            match is_proxied {
                Ok(true) => {
                    tracing::warn!(
                        "{}:{}: {mismatch}; check advertised.listeners, or set {PROPERTY}=false behind a proxy",
                        broker.host,
                        broker.port
                    );
                    check.proxied().push(broker.clone());
                    return Ok(());
                }
                Ok(false) => self.rebootstrap(),
                // The other brokers are the only way into the cluster now, so the client keeps them.
                Err(error) => tracing::debug!(%error, "the bootstrap servers do not answer"),
            }
            Err(ConnectError::Io(mismatch))
        })
    }

    /// Returns whether the bootstrap servers still name this cluster, and this address for the broker.
    /// It bypasses the cache, because a refresh of the cache may be what waits for the connection.
    async fn is_announced(&self, broker: &Broker, cluster_id: &str, limit: Duration) -> Result<bool, ClientError> {
        let (connection, _) = connect_any(&self.inner.bootstrap, self.inner.pool.options(), self.inner.pool.credentials()).await?;
        let request = metadata_request(Topics::None, AutoCreate::Never, connection.version_of::<MetadataRequest>()?);
        let response = connection.send_within(&request, limit).await?;
        let is_there = response.brokers.iter().any(|it| it.node_id == broker.id && it.host == broker.host && it.port == broker.port);
        Ok(is_there && response.cluster_id.as_deref() == Some(cluster_id))
    }
}

fn while_connecting(error: RequestError) -> ConnectError {
    match error {
        RequestError::Disconnected { reason, .. } => reason.into(),
        RequestError::TimedOut { timeout, .. } => ConnectError::TimedOut(timeout),
        error => ConnectError::Io(error.to_string()),
    }
}
