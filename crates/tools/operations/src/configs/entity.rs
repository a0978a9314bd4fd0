//! The types of entities that have configs, quotas or credentials.

use ottla_client_core::admin::ConfigResourceType;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum EntityType {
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
pub const TYPES: [EntityType; 8] = [
    EntityType::Topics,
    EntityType::Clients,
    EntityType::Users,
    EntityType::Brokers,
    EntityType::Ips,
    EntityType::ClientMetrics,
    EntityType::Groups,
    EntityType::BrokerLoggers,
];

impl EntityType {
    /// Returns the broker id that an entity of this type and name refers to.
    pub fn node_id(self, name: &str) -> Option<i32> {
        name.parse()
            .ok()
            .filter(|_| matches!(self, EntityType::Brokers | EntityType::BrokerLoggers))
    }

    /// Returns the type's name in Kafka's tool.
    pub const fn name(self) -> &'static str {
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
    pub fn singular(self) -> &'static str {
        let name = self.name();
        &name[..name.len() - 1]
    }

    /// Returns the protocol's config resource type, or `None` for quota and credential entities.
    pub fn resource_type(self) -> Option<ConfigResourceType> {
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
    pub fn key(self) -> &'static str {
        match self {
            EntityType::Users => "user",
            EntityType::Clients => "client-id",
            EntityType::Ips => "ip",
            EntityType::ClientMetrics => "client-metrics",
            other => other.singular(),
        }
    }
}
