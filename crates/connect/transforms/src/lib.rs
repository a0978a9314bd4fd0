//! The transforms and predicates of ottla's Kafka Connect, which [`plugins`] lists.
//!
//! Source: `org.apache.kafka.connect.transforms`.
//!
//! This crate has no API: any release may change it, and the crate `ottla` does not re-export it.

mod cast;
mod common;
mod extract_field;
mod field_path;
mod flatten;
mod headers;
mod insert_field;
mod mask_field;
mod predicates;
pub mod regex;
mod reshape;
mod routers;
#[cfg(test)]
mod tests;
mod timestamp_converter;

use ottla_connect_api::{ConfigDef, Plugin};

use crate::common::{KeyOrValueTransform, Side};

/// Returns the transforms and predicates. Instantiating one is cheap, and fully checks its config.
pub fn plugins() -> Vec<Plugin> {
    let mut plugins = Vec::new();

    macro_rules! add {
        ($kind:ident, $name:expr, $keys:expr, |$config:pat_param| $make:expr) => {
            let class = concat!("org.apache.kafka.connect.transforms.", $name);
            plugins.push(Plugin::$kind(
                class,
                || ConfigDef::new($keys),
                |$config| Ok(Box::new($make)),
            ));
        };
    }

    // Adds a transform of the whole record.
    macro_rules! whole {
        ($module:ident::$name:ident, $keys:ident) => {
            add!(
                transformation,
                stringify!($name),
                $module::$keys,
                |config| $module::$name::new(config)?
            );
        };
    }

    // Adds the `$Key` and `$Value` variants of a transform.
    macro_rules! sided {
        ($module:ident::$name:ident, $keys:ident) => {
            sided!($module::$name, $keys, Key);
            sided!($module::$name, $keys, Value);
        };
        ($module:ident::$name:ident, $keys:ident, $side:ident) => {
            add!(
                transformation,
                concat!(stringify!($name), "$", stringify!($side)),
                $module::$keys,
                |config| {
                    KeyOrValueTransform(Side::$side, Box::new($module::$name::new(config)?))
                }
            );
        };
    }

    sided!(cast::Cast, KEYS);
    sided!(extract_field::ExtractField, KEYS);
    sided!(flatten::Flatten, KEYS);
    sided!(headers::HeaderFrom, HEADER_FROM_KEYS);
    sided!(insert_field::InsertField, KEYS);
    sided!(mask_field::MaskField, KEYS);
    sided!(reshape::HoistField, HOIST_KEYS);
    sided!(reshape::ReplaceField, REPLACE_KEYS);
    sided!(reshape::SetSchemaMetadata, METADATA_KEYS);
    sided!(timestamp_converter::TimestampConverter, KEYS);
    whole!(headers::DropHeaders, DROP_KEYS);
    whole!(headers::InsertHeader, INSERT_KEYS);
    whole!(reshape::ValueToKey, VALUE_TO_KEY_CONFIG);
    whole!(routers::RegexRouter, REGEX_KEYS);
    whole!(routers::TimestampRouter, TIMESTAMP_KEYS);

    add!(transformation, "Filter", &[], |_| routers::Filter);
    add!(
        predicate,
        "predicates.TopicNameMatches",
        predicates::TOPIC_KEYS,
        |config| predicates::TopicNameMatches::new(config)?
    );
    add!(
        predicate,
        "predicates.HasHeaderKey",
        predicates::HEADER_KEYS,
        |config| predicates::HasHeaderKey(config.string("name").into())
    );
    add!(predicate, "predicates.RecordIsTombstone", &[], |_| {
        predicates::RecordIsTombstone
    });
    plugins
}
