use ottla_connect_api::{Data, Field, SchemaRef, Struct};
use serde_json::json;

use super::*;
use crate::forms::choose_encoding;
use crate::mapping::mapping;
use crate::settings::from_pairs;

fn named_schema(ty: Type, name: &str) -> Schema {
    Schema::new(ty).with_name(format!("io.debezium.{name}"))
}

fn row(fields: Vec<(&str, Schema, Value)>) -> Data {
    let (fields, values): (Vec<_>, _) = fields
        .into_iter()
        .map(|(name, schema, value)| (Field::new(name, schema), value))
        .unzip();
    let schema: SchemaRef = Schema::structure(fields).into();
    Data::new(schema.clone(), Struct::new(schema, values))
}

/// Returns the document written for this mapping, and the fields reported to the ledger.
fn write_document(
    data: &Data,
    mapped: &serde_json::Value,
    earlier: Option<&str>,
) -> (String, Vec<String>) {
    let settings = from_pairs(&[]).unwrap();
    let record = Record::new("t", Data::default(), data.clone());
    let form = choose_encoding("", data.schema.as_deref().unwrap(), &[mapped], true).form;
    let earlier = earlier.map(|json| serde_json::from_str(json).unwrap());
    let (document, losses) = Writer::new(&settings, &record, "i")
        .document(&form, earlier)
        .unwrap();
    (
        String::from_utf8(document).unwrap(),
        losses.into_iter().filter_map(|loss| loss.column).collect(),
    )
}

fn sample_book_row() -> Data {
    let parts = vec![
        Field::new("scale", Schema::new(Type::Int32)),
        Field::new("value", Schema::new(Type::Bytes)),
    ];
    let decimal = named_schema(Type::Struct(parts), "data.VariableScaleDecimal");
    let price = Struct::new(
        decimal.clone().into(),
        vec![2.into(), Value::Bytes(vec![5, 19].into())],
    );

    row(vec![
        ("price", decimal, price.into()),
        ("day", named_schema(Type::Int32, "time.Date"), 19_844.into()),
        (
            "at",
            Schema::new(Type::Array(
                named_schema(Type::Int64, "time.MicroTimestamp").into(),
            )),
            Value::Array(vec![1_i64.into()]),
        ),
        (
            "opens",
            named_schema(Type::Int64, "time.MicroTime"),
            3_600_000_000_i64.into(),
        ),
        (
            "doc",
            named_schema(Type::String, "data.Json"),
            "{\"a\":\n123456789012345678901}".into(),
        ),
    ])
}

#[test]
fn a_new_index_gets_decoded_logical_values() {
    let mapped = mapping(sample_book_row().schema.as_deref().unwrap(), true);
    let types: Vec<_> = mapped["properties"]
        .as_object()
        .unwrap()
        .values()
        .map(|field| field["type"].as_str().unwrap())
        .collect();
    assert_eq!(types, ["double", "date", "date", "keyword", "object"]);
    let expected = r#"{"price":12.99,"day":"2024-05-01","at":["1970-01-01T00:00:00.000001"],"opens":"01:00:00","doc":{"a": 123456789012345678901}}"#;
    assert_eq!(
        write_document(&sample_book_row(), &mapped, None),
        (expected.to_owned(), Vec::new())
    );
}

#[test]
fn an_index_that_has_mapped_the_plain_values_keeps_them() {
    let mapped = json!({"properties": {
        "price": {"properties": {"scale": {"type": "integer"}, "value": {"type": "binary"}}},
        "day": {"type": "integer"}, "at": {"type": "date", "format": "epoch_millis"}, "doc": {"type": "text"},
    }});
    let expected = r#"{"price":{"scale":2,"value":"BRM="},"day":19844,"at":[1],"opens":"01:00:00","doc":"{\"a\":\n123456789012345678901}"}"#;
    assert_eq!(
        write_document(&sample_book_row(), &mapped, None).0,
        expected
    );

    let choice = choose_encoding(
        "",
        sample_book_row().schema.as_deref().unwrap(),
        &[&mapped],
        true,
    );
    assert_eq!(choice.kept, ["price", "day", "at"]);
    assert_eq!(
        choice.missing,
        Some(json!({"properties": {"opens": {"type": "keyword"}}}))
    );
}

#[test]
fn a_date_that_an_index_cannot_read_is_a_number_or_is_reported() {
    let date = |days: i32| {
        write_document(
            &row(vec![(
                "d",
                named_schema(Type::Int32, "time.Date"),
                days.into(),
            )]),
            &json!({}),
            None,
        )
    };
    assert_eq!(
        date(-735_160),
        (format!("{{\"d\":{}}}", -735_160 * DAY_MS), Vec::new())
    );
    assert_eq!(
        date(3_789_391),
        (format!("{{\"d\":{}}}", 3_789_391 * DAY_MS), Vec::new())
    );
    assert_eq!(
        date(-2_147_472_692),
        (
            r#"{"d":"9999-12-31T23:59:59.999Z"}"#.to_owned(),
            vec!["d".to_owned()]
        )
    );
}

#[test]
fn a_placeholder_takes_the_stored_value_or_is_reported() {
    let inner = row(vec![(
        "body",
        Schema::new(Type::String),
        "__debezium_unavailable_value".into(),
    )]);
    let data = row(vec![
        ("after", Schema::clone(&inner.schema.unwrap()), inner.value),
        ("n", Schema::new(Type::Int32), 2.into()),
    ]);
    assert!(has_placeholder(
        &data.value,
        &from_pairs(&[]).unwrap().placeholder
    ));

    let kept = write_document(
        &data,
        &json!({}),
        Some(r#"{"n":1,"after":{"body":"long"}}"#),
    );
    assert_eq!(
        kept,
        (r#"{"after":{"body":"long"},"n":2}"#.to_owned(), Vec::new())
    );

    for earlier in [
        None,
        Some(r#"{"after":{"body":"__debezium_unavailable_value"}}"#),
    ] {
        assert_eq!(
            write_document(&data, &json!({}), earlier),
            (
                r#"{"after":{"body":null},"n":2}"#.to_owned(),
                vec!["after.body".to_owned()]
            )
        );
    }
}
