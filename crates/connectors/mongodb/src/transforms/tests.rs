//! Tests both transforms on deserialized change events.

use ottla_connect_api::{
    Data, ErrorKind, Field, Record, Schema, SchemaRef, Struct, Transformation, Type, Value,
};
use ottla_connector_datum::WHOLE_DOCUMENT;

use super::{delegate, plugins};
use crate::headers::{DOCUMENT_GONE, flag};

const EXTRACT: &str = "ExtractNewDocumentState";

fn transform(name: &str, keys: &[(&str, &str)]) -> Box<dyn Transformation> {
    let properties = keys
        .iter()
        .map(|(key, value)| ((*key).to_owned(), (*value).to_owned()))
        .collect();
    delegate(
        &plugins(),
        &format!("io.debezium.connector.mongodb.transforms.{name}"),
        &properties,
    )
    .unwrap()
}

fn string_struct(name: &str, fields: &[(&str, Option<&str>)]) -> Data {
    let schemas = fields
        .iter()
        .map(|(name, _)| Field::new(*name, Schema::shared(Type::String, true)));
    let schema: SchemaRef = Schema::structure(schemas.collect()).with_name(name).into();
    Data::new(
        schema.clone(),
        Struct::new(
            schema,
            fields.iter().map(|(_, text)| (*text).into()).collect(),
        ),
    )
}

fn event(op: &str, after: Option<&str>) -> Record {
    let value = string_struct(
        "p.d.c.Envelope",
        &[("before", None), ("after", after), ("op", Some(op))],
    );
    Record::new(
        "p.d.c",
        string_struct("p.d.c.Key", &[("id", Some("7"))]),
        value,
    )
}

fn apply_extract(keys: &[(&str, &str)], after: &str) -> Value {
    transform(EXTRACT, keys)
        .apply(event("c", Some(after)), None)
        .unwrap()
        .unwrap()
        .value
        .value
}

#[test]
fn the_items_of_an_array_get_one_type() {
    let value = apply_extract(
        &[],
        r#"{"n": [1, null, 2.5], "d": [{"a": {"x": 1}}, {"a": {"y": "z"}, "b": []}]}"#,
    );
    assert_eq!(
        value.get("n"),
        Some(&Value::Array(vec![1.0.into(), Value::Null, 2.5.into()]))
    );
    let Some(Value::Array(items)) = value.get("d") else {
        panic!("{value:?}")
    };
    let inner = |index: usize, name| items[index].get("a").unwrap().get(name).cloned().unwrap();
    assert_eq!(
        [inner(0, "x"), inner(0, "y"), inner(1, "y")],
        [1.into(), Value::Null, "z".into()]
    );

    let longs = r#"{"n": [{"$numberLong": "1"}, 2.5, {"$numberLong": "3"}]}"#;
    assert_eq!(
        apply_extract(&[], longs).get("n"),
        Some(&Value::Array(vec![1.0.into(), 2.5.into(), 3.0.into()]))
    );
    let inexact = r#"{"n": [{"$numberLong": "9007199254740993"}, 2.5]}"#;
    let refused = transform(EXTRACT, &[]).apply(event("c", Some(inexact)), None);
    assert!(refused.is_err());

    let mixed = r#"{"m": [1, "a"]}"#;
    let error = transform(EXTRACT, &[])
        .apply(event("c", Some(mixed)), None)
        .unwrap_err();
    assert!(
        error.kind() == ErrorKind::Data && error.to_string().contains("array.encoding=document"),
        "{error}"
    );
    assert_eq!(
        apply_extract(
            &[("array.encoding", "document"), ("flatten.struct", "true")],
            mixed
        )
        .get("m__1"),
        Some(&"a".into())
    );
}

