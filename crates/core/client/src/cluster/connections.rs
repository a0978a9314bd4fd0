//! Selects the connection for a request, and reconnects to an unreachable cluster.

use std::sync::atomic::Ordering;
use std::sync::{Arc, Weak};
use std::time::Duration;

use ottla_sys::connect::first_success;
use ottla_wire::common::random::Random;
use ottla_wire::protocol::api_key::ApiKey;
use ottla_wire::protocol::codec::Request;
use ottla_wire::protocol::error_code::ErrorCode;
use tokio::sync::{Notify, watch};
use tokio::time::{Instant, sleep, timeout, timeout_at};

use super::identity::has_wrong_cluster;
use super::{AutoCreate, Cluster, Inner, Topics};
use crate::boxed::Boxed;
use crate::conn::{ConnectError, ConnectFailure, ConnectFailures, Connection, Disconnect};
use crate::error::{ApiError, ClientError};
use crate::guard::ChangeGuard;
use crate::lost_brokers::LostBrokers;
use crate::metadata::Broker;
use crate::outage_log;
use crate::pool::{self, BrokerRank, Pool, Use};
use crate::reachability::{Brokers, Reachability};

/// A connection attempt must run at least this long before a timeout counts as an outage.
const MIN_WAIT_TO_PROVE_OUTAGE: Duration = Duration::from_millis(900);

/// How often to look for a lost broker that is missing from the metadata.
const LOST_BROKER_CHECK_INTERVAL: Duration = Duration::from_secs(5);

const PLANNED_ON_OLD_CLUSTER: &str = "this change was meant for a cluster that another one has \
                                      replaced; repeat it if it applies to the new cluster";

impl Cluster {
    /// Returns a connection to the least loaded connected broker, falling back to any known broker
    /// and then to a bootstrap server. Unresponsive brokers are tried after the other known
    /// brokers.
    pub async fn any_connection(&self) -> Result<Connection, ClientError> {
        let brokers = self.ranked_brokers();
        if let Some(connection) = brokers.first().and_then(|best| {
            self.inner
                .pool
                .open(best.id, Use::General, &best.host, best.port)
        }) {
            return Ok(self.bind_deadline(connection));
        }
        self.connect_to_any(brokers).await
    }

    /// Returns the brokers for a request that any broker can serve, the best one first.
    pub(super) fn ranked_brokers(&self) -> Vec<Broker> {
        let metadata = self.metadata();
        let mut brokers: Vec<(BrokerRank, &Broker)> = metadata
            .brokers
            .values()
            .map(|broker| (self.inner.pool.rank_broker(broker.id), broker))
            .collect();
        brokers.retain(|(_, broker)| self.preferred_broker.is_none_or(|id| id == broker.id));

        // Break ties randomly, so that clients spread over the brokers and none sticks to one that
        // cannot reach the controller.
        if brokers.len() > 1 {
            let mut random = Random::from_entropy();
            for last in 1..brokers.len() {
                brokers.swap(last, random.below(last as u64 + 1) as usize);
            }
            brokers.sort_by_key(|(rank_broker, _)| *rank_broker);
        }

        brokers
            .into_iter()
            .map(|(_, broker)| broker.clone())
            .collect()
    }

