use std::cell::RefCell;
use std::pin::pin;
use std::sync::Arc;
use std::task::{self, Poll, Waker};

use ottla_connect_api::{
    Bytes, Converter, Data, ErrorKind, Field, Properties, Record, Result, Schema, SchemaRef, Struct,
};
use ottla_connect_api::{Transformation, Type, Value};
use proptest::prelude::*;

use super::binary::{self, BinaryDataConverter};
use super::router::{self, EventRouter};

const EXPAND: &str = "table.expand.json.payload=true";
const KEEP_ALL: &str = "table.expand.json.payload=true table.json.payload.null.behavior=optional_bytes \
    table.json.payload.empty.array.behavior=optional_string";
const TO_JSON: &str = "delegate.converter.type=org.apache.kafka.connect.json.JsonConverter delegate.converter.type.schemas.enable=false";

fn properties(lines: &str) -> Properties {
    lines
        .split_whitespace()
        .filter_map(|line| line.split_once('='))
        .map(|(key, value)| (key.into(), value.into()))
        .collect()
}

fn router(keys: &str) -> Result<EventRouter> {
    EventRouter::new(&router::config_def().parse(&properties(keys))?)
}

fn converter(keys: &str) -> Result<BinaryDataConverter> {
    BinaryDataConverter::new(&binary::config_def().parse(&properties(keys))?, false)
}

fn encoded(keys: &str, data: &Data) -> Result<Option<Bytes>> {
    let mut converter = converter(keys)?;
    let mut headers = Vec::new();
    match pin!(converter.encode("t", data, &mut headers))
        .poll(&mut task::Context::from_waker(Waker::noop()))
    {
        Poll::Ready(bytes) => bytes,
        Poll::Pending => panic!("these converters do not wait"),
    }
}

fn json(data: &Data) -> String {
    String::from_utf8(encoded(TO_JSON, data).unwrap().unwrap().to_vec()).unwrap()
}

fn text(value: impl Into<Value>) -> Data {
    Data::new(Schema::shared(Type::String, true), value)
}

fn struct_data(name: &str, fields: Vec<(&str, Data)>) -> Data {
    let schema = Schema::structure(
        fields
            .iter()
            .map(|(name, data)| Field::new(*name, data.schema.clone().unwrap()))
            .collect(),
    );
    let schema = SchemaRef::new(schema.with_name(name));
    Data::new(
        schema.clone(),
        Struct::new(
            schema,
            fields.into_iter().map(|(_, data)| data.value).collect(),
        ),
    )
}

/// Builds an event for the default outbox table. `columns` override or extend its columns.
fn event(op: &str, columns: Vec<(&str, Data)>) -> Record {
    event_of("false", op, columns)
}

fn event_of(snapshot: &str, op: &str, columns: Vec<(&str, Data)>) -> Record {
    let mut row = vec![
        ("id", text("e1")),
        ("aggregatetype", text("order")),
        ("aggregateid", text("42")),
        ("payload", text("{}")),
    ];
    row.retain(|(name, _)| columns.iter().all(|(given, _)| given != name));
    row.extend(columns);

    let source = struct_data(
        "Source",
        vec![
            ("schema", text("s")),
            ("table", text("outbox")),
            ("snapshot", text(snapshot)),
        ],
    );

    let time = Data::new(Schema::shared(Type::Int64, true), 77_i64);
    let fields = vec![
        ("after", struct_data("p.s.outbox.Value", row)),
        ("source", source),
        ("op", text(op)),
        ("ts_ms", time),
    ];
    Record::new(
        "p.s.outbox",
        text("e1"),
        struct_data("p.s.outbox.Envelope", fields),
    )
}

fn route_insert(keys: &str, columns: Vec<(&str, Data)>) -> Result<Record> {
    Ok(router(keys)?.apply(event("c", columns), None)?.unwrap())
}

