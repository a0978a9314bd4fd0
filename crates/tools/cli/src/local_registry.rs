//! Finds the local schema registry, with which `ottla` subcommands decode a local broker's records.
//!
//! Invariant: the registry is used only if it reports the broker's cluster id, because schema ids
//! are not portable between registries.

use std::collections::BTreeMap;
use std::time::Duration;

use hyper::Request;
use ottla_client_core::{ClientConfig, ClientKind, Cluster};
use ottla_security::http::{HttpClient, Limits};
use ottla_serdes_core as serdes;
use ottla_serdes_core::Registry;
use serde_json::Value;

use crate::args::Connection;
use crate::session::Session;
use crate::{local_broker, schema_registry};

/// The default URL of `ottla serve --with schema-registry`.
pub const URL: &str = "http://localhost:8081";

/// Kept short so that an unrelated program on the registry's port cannot stall commands.
const PROBE_TIMEOUT: Duration = Duration::from_secs(2);

/// Returns the local registry, if neither a cluster nor a registry was configured.
pub async fn find(session: &mut Session, connection: &Connection) -> Option<Registry> {
    if !schema_registry::is_unconfigured(session, connection) {
        return None;
    }

    let is_same_cluster = tokio::time::timeout(PROBE_TIMEOUT, belongs_to_local_broker())
        .await
        .ok()??;
    if !is_same_cluster {
        return None;
    }

    schema_registry::find(
        session,
        connection,
        &BTreeMap::from([(serdes::URL.to_owned(), URL.to_owned())]),
    )
    .ok()?
    .map(Registry::discovered)
}

/// Returns whether the local registry and broker have the same cluster id, or `None` if unknown.
async fn belongs_to_local_broker() -> Option<bool> {
    let request = Request::get(format!("{URL}/v1/metadata/id"))
        .body(Default::default())
        .ok()?;
    let http = HttpClient::with_proxy(
        None,
        None,
        Limits {
            response_bytes: 64 << 10,
            ..Limits::default()
        },
    );
    let answer: Value = serde_json::from_slice(http.send(request).await.ok()?.body()).ok()?;
    let id = answer["scope"]["clusters"]["kafka-cluster"].as_str()?;
    let config = ClientConfig::with_servers(ClientKind::Admin, local_broker::ADDRESS).ok()?;
    let cluster = Cluster::connect(&config, "ottla").await.ok()?;
    Some(cluster.metadata().cluster_id.as_deref()? == id)
}
