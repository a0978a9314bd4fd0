//! Tells the user about brokers that a tool needs and that are offline.

use ottla_cli::session::Session;
use ottla_client_core::admin::Admin;
use ottla_operations::brokers::{RegisteredBrokers, down};

/// Warns that offline brokers are missing from a cluster-wide result.
pub(crate) fn warn_offline(session: &mut Session, registered: &RegisteredBrokers) {
    for id in registered.down() {
        session.warn(down(id).advise("skipping it"));
    }
}

/// Fails if any of these brokers is offline or unknown. Skipped in compatibility mode and when
/// connected to controllers, which do not list brokers.
pub(crate) async fn require_online(
    session: &Session,
    admin: &Admin,
    ids: impl IntoIterator<Item = i32>,
) -> anyhow::Result<()> {
    let running = admin.cluster().metadata();
    let missing: Vec<i32> = ids
        .into_iter()
        .filter(|id| !running.brokers.contains_key(id))
        .collect();
    if missing.is_empty() || session.compat() || admin.cluster().is_of_controllers() {
        return Ok(());
    }
    let registered = RegisteredBrokers::fetch(admin).await?;
    Ok(missing
        .into_iter()
        .try_for_each(|id| registered.check(id))?)
}