/// Returns the value as JSON, and the kinds of its ledger entries.
fn expand_payload(router: &mut EventRouter, payload: &str) -> (String, String) {
    let record = router
        .apply(event("c", vec![("payload", text(payload))]), None)
        .unwrap()
        .unwrap();
    let entries = router.take_discrepancies();
    assert!(
        entries
            .iter()
            .all(|entry| entry.table == "s.outbox" && entry.column.as_deref() == Some("payload"))
    );
    (
        json(&record.value),
        entries
            .iter()
            .map(|entry| entry.kind)
            .collect::<Vec<_>>()
            .join(" "),
    )
}

fn headers(record: &Record) -> String {
    record
        .headers
        .iter()
        .map(|header| format!("{}={}", header.key, header.data.value))
        .collect::<Vec<_>>()
        .join(" ")
}

#[test]
fn an_insert_and_a_row_of_a_snapshot_become_messages() {
    for op in ["c", "r"] {
        let mut router = router("").unwrap();
        let record = router.apply(event(op, Vec::new()), None).unwrap().unwrap();
        assert_eq!(
            (&*record.topic, record.partition, record.timestamp),
            ("outbox.event.order", None, Some(77))
        );
        assert_eq!(
            (headers(&record).as_str(), record.key, record.value),
            ("id=e1", text("42"), text("{}"))
        );
        assert!(router.take_discrepancies().is_empty());
    }
    assert_eq!(
        route_insert("table.field.event.key=", Vec::new())
            .unwrap()
            .key,
        Data::default()
    );
}

#[test]
fn an_incremental_snapshot_repeats_messages_only_if_the_config_says_so() {
    for (keys, snapshot, is_sent) in [
        ("", "incremental", false),
        ("", "true", true),
        ("route.incremental.snapshots=true", "incremental", true),
    ] {
        let mut router = router(keys).unwrap();
        let record = router
            .apply(event_of(snapshot, "r", Vec::new()), None)
            .unwrap();
        assert_eq!(
            [record.is_some(), router.take_discrepancies().is_empty()],
            [is_sent; 2],
            "{keys} {snapshot}"
        );
    }
}

#[test]
fn outbox_cleanup_events_are_dropped_and_other_records_pass() {
    let mut router = router("").unwrap();
    for record in [
        event("d", Vec::new()),
        event("t", Vec::new()),
        Record::new("p.s.outbox", text("e1"), Data::default()),
    ] {
        assert_eq!(router.apply(record, None).unwrap(), None);
    }
    for value in [
        struct_data(
            "io.debezium.connector.common.Heartbeat",
            vec![("ts_ms", text("1"))],
        ),
        Data::schemaless("text"),
    ] {
        let record = Record::new("other", Data::default(), value);
        assert_eq!(router.apply(record.clone(), None).unwrap(), Some(record));
    }
    assert!(router.take_discrepancies().is_empty());
}

#[test]
fn an_update_goes_to_the_ledger_or_is_a_bad_record() {
    for keys in ["", "table.op.invalid.behavior=error"] {
        let mut router = router(keys).unwrap();
        assert_eq!(router.apply(event("u", Vec::new()), None).unwrap(), None);
        let entries: Vec<_> = router
            .take_discrepancies()
            .into_iter()
            .map(|entry| (entry.kind, entry.table, entry.column))
            .collect();
        assert_eq!(
            entries,
            [("dropped-outbox-update", "s.outbox".to_owned(), None)]
        );
    }
    let error = router("table.op.invalid.behavior=FATAL")
        .unwrap()
        .apply(event("u", Vec::new()), None)
        .unwrap_err();
    assert_eq!(error.kind(), ErrorKind::Data);
}

#[test]
fn an_unmatched_route_value_is_used_as_the_topic() {
    let keys = "route.by.field=to route.topic.regex=(?<kind>.*)Event route.topic.replacement=${kind}.events";
    for (route, topic) in [("PaidEvent", "Paid.events"), ("PaidEvents", "PaidEvents")] {
        assert_eq!(
            &*route_insert(keys, vec![("to", text(route))]).unwrap().topic,
            topic
        );
    }
    assert_eq!(
        route_insert(keys, vec![("to", text(Value::Null))])
            .unwrap_err()
            .kind(),
        ErrorKind::Data
    );
}

