//! `/can-stop` waits until the cluster can do without this node, for the `preStop` hook of a pod.
//! It runs the check of `ottla health --can-stop` with the node's inter-broker credentials.
//!
//! Invariant: the request is unauthenticated, so it changes nothing, its response names no topic,
//! and only a few can wait, which leaves connections for the other probes.

use std::sync::{Arc, OnceLock};
use std::time::Duration;

use ottla_client_core::host_and_port;
use ottla_client_core::{ClientConfig, ClientKind};
use ottla_data_plane::context::Node;
use ottla_service::endpoint::Pending;
use ottla_wire::protocol::notices::{ABOUT_TO_STOP, Notice};
use tokio::runtime::Handle;
use tokio::sync::Semaphore;
use tokio::time::{sleep, timeout};
use tracing::{info, warn};

/// Waits until the node with this id can stop, and reports each obstacle to the function. Returns
/// the reason if stopping is not safe, and waiting does not help.
pub(crate) type StopCheck =
    fn(ClientConfig, i32, fn(&str)) -> Pending<'static, Option<&'static str>>;

const MAX_REQUESTS: usize = 4;
/// The server does not notice a client that has gone, so its request must end by itself.
const MAX_WAIT: Duration = Duration::from_secs(3600);
/// For this long after a response, other nodes still expect this one to stop.
const STOP_DELAY: Duration = Duration::from_secs(10);

static CHECK: OnceLock<StopCheck> = OnceLock::new();
static REQUESTS: Semaphore = Semaphore::const_new(MAX_REQUESTS);

/// Enables `/can-stop` in a program that has the tools, on which this crate does not depend.
pub fn set_stop_check(check: StopCheck) {
    let _ = CHECK.set(check);
}

/// Returns the notice from which other nodes learn that this one is about to stop.
pub(crate) fn notice(node_id: i32) -> Option<Notice> {
    (REQUESTS.available_permits() < MAX_REQUESTS)
        .then(|| [ABOUT_TO_STOP.to_owned(), node_id.to_string(), String::new()])
}

/// Answers `/can-stop`. The check runs on `runtime`, so that it cannot delay the other probes.
pub(crate) fn wait(
    node: Option<&Arc<Node>>,
    has_broker_started: bool,
    runtime: &Handle,
) -> Option<Pending<'static, Option<&'static str>>> {
    let check = *CHECK.get()?;
    // A controller has no credentials for the brokers.
    if node.is_some_and(|node| !node.config().is_broker()) {
        return None;
    }

    // A node that is stuck in its start must be easy to replace.
    let Some(node) = node.filter(|_| has_broker_started).cloned() else {
        return Some(Box::pin(std::future::ready(None)));
    };
    let waiting = runtime.spawn(run_check(node, check));
    Some(Box::pin(async move {
        waiting.await.unwrap_or(Some("shutting down"))
    }))
}

async fn run_check(node: Arc<Node>, check: StopCheck) -> Option<&'static str> {
    let Ok(permit) = REQUESTS.try_acquire() else {
        return Some("too many requests for /can-stop");
    };
    let config = match client_config(&node) {
        Ok(config) => config,
        Err(error) => {
            warn!("/can-stop: cannot connect to the brokers: {error}");
            return Some("the cluster cannot be checked");
        }
    };

    let checking = check(config, node.node_id(), |text| warn!("/can-stop: {text}"));
    let objection = timeout(MAX_WAIT, checking)
        .await
        .unwrap_or(Some("it is still not safe after an hour"));
    info!("/can-stop: {}", objection.unwrap_or("ok"));

    tokio::spawn(async move {
        sleep(STOP_DELAY).await;
        drop(permit);
    });
    objection
}

fn client_config(node: &Node) -> anyhow::Result<ClientConfig> {
    let image = node.image();
    let config = node.config();
    let addresses: Vec<String> = image
        .cluster
        .brokers
        .values()
        .filter_map(|broker| broker.listener(&config.inter_broker_listener_name))
        .map(|endpoint| host_and_port(&endpoint.host, endpoint.port))
        .collect();

    let receiver = node.authentication.outgoing.broker_credentials();
    let credentials = receiver.borrow().clone()?;
    let client = ClientConfig::with_servers(ClientKind::Admin, &addresses.join(","))?;
    Ok(client.with_credentials(credentials))
}
