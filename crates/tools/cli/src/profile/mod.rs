//! Profiles: named connection settings that the user stores with `ottla profile`.
//!
//! Every tool that connects uses the profile that `--profile` or `KAFKA_PROFILE` names, or
//! otherwise the one that `ottla profile use` has selected (`choice`). Flags and files take
//! precedence over the profile's properties.
//!
//! Invariant: changes that a profile forbids are rejected where requests are sent
//! ([`ChangeGuard`](ottla_client::ChangeGuard)), whichever tool sends them.

mod addresses;
mod choice;
mod clusters;
mod store;

use ottla_client::ProfileChooser;

use crate::session::Session;

pub(crate) use choice::{ChosenBy, ChosenProfile, ProfileSelection};
pub use store::{Entry, Profiles};

/// Returns the profile chooser for this invocation's clients. `asked` is the value of `--profile`.
pub fn active(session: &Session, asked: Option<&str>) -> anyhow::Result<ProfileChooser> {
    Ok(ProfileSelection::read(session, asked)?.into_chooser())
}

/// Returns the profile chooser for a target cluster. Only the explicitly named profile, `asked`,
/// supplies properties. All guards still apply, and there is no localhost default.
pub fn target_chooser(session: &Session, asked: Option<&str>) -> anyhow::Result<ProfileChooser> {
    Ok(ProfileSelection::read(session, asked)?.into_target_chooser(session.target_connect_to.clone()))
}

/// Fails if a profile forbids changes to this cluster, and thus to its services. May prompt.
pub fn allows_service_change(session: &Session, cluster_id: &str, service: &str) -> anyhow::Result<()> {
    ProfileSelection::read(session, session.requested_profile())?.allows_service_change(cluster_id, service).map_err(anyhow::Error::msg)
}

/// Returns the names of all profiles, or none if the file cannot be read.
pub fn names(session: &Session) -> Vec<String> {
    Profiles::load(session).unwrap_or_default().profiles.into_keys().collect()
}