#[test]
fn further_columns_go_into_headers_the_envelope_and_the_partition() {
    let keys = "table.fields.additional.placement=type:header:ce_type,type:ENVELOPE,id:envelope:eventId,n:partition,n:header \
        table.field.event.schema.version=n";
    let mut router = router(keys).unwrap();
    let mut apply = |route: &str| {
        let columns = vec![
            ("aggregatetype", text(route)),
            ("type", text("Paid")),
            ("n", Data::new(Schema::new(Type::Int16), 3_i16)),
        ];
        router.apply(event("c", columns), None).unwrap().unwrap()
    };

    let first = apply("order");
    let other = apply("user");
    let second = apply("order");
    assert_eq!(
        (headers(&first).as_str(), first.partition),
        ("id=e1 ce_type=Paid n=3", Some(3))
    );
    assert_eq!(
        json(&first.value),
        r#"{"payload":"{}","type":"Paid","eventId":"e1"}"#
    );

    let [first, other, second] = [first, other, second].map(|record| record.value.schema.unwrap());
    assert_eq!(
        (first.name.as_deref(), first.version),
        (Some("p.s.outbox.order.Value"), Some(3))
    );
    assert_eq!(other.name.as_deref(), Some("p.s.outbox.user.Value"));
    assert!(Arc::ptr_eq(&first, &second));
}

