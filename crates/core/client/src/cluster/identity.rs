//! Checks that a new connection has reached the client's cluster, and the broker that the metadata
//! names (KIP-1242). Source: `NetworkClient.handleApiVersionsResponse`.
//!
//! Invariant: once the cluster id is known, connections to nodes with a different id are rejected.
//! The client switches ids only if the cluster was recreated: no known broker reports the old id,
//! and the only bootstrap server reports a new one. Of several servers, one may be a mistake.
//!
//! The check normally takes one round trip. A broker with ApiVersions 5 compares both ids itself,
//! in a second request, because Kafka ignores them before a login. Other nodes are asked for their
//! cluster id.
//!
//! Differs: Kafka's client checks neither controllers nor brokers before 4.4. Behind a proxy that
//! changes node ids, or serves several brokers at one address, it rebootstraps forever. This one
//! accepts another node id at an address that the bootstrap servers confirm, unless the user has
//! set `metadata.cluster.check.enable`.

use std::time::Duration;

use ottla_wire::protocol::api_key::ApiKey;
use ottla_wire::protocol::error_code::ErrorCode;
use ottla_wire::protocol::messages::{
    ApiVersionsRequest, DescribeClusterRequest, MetadataRequest, MetadataResponse,
};
use parking_lot::{Mutex, MutexGuard};
use tokio::time::Instant;

use super::{AutoCreate, Cluster, Topics, controllers, metadata_request};
use crate::boxed::Boxed;
use crate::config::ClientConfig;
use crate::conn::{
    ConnectError, ConnectFailure, ConnectFailures, Connection, ConnectionOptions, Disconnect,
    RequestError, api_versions_request,
};
use crate::error::{ApiError, ClientError};
use crate::metadata::Broker;
use crate::pool::{connect_any, connect_any_except, format_address};

/// Ends the error for a cluster that advertises a broker of another one. The tools extend it.
pub const ADVERTISED_LISTENERS_ADVICE: &str =
    "set advertised.listeners to an address at which clients reach the first cluster";

const CHECK_CONFIG_KEY: &str = "metadata.cluster.check.enable";

const API_VERSIONS_WITH_IDS: i16 = 5;
const MIN_METADATA_VERSION_WITH_ID: i16 = 2;
/// The first version of DescribeCluster that describes controllers.
const DESCRIBE_CONTROLLERS: i16 = 1;

pub(super) struct IdentityCheck {
    /// Whether to check node ids. Requires rebootstrapping, which a mismatch triggers.
    checks_node_id: bool,
    allows_proxies: bool,
    /// Brokers assumed to be behind a proxy, whose node id mismatch is tolerated.
    proxied: Mutex<Vec<Broker>>,
}

impl IdentityCheck {
    /// Returns `None` if the check is off.
    pub(super) fn new(config: &ClientConfig, rebootstraps: bool) -> Option<IdentityCheck> {
        config.boolean(CHECK_CONFIG_KEY).then(|| IdentityCheck {
            checks_node_id: rebootstraps && !config.uses_controllers(),
            allows_proxies: !config.is_set(CHECK_CONFIG_KEY),
            proxied: Mutex::default(),
        })
    }

    fn proxied(&self) -> MutexGuard<'_, Vec<Broker>> {
        self.proxied.lock()
    }
}

impl Cluster {
    /// Returns the check and the id that nodes must have, or `None` if there is nothing to compare.
    fn expected_id(&self) -> Option<(&IdentityCheck, String)> {
        Some((
            self.inner.identity_check.as_ref()?,
            self.metadata()
                .cluster_id
                .clone()
                .filter(|id| !id.is_empty())?,
        ))
    }

    /// Fails if the peer belongs to a different cluster.
    pub(crate) async fn check_cluster_id(
        &self,
        connection: &Connection,
        limit: Duration,
    ) -> Result<(), ConnectError> {
        let Some((_, expected)) = self.expected_id() else {
            return Ok(());
        };
        verify_cluster_id(&expected, &describe(connection, limit).await?)
    }

