//! The flags and the names that select an entity type.

use ottla_operations::configs::entity::{EntityType, TYPES};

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

/// Returns the type with this name. `lenient` also accepts `Topic` for `topics`.
pub(super) fn parse_type(text: &str, lenient: bool) -> Option<EntityType> {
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

pub(super) fn has_defaults(wanted: EntityType) -> bool {
    DEFAULTS_FLAGS.iter().any(|(_, type_)| *type_ == wanted)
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
            assert_eq!(parse_type(type_.name(), false), Some(type_));
        }
        assert_eq!(parse_type("topic", false), None);
        assert_eq!(parse_type("topic", true), Some(EntityType::Topics));
        assert_eq!(
            parse_type("Broker-Logger", true),
            Some(EntityType::BrokerLoggers)
        );
        assert_eq!(parse_type("partitions", true), None);
    }
}
