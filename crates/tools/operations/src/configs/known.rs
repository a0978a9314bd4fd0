//! Known config names, used to catch typos before any change is made.
//!
//! A newer cluster may know more configs, and a broker accepts configs of plugins under any name,
//! so the cluster makes the final decision.

use ottla_log::metadata::config::{self, ConfigDef, ConfigType, Definition};
use ottla_log::settings;

use super::entity::EntityType;

pub const USER_AND_CLIENT_QUOTAS: [(&str, &str); 4] = [
    (
        "producer_byte_rate",
        "Bytes a second that may be sent to each broker.",
    ),
    (
        "consumer_byte_rate",
        "Bytes a second that may be fetched from each broker.",
    ),
    (
        "request_percentage",
        "Share of the time of one thread that requests may take on each broker, in percent.",
    ),
    (
        "controller_mutation_rate",
        "Partitions a second that may be created or deleted.",
    ),
];
pub const IP_QUOTAS: [(&str, &str); 1] = [(
    "connection_creation_rate",
    "New connections a second that each broker accepts.",
)];

/// Returns the valid config names for a user, client id or IP address.
pub fn quota_names(type_: EntityType) -> Vec<&'static str> {
    let mut names: Vec<&str> = if type_ == EntityType::Ips {
        &IP_QUOTAS[..]
    } else {
        &USER_AND_CLIENT_QUOTAS
    }
    .iter()
    .map(|(name, _)| *name)
    .collect();
    if type_ == EntityType::Users {
        names.extend(["SCRAM-SHA-256", "SCRAM-SHA-512"]);
    }
    names
}

fn definitions(type_: EntityType) -> Option<&'static ConfigDef> {
    match type_ {
        EntityType::Topics => Some(config::topic()),
        EntityType::Brokers => Some(config::broker()),
        EntityType::Groups => Some(config::group()),
        EntityType::ClientMetrics => Some(config::client_metrics()),
        EntityType::Clients | EntityType::Users | EntityType::Ips | EntityType::BrokerLoggers => {
            None
        }
    }
}

/// Returns the names of all configs that can be set on an entity, sorted.
pub fn names(type_: EntityType) -> Vec<&'static str> {
    let public_names = |def: &'static ConfigDef| {
        def.iter()
            .filter(|definition| !definition.internal)
            .map(|definition| definition.name)
            .collect()
    };
    let mut names: Vec<&str> = match type_ {
        EntityType::Brokers => public_names(config::dynamic_broker()),
        EntityType::Users | EntityType::Clients | EntityType::Ips => quota_names(type_),
        _ => definitions(type_).map(public_names).unwrap_or_default(),
    };
    names.sort_unstable();
    names
}

/// Looks up a config definition. Broker config names may have a listener prefix.
pub fn definition(type_: EntityType, name: &str) -> Option<&'static Definition> {
    match type_ {
        EntityType::Brokers => Some(&settings::find(name)?.definition),
        _ => definitions(type_)?.get(name),
    }
}

pub fn is_list(type_: EntityType, name: &str) -> bool {
    definition(type_, name).is_some_and(|definition| definition.config_type == ConfigType::List)
}

/// Returns whether the value must be hidden. An unknown broker config may be a plugin's password.
pub fn is_secret(type_: EntityType, name: &str) -> bool {
    type_ == EntityType::Brokers && settings::may_be_secret(name)
}

pub fn suggest_name(type_: EntityType, name: &str) -> Option<&'static str> {
    match type_ {
        _ if definition(type_, name).is_some() => None,
        EntityType::Brokers => settings::similar(name),
        _ => config::suggestion(name, definitions(type_)?),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_typos_get_a_suggestion() {
        assert_eq!(
            suggest_name(EntityType::Topics, "retention.sm"),
            Some("retention.ms")
        );
        assert_eq!(
            suggest_name(EntityType::Topics, "log.retention.ms"),
            Some("retention.ms")
        );
        assert_eq!(
            suggest_name(EntityType::Topics, "internal.segment.bytes"),
            None
        );
        assert_eq!(
            suggest_name(EntityType::Topics, "confluent.tier.enable"),
            None
        );
        assert_eq!(
            suggest_name(EntityType::Brokers, "leader.replication.throttled.rate"),
            None
        );
        assert_eq!(
            suggest_name(
                EntityType::Brokers,
                "listener.name.ext.ssl.keystore.location"
            ),
            None
        );

        assert_eq!(
            suggest_name(EntityType::Groups, "share.auto.offset.rset"),
            Some("share.auto.offset.reset")
        );
        assert_eq!(
            suggest_name(EntityType::Brokers, "balancer.mod"),
            Some("balancer.mode")
        );
        assert_eq!(suggest_name(EntityType::Users, "producer_byte_rat"), None);
    }

    #[test]
    fn passwords_and_unknown_broker_configs_are_secret() {
        assert!(is_secret(
            EntityType::Brokers,
            "listener.name.ext.ssl.keystore.password"
        ));
        assert!(is_secret(EntityType::Brokers, "my.plugin.token"));
        assert!(!is_secret(EntityType::Brokers, "log.retention.ms"));
        assert!(!is_secret(EntityType::Topics, "retention.ms"));
    }
}
