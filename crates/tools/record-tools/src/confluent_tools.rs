//! Confluent's six console tools. As in Confluent's scripts, each is Kafka's console consumer or
//! producer with another default for its formatter or line reader.

use clap::Command;
use ottla_cli::tool::{Parser, Tool};
use ottla_schema::SchemaType;

use crate::{console_consumer, console_producer};

pub const AVRO_CONSUMER: Tool = Tool {
    name: "kafka-avro-console-consumer",
    parser: Parser::Jopt,
    command: || {
        consumer(
            "kafka-avro-console-consumer",
            "Read Avro records and print them as JSON",
        )
    },
    run: |session, options| console_consumer::run(session, options, Some(SchemaType::Avro)),
};

pub const AVRO_PRODUCER: Tool = Tool {
    name: "kafka-avro-console-producer",
    parser: Parser::Jopt,
    command: || {
        producer(
            "kafka-avro-console-producer",
            "Send lines of JSON as Avro records",
            "avsc",
        )
    },
    run: |session, options| console_producer::run(session, options, Some(SchemaType::Avro)),
};

pub const JSON_SCHEMA_CONSUMER: Tool = Tool {
    name: "kafka-json-schema-console-consumer",
    parser: Parser::Jopt,
    command: || {
        consumer(
            "kafka-json-schema-console-consumer",
            "Read JSON Schema records and print them",
        )
    },
    run: |session, options| console_consumer::run(session, options, Some(SchemaType::Json)),
};

pub const JSON_SCHEMA_PRODUCER: Tool = Tool {
    name: "kafka-json-schema-console-producer",
    parser: Parser::Jopt,
    command: || {
        producer(
            "kafka-json-schema-console-producer",
            "Send lines of JSON as JSON Schema records",
            "json",
        )
    },
    run: |session, options| console_producer::run(session, options, Some(SchemaType::Json)),
};

pub const PROTOBUF_CONSUMER: Tool = Tool {
    name: "kafka-protobuf-console-consumer",
    parser: Parser::Jopt,
    command: || {
        consumer(
            "kafka-protobuf-console-consumer",
            "Read Protobuf records and print them as JSON",
        )
    },
    run: |session, options| console_consumer::run(session, options, Some(SchemaType::Protobuf)),
};

pub const PROTOBUF_PRODUCER: Tool = Tool {
    name: "kafka-protobuf-console-producer",
    parser: Parser::Jopt,
    command: || {
        producer(
            "kafka-protobuf-console-producer",
            "Send lines of JSON as Protobuf records",
            "proto",
        )
    },
    run: |session, options| console_producer::run(session, options, Some(SchemaType::Protobuf)),
};

const EXAMPLE_ARGS: &str = "--bootstrap-server localhost:9092 --topic orders";

fn consumer(name: &'static str, about: &'static str) -> Command {
    (console_consumer::TOOL.command)()
        .name(name)
        .about(about)
        .after_help(format!(
            "Examples:\n  \
         {name} {EXAMPLE_ARGS} --from-beginning\n  \
         {name} {EXAMPLE_ARGS} --formatter-property print.schema.ids=true\n\n\
         The default registry is http://localhost:8081."
        ))
}

fn producer(name: &'static str, about: &'static str, extension: &str) -> Command {
    (console_producer::TOOL.command)()
        .name(name)
        .about(about)
        .after_help(format!(
            "Examples:\n  \
         {name} {EXAMPLE_ARGS} --reader-property value.schema.file=order.{extension}\n  \
         {name} {EXAMPLE_ARGS} --reader-property value.schema.id=7\n\n\
         The default registry is http://localhost:8081."
        ))
}
