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
use tokio::sync::OnceCell;

use crate::args::Connection;
use crate::session::Session;
use crate::{local_broker, schema_registry};

/// The default URL of `ottla serve --with schema-registry`.
pub const URL: &str = "http://localhost:8081";

/// Kept short so that an unrelated program on the registry's port cannot stall commands.
const PROBE_TIMEOUT: Duration = Duration::from_secs(2);

/// Returns the local registry, if none is configured and it belongs to the command's cluster.
pub async fn find(session: &mut Session, connection: &Connection) -> Option<Registry> {
    let is_usable = schema_registry::may_use_local(session, connection) && is_verified().await;
    is_usable.then(|| client(session, connection))?
}

/// Like [`find`], but sends no request, so that a topic without schemas is read without delay. The
/// caller must await [`is_verified`] before it uses the registry.
pub fn unverified(session: &mut Session, connection: &Connection) -> Option<Registry> {
    schema_registry::may_use_local(session, connection).then(|| client(session, connection))?
}

/// Returns whether the local registry runs and belongs to the local broker. It asks only once.
pub async fn is_verified() -> bool {
    static IS_VERIFIED: OnceCell<bool> = OnceCell::const_new();

    let probe = || async {
        let answer = tokio::time::timeout(PROBE_TIMEOUT, belongs_to_local_broker()).await;
        matches!(answer, Ok(Some(true)))
    };
    // Boxing keeps the client's large future out of the callers' per-record futures.
    *Box::pin(IS_VERIFIED.get_or_init(probe)).await
}

fn client(session: &mut Session, connection: &Connection) -> Option<Registry> {
    let url = BTreeMap::from([(serdes::URL.to_owned(), URL.to_owned())]);
    let found = schema_registry::find(session, connection, &url).ok()?;
    found.map(Registry::discovered)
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
