//! The entity types of `kafka-configs`.

use ottla_client_core::admin::ConfigResourceType;

/// A value of `--entity-type`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum EntityType {
    Topics,
    Clients,
    Users,
    Brokers,
    Ips,
    ClientMetrics,
    Groups,
    BrokerLoggers,
}

/// All types, in the order in which Kafka lists them.
pub(super) const TYPES: [EntityType; 8] = [
    EntityType::Topics,
    EntityType::Clients,
    EntityType::Users,
    EntityType::Brokers,
    EntityType::Ips,
    EntityType::ClientMetrics,
    EntityType::Groups,
    EntityType::BrokerLoggers,
];

/// The flags that take an entity's name, in the order in which Kafka checks them.
pub(super) const NAME_FLAGS: [(&str, EntityType); 8] = [
    ("topic", EntityType::Topics),
    ("client", EntityType::Clients),
    ("user", EntityType::Users),
    ("broker", EntityType::Brokers),
    ("broker-logger", EntityType::BrokerLoggers),
    ("ip", EntityType::Ips),
    ("client-metrics", EntityType::ClientMetrics),
    ("group", EntityType::Groups),
];

/// The flags that select a default entity, in Kafka's validation order.
pub(super) const DEFAULTS_FLAGS: [(&str, EntityType); 4] = [
    ("client-defaults", EntityType::Clients),
    ("user-defaults", EntityType::Users),
    ("broker-defaults", EntityType::Brokers),
    ("ip-defaults", EntityType::Ips),
];

impl EntityType {
    /// Returns the broker id that an entity of this type and name refers to.
    pub(super) fn node_id(self, name: &str) -> Option<i32> {
        name.parse()
            .ok()
            .filter(|_| matches!(self, EntityType::Brokers | EntityType::BrokerLoggers))
    }

    /// Returns an entity as JSON. An empty name means the default entity.
    pub(super) fn document(self, name: &str) -> serde_json::Value {
        let mut entity =
            serde_json::json!({self.key(): Some(name).filter(|name| !name.is_empty())});
        if let Some(id) = self.node_id(name) {
            entity["nodeId"] = id.into();
        }
        entity
    }

    /// Returns the `--entity-type` value.
    pub(super) const fn name(self) -> &'static str {
        match self {
            EntityType::Topics => "topics",
            EntityType::Clients => "clients",
            EntityType::Users => "users",
            EntityType::Brokers => "brokers",
            EntityType::Ips => "ips",
            EntityType::ClientMetrics => "client-metrics",
            EntityType::Groups => "groups",
            EntityType::BrokerLoggers => "broker-loggers",
        }
    }

    /// Returns the singular type name by dropping the last letter, as Kafka's tool does.
    pub(super) fn singular(self) -> &'static str {
        let name = self.name();
        &name[..name.len() - 1]
    }

    /// Returns the type with this name. `lenient` also accepts `Topic` for `topics`.
    pub(super) fn parse(text: &str, lenient: bool) -> Option<EntityType> {
        let is_meant = |type_: &EntityType| {
            let flag = NAME_FLAGS
                .iter()
                .find(|(_, of)| of == type_)
                .map(|(flag, _)| *flag);
            type_.name() == text
                || lenient
                    && (type_.name().eq_ignore_ascii_case(text)
                        || flag.is_some_and(|flag| flag.eq_ignore_ascii_case(text)))
        };
        TYPES.into_iter().find(is_meant)
    }

    pub(super) fn has_defaults(self) -> bool {
        DEFAULTS_FLAGS.iter().any(|(_, type_)| *type_ == self)
    }

    /// Returns the protocol's config resource type, or `None` for quota and credential entities.
    pub(super) fn resource_type(self) -> Option<ConfigResourceType> {
        match self {
            EntityType::Topics => Some(ConfigResourceType::Topic),
            EntityType::Brokers => Some(ConfigResourceType::Broker),
            EntityType::BrokerLoggers => Some(ConfigResourceType::BrokerLogger),
            EntityType::ClientMetrics => Some(ConfigResourceType::ClientMetrics),
            EntityType::Groups => Some(ConfigResourceType::Group),
            EntityType::Clients | EntityType::Users | EntityType::Ips => None,
        }
    }

    /// Returns the entity's JSON key. For quotas it is the protocol's entity type.
    pub(super) fn key(self) -> &'static str {
        match self {
            EntityType::Users => "user",
            EntityType::Clients => "client-id",
            EntityType::Ips => "ip",
            EntityType::ClientMetrics => "client-metrics",
            other => other.singular(),
        }
    }
}

/// Returns `NAME_FLAGS` and `DEFAULTS_FLAGS`, each flag with the name of its type.
pub(super) const fn type_flags() -> [(&'static str, &'static str); 12] {
    let mut flags = [("", ""); 12];
    let mut at = 0;
    while at < flags.len() {
        let (flag, type_) = if at < NAME_FLAGS.len() {
            NAME_FLAGS[at]
        } else {
            DEFAULTS_FLAGS[at - NAME_FLAGS.len()]
        };
        flags[at] = (flag, type_.name());
        at += 1;
    }
    flags
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn types_are_read_by_their_names() {
        for type_ in TYPES {
            assert_eq!(EntityType::parse(type_.name(), false), Some(type_));
        }
        assert_eq!(EntityType::parse("topic", false), None);
        assert_eq!(EntityType::parse("topic", true), Some(EntityType::Topics));
        assert_eq!(
            EntityType::parse("Broker-Logger", true),
            Some(EntityType::BrokerLoggers)
        );
        assert_eq!(EntityType::parse("partitions", true), None);
    }
}