    /// Connects to the first of `brokers` that responds, otherwise to a bootstrap server.
    #[inline(never)]
    fn connect_to_any(&self, brokers: Vec<Broker>) -> Boxed<'_, Result<Connection, ClientError>> {
        Box::pin(async move {
            let may_bootstrap = brokers.is_empty() || self.inner.rebootstrap_after.is_some();
            let attempts = brokers.into_iter().map(|broker| {
                let cluster = self.clone();
                async move {
                    cluster
                        .connection_to(&cluster.inner.pool, &broker, Use::General)
                        .await
                }
            });

            let mut failures: Vec<ConnectFailure> = match first_success(attempts).await {
                Ok(connection) => return Ok(connection),
                Err(errors) => errors
                    .into_iter()
                    .flat_map(|error: ConnectFailures| error.failures)
                    .collect(),
            };

            // A cluster id mismatch may mean a recreated cluster, so try the bootstrap servers.
            if !may_bootstrap && !has_wrong_cluster(&failures) {
                return Err(ConnectFailures { failures }.into());
            }

            let mut options = self.inner.pool.options().clone();
            if let Some(deadline) = self.deadline {
                options.setup_timeout = options
                    .setup_timeout
                    .min(deadline.saturating_duration_since(Instant::now()));
            }

            match self.connect_to_bootstrap_server(&options, &failures).await {
                Ok(connection) => {
                    self.update_features(&connection);
                    Ok(self.bind_deadline(connection))
                }
                Err(ClientError::Connect(mut error)) => {
                    if error.failures.iter().any(proves_outage) {
                        self.reachability().bootstrap_failed();
                    }

                    // If there are known brokers, their failures have reported the outage.
                    if failures.is_empty() {
                        for failure in &error.failures {
                            self.inner.pool.outages.log_connect_failure(
                                &failure.server,
                                std::slice::from_ref(failure),
                            );
                        }
                    }

                    // Report each server once, even if it is both a broker and a bootstrap server.
                    failures.retain(|failure| {
                        error
                            .failures
                            .iter()
                            .all(|other| other.server != failure.server)
                    });
                    error.failures.extend(failures);
                    Err(error.into())
                }
                Err(error) => Err(error),
            }
        })
    }

    /// Binds a connection to this handle's deadline and change guard.
    fn bind_deadline(&self, connection: Connection) -> Connection {
        let guard = if self
            .pinned
            .is_some_and(|pinned| pinned != self.incarnation())
        {
            Some(ChangeGuard::new(|_| Err(PLANNED_ON_OLD_CLUSTER.to_owned())))
        } else {
            self.inner.guard.clone()
        };
        connection.until(self.deadline).guarded(guard)
    }

    /// Returns a pooled or new connection to `broker`, within the deadline. Reports failures to the
    /// outage log.
    async fn connection_to(
        &self,
        pool: &Pool,
        broker: &Broker,
        use_: Use,
    ) -> Result<Connection, ConnectFailures> {
        let failed = |error| {
            let server = format!("{}:{}", broker.host, broker.port);
            Err(ConnectFailures {
                failures: vec![ConnectFailure {
                    server,
                    address: None,
                    error,
                }],
            })
        };
        let Ok(port) = u16::try_from(broker.port) else {
            return failed(ConnectError::Io("the port is out of range".to_owned()));
        };

        let start = Instant::now();
        let connecting = async {
            let check = |connection, limit| self.check_identity(broker, connection, limit);
            tokio::select! {
                biased;
                outcome = pool.connection(broker, use_, port, check) => outcome,
                () = pool.liveness.report_until_departure(broker) => {
                    failed(Disconnect::LeftCluster.into())
                }
            }
        };
        let outcome = match self.deadline {
            None => connecting.await,
            Some(deadline) => timeout_at(deadline, connecting)
                .await
                .unwrap_or_else(|_| failed(ConnectError::TimedOut(start.elapsed()))),
        };
        let connection = outcome
            .inspect_err(|failures| self.note_failure(&(broker.host.clone(), port), failures))?;
        self.update_features(&connection);
        Ok(self.bind_deadline(connection))
    }

    pub(crate) fn reachability(&self) -> Arc<Reachability> {
        Arc::clone(&self.inner.pool.outages.reachability)
    }

    /// Reports a failed connect to the outage log, unless it was an authentication failure or
    /// proves no outage.
    pub(crate) fn note_failure(&self, server: &(String, u16), failures: &ConnectFailures) {
        if failures.authentication().is_some() || !failures.failures.iter().any(proves_outage) {
            return;
        }

        let metadata = self.metadata();
        let map = &self.inner.pool.credentials().address_map;
        let (mapped, unmapped): (Vec<&Broker>, Vec<&Broker>) = metadata
            .brokers
            .values()
            .partition(|broker| map.get(&broker.host, broker.port).is_some());

        let unmapped = unmapped
            .iter()
            .filter_map(|broker| {
                Some(pool::format_address(&(
                    broker.host.clone(),
                    u16::try_from(broker.port).ok()?,
                )))
            })
            .collect();

        let brokers = Brokers {
            unmapped,
            mapped: mapped.len(),
            total: metadata.brokers.len(),
        };
        self.reachability().failed(
            pool::format_address(server),
            outage_log::reason(&failures.failures),
            brokers,
        );
    }

    /// Returns a connection to a broker. Fetches metadata once if the broker is unknown.
    pub async fn connection(&self, broker_id: i32, use_: Use) -> Result<Connection, ClientError> {
        let mut broker = self.metadata().brokers.get(&broker_id).cloned();
        if broker.is_none() {
            self.refresh(Topics::None, AutoCreate::Never).await?;
            broker = self.metadata().brokers.get(&broker_id).cloned();
        }

        let pool = self
            .own
            .as_ref()
            .filter(|(own, _)| *own == use_)
            .map_or(&self.inner.pool, |(_, pool)| pool);

        match broker {
            Some(broker) => match self.connection_to(pool, &broker, use_).await {
                Err(error)
                    if has_wrong_cluster(&error.failures)
                        && !self.reachability().has_reached_broker() =>
                {
                    // Propagate the fatal error if the whole cluster is unreachable.
                    self.any_connection().await?;
                    Err(error.into())
                }
                outcome => Ok(outcome?),
            },
            None => {
                // Metadata omits offline brokers, so this one is down or does not exist.
                let message = format!("broker {broker_id} is not among the running brokers");
                Err(ApiError::new(ErrorCode::BrokerNotAvailable, Some(message)).into())
            }
        }
    }

    /// Sends a request to a broker, without retries.
    pub async fn send_to<R: Request>(
        &self,
        broker_id: i32,
        request: &R,
    ) -> Result<R::Response, ClientError> {
        Ok(self
            .connection(broker_id, Use::General)
            .await?
            .send(request)
            .await?)
    }

    /// Sends a request to any broker, without retries.
    pub async fn send_to_any<R: Request>(&self, request: &R) -> Result<R::Response, ClientError> {
        Ok(self.any_connection().await?.send(request).await?)
    }

    /// Returns a connection to the controller in the metadata, or to any broker if there is none.
    pub async fn controller(&self) -> Result<Connection, ClientError> {
        let metadata = self.metadata();
        match metadata
            .controller_id
            .filter(|id| self.preferred_broker.is_none() && metadata.brokers.contains_key(id))
        {
            Some(id) => self.connection(id, Use::General).await,
            None => self.any_connection().await,
        }
    }

    /// Sends a request to the controller, without retries.
    pub async fn send_to_controller<R: Request>(
        &self,
        request: &R,
    ) -> Result<R::Response, ClientError> {
        Ok(self.controller().await?.send(request).await?)
    }

    /// Returns whether the broker that gets the next request serves an API.
    pub async fn serves(&self, key: ApiKey) -> Result<bool, ClientError> {
        Ok(self.any_connection().await?.served().serves(key))
    }

    /// Stores the feature levels of a new connection if their epoch is the highest so far.
    fn update_features(&self, connection: &Connection) {
        let served = connection.served();
        let mut features = self.inner.features.lock();
        if served.finalized_features_epoch > features.0 {
            *features = (
                served.finalized_features_epoch,
                served.finalized_features.clone(),
            );
        }
    }

    /// Discards the known brokers and their connections, to bootstrap again (KIP-899, KIP-1102).
    pub(super) fn rebootstrap(&self) {
        tracing::debug!("rebootstrapping");
        self.inner.pool.close();
        self.replace(|metadata| Some(metadata.without_brokers()));
    }

    /// Returns a watch of the unreachable brokers and their errors. The first call also starts
    /// reconnecting to them in the background.
    pub fn lost_brokers(&self) -> watch::Receiver<LostBrokers> {
        if !self.inner.is_reconnecting.swap(true, Ordering::Relaxed) {
            let pool = &self.inner.pool;
            tokio::spawn(reconnect_loop(
                Arc::downgrade(&self.inner),
                Arc::clone(&pool.broken),
                pool.outages.lost.subscribe(),
            ));
        }
        self.inner.pool.outages.lost.subscribe()
    }

    /// Reconnects to the cluster and its unreachable brokers. Returns whether all succeeded.
    async fn reconnect_all(&self) -> bool {
        if self.refresh(Topics::None, AutoCreate::Never).await.is_err() {
            return false;
        }
        let lost = self.inner.pool.outages.lost.borrow().clone();
        let mut all_succeeded = true;
        for broker in self.metadata().brokers.values() {
            let server = u16::try_from(broker.port)
                .map(|port| pool::format_address(&(broker.host.clone(), port)));
            if server.is_ok_and(|server| lost.contains_key(&server)) {
                all_succeeded &= self
                    .connection_to(&self.inner.pool, broker, Use::General)
                    .await
                    .is_ok();
            }
        }
        all_succeeded
    }

    /// Closes all connections; calls in progress fail.
    pub fn close(&self) {
        self.own
            .as_ref()
            .map_or(&self.inner.pool, |(_, pool)| pool)
            .close();
    }
}

fn proves_outage(failure: &ConnectFailure) -> bool {
    !matches!(failure.error, ConnectError::TimedOut(waited) if waited < MIN_WAIT_TO_PROVE_OUTAGE)
}

/// Reconnects whenever a connection is lost. A fenced broker leaves the metadata and may lead
/// nothing when it returns, so lost brokers are also checked regularly.
///
/// Source: `NetworkClient.handleServerDisconnect`, which requests metadata.
async fn reconnect_loop(
    inner: Weak<Inner>,
    broken: Arc<Notify>,
    lost: watch::Receiver<LostBrokers>,
) {
    loop {
        let is_broken = timeout(LOST_BROKER_CHECK_INTERVAL, broken.notified())
            .await
            .is_ok();
        if !is_broken && lost.borrow().is_empty() {
            continue;
        }

        let mut failures = 0;
        loop {
            let Some(inner) = inner.upgrade() else { return };
            let cluster = Cluster::from_inner(inner);
            if cluster.reconnect_all().await {
                break;
            }
            let pause = cluster.backoff().pause(failures);
            drop(cluster);
            failures += 1;
            sleep(pause).await;
        }
    }
}
