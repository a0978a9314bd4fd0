use std::sync::Arc;

use ottla_connect_api::{
    Bytes, Data, ErrorKind, Factory, Field, HeaderConverter, Result, Schema, Struct, Type, Value,
};
use ottla_data::json::{Decimals, MAX_DEPTH, Style, Times, read_plain, write_plain};
use ottla_java::decimal;
use proptest::prelude::*;
use serde_json::json;

use crate::{plugins, values};

fn converter(class: &str, config: &serde_json::Value) -> Result<Box<dyn HeaderConverter>> {
    let properties = serde_json::from_value(config.clone()).unwrap();
    let made = plugins()
        .iter()
        .map(|plugin| plugin.facts())
        .find_map(|facts| match facts.factory {
            Factory::HeaderConverter(make) if facts.class.ends_with(class) => Some(
                (facts.config_def)()
                    .parse(&properties)
                    .and_then(|config| make(&config)),
            ),
            _ => None,
        });
    made.expect(class)
}

fn json_converter() -> Box<dyn HeaderConverter> {
    converter("JsonConverter", &json!({})).unwrap()
}

fn decode(converter: &mut dyn HeaderConverter, text: &str) -> Result<Data> {
    converter.decode(Some(&Bytes::copy_from_slice(text.as_bytes())))
}

fn to_plain_json(data: &Data, style: Style) -> String {
    let mut out = Vec::new();
    write_plain(&mut out, data, style).unwrap();
    String::from_utf8(out).unwrap()
}

/// tests/interop/connect/formats.py records the expected results, with one character per byte.
#[test]
fn converter_output_and_errors_match_java() {
    let golden = std::fs::read_to_string(concat!(
        env!("CARGO_MANIFEST_DIR"),
        "/../../../tests/golden/connect/converters.jsonl"
    ))
    .unwrap();
    let mut wrong = Vec::new();

    for line in golden.lines() {
        let case: serde_json::Value = serde_json::from_str(line).unwrap();
        let make = |side: &str| converter(case[side][0].as_str().unwrap(), &case[side][1]);
        let input = case["input"]
            .as_str()
            .map(|text| text.chars().map(|byte| byte as u8).collect::<Bytes>());
        let ours =
            make("from").and_then(|mut from| make("to")?.encode(&from.decode(input.as_ref())?));

        let ours = ours.map(|bytes| {
            bytes.map(|bytes| {
                bytes
                    .iter()
                    .map(|byte| char::from(*byte))
                    .collect::<String>()
            })
        });

        match (&ours, case["error"].as_str()) {
            (Ok(output), None) if output.as_deref() == case["output"].as_str() => {}
            (Err(error), Some(java)) if error.to_string().starts_with(java) => {}
            _ => wrong.push(format!("{line}\n  ours: {ours:?}")),
        }
    }

    assert!(
        !golden.is_empty() && wrong.is_empty(),
        "{}",
        wrong.join("\n")
    );
}

#[test]
fn json_is_read_and_written_as_jackson_does() {
    let mut converter = converter("JsonConverter", &json!({"schemas.enable": "false"})).unwrap();
    for line in include_str!("../../../../tests/golden/json/cases.jsonl").lines() {
        let [text, needs, _, _, streamed]: [String; 5] = serde_json::from_str(line).unwrap();
        let data = decode(&mut *converter, &text);
        assert_eq!(
            data.is_ok(),
            ["", "zeros", "surrogate", "bom", "rest"].contains(&&*needs),
            "{line}"
        );
        if needs.is_empty() && text.contains('"') {
            assert_eq!(
                converter.encode(&data.unwrap()).unwrap(),
                Some(streamed.into()),
                "{line}"
            );
        }
    }
}