    /// Fails if the peer is not the expected `broker`.
    #[inline(never)]
    pub(super) fn check_identity<'a>(
        &'a self,
        broker: &'a Broker,
        connection: Connection,
        limit: Duration,
    ) -> Boxed<'a, Result<(), ConnectError>> {
        Box::pin(async move {
            let Some((check, cluster_id)) = self.expected_id() else {
                return Ok(());
            };

            // Controllers, recognized by their lack of the Metadata API, do not validate the ids.
            let compares_ids = connection.served().serves(ApiKey::Metadata)
                && connection
                    .version_of::<ApiVersionsRequest>()
                    .is_ok_and(|version| version >= API_VERSIONS_WITH_IDS);
            let mut id_check_result = None;

            if check.checks_node_id && compares_ids && !check.proxied().contains(broker) {
                let request = ApiVersionsRequest {
                    cluster_id: Some(cluster_id.clone()),
                    node_id: broker.id,
                    ..api_versions_request()
                };
                let response = connection
                    .send_within(&request, limit)
                    .await
                    .map_err(|error| to_connect_error(error.into()))?;
                id_check_result = Some(ErrorCode::from_code(response.error_code));
            }

            // Unless the broker confirmed both ids, compare the cluster id here.
            if id_check_result != Some(ErrorCode::None) {
                verify_cluster_id(&cluster_id, &describe(&connection, limit).await?)?;
            }

            if id_check_result == Some(ErrorCode::RebootstrapRequired) {
                self.accept_proxy(check, broker, &cluster_id, limit).await?;
            }

            Ok(())
        })
    }

    /// Handles a node id mismatch at the address of `broker`. Fails unless the address is a proxy.
    async fn accept_proxy(
        &self,
        check: &IdentityCheck,
        broker: &Broker,
        cluster_id: &str,
        limit: Duration,
    ) -> Result<(), ConnectError> {
        let mismatch = format!(
            "the node at this address is not broker {} of cluster {cluster_id}",
            broker.id
        );
        let is_proxied = if check.allows_proxies {
            self.is_still_advertised(broker, cluster_id, limit).await
        } else {
            Some(false)
        };

        match is_proxied {
            Some(true) => {
                tracing::warn!(
                    "{}:{}: {mismatch}; check advertised.listeners unless this is a proxy",
                    broker.host,
                    broker.port
                );
                check.proxied().push(broker.clone());
                return Ok(());
            }
            Some(false) => self.rebootstrap(),
            // Keep the known brokers, because they are now the only way to reach the cluster.
            None => tracing::debug!("no bootstrap server responded for this cluster"),
        }

        Err(ConnectError::Io(mismatch))
    }

    /// Returns whether the bootstrap servers still advertise this broker address, or `None` if none
    /// responds with this cluster id. Bypasses the cache, whose refresh may be blocked on this
    /// connection.
    async fn is_still_advertised(
        &self,
        broker: &Broker,
        cluster_id: &str,
        limit: Duration,
    ) -> Option<bool> {
        let (connection, _) = connect_any(
            &self.inner.bootstrap,
            self.inner.pool.options(),
            self.inner.pool.credentials(),
        )
        .await
        .ok()?;
        let response = describe(&connection, limit).await.ok()?;
        verify_cluster_id(cluster_id, &response).ok()?;
        Some(response.brokers.iter().any(|listed| {
            listed.node_id == broker.id && listed.host == broker.host && listed.port == broker.port
        }))
    }

    /// Connects to a bootstrap server, even if the cluster was recreated. `broker_failures` holds
    /// the connection failures of the known brokers.
    pub(super) async fn connect_to_bootstrap_server(
        &self,
        options: &ConnectionOptions,
        broker_failures: &[ConnectFailure],
    ) -> Result<Connection, ClientError> {
        let servers = &self.inner.bootstrap;
        let credentials = self.inner.pool.credentials();
        let note_answer = |index: usize| {
            self.inner
                .pool
                .outages
                .log_recovery(&format_address(&servers[index]));
            self.reachability().bootstrap_answered(format_address(
                &credentials.address_map.actual(&servers[index]),
            ))
        };

        let Some((_, expected)) = self.expected_id() else {
            let (connection, index) = connect_any(servers, options, credentials).await?;
            note_answer(index);
            return Ok(connection);
        };

        let mut rejected = Vec::new();
        let mut failures = Vec::new();
        // The first server that answers for another cluster, in case none has the expected id.
        let mut replacement = None;
        let start = Instant::now();
        loop {
            // All servers share one setup timeout, as in the initial bootstrap.
            let options = ConnectionOptions {
                setup_timeout: options.setup_timeout.saturating_sub(start.elapsed()),
                ..options.clone()
            };

            let (connection, index) =
                match connect_any_except(servers, &rejected, &options, credentials).await {
                    Ok(connected) => connected,
                    Err(unreachable) => {
                        failures.extend(unreachable.failures);
                        break;
                    }
                };

            let server = format_address(&servers[index]);
            let address = connection.peer();

            let error = match describe(
                &connection.clone().until(self.deadline),
                self.inner.pool.options().setup_timeout,
            )
            .await
            {
                Err(error) => error,
                Ok(response) => match verify_cluster_id(&expected, &response) {
                    Ok(()) => {
                        note_answer(index);
                        return self
                            .check_advertised_listeners(&server, &response, broker_failures)
                            .map(|()| connection);
                    }
                    Err(error) => {
                        replacement.get_or_insert((server.clone(), connection, response));
                        error
                    }
                },
            };

            rejected.push(address);
            failures.push(ConnectFailure {
                server,
                address: Some(address),
                error,
            });
        }

        // The old cluster may be up if the call had no time to reach it, or tried only one broker.
        let has_tried_all = !self.is_past_deadline() && self.preferred_broker.is_none();
        let Some((server, connection, response)) = replacement.filter(|_| has_tried_all) else {
            return Err(ConnectFailures { failures }.into());
        };

        if self.inner.has_one_bootstrap_server {
            self.switch_cluster(&expected, &response)?;
            return Ok(connection);
        }

        let message = format!(
            "cluster {expected} does not respond, and the bootstrap server {server} belongs to \
             cluster {}; list only one cluster's servers, and start again",
            response.cluster_id.unwrap_or_default()
        );
        Err(ApiError::new(ErrorCode::InconsistentClusterId, Some(message)).into())
    }

    /// Returns a fatal error if an advertised address belongs to a different cluster and no broker
    /// was ever reached. Otherwise the address may just be stale, so the broker is treated as
    /// offline.
    fn check_advertised_listeners(
        &self,
        server: &str,
        cluster: &MetadataResponse,
        failures: &[ConnectFailure],
    ) -> Result<(), ClientError> {
        if self.reachability().has_reached_broker() {
            return Ok(());
        }

        let advertised: Vec<String> = cluster
            .brokers
            .iter()
            .filter_map(|broker| {
                Some(format_address(&(
                    broker.host.clone(),
                    u16::try_from(broker.port).ok()?,
                )))
            })
            .collect();

        for failure in failures
            .iter()
            .filter(|failure| advertised.contains(&failure.server))
        {
            if let ConnectError::Disconnected(Disconnect::WrongCluster { expected, found }) =
                &failure.error
            {
                let message = format!(
                    "cluster {expected} at {server} advertises {}, which belongs to cluster \
                     {found}; {ADVERTISED_LISTENERS_ADVICE}",
                    failure.server
                );
                return Err(ApiError::new(ErrorCode::InconsistentClusterId, Some(message)).into());
            }
        }

        Ok(())
    }
}

