//! Creates a broker's replica manager and fetchers, and sends its ISR changes to the controller.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use ottla_client_core::conn::ConnectionOptions;
use ottla_client_core::nodes::{NodeConnections, NodeCredentials};
use ottla_control_plane::config::BrokerConfig;
use ottla_data_plane::context::Broker;
use ottla_log::storage::log_dirs::LogDirs;
use ottla_replication::fetcher::{FetcherConfig, Fetchers};
use ottla_replication::host::Host;
use ottla_replication::isr_changes;
use ottla_replication::replicas::{LogConfigs, Replicas, TierConfigs};
use ottla_server_common::tasks::is_stopping;
use ottla_wire::common::clock::Clock;

/// The allowance for non-record fields in the fetch response size limit.
const RESPONSE_FIELD_BYTES: usize = 64 << 20;

pub(super) fn replicas(
    config: &BrokerConfig,
    clock: &Arc<dyn Clock>,
    log_dirs: &Arc<LogDirs>,
    log_configs: LogConfigs,
    tier_configs: TierConfigs,
    credentials: NodeCredentials,
) -> Arc<Replicas> {
    let max_lag_ms = u64::try_from(config.replica_lag_time_max_ms).unwrap_or(0);
    let host = Arc::new(Host::new(config.node_id, Arc::clone(clock), max_lag_ms));

    // The fetchers start before the task that fills holes.
    host.repairs.fills_holes.store(true, Ordering::Relaxed);
    let replicas = Replicas::on(Arc::clone(&host), Arc::clone(log_dirs), log_configs)
        .with_tier_configs(tier_configs);
    let fetcher_config = fetcher_config(config);
    let socket_timeout = Duration::from_millis(fetcher_config.replica_socket_timeout_ms);

    // A single batch can exceed the fetch response size limit.
    let largest_batch = usize::try_from(config.socket_request_max_bytes).unwrap_or(0);
    let response_bytes =
        usize::try_from(fetcher_config.replica_fetch_response_max_bytes).unwrap_or(0);
    let options = ConnectionOptions {
        client_id: format!("broker-{}-fetcher", config.node_id),
        setup_timeout: socket_timeout,
        request_timeout: socket_timeout,
        send_buffer: None,
        receive_buffer: None,
        max_response_bytes: response_bytes
            .max(largest_batch)
            .saturating_add(RESPONSE_FIELD_BYTES),
    };
    let connections = NodeConnections::with_credentials(options, credentials);
    replicas.fetch_with(Fetchers::new(host, Arc::new(connections), fetcher_config));
    replicas.shared()
}

/// Sends the ISR changes of led partitions to the controller, until the broker stops.
pub(super) async fn change_isrs(broker: Arc<Broker>) {
    let mut shutdown = broker.shutdown_signal();
    let changes = isr_changes::run(&broker.replicas, |mut request| {
        request.broker_epoch = broker.controller.broker_epoch();
        broker.controller.alter_partition(request)
    });
    tokio::select! {
        () = changes => {}
        _ = shutdown.wait_for(is_stopping) => {}
    }
}

fn fetcher_config(config: &BrokerConfig) -> FetcherConfig {
    let int = |name: &str| i32::try_from(config.long(name)).unwrap_or(i32::MAX);
    let millis = |name: &str| u64::try_from(config.long(name)).unwrap_or(0);
    FetcherConfig {
        inter_broker_listener_name: config.inter_broker_listener_name.clone(),
        num_replica_fetchers: config.fetcher_count() as u32,
        replica_fetch_backoff_ms: millis("replica.fetch.backoff.ms"),
        replica_fetch_max_bytes: int("replica.fetch.max.bytes"),
        replica_fetch_min_bytes: int("replica.fetch.min.bytes"),
        replica_fetch_response_max_bytes: int("replica.fetch.response.max.bytes"),
        replica_fetch_wait_max_ms: millis("replica.fetch.wait.max.ms"),
        replica_socket_timeout_ms: millis("replica.socket.timeout.ms"),
    }
}

#[cfg(test)]
mod tests;
