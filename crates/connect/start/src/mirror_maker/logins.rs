//! Verifies the credentials for the source clusters before the flows start.
//!
//! Differs: Java keeps running, and copies nothing, if every source rejects its credentials.

use std::collections::BTreeMap;
use std::time::Duration;

use anyhow::bail;
use ottla_client_core::{Admin, ClientConfig, ClientKind};
use ottla_connect::FlowSettings;
use ottla_connect_api::Properties;
use ottla_connector_mirror::flow::{Flow, Side};
use ottla_connector_mirror::keys::definition;
use ottla_wire::common::config_providers::resolve_strictly;
use tokio::task::JoinSet;
use tokio::time::timeout;
use tracing::error;

/// This logger name must not change, because users' log level settings refer to it.
const LOGGER: &str = "ottla_connector_mirror::maker::logins";

/// A source that times out may be down only temporarily, so its flows still start.
const TIMEOUT: Duration = Duration::from_secs(3);

/// Logs each source that rejects the credentials, and fails if all do.
pub(super) async fn check(flows: &[FlowSettings]) -> anyhow::Result<()> {
    let mut tries = JoinSet::new();
    let mut enabled_flows = 0;
    for flow in flows {
        // A flow's first connector is its `MirrorSourceConnector`.
        let Some((_, config)) = flow
            .connectors
            .first()
            .filter(|(_, config)| is_enabled(config))
        else {
            continue;
        };

        enabled_flows += 1;
        let (Some(client), source) = (source_client(config, &flow.worker), flow.source.clone())
        else {
            continue;
        };

        tries.spawn(async move {
            let error = timeout(TIMEOUT, Admin::connect(&client))
                .await
                .ok()?
                .err()?;
            let cause = error.authentication()?.to_string();
            let advice =
                format!("check {source}.security.protocol, {source}.sasl.* and {source}.ssl.*");
            Some((
                source.clone(),
                format!(
                    "the login at the cluster {source} has failed: {}; {advice}",
                    cause.trim_end_matches('.')
                ),
            ))
        });
    }

    let refusals: Vec<(String, String)> = tries.join_all().await.into_iter().flatten().collect();
    let are_all_refused = enabled_flows > 0 && refusals.len() == enabled_flows;
    // Flows may share a source, so keep one reason for each.
    let reasons: Vec<String> = BTreeMap::from_iter(refusals).into_values().collect();
    if are_all_refused {
        bail!("{}", reasons.join("; "));
    }

    for reason in reasons {
        error!(target: LOGGER, "{reason}. Flows from this cluster copy nothing, and keep retrying");
    }

    Ok(())
}

/// A flow that is not enabled only writes heartbeats.
fn is_enabled(config: &Properties) -> bool {
    config
        .get("enabled")
        .is_none_or(|enabled| !enabled.trim().eq_ignore_ascii_case("false"))
}

/// Returns `None` for an invalid config. Connector validation reports the error later.
fn source_client(config: &Properties, worker: &Properties) -> Option<ClientConfig> {
    let mut config = config.clone();
    let is_of_providers = |key: &String| key.starts_with("config.providers");
    config.extend(
        worker
            .clone()
            .into_iter()
            .filter(|(key, _)| is_of_providers(key)),
    );
    resolve_strictly(&mut config, |_| false).ok()?;
    config.retain(|key, _| !is_of_providers(key));
    let flow = Flow::new(&definition().parse(&config).ok()?, &Properties::new()).ok()?;
    let has_address = flow
        .properties(Side::Source, ClientKind::Admin)
        .contains_key("bootstrap.servers");
    flow.client(Side::Source, ClientKind::Admin, &[], &[])
        .ok()
        .filter(|_| has_address)
}
