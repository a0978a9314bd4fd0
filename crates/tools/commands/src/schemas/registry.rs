//! Finds the Schema Registry of `ottla schemas`.

use std::collections::BTreeMap;

use ottla_cli::args::Options;
use ottla_cli::session::Session;
use ottla_cli::{connect, local_registry, schema_registry};
use ottla_serdes_core::{Registry, URL};

/// Returns the registry, and whether it is the localhost fallback.
pub(crate) fn find(session: &mut Session, options: &Options) -> anyhow::Result<(Registry, bool)> {
    // Other commands print the file's warnings when they connect to the brokers.
    for path in options.values("command-config") {
        connect::properties_file(session, path)?;
    }

    if let Some(registry) = schema_registry::find(session, options.connection(), &BTreeMap::new())?
    {
        return Ok((registry, false));
    }
    // Do not fall back to the local registry if a cluster was selected.
    let has_profile = options
        .profile()
        .or(session.variable("KAFKA_PROFILE"))
        .is_some_and(|name| !name.trim().is_empty());
    let mut fallback = BTreeMap::new();
    let has_url = options.connection().properties()?.contains_key(URL);
    if !has_profile && !has_url && !options.has("command-config") {
        fallback.extend(
            [(URL, local_registry::URL), ("max.retries", "0")]
                .map(|(key, value)| (key.to_owned(), value.to_owned())),
        );
    }
    Ok((
        schema_registry::require(session, options.connection(), &fallback)?,
        true,
    ))
}
