//! The outbox pattern: routes messages inserted into a captured table to their topics.

mod binary;
mod columns;
mod payload;
pub(crate) mod recent;
mod router;
#[cfg(test)]
mod tests;

use ottla_connect_api::Plugin;

pub(crate) fn plugins() -> [Plugin; 2] {
    [
        Plugin::transformation(
            "io.debezium.transforms.outbox.EventRouter",
            router::config_def,
            |config| Ok(Box::new(router::EventRouter::new(config)?)),
        ),
        Plugin::converter(
            "io.debezium.converters.BinaryDataConverter",
            binary::config_def,
            |config, is_key| Ok(Box::new(binary::BinaryDataConverter::new(config, is_key)?)),
        )
        .with_aliases(&["io.debezium.converters.ByteBufferConverter"]),
    ]
}
