//! Detects listener settings with a misspelt listener, SASL mechanism or config name.
//!
//! Differs: Kafka ignores them. Here one that would restrict access is rejected, and the log names
//! the others. Nodes often share a file, so the settings of a listener that only
//! `listener.security.protocol.map` knows are never refused.

use ottla_log::metadata::config::{self, ConfigError, variables};
use ottla_wire::common::suggest;
use ottla_wire::internal::SharedSort;

use super::{BrokerConfig, Endpoint, FIRST_MESSAGE_TIMEOUT, SecurityProtocol, is_known};

/// Without these rules the whole realm is accepted, and `kafka/ANYTHING` is the user `kafka`.
const KERBEROS_RULES: &str = "sasl.kerberos.principal.to.local.rules";

/// The name prefixes of the configs that restrict access to a listener.
const ACCESS_CONFIG_PREFIXES: [&str; 16] = [
    "connections.max.reauth.ms",
    "max.connection",
    "sasl.enabled.mechanisms",
    "sasl.jaas.config",
    KERBEROS_RULES,
    "sasl.oauthbearer.expected.",
    "sasl.oauthbearer.jwks.endpoint.url",
    "sasl.server.callback.handler.class",
    "ssl.ca.",
    "ssl.cipher.suites",
    "ssl.client.auth",
    "ssl.crl",
    "ssl.enabled.protocols",
    "ssl.principal.mapping.rules",
    "ssl.truststore.certificates",
    "ssl.truststore.location",
];

/// Access restrictions whose absence causes no visible error. Near-miss names are rejected.
const FAIL_OPEN_CONFIGS: [&str; 7] = [
    "authorizer.class.name",
    KERBEROS_RULES,
    "sasl.oauthbearer.expected.audience",
    "sasl.oauthbearer.expected.issuer",
    "sasl.oauthbearer.jwks.endpoint.url",
    "ssl.client.auth",
    "ssl.truststore.location",
];

/// The configs that each listener has for itself, besides those of TLS and SASL.
const PER_LISTENER_CONFIGS: [&str; 6] = [
    FIRST_MESSAGE_TIMEOUT,
    "connections.max.reauth.ms",
    "max.connection.creation.rate",
    "max.connections",
    "num.network.threads",
    "principal.builder.class",
];

/// The properties of `ottla certificates` and `--secure` have this map, and prepare a listener SSL
/// that a node need not open. That is not worth a warning.
const GENERATED_PROTOCOL_MAP: &str = "SASL_SSL:SASL_SSL,SSL:SSL,CONTROLLER:SSL";
const GENERATED_OPTIONAL_CONFIG: &str = "listener.name.ssl.ssl.client.auth";
/// The super user that identifies generated properties even if the map was edited.
const GENERATED_USER: &str = "User:ottla-node";

/// Warns about, or rejects, each setting that applies to no listener.
pub(super) fn check(config: &BrokerConfig) -> Result<Vec<String>, ConfigError> {
    let mut warnings = Vec::new();
    let is_generated = config.originals().get("listener.security.protocol.map").is_some_and(|map| map.trim() == GENERATED_PROTOCOL_MAP);
    for (name, value) in config.originals().iter().filter(|(name, _)| !is_generated || *name != GENERATED_OPTIONAL_CONFIG) {
        let Some(UnusedSetting { problem, may_be_meant }) = detect_misspelt_name(config, name).or_else(|| detect_wrong_prefix(config, name)) else { continue };
        if may_be_meant && !["", "none"].contains(&value.trim()) && !is_stale_generated_setting(config, name) {
            return Err(ConfigError::Config(format!("{name} would not restrict access: {problem}; correct the name, or remove the setting")));
        }
        warnings.push(format!("{name} has no effect: {problem}"));
    }
    Ok(warnings)
}

/// Recognizes a generated setting for a listener that the user replaced, unless the new one lacks
/// the restriction. A SASL listener without credentials accepts nobody.
fn is_stale_generated_setting(config: &BrokerConfig, name: &str) -> bool {
    let is_set = |name: &str| config.originals().contains_key(name);
    let is_guarded = |endpoint: &Endpoint| {
        let own = format!("listener.name.{}.ssl.client.auth", endpoint.listener.to_lowercase());
        endpoint.security_protocol != SecurityProtocol::Ssl || is_set(&own) || is_set("ssl.client.auth")
    };
    let is_login = name.starts_with("listener.name.sasl_ssl.") && name.ends_with(".sasl.jaas.config");
    config.originals().get("super.users").is_some_and(|users| users.contains(GENERATED_USER))
        && (is_login || (name == GENERATED_OPTIONAL_CONFIG && config.listeners.iter().all(is_guarded)))
}

/// A setting that applies to no listener.
struct UnusedSetting {
    problem: String,
    /// Whether it may be meant to restrict access to a listener of this node.
    may_be_meant: bool,
}