#[test]
fn documents_that_all_differ_do_not_exhaust_the_memory() {
    let items: Vec<String> = (0..2500)
        .map(|index| format!(r#"{{"{index:0>200}": 1}}"#))
        .collect();
    let error = transform(EXTRACT, &[])
        .apply(
            event("c", Some(&format!(r#"{{"a": [{}]}}"#, items.join(",")))),
            None,
        )
        .unwrap_err();
    assert!(
        error.to_string().contains("would take more than"),
        "{error}"
    );
}

#[test]
fn lossy_conversions_are_recorded_in_the_ledger() {
    let mut extract = transform(EXTRACT, &[]);
    extract
        .apply(
            event(
                "c",
                Some(
                    r#"{"_id": {"$oid": "5f15aab12435743f9bd126a4"}, "t": {"$date": 1}, "n": NaN}"#,
                ),
            ),
            None,
        )
        .unwrap();
    assert_eq!(extract.take_discrepancies(), []);

    extract
        .apply(
            event(
                "c",
                Some(r#"{"a": [{"$minKey": 1}], "t": {"$timestamp": {"t": 1, "i": 2}}}"#),
            ),
            None,
        )
        .unwrap();

    extract.apply(event("u", None), None).unwrap();
    let kinds: Vec<_> = extract
        .take_discrepancies()
        .iter()
        .map(|found| found.kind)
        .collect();
    assert_eq!(
        kinds,
        [
            "unconvertible-value",
            "dropped-increment",
            "partial-document"
        ]
    );
}

#[test]
fn mixed_object_ids_and_hex_strings_are_recorded_in_the_ledger() {
    let object_id = r#"{"$oid": "5f15aab12435743f9bd126a4"}"#;
    let digits = r#""5f15aab12435743f9bd126a4""#;

    let kinds = |ids: &[&str]| {
        let mut extract = transform(EXTRACT, &[]);
        for id in ids {
            let key = string_struct("p.d.c.Key", &[("id", Some(id))]);
            extract
                .apply(
                    Record::new("p.d.c", key, event("c", Some("{}")).value),
                    None,
                )
                .unwrap();
        }
        Vec::from_iter(extract.take_discrepancies().iter().map(|found| found.kind))
    };
    assert_eq!(
        [kinds(&[object_id, digits]), kinds(&[digits, object_id])],
        [["ambiguous-id"]; 2]
    );
    assert!(
        kinds(&[object_id, r#""name""#, "7", object_id]).is_empty()
            && kinds(&[digits, digits]).is_empty()
    );
}

#[test]
fn only_a_whole_document_is_marked_as_one() {
    let is_marked = |record: Record| {
        let record = transform(EXTRACT, &[("delete.tombstone.handling.mode", "rewrite")])
            .apply(record, None)
            .unwrap()
            .unwrap();
        record
            .headers
            .iter()
            .any(|header| header.key == WHOLE_DOCUMENT)
    };
    assert_eq!(
        [
            event("u", Some(r#"{"_id": 7}"#)),
            event("u", None),
            event("d", None)
        ]
        .map(is_marked),
        [true, false, false]
    );
}

#[test]
fn an_update_of_a_deleted_document_is_dropped_unless_the_delete_is() {
    for (setting, is_kept) in [
        (("delete.tombstone.handling.mode", "tombstone"), false),
        (("drop.tombstones", "false"), false),
        (("delete.tombstone.handling.mode", "drop"), true),
    ] {
        let mut update = event("u", None);
        update.headers.push(flag(DOCUMENT_GONE));
        let mut extract = transform(EXTRACT, &[setting]);
        assert_eq!(extract.apply(update, None).unwrap().is_some(), is_kept);
    }
}

#[test]
fn deletes_follow_the_delete_handling_mode() {
    let apply = |mode, record| {
        let keys = [
            ("delete.tombstone.handling.mode", mode),
            ("delete.tombstone.handling.mode.rewrite-with-id", "true"),
        ];
        transform(EXTRACT, &keys).apply(record, None).unwrap()
    };

    let tombstone = || Record::new("p.d.c", event("d", None).key, Data::default());
    assert_eq!(
        [
            apply("drop", event("d", None)),
            apply("tombstone", tombstone())
        ],
        [None, None]
    );

    for record in [
        apply("tombstone", event("d", None)).unwrap(),
        apply("rewrite-with-tombstone", tombstone()).unwrap(),
    ] {
        assert_eq!(
            (record.key.value.get("id"), &record.value),
            (Some(&7.into()), &Data::default())
        );
    }

    let rewritten = apply("rewrite", event("d", None)).unwrap().value.value;
    assert_eq!(
        [rewritten.get("__deleted"), rewritten.get("_id")],
        [Some(&true.into()), Some(&7.into())]
    );
}

#[test]
fn an_outbox_document_becomes_a_message() {
    let after = r#"{"_id": 7, "aggregatetype": "order", "aggregateid": "k", "at": {"$numberLong": "5"}, "payload": {"a": "b"}}"#;
    let route = |keys: &[(&str, &str)]| {
        transform("outbox.MongoEventRouter", keys).apply(event("c", Some(after)), None)
    };
    let record = route(&[("collection.field.event.timestamp", "at")])
        .unwrap()
        .unwrap();
    assert_eq!(
        (&*record.topic, record.timestamp, record.key.value),
        ("outbox.event.order", Some(5), "k".into())
    );
    assert_eq!(record.value.value, "{\n  \"a\": \"b\"\n}".into());
    assert_eq!(
        route(&[("collection.expand.json.payload", "true")])
            .unwrap()
            .unwrap()
            .value
            .value
            .get("a"),
        Some(&"b".into())
    );

    let error = route(&[("collection.field.event.key", "other")]).unwrap_err();
    assert!(
        error.kind() == ErrorKind::Data && error.to_string().contains("collection.field.event.key"),
        "{error}"
    );
}

#[test]
fn double_timestamps_must_be_milliseconds() {
    let route = |time: &str| {
        let after = format!(
            r#"{{"_id": 7, "aggregatetype": "order", "aggregateid": "k", "at": {time}, "payload": "p"}}"#
        );
        transform(
            "outbox.MongoEventRouter",
            &[("collection.field.event.timestamp", "at")],
        )
        .apply(event("c", Some(&after)), None)
    };
    assert_eq!(
        route("1.700000000001E12").unwrap().unwrap().timestamp,
        Some(1_700_000_000_001)
    );

    for time in ["1.7E9", "1700000000", r#""today""#] {
        assert!(
            route(time)
                .unwrap_err()
                .to_string()
                .contains("neither a date nor milliseconds"),
            "{time}"
        );
    }
}