#[test]
fn a_missing_or_mistyped_column_fails_with_the_config_key() {
    let keys = ["id", "key", "payload", "timestamp"]
        .map(|field| format!("table.field.event.{field}=gone"));
    let others = [
        "route.by.field=gone",
        "table.fields.additional.placement=gone:header",
        "table.fields.additional.placement=id:partition",
    ];

    for setting in keys
        .iter()
        .map(String::as_str)
        .chain(others)
        .chain(["table.field.event.timestamp=id"])
    {
        let error = route_insert(setting, Vec::new()).unwrap_err();
        assert_eq!(error.kind(), ErrorKind::Config, "{setting}");
        assert!(
            error.to_string().starts_with("s.outbox")
                && error
                    .to_string()
                    .contains(setting.split('=').next().unwrap()),
            "{error}"
        );
    }

    for setting in [
        "table.field.additional.missing=ignore",
        "table.fields.additional.error.on.missing=false",
    ] {
        let record = route_insert(
            &format!("{setting} table.fields.additional.placement=gone:header,gone:envelope"),
            Vec::new(),
        )
        .unwrap();
        assert_eq!(
            (headers(&record).as_str(), json(&record.value).as_str()),
            ("id=e1", r#"{"payload":"{}"}"#)
        );
    }
}

#[test]
fn mistakes_in_a_config_are_refused_at_once() {
    for entry in [
        "type",
        "type:body",
        ":header",
        "a:header:b:c",
        "a:envelope:payload",
        "a:envelope,b:envelope:a",
    ] {
        assert!(
            router(&format!("table.fields.additional.placement={entry}")).is_err(),
            "{entry}"
        );
    }
    assert!(router("route.topic.regex=(.*)").is_err());
}

#[test]
fn each_form_of_a_timestamp_gives_milliseconds() {
    let cases = [
        ("Timestamp", Value::Int64(1_500), Some(1_500)),
        ("MicroTimestamp", Value::Int64(1_500_999), Some(1_500)),
        ("NanoTimestamp", Value::Int64(1_500_999_999), Some(1_500)),
        (
            "ZonedTimestamp",
            "1970-01-01T00:00:01.500999Z".into(),
            Some(1_500),
        ),
        ("MicroTimestamp", Value::Null, Some(77)),
        ("MicroTimestamp", Value::Int64(-1), None),
        ("ZonedTimestamp", "infinity".into(), None),
    ];

    for (name, value, wanted) in cases {
        let schema = Schema::new(if name == "ZonedTimestamp" {
            Type::String
        } else {
            Type::Int64
        });
        let column = Data::new(schema.with_name(format!("io.debezium.time.{name}")), value);
        assert_eq!(
            route_insert("table.field.event.timestamp=at", vec![("at", column)])
                .ok()
                .and_then(|record| record.timestamp),
            wanted,
            "{name}"
        );
    }
}

#[test]
fn only_a_null_or_blank_payload_is_a_tombstone_and_only_on_request() {
    let keys = format!(
        "{EXPAND} route.tombstone.on.empty.payload=true table.fields.additional.placement=id:envelope"
    );
    let no_bytes = Data::new(Schema::new(Type::Bytes), Bytes::new());
    for (payload, is_tombstone) in [
        (text(Value::Null), true),
        (text(" \n"), true),
        (text("{}"), false),
        (no_bytes, false),
    ] {
        assert_eq!(
            route_insert(&keys, vec![("payload", payload.clone())])
                .unwrap()
                .value
                == Data::default(),
            is_tombstone
        );
        assert_eq!(
            route_insert("", vec![("payload", payload.clone())])
                .unwrap()
                .value,
            payload
        );
    }
}

#[test]
fn a_null_does_not_become_its_default() {
    let null = Data::new(
        Schema::new(Type::String)
            .with_optional(true)
            .with_default("{}".into()),
        Value::Null,
    );
    assert_eq!(
        json(&route_insert("", vec![("payload", null)]).unwrap().value),
        "null"
    );
}

#[test]
fn an_expanded_payload_has_debeziums_schema() {
    let payload = r#"{"i":1,"l":3000000000,"d":1.5,"o":{"b":true},"a":[{"s":"x"}]}"#;
    let schema = route_insert(EXPAND, vec![("payload", text(payload))])
        .unwrap()
        .value
        .schema
        .unwrap();
    let types: Vec<_> = schema
        .fields()
        .iter()
        .map(|field| field.schema.ty.name())
        .collect();
    assert_eq!(types, ["INT32", "INT64", "FLOAT64", "STRUCT", "ARRAY"]);

    let Type::Array(item) = &schema.fields()[4].schema.ty else {
        panic!("a is an array")
    };
    let structs = [&schema, &schema.fields()[3].schema, item]
        .map(|schema| (schema.name.as_deref().unwrap(), schema.optional));
    assert_eq!(
        structs,
        [("payload", true), ("payload.o", true), ("payload.a", true)]
    );
}

#[test]
fn lossy_expansion_is_recorded_in_the_ledger() {
    let cases = [
        (
            EXPAND,
            r#"{"a":12.50,"b":1e2,"c":-9223372036854775808}"#,
            r#"{"a":12.5,"b":100.0,"c":-9223372036854775808}"#,
            "",
        ),
        (EXPAND, " [1, 2.5, null]", "[1.0,2.5,null]", ""),
        (
            EXPAND,
            r#"[{"a":{"x":1}},{"a":{"y":[]}},{"a":{"y":[2]}}]"#,
            r#"[{"a":{"x":1,"y":null}},{"a":{"x":null,"y":[]}},{"a":{"x":null,"y":[2]}}]"#,
            "",
        ),
        (
            EXPAND,
            "[0.1234567890123456789]",
            "[0.12345678901234568]",
            "rounded-payload-number",
        ),
        (
            EXPAND,
            "[0.5,9007199254740993]",
            "[0.5,9.007199254740992E15]",
            "rounded-payload-number",
        ),
        (EXPAND, "[1e-999]", "[0.0]", "rounded-payload-number"),
        (
            EXPAND,
            r#"{"a":null,"b":[],"c":null}"#,
            "{}",
            "dropped-payload-null dropped-payload-array",
        ),
        (
            "table.expand.json.payload=true table.json.payload.null.behavior=ignore",
            r#"{"a":null}"#,
            "{}",
            "",
        ),
        (KEEP_ALL, r#"{"a":null,"b":[]}"#, r#"{"a":null,"b":[]}"#, ""),
        (
            "table.expand.json.payload=true field.name.adjustment.mode=avro",
            r#"{"a-b":1}"#,
            r#"{"a_b":1}"#,
            "",
        ),
    ];

    for (keys, payload, wanted, kinds) in cases {
        assert_eq!(
            expand_payload(&mut router(keys).unwrap(), payload),
            (wanted.to_owned(), kinds.to_owned()),
            "{payload}"
        );
    }
}

#[test]
fn a_payload_that_cannot_be_expanded_stays_text_and_goes_to_the_ledger() {
    let deep = "[".repeat(100_000);
    let sparse = format!(
        "[{}{{}}]",
        (0..2000)
            .map(|n| format!(r#"{{"f{n}":1}},"#))
            .collect::<String>()
    );
    let long_paths = format!(
        r#"{{"{}":{{{}"z":1}}}}"#,
        "k".repeat(9000),
        (0..900)
            .map(|n| format!(r#""f{n}":{{}},"#))
            .collect::<String>()
    );

    let small = [
        "",
        "7",
        "{",
        "{} x",
        r#"[1,"a"]"#,
        "[18446744073709551615]",
        "[1e999]",
        r#"{"a-b":1,"a_b":2}"#,
    ];

    for payload in small.into_iter().chain([&*deep, &*sparse, &*long_paths]) {
        let result = expand_payload(
            &mut router(&format!("{EXPAND} field.name.adjustment.mode=avro")).unwrap(),
            payload,
        );
        assert!(
            result == (json(&text(payload)), "unexpanded-payload".to_owned()),
            "{payload:.40}"
        );
    }
}

#[test]
fn bytes_pass_the_converter_and_other_data_needs_its_delegate() {
    let bytes = Data::new(
        Schema::shared(Type::Bytes, true),
        Bytes::from_static(b"\0\xff"),
    );
    for keys in ["", TO_JSON] {
        assert_eq!(
            encoded(keys, &bytes).unwrap().as_deref(),
            Some(&b"\0\xff"[..])
        );
        assert_eq!(
            encoded(
                keys,
                &Data::new(Schema::shared(Type::Bytes, true), Value::Null)
            )
            .unwrap(),
            None
        );
    }

    assert_eq!(json(&text("a")), r#""a""#);
    assert_eq!(
        encoded("", &text("a")).unwrap_err().kind(),
        ErrorKind::Config
    );

    for keys in [
        "delegate.converter.type=com.example.Other".to_owned(),
        format!("{TO_JSON} delegate.converter.type.schema.enable=false"),
    ] {
        assert!(converter(&keys).is_err(), "{keys}");
    }
}

/// Generates compact JSON with homogeneous arrays, so that it converts to a struct losslessly.
fn documents() -> impl Strategy<Value = String> {
    let leaves = prop_oneof![
        "null|true|false|0\\.[1-9]{1,12}|\"[a-zé]{0,4}\"",
        any::<i64>().prop_map(|number| number.to_string())
    ];
    leaves.prop_recursive(4, 30, 4, |inner| {
        let object = |values: Vec<String>| {
            values
                .iter()
                .enumerate()
                .map(|(n, value)| format!(r#""f{n}":{value}"#))
                .collect::<Vec<_>>()
                .join(",")
        };

        prop_oneof![
            (inner.clone(), 0..3_usize)
                .prop_map(|(item, count)| format!("[{}]", vec![item; count].join(","))),
            prop::collection::vec(inner, 0..4)
                .prop_map(move |values| format!("{{{}}}", object(values))),
        ]
    })
}

#[test]
fn expansion_is_lossless_or_recorded_in_the_ledger() {
    let [keeping, usual] = [KEEP_ALL, EXPAND].map(|keys| RefCell::new(router(keys).unwrap()));
    proptest!(|(document in documents())| {
        let payload = format!("[{document}]");
        prop_assert_eq!(expand_payload(&mut keeping.borrow_mut(), &payload), (payload.clone(), String::new()));
        let (value, kinds) = expand_payload(&mut usual.borrow_mut(), &payload);
        prop_assert_eq!(value == payload, kinds.is_empty());
    });
}
