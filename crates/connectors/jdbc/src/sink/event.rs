//! Classifies a sink record. Both sinks read plain rows, and Debezium's also reads envelopes.
//!
//! Source: `KafkaDebeziumSinkRecord`.

use ottla_connect_api::{ConnectError, Result, Schema, SinkRecord, Value};
use ottla_connector_datum::debezium_name;

use super::config::Flavor;

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Kind {
    /// An inserted row, or a row whose operation is unknown.
    Row,
    Update,
    Delete,
    Tombstone,
    Truncate,
    /// A schema change event. The following rows carry the new schema themselves.
    Definition,
}

pub(super) struct Event<'a> {
    pub(super) kind: Kind,
    pub(super) row: &'a Value,
    pub(super) schema: Option<&'a Schema>,
    /// The `source` block, present only in a full change event.
    pub(super) source: Option<&'a Value>,
    /// Whether the row comes from CDC, whose schemas have synthetic defaults.
    pub(super) is_captured: bool,
}

impl<'a> Event<'a> {
    pub(super) fn from_record(sunk: &'a SinkRecord, original: Flavor) -> Result<Event<'a>> {
        let record = &sunk.record;
        let value = &record.value.value;
        let schema = record.value.schema.as_deref();

        // The Protobuf converter usually omits the namespace from schema names.
        let is_named = |schema: Option<&Schema>, end: &str| {
            schema
                .and_then(|schema| schema.name.as_deref())
                .is_some_and(|name| name.ends_with(end) || end.strip_prefix('.') == Some(name))
        };

        let flat = |kind| {
            Ok(Event {
                kind,
                row: value,
                schema,
                source: None,
                is_captured: is_unwrapped_cdc_row(sunk),
            })
        };

        if value.is_null() {
            return flat(Kind::Tombstone);
        } else if original == Flavor::Confluent {
            return flat(Kind::Row);
        } else if is_named(schema, ".SchemaChangeValue") {
            return flat(Kind::Definition);
        } else if is_named(schema, "CloudEvents.Envelope") {
            return Err(ConnectError::failed(
                "the sink does not read CloudEvents; give the source another value.converter",
            ));
        }

        let may_be_envelope =
            is_named(schema, ".Envelope") || schema.is_none_or(|schema| schema.name.is_none());
        let (true, Some(Value::String(op)), Some(row), Some(source)) = (
            may_be_envelope,
            value.get("op"),
            value.get("after"),
            value.get("source"),
        ) else {
            return flat(Kind::Row);
        };

        if schema.is_none() {
            let reason = "a change event without its schema cannot be mapped to column types";
            return Err(ConnectError::failed(format!(
                "{reason}; set value.converter.schemas.enable=true here and in the source"
            )));
        }

        if value.get("updateDescription").is_some() {
            let advice = "add the transform \
                io.debezium.connector.mongodb.transforms.ExtractNewDocumentState";
            return Err(ConnectError::failed(format!(
                "a MongoDB event carries its document as a JSON string; {advice}"
            )));
        }

        let kind = match op.as_str() {
            "c" | "r" => Kind::Row,
            "u" => Kind::Update,
            "d" => Kind::Delete,
            "t" => Kind::Truncate,
            _ => {
                return Err(ConnectError::data(
                    "the change event's op is none of c, r, u, d and t",
                ));
            }
        };

        let schema = if let Value::Struct(row) = row {
            Some(&**row.schema())
        } else {
            None
        };
        Ok(Event {
            kind,
            row,
            schema,
            source: Some(source),
            is_captured: true,
        })
    }
}

/// Returns whether a plain row was unwrapped from a change event. The schema name `Value` is too
/// common, so it also needs Debezium's headers, logical types or topic-based schema name.
fn is_unwrapped_cdc_row(SinkRecord { record, origin, .. }: &SinkRecord) -> bool {
    let topic: &str = origin.partition.topic.as_ref();
    let is_same_or_adjusted =
        |(in_name, in_topic): (char, char)| in_name == in_topic || in_name == '_';
    let is_topic = |stem: &str| {
        topic.matches('.').count() >= 2
            && stem.len() == topic.len()
            && stem.chars().zip(topic.chars()).all(is_same_or_adjusted)
    };

    [(&record.value, ".Value"), (&record.key, ".Key")]
        .into_iter()
        .any(|(data, suffix)| {
            let Some(schema) = data.schema.as_deref() else {
                return false;
            };

            // The Protobuf converter usually omits the namespace from schema names.
            let is_bare = schema.name.as_deref() == suffix.strip_prefix('.');
            schema
                .name
                .as_deref()
                .and_then(|name| name.strip_suffix(suffix))
                .or(is_bare.then_some(""))
                .is_some_and(|stem| {
                    is_topic(stem)
                        || record
                            .headers
                            .iter()
                            .any(|header| header.key.starts_with("__debezium."))
                        || schema
                            .fields()
                            .iter()
                            .any(|field| debezium_name(&field.schema).is_some())
                })
        })
}

#[cfg(test)]
mod tests {
    use ottla_connect_api::{
        Data, Field, Header, Origin, Record, SchemaRef, Struct, TopicPartition, Type,
    };