pub(super) fn has_wrong_cluster(failures: &[ConnectFailure]) -> bool {
    failures.iter().any(ConnectFailure::is_wrong_cluster)
}

/// Asks a broker or a controller for its cluster's id and nodes. The result is empty if the node is
/// too old to report an id.
fn describe(
    connection: &Connection,
    limit: Duration,
) -> Boxed<'_, Result<MetadataResponse, ConnectError>> {
    Box::pin(async move {
        let response = match (
            connection.version_of::<MetadataRequest>(),
            connection.version_of::<DescribeClusterRequest>(),
        ) {
            (Ok(version @ MIN_METADATA_VERSION_WITH_ID..), _) => connection
                .send_within(
                    &metadata_request(Topics::None, AutoCreate::Never, version),
                    limit,
                )
                .await
                .map_err(ClientError::from),
            (Err(_), Ok(DESCRIBE_CONTROLLERS..)) => {
                controllers(
                    &connection.clone().until(Instant::now().checked_add(limit)),
                    Topics::None,
                )
                .await
            }
            _ => Ok(MetadataResponse::default()),
        };

        response.map_err(to_connect_error)
    })
}

/// Fails if the response has another cluster id. A node without an id passes.
fn verify_cluster_id(expected: &str, response: &MetadataResponse) -> Result<(), ConnectError> {
    match response.cluster_id.as_deref() {
        Some(found) if !found.is_empty() && found != expected => Err(Disconnect::WrongCluster {
            expected: expected.into(),
            found: found.into(),
        }
        .into()),
        _ => Ok(()),
    }
}

fn to_connect_error(error: ClientError) -> ConnectError {
    match error {
        ClientError::Request(RequestError::Disconnected { reason, .. }) => reason.into(),
        ClientError::Request(RequestError::TimedOut { timeout, .. }) => {
            ConnectError::TimedOut(timeout)
        }
        ClientError::Api(error) => ConnectError::Refused(error.code),
        error => ConnectError::Io(error.to_string()),
    }
}