#[test]
fn plain_json_has_the_chosen_style() {
    let schemas = [
        ("n", Schema::decimal(2)),
        ("d", Schema::date()),
        ("t", Schema::time()),
        ("s", Schema::timestamp()),
    ];
    let schema = Arc::new(Schema::structure(
        schemas
            .map(|(name, schema)| Field::new(name, schema))
            .into(),
    ));
    let values = vec![
        decimal::parse("1.50").into(),
        Value::Date(-719_162),
        Value::Time(3_723_004),
        Value::Timestamp(-1),
    ];
    let data = Data::new(schema.clone(), Struct::new(schema, values));
    assert_eq!(
        to_plain_json(&data, Style::default()),
        r#"{"n":"AJY=","d":-719162,"t":3723004,"s":-1}"#
    );

    let readable = Style {
        decimals: Decimals::Numeric,
        times: Times::Iso,
        ..Style::default()
    };
    assert_eq!(
        to_plain_json(&data, readable),
        r#"{"n":1.50,"d":"0001-01-01","t":"01:02:03.004","s":"1969-12-31T23:59:59.999Z"}"#
    );
    assert!(
        to_plain_json(
            &data,
            Style {
                decimals: Decimals::Text,
                ..readable
            }
        )
        .starts_with(r#"{"n":"1.50","#)
    );
}

#[test]
fn a_failed_write_leaves_the_buffer_as_it_was() {
    let mut out = b"before".to_vec();
    let data = Data::new(
        Schema::new(Type::Array(Schema::date().into())),
        Value::Array(vec![Value::Date(1), Value::Null]),
    );
    assert!(write_plain(&mut out, &data, Style::default()).is_err());
    assert_eq!(out, b"before");
}

#[test]
fn plain_json_loses_neither_order_nor_digits() {
    let text = r#"{"z":18446744073709551615,"a":0.1234567890123456789012,"m":[0.1,1E+400]}"#;
    assert_eq!(
        to_plain_json(
            &Data::schemaless(read_plain(text.as_bytes()).unwrap()),
            Style::default()
        ),
        text
    );
    assert!(read_plain(b"{} {}").is_err() && read_plain(b"").is_err());
}

#[test]
fn records_with_the_same_schema_share_it() {
    let mut converter = json_converter();
    let mut schema = |ty: &str| {
        decode(
            &mut *converter,
            &format!(r#"{{"schema":{{"type":"{ty}"}},"payload":1}}"#),
        )
        .unwrap()
        .schema
        .unwrap()
    };
    let schemas = ["int8", "int8", "int8", "int16", "int8"].map(&mut schema);
    assert_eq!(
        schemas
            .each_ref()
            .map(|schema| Arc::ptr_eq(schema, &schemas[0])),
        [true, true, true, false, true]
    );
}

#[test]
fn nesting_limit_prevents_stack_overflow() {
    let nested = |open: &str, middle: &str, close: &str, depth| {
        [&open.repeat(depth), middle, &close.repeat(depth)].concat()
    };
    let envelope =
        |schema: &str, payload: &str| format!(r#"{{"schema":{schema},"payload":{payload}}}"#);

    let test = move || {
        let maps = nested(
            r#"{"type":"map","keys":{"type":"string"},"values":"#,
            r#"{"type":"int8"}"#,
            "}",
            MAX_DEPTH - 1,
        );

        for schema in ["null", &maps] {
            let data = decode(
                &mut *json_converter(),
                &envelope(schema, &nested("{\"a\":", "1", "}", MAX_DEPTH - 1)),
            )
            .unwrap();
            json_converter().encode(&data.clone()).unwrap();
            assert!(data.value.to_string().ends_with('}'));
            assert!(matches!(
                values::parse_string(&values::convert_to_string(&data.value)).value,
                Value::Map(_)
            ));
        }

        let deep = nested("[", "", "]", 100_000);
        assert!(
            decode(&mut *json_converter(), &envelope("null", &deep))
                .unwrap_err()
                .to_string()
                .contains("200 levels")
        );
        assert_eq!(values::parse_string(&deep).value.as_str(), Some(&*deep));
    };

    std::thread::Builder::new()
        .stack_size(2 << 20)
        .spawn(test)
        .unwrap()
        .join()
        .unwrap();
}

#[test]
fn a_small_record_cannot_cause_huge_allocations() {
    let decimal = |scale: &str| json!({"type": "bytes", "name": "org.apache.kafka.connect.data.Decimal", "parameters": {"scale": scale}});
    let strings =
        json!({"type": "array", "items": {"type": "string", "default": "x".repeat(1 << 20)}});
    let nulls = json!(vec![(); 100_000]).to_string();
    for (schema, payload) in [
        (decimal("2"), "1e999999999"),
        (decimal("999999999"), "\"AQ==\""),
        (strings, &nulls),
    ] {
        let error = decode(
            &mut *json_converter(),
            &format!(r#"{{"schema":{schema},"payload":{payload}}}"#),
        )
        .unwrap_err();
        assert!(
            error.kind() == ErrorKind::Data && error.to_string().contains("limit"),
            "{error}"
        );
    }
}

#[test]
fn a_struct_may_have_a_default_and_a_decimal_a_smaller_scale() {
    let schema = json!({"type": "struct", "default": {"n": 1.5}, "fields": [
        {"field": "n", "type": "bytes", "name": "org.apache.kafka.connect.data.Decimal", "parameters": {"scale": "2"}}]});
    let data = decode(
        &mut *json_converter(),
        &json!({"schema": schema, "payload": null}).to_string(),
    )
    .unwrap();
    assert_eq!(to_plain_json(&data, Style::default()), r#"{"n":"AJY="}"#);
}

fn any_json() -> impl Strategy<Value = serde_json::Value> {
    let leaf = prop_oneof![
        Just(json!(null)),
        any::<i64>().prop_map(|number| json!(number)),
        "(?s).{0,8}".prop_map(|text| json!(text))
    ];
    leaf.prop_recursive(3, 20, 4, |inner| {
        let object = prop::collection::btree_map("(?s).{0,3}", inner.clone(), 0..4)
            .prop_map(|members| json!(members));
        prop_oneof![
            prop::collection::vec(inner, 0..4).prop_map(|items| json!(items)),
            object
        ]
    })
}

#[test]
fn non_finite_floats_round_trip() {
    for number in [f64::NAN, f64::INFINITY, f64::NEG_INFINITY] {
        let data = Data::new(Schema::new(Type::Float64), number);
        let mut converter = json_converter();
        let bytes = converter.encode(&data).unwrap();
        assert_eq!(
            converter.decode(bytes.as_ref()).unwrap().value.to_string(),
            data.value.to_string()
        );
    }
}

proptest! {
    #[test]
    fn json_parsing_matches_serde(document in any_json()) {
        let written = to_plain_json(&Data::schemaless(read_plain(format!("{document:#}").as_bytes()).unwrap()), Style::default());
        prop_assert_eq!(read_plain(written.as_bytes()), read_plain(document.to_string().as_bytes()));
        prop_assert_eq!(serde_json::from_str::<serde_json::Value>(&written).unwrap(), document);
    }

    #[test]
    fn a_decimal_keeps_its_digits(unscaled: i128, scale in -40..40i32, numeric: bool) {
        let number = decimal::parse(&format!("{unscaled}e{}", -scale));
        let data = Data::new(Schema::decimal(scale), number);
        let mut converter = converter("JsonConverter", &json!({"decimal.format": if numeric { "numeric" } else { "base64" }})).unwrap();
        let bytes = converter.encode(&data).unwrap();
        prop_assert_eq!(converter.decode(bytes.as_ref()).unwrap().value.to_string(), data.value.to_string());
    }

    #[test]
    fn arbitrary_input_never_panics(text in r#"(\{"schema":)?([\[\]{}:,"\\ 019.eé-]|null|true|\\ud83d|"payload"|2020-01-01){0,16}"#) {
        let _ = (decode(&mut *json_converter(), &text), read_plain(text.as_bytes()));
        values::convert_to_string(&values::parse_string(&text).value);
    }
}

#[test]
fn invalid_utf8_after_the_first_json_value_is_ignored() {
    let mut converter = converter("JsonConverter", &json!({"schemas.enable": "false"})).unwrap();
    let mut read = |bytes: &'static [u8]| {
        converter
            .decode(Some(&Bytes::from_static(bytes)))
            .map(|data| to_plain_json(&data, Style::default()))
    };
    assert_eq!(read(b"{\"a\":1}\0\0\x01\x9b\xff").unwrap(), r#"{"a":1}"#);
    for broken in [&b"\"a\xff\""[..], b"12\xff3", b"\xff"] {
        assert!(read(broken).unwrap_err().to_string().contains("not UTF-8"));
    }
}

#[tokio::test]
async fn a_lost_negative_zero_is_recorded_in_the_ledger() {
    use ottla_connect_api::{ConfigDef, Converter, Properties};

    let config = ConfigDef::new(crate::json::KEYS)
        .parse(&Properties::new())
        .unwrap();
    let mut converter = crate::json::JsonRecordConverter::new(&config, false).unwrap();
    let fields = r#"[{"field": "a", "type": "double"}, {"field": "b", "type": "array", "items": {"type": "float"}}]"#;
    for (row, columns) in [
        (r#""a": -0.0, "b": [0.0, -1.0]"#, "a"),
        (r#""a": 0.0, "b": [1.0, -0.0]"#, "b"),
        (r#""a": -0.5, "b": []"#, ""),
    ] {
        let text = format!(
            r#"{{"schema": {{"type": "struct", "fields": {fields}}}, "payload": {{{row}}}}}"#
        );
        converter
            .decode("t", Some(&Bytes::from(text)), &[])
            .await
            .unwrap();
        assert_eq!(
            converter
                .take_discrepancies()
                .into_iter()
                .filter_map(|discrepancy| discrepancy.column)
                .collect::<String>(),
            columns,
            "{row}"
        );
    }
}
