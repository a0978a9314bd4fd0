//! The converters of ottla's Kafka Connect, which [`plugins`] lists. The formats are in
//! `ottla_data`. The public modules hold what the transforms need too.
//!
//! This crate has no API: any release may change it, and the crate `ottla` does not re-export it.

mod json;
mod nulls;
mod registry;
pub mod schema_cache;
mod simple;
#[cfg(test)]
mod tests;
pub mod values;
mod zeros;

use ottla_connect_api::{
    Bytes, Config, ConfigDef, ConfigKey, ConfigType, Converter, Data, HeaderConverter, Importance,
};
use ottla_connect_api::{Plugin, RecordHeader, Result, Type, async_trait};

use crate::json::{JsonConverter, JsonRecordConverter};
use crate::simple::{BinaryConverter, StringConverter};
use crate::values::SimpleHeaderConverter;

/// Java's worker sets this key itself, whatever the config says.
const CONVERTER_TYPE_KEY: ConfigKey = ConfigKey::new(
    "converter.type",
    ConfigType::String,
    "What the converter is for. The worker knows that by itself.",
)
.check(|word| {
    if ["key", "value", "header"].contains(&word) {
        Ok(())
    } else {
        Err("String must be one of: key, value, header".to_owned())
    }
})
.importance(Importance::Low);

/// Returns the converters. One that also converts headers is listed once for each use.
pub fn plugins() -> Vec<Plugin> {
    let mut plugins = registry::plugins();

    // Adds a class both as a record converter and as a header converter.
    macro_rules! add {
        ($class:expr, $keys:expr, $make:expr) => {
            add!($class, $keys, $make, |config, _| Ok(Box::new(
                RecordAdapter(Box::new($make(config)?))
            )))
        };
        ($class:expr, $keys:expr, $make:expr, $for_records:expr) => {{
            fn config_def() -> ConfigDef {
                ConfigDef::new(&[CONVERTER_TYPE_KEY]).with_keys($keys)
            }
            let class = concat!("org.apache.kafka.connect.", $class);
            plugins.push(Plugin::converter(class, config_def, $for_records));
            plugins.push(Plugin::header_converter(class, config_def, |config| {
                Ok(Box::new($make(config)?))
            }));
        }};
    }

    macro_rules! binary {
        ($($name:literal $ty:ident),*) => {$({
            fn make(_: &Config) -> Result<BinaryConverter> {
                Ok(BinaryConverter::new($name, Type::$ty))
            }
            add!(concat!("converters.", $name, "Converter"), &[], make);
        })*};
    }

    add!(
        "json.JsonConverter",
        json::KEYS,
        JsonConverter::new,
        |config, is_key| Ok(Box::new(JsonRecordConverter::new(config, is_key)?))
    );
    add!(
        "storage.StringConverter",
        simple::STRING_KEYS,
        StringConverter::new
    );
    binary!(
        "ByteArray" Bytes,
        "Boolean" Boolean,
        "Short" Int16,
        "Integer" Int32,
        "Long" Int64,
        "Float" Float32,
        "Double" Float64
    );

    let class = "org.apache.kafka.connect.storage.SimpleHeaderConverter";
    plugins.push(Plugin::header_converter(class, ConfigDef::default, |_| {
        Ok(Box::new(SimpleHeaderConverter::default()))
    }));
    plugins
}

/// Adapts a header converter for keys and values. The topic is ignored.
struct RecordAdapter(Box<dyn HeaderConverter>);

#[async_trait]
impl Converter for RecordAdapter {
    async fn encode(
        &mut self,
        _: &str,
        data: &Data,
        _: &mut Vec<RecordHeader>,
    ) -> Result<Option<Bytes>> {
        self.0.encode(data)
    }

    async fn decode(&mut self, _: &str, bytes: Option<&Bytes>, _: &[RecordHeader]) -> Result<Data> {
        self.0.decode(bytes)
    }
}
