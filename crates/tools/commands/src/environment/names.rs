//! Restores listener names in properties derived from environment variables. Underscores become
//! dots, so `KAFKA_LISTENER_NAME_SASL_SSL_SSL_CLIENT_AUTH` would otherwise configure a listener
//! named `sasl`.

use ottla_log::metadata::config::variables;

use super::{Properties, read_file, set_from_file};

/// A listener of this node, or a controller listener that it connects to.
pub(super) struct Listener {
    /// The listener name in lower case, as in property names.
    pub(super) name: String,
    /// The security protocol in upper case.
    pub(super) protocol: String,
    pub(super) is_for_controllers: bool,
    pub(super) is_for_brokers: bool,
}

/// Returns the node's listeners, including its controller listeners, with lower-case names.
pub(super) fn listeners(properties: &Properties) -> Vec<Listener> {
    let list = |name: &str| -> Vec<String> {
        let items = properties
            .get(name)
            .into_iter()
            .flat_map(|list| list.split(','));
        items
            .map(|item| item.trim().to_lowercase())
            .filter(|item| !item.is_empty())
            .collect()
    };

    let controllers = list("controller.listener.names");
    let protocols = list("listener.security.protocol.map");
    let inter_broker = [
        list("inter.broker.listener.name"),
        list("security.inter.broker.protocol"),
    ]
    .concat();
    let mut names: Vec<String> = list("listeners")
        .iter()
        .filter_map(|listener| Some(listener.split_once("://")?.0.to_owned()))
        .collect();
    names.extend(controllers.iter().cloned());
    names.sort();
    names.dedup();

    let listener = |name: String| {
        let mapped = protocols
            .iter()
            .filter_map(|pair| pair.rsplit_once(':'))
            .find(|(listener, _)| listener.trim() == name);
        Listener {
            protocol: mapped
                .map_or(name.as_str(), |(_, protocol)| protocol.trim())
                .to_uppercase(),
            is_for_controllers: controllers.contains(&name),
            is_for_brokers: inter_broker.first() == Some(&name),
            name,
        }
    };

    names.into_iter().map(listener).collect()
}

/// Restores listener and mechanism names in properties derived from variables. `node` has all of
/// the node's properties. Nodes share variables, so other nodes' listeners count too.
pub(super) fn restore_listener_names(
    set: Properties,
    node: &Properties,
) -> anyhow::Result<Properties> {
    let mapped = node
        .get("listener.security.protocol.map")
        .into_iter()
        .flat_map(|map| map.split(','));
    let mapped = mapped.filter_map(|pair| Some(pair.rsplit_once(':')?.0.trim().to_lowercase()));
    let listeners: Vec<String> = listeners(node)
        .into_iter()
        .map(|listener| listener.name)
        .chain(mapped)
        .collect();
    let mut all = Properties::new();

    for (name, value) in set {
        if let Some(full_name) =
            restore_name(&name, &listeners).filter(|full_name| *full_name != name)
        {
            all.entry(full_name).or_insert(value);
        } else if let Some(stem) = name
            .strip_suffix(".file")
            .filter(|_| !variables::is_known(&name))
            .and_then(|stem| restore_name(stem, &listeners))
        {
            set_from_file(&mut all, stem, &value, &read_file(&value)?);
        } else {
            all.insert(name, value);
        }
    }

    Ok(all)
}

/// Restores the listener name in a property name, choosing the longest listener that matches.
fn restore_name(name: &str, listeners: &[String]) -> Option<String> {
    let written = name
        .strip_prefix("listener.name.")?
        .replace(".scram.sha.", ".scram-sha-");
    let is_setting = |full_name: &str| {
        variables::is_known(full_name)
            || variables::strip_prefixes(full_name).starts_with("ssl.")
                && !full_name.ends_with(".file")
    };

    let restore_for = |listener: &String| {
        let spellings = [listener.clone(), listener.replace(['_', '-'], ".")];
        let rest = spellings
            .iter()
            .find_map(|spelling| written.strip_prefix(spelling.as_str())?.strip_prefix('.'))?;
        Some((listener.len(), format!("listener.name.{listener}.{rest}")))
            .filter(|(_, full_name)| is_setting(full_name))
    };

    listeners
        .iter()
        .filter_map(restore_for)
        .max()
        .map(|(_, full_name)| full_name)
}