/// Recognizes a misspelling of an access restriction that is not set.
fn detect_misspelt_name(config: &BrokerConfig, name: &str) -> Option<UnusedSetting> {
    let base = variables::strip_prefixes(name);
    if is_known(name) {
        return None;
    }
    let near = config::suggestion(base, config::broker()).filter(|near| FAIL_OPEN_CONFIGS.contains(near) && is_restriction_required(config, near))?;
    let meant = format!("{}{near}", &name[..name.len() - base.len()]);
    let is_set = config.originals().contains_key(&meant);
    (!is_set).then(|| UnusedSetting { problem: format!("the config is unknown, and probably means {meant}"), may_be_meant: true })
}

/// Recognises a name whose prefix leads to no listener that reads the config.
fn detect_wrong_prefix(config: &BrokerConfig, name: &str) -> Option<UnusedSetting> {
    let lower = name.to_lowercase();
    if !lower.starts_with("listener") {
        return None;
    }
    let guard = ACCESS_CONFIG_PREFIXES.into_iter().find(|guard| lower.contains(&format!(".{guard}")) && is_restriction_required(config, guard));
    let could_read = |endpoint: &&Endpoint| guard.is_some_and(|guard| protocol_uses_config(endpoint.security_protocol, guard));
    let readers: Vec<&Endpoint> = config.listeners.iter().filter(could_read).collect();
    let Some((listener, rest)) = name.strip_prefix("listener.name.").and_then(|rest| rest.split_once('.')) else {
        let problem = "the settings of a listener begin with listener.name.NAME. in lower case".to_owned();
        return guard.map(|_| UnusedSetting { problem, may_be_meant: !readers.is_empty() });
    };
    let own = config.listeners.iter().map(|endpoint| &endpoint.listener).chain(&config.controller_listener_names);
    let mut own: Vec<String> = own.map(|name| name.to_lowercase()).collect();
    own.shared_sort();
    own.dedup();
    if !own.iter().any(|name| name == listener) {
        let hint = suggest::closest(listener, own.iter().map(String::as_str)).map(|near| format!(" (did you mean {near}?)"));
        let problem = format!("'{listener}' is not one of this node's listeners, {}{}", own.join(", "), hint.unwrap_or_default());
        // The map usually has the protocols' own names, whether or not a listener is called so. Such a
        // name is probably meant for a listener with a name of its own that lacks the setting.
        let has_its_own =
            |endpoint: &Endpoint| config.originals().contains_key(&format!("listener.name.{}.{rest}", endpoint.listener.to_lowercase()));
        let is_of_other_node = match SecurityProtocol::from_name(&listener.to_uppercase()) {
            Some(_) => readers.iter().all(|endpoint| SecurityProtocol::from_name(&endpoint.listener).is_some() || has_its_own(endpoint)),
            None => config.protocols.contains_key(&listener.to_uppercase()),
        };
        let is_of_other_node = is_of_other_node && listener == listener.to_lowercase() && is_known(name);
        return Some(UnusedSetting { problem, may_be_meant: !readers.is_empty() && !is_of_other_node });
    }
    let base = variables::strip_prefixes(name);
    let protocol = config.security_protocol(listener);
    let is_read = guard.is_some_and(|guard| protocol_uses_config(protocol, guard));
    if !is_known(base) {
        // Names that do not restrict access are listed with the other unknown configs.
        let problem = format!("a listener has no setting '{rest}'; the name of a SASL mechanism is in lower case, as in scram-sha-256");
        return (is_known(name) || guard.is_some()).then_some(UnusedSetting { problem, may_be_meant: is_read });
    }
    if !base.starts_with("ssl.") && !base.starts_with("sasl.") && !PER_LISTENER_CONFIGS.contains(&base) {
        return Some(UnusedSetting { problem: format!("{base} applies only to the whole node, without a prefix"), may_be_meant: is_read });
    }
    (!protocol_uses_config(protocol, base)).then(|| UnusedSetting { problem: format!("that listener's protocol is {protocol}"), may_be_meant: false })
}

/// Kerberos rules are required only if a listener has no other mechanism. With GSSAPI and another
/// mechanism, wrong Kerberos settings only cause a warning.
fn is_restriction_required(config: &BrokerConfig, guard: &str) -> bool {
    let has_only_gssapi = |endpoint: &Endpoint| {
        let settings = config.settings().of_listener(&endpoint.listener);
        endpoint.security_protocol.uses_sasl() && settings.list("sasl.enabled.mechanisms").iter().all(|name| *name == "GSSAPI")
    };
    guard != KERBEROS_RULES || config.listeners.iter().any(has_only_gssapi)
}

/// Returns whether a listener with this protocol reads a config.
fn protocol_uses_config(protocol: SecurityProtocol, config: &str) -> bool {
    if config.starts_with("ssl.") {
        matches!(protocol, SecurityProtocol::Ssl | SecurityProtocol::SaslSsl)
    } else if config.starts_with("sasl.") || config == "connections.max.reauth.ms" {
        matches!(protocol, SecurityProtocol::SaslPlaintext | SecurityProtocol::SaslSsl)
    } else {
        true
    }
}
