//! The converters that keep their schemas in a Schema Registry, under the class names of Confluent's.
//!
//! Each format makes the text of a schema from Connect's schema, and a [`model::Plan`] from a
//! registered text. The plan reads and writes records. `converter` talks to the registry.

pub(crate) mod avro;
mod converter;
pub mod direct;
pub(crate) mod fuzz;
mod json_schema;
mod model;
mod options;
mod protobuf;
#[cfg(test)]
mod tests;

use ottla_connect_api::Plugin;

pub(crate) fn plugins() -> Vec<Plugin> {
    vec![
        Plugin::converter("io.confluent.connect.avro.AvroConverter", options::avro, |config, is_key| {
            converter::new(&avro::FORMAT, config, is_key)
        }),
        Plugin::converter("io.confluent.connect.protobuf.ProtobufConverter", options::protobuf, |config, is_key| {
            converter::new(&protobuf::FORMAT, config, is_key)
        }),
        Plugin::converter("io.confluent.connect.json.JsonSchemaConverter", options::json_schema, |config, is_key| {
            converter::new(&json_schema::FORMAT, config, is_key)
        }),
    ]
}