    use super::*;

    #[test]
    fn an_envelope_needs_no_namespace() {
        for (name, expected) in [
            ("shop.a.orders.Envelope", true),
            ("Envelope", true),
            ("MyEnvelope", false),
        ] {
            let fields = ["op", "after", "source"]
                .map(|field| Field::new(field, Schema::shared(Type::String, true)));
            let schema = SchemaRef::new(Schema::structure(fields.to_vec()).with_name(name));
            let event = Struct::new(schema.clone(), vec!["d".into(), Value::Null, "s".into()]);
            let record = Record::new("t", Data::default(), Data::new(schema, event));
            let sunk = SinkRecord {
                record,
                origin: Origin::new(TopicPartition::new("t", 0), 0),
            };
            assert_eq!(
                Event::from_record(&sunk, Flavor::Debezium).unwrap().kind == Kind::Delete,
                expected,
                "{name}"
            );
        }
    }

    #[test]
    fn a_mongodb_event_fails_with_a_hint_to_add_the_transform() {
        let fields = ["op", "after", "source", "updateDescription"]
            .map(|field| Field::new(field, Schema::shared(Type::String, true)));
        let schema = SchemaRef::new(Schema::structure(fields.to_vec()).with_name("p.d.c.Envelope"));
        let event = Struct::new(
            schema.clone(),
            vec!["c".into(), "{}".into(), "s".into(), Value::Null],
        );
        let record = Record::new("t", Data::default(), Data::new(schema, event));
        let sunk = SinkRecord {
            record,
            origin: Origin::new(TopicPartition::new("t", 0), 0),
        };
        assert!(
            Event::from_record(&sunk, Flavor::Debezium)
                .is_err_and(|error| error.to_string().contains("ExtractNewDocumentState"))
        );
    }

    #[test]
    fn a_value_suffix_alone_does_not_mark_a_row_as_cdc() {
        let cases = [
            ("com.acme.Value", "orders", "", "", false),
            ("orders.Value", "orders", "", "", false),
            ("Value", "shop.a.orders", "", "", false),
            ("Value", "orders", "", "__debezium.context.taskId", true),
            (
                "com.acme.Order",
                "orders",
                "io.debezium.time.Date",
                "",
                false,
            ),
            ("my_shop.a.orders.Value", "my-shop.a.orders", "", "", true),
            (
                "shop.a.orders.Value",
                "orders",
                "io.debezium.time.Date",
                "",
                true,
            ),
            (
                "shop.a.orders.Value",
                "orders",
                "",
                "__debezium.context.taskId",
                true,
            ),
        ];

        for (name, topic, logical, header, expected) in cases {
            let field = Field::new("n", Schema::new(Type::Int32).with_name(logical));
            let schema = SchemaRef::new(Schema::structure(vec![field]).with_name(name));
            let mut record = Record::new(
                "renamed",
                Data::default(),
                Data::new(schema.clone(), Struct::new(schema, vec![1.into()])),
            );
            record.headers.push(Header {
                key: header.to_owned(),
                data: Data::default(),
            });

            let sunk = SinkRecord {
                record,
                origin: Origin::new(TopicPartition::new(topic, 0), 0),
            };
            assert_eq!(
                Event::from_record(&sunk, Flavor::Confluent)
                    .unwrap()
                    .is_captured,
                expected,
                "{name} in {topic}"
            );
        }
    }
}
