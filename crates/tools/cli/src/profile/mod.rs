//! Profiles: named connection settings that the user stores with `ottla profile`.
//!
//! Every tool that connects uses the profile that `--profile` or `KAFKA_PROFILE` names, or
//! otherwise the one that `ottla profile use` has selected (`choice`). Flags and files take
//! precedence over the profile's properties.
//!
//! Invariant: changes that a profile forbids are rejected where requests are sent
//! ([`ChangeGuard`](ottla_client_core::ChangeGuard)), whichever tool sends them.

mod addresses;
mod choice;
mod clusters;
mod services;
mod store;

use ottla_client_core::ProfileChooser;
use ottla_security::http::split_urls;

use crate::args::Connection;
use crate::client_properties::{BOOTSTRAP_PROPERTIES, read_properties};
use crate::exit::Usage;
use crate::session::Session;
use crate::suggestion::flag;

pub(crate) use choice::{ChosenBy, ChosenProfile, ProfileSelection};
pub use services::ProfileService;
pub use store::{Entry, Profiles};

/// Returns the profile chooser for this invocation's clients. `asked` is the value of `--profile`.
pub fn active(session: &Session, asked: Option<&str>) -> anyhow::Result<ProfileChooser> {
    Ok(ProfileSelection::read(session, asked)?.into_chooser())
}

/// Returns the profile chooser for a target cluster. Only the explicitly named profile, `asked`,
/// supplies properties. All guards still apply, and there is no localhost default.
pub fn target_chooser(session: &Session, asked: Option<&str>) -> anyhow::Result<ProfileChooser> {
    Ok(ProfileSelection::read(session, asked)?
        .into_target_chooser(session.target_connect_to.clone()))
}

/// Fails if a profile forbids changes to this cluster, and thus to its services. May prompt.
pub fn allows_service_change(
    session: &Session,
    cluster_id: &str,
    service: &str,
) -> anyhow::Result<()> {
    ProfileSelection::read(session, session.requested_profile())?
        .allows_service_change(cluster_id, service)
        .map_err(anyhow::Error::msg)
}

/// Returns the service `name` of the `--command-config` file, or else of the selected profile,
/// unless the command is for another cluster.
pub fn service(
    session: &Session,
    connection: &Connection,
    name: &str,
) -> anyhow::Result<Option<ProfileService>> {
    let mut file = connection
        .config_file()?
        .map(read_properties)
        .transpose()?
        .unwrap_or_default();
    file.extend(connection.properties()?);
    if let Some(service) = ProfileService::from_properties(&file, name) {
        return Ok(Some(service));
    }

    let in_file = BOOTSTRAP_PROPERTIES
        .iter()
        .find_map(|key| file.get(*key).map(String::as_str));
    let variable = session
        .variable("KAFKA_BOOTSTRAP_SERVERS")
        .filter(|servers| !servers.trim().is_empty());
    let brokers = connection.servers()?.or(in_file).or(variable);
    let selection = ProfileSelection::read(session, session.requested_profile())?;
    Ok(selection
        .for_registry(brokers)
        .and_then(|profile| ProfileService::of_profile(&profile, name)))
}

/// Returns the flag that selects a service: `--profile` if it is a profile's `service`, and
/// otherwise `url_flag` with its URL.
pub fn service_flag(
    session: &Session,
    service: Option<&ProfileService>,
    url_flag: &str,
    url: &str,
) -> String {
    let profile = service.and_then(|service| service.profile.as_deref());
    match (profile, session.requested_profile()) {
        (Some(name), _) => flag("profile", name),
        (None, Some(name)) => flag("profile", name) + &flag(url_flag, url),
        (None, None) => flag(url_flag, url),
    }
}

/// Checks and normalizes a comma-separated list of a service's URLs. A bare `HOST:PORT` gets
/// `scheme`. `service` and `password` name the service and its password option in errors.
pub fn service_urls(
    list: &str,
    scheme: &str,
    service: &str,
    password: &str,
) -> Result<String, Usage> {
    let urls = split_urls(list);
    if urls.is_empty() {
        return Err(Usage(format!("the URL of the {service} is empty")));
    }
    if list.contains('@') {
        return Err(Usage(format!(
            "pass credentials with --user and {password}, not in the URL"
        )));
    }

    let complete = |url: &str| {
        if url.contains("://") {
            url.to_owned()
        } else {
            format!("{scheme}://{url}")
        }
    };
    Ok(Vec::from_iter(urls.into_iter().map(complete)).join(","))
}

/// Returns the names of all profiles, or none if the file cannot be read.
pub fn names(session: &Session) -> Vec<String> {
    Profiles::load(session)
        .unwrap_or_default()
        .profiles
        .into_keys()
        .collect()
}
