//! The properties with which `--secure` completes those of a node.
//!
//! Invariant: the file and `--override` take precedence, except that only `--override` can leave a
//! listener without TLS. A file's listeners were usually written before the node was secured.

use std::collections::BTreeMap;
use std::path::Path;

use anyhow::bail;
use ottla_control_plane::config::BrokerConfig;
use ottla_security::acl::SUPER_USERS;
use ottla_security::certificates::{escape_property, node_security_properties};
use ottla_security::sasl::{INITIAL_USERS_FILE, NODE_USER};
use ottla_wire::common::properties;

use super::command_line::Options;
use super::listener_names::{PROTOCOL_MAP, items, name};

type Properties = BTreeMap<String, String>;

/// Adds the security properties that `node` lacks. `folder` has the node's certificates.
pub(super) fn add_defaults(
    options: &Options,
    folder: &Path,
    node: &mut Properties,
) -> anyhow::Result<()> {
    for (key, default) in properties::parse(&defaults(folder, node))? {
        // The other defaults need these entries, so they join those of the file.
        let is_merged =
            [PROTOCOL_MAP, "config.providers"].contains(&key.as_str()) && !options.overrides(&key);
        let value = node.entry(key).or_insert_with(|| default.clone());
        if is_merged {
            let is_missing = |item: &&str| items(value).all(|own| name(own) != name(item));
            let merged = items(value).chain(items(&default).filter(is_missing));
            let merged = Vec::from_iter(merged).join(",");
            *value = merged;
        }
    }

    if !node.contains_key("security.inter.broker.protocol") {
        node.entry("inter.broker.listener.name".to_owned())
            .or_insert_with(|| options.listener_name().to_owned());
    }

    // The services, and a broker at its controller, log in as the node.
    let principal = format!("User:{NODE_USER}");
    if let Some(users) = node.get_mut(SUPER_USERS)
        && (options.has_file() || !options.services.is_empty())
        && users.split(';').all(|user| user.trim() != principal)
    {
        *users = format!("{users};{principal}");
    }
    Ok(())
}

/// Returns the security properties for a node that has the properties `own`. The revocation list
/// covers only the generated CA, so other CAs in a user-supplied truststore do not need one.
pub(super) fn defaults(folder: &Path, own: &Properties) -> String {
    let stores = [
        "ssl.truststore.location",
        "ssl.truststore.certificates",
        "ssl.ca.location",
        "ssl.ca.pem",
    ];
    let is_set = |key: &str| own.keys().any(|name| name.ends_with(key));

    let logins = escape_property(&folder.join("logins.properties").to_string_lossy());
    let security = node_security_properties(folder);
    let text = format!("{security}{INITIAL_USERS_FILE}={logins}\n");
    if is_set("ssl.crl.location") || !stores.into_iter().any(is_set) {
        return text;
    }

    text + "ssl.crl.partial=true\n"
}

/// Fails if the file leaves a listener without TLS under `--secure`.
pub(super) fn check_listeners(options: &Options, config: &BrokerConfig) -> anyhow::Result<()> {
    let mut listeners = config.listeners.iter();
    if options.secure
        && !options.overrides(PROTOCOL_MAP)
        && let Some(open) = listeners.find(|listener| !listener.security_protocol.uses_tls())
    {
        bail!(
            "--secure requires TLS, but the file's listener {} has none; remove it, name it \
             SASL_SSL, or keep it as it is by giving {PROTOCOL_MAP} with --override",
            open.listener
        );
    }
    Ok(())
}
