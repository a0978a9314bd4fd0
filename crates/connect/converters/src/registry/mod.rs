//! Schema Registry converters, registered under Confluent's class names.

mod converter;
mod options;
mod protobuf_losses;
#[cfg(test)]
mod tests;

use ottla_connect_api::Plugin;
use ottla_schema::SchemaType;

pub(crate) fn plugins() -> Vec<Plugin> {
    vec![
        Plugin::converter(
            "io.confluent.connect.avro.AvroConverter",
            options::avro,
            |config, is_key| converter::new(SchemaType::Avro, config, is_key),
        ),
        Plugin::converter(
            "io.confluent.connect.protobuf.ProtobufConverter",
            options::protobuf,
            |config, is_key| converter::new(SchemaType::Protobuf, config, is_key),
        ),
        Plugin::converter(
            "io.confluent.connect.json.JsonSchemaConverter",
            options::json_schema,
            |config, is_key| converter::new(SchemaType::Json, config, is_key),
        ),
    ]
}
