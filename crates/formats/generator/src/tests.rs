//! Checks many seeded records against their schemas, annotations and samples.

use std::collections::BTreeSet;

use ottla_schema::{CodecOptions, Dependency, SchemaType, Strictness};
use ottla_wire::common::random::Random;
use regex::Regex;
use serde_json::{Value, json};

use crate::{Generator, UnionEncoding, quickstarts};

fn generator(
    schema_type: SchemaType,
    text: &str,
    unions: UnionEncoding,
) -> Result<Generator, String> {
    let schema = ottla_schema::parse(schema_type, text, &[], Strictness::Stored).expect("a schema");
    Generator::from_schema(&*schema, &[], unions)
}

fn records(generator: &mut Generator, count: usize) -> Vec<Value> {
    let mut random = Random::new(1);
    (0..count)
        .map(|_| {
            serde_json::from_str(&generator.record(&mut random).expect("a record")).expect("JSON")
        })
        .collect()
}

/// Generates records for an Avro schema and checks that each one encodes.
fn generate_avro(text: &str, count: usize) -> Vec<Value> {
    let schema =
        ottla_schema::parse(SchemaType::Avro, text, &[], Strictness::Stored).expect("a schema");
    let codec = schema
        .codec(&CodecOptions {
            plain_json: true,
            ..CodecOptions::default()
        })
        .expect("a codec");
    let mut generator = Generator::from_schema(&*schema, &[], UnionEncoding::Named).expect(text);
    let mut random = Random::new(1);
    assert_eq!(generator.warnings(), [""; 0], "{text}");
    let record = |_| {
        let record = generator.record(&mut random).expect(text);
        codec.encode(&record, &mut Vec::new()).expect(&record);
        serde_json::from_str(&record).expect("JSON")
    };
    (0..count).map(record).collect()
}

fn annotated_schema(ty: &str, annotations: Value) -> String {
    json!({"type": ty, "arg.properties": annotations}).to_string()
}

fn distinct<'a>(values: impl IntoIterator<Item = &'a Value>) -> Vec<String> {
    Vec::from_iter(
        values
            .into_iter()
            .map(Value::to_string)
            .collect::<BTreeSet<_>>(),
    )
}

#[test]
fn every_quickstart_fits_its_schema_and_has_its_key() {
    for quickstart in quickstarts::ALL {
        assert!(
            generate_avro(quickstart.schema, 20)
                .iter()
                .all(|record| !record[quickstart.key_field].is_null()),
            "{}",
            quickstart.name
        );
    }

    assert_eq!(
        quickstarts::find("Stock_Trades").map(|quickstart| quickstart.name),
        Ok("stock_trades")
    );
    assert_eq!(
        quickstarts::find("pageview").map(|quickstart| quickstart.name),
        Err("did you mean pageviews?".to_owned())
    );
    assert_eq!(
        quickstarts::find_by_resource("users_array_map_schema.avro")
            .map(|quickstart| quickstart.name),
        Some("users_")
    );
}

#[test]
fn quickstarts_generate_the_values_that_tutorials_query() {
    let wanted = [
        ("users", "userid", "User_1"),
        ("users", "gender", "FEMALE"),
        ("users", "regionid", "Region_9"),
    ];
    for (name, field, value) in wanted.into_iter().chain([
        ("pageviews", "pageid", "Page_12"),
        ("clickstream", "status", "404"),
    ]) {
        let all = generate_avro(quickstarts::find(name).unwrap().schema, 1000);
        assert!(all.iter().any(|record| record[field] == value), "{value}");
    }
}

#[test]
fn annotations_restrict_the_generated_values() {
    let map = json!({"type": "map", "values": "null", "arg.properties": {"length": 1, "keys": {"regex": "[ab]", "prefix": "k"}}});
    let price = json!({"type": "bytes", "logicalType": "decimal", "precision": 3, "scale": 1, "arg.properties": {"range": {"min": 99.75}}});
    let list = json!({"type": "array", "items": "null", "arg.properties": {"length": {"max": 3}}});
    for (schema, expected) in [
        (
            annotated_schema("int", json!({"range": {"min": -1, "max": 2}})),
            "-1 0 1",
        ),
        (
            annotated_schema("int", json!({"range": {"min": 2_147_483_646}})),
            "2147483646 2147483647",
        ),
        (annotated_schema("long", json!({"options": [3, 5]})), "3 5"),
        (annotated_schema("boolean", json!({"odds": 1})), "true"),
        (annotated_schema("boolean", json!({"odds": 0.0})), "false"),
        (
            annotated_schema(
                "string",
                json!({"regex": "a|b{2}", "prefix": "<", "suffix": "\""}),
            ),
            r#""<a\"" "<bb\"""#,
        ),
        (
            annotated_schema(
                "string",
                json!({"regex": "x+", "length": {"min": 2, "max": 4}}),
            ),
            r#""xx" "xxx""#,
        ),
        (map.to_string(), r#"{"ka":null} {"kb":null}"#),
        (price.to_string(), "99.8 99.9"),
        (list.to_string(), "[] [null,null] [null]"),
    ] {
        assert_eq!(
            distinct(&generate_avro(&schema, 200)).join(" "),
            expected,
            "{schema}"
        );
    }

    let reals = generate_avro(
        &annotated_schema("double", json!({"range": {"min": 1.5, "max": 2}})),
        100,
    );
    assert!(
        reals
            .iter()
            .all(|real| (1.5..2.0).contains(&real.as_f64().unwrap()))
    );
}

#[test]
fn counters_count_wrap_and_continue() {
    for (ty, iteration, expected) in [
        (
            "int",
            json!({"start": 1, "step": 2, "restart": 6}),
            json!([1, 3, 5, 2]),
        ),
        (
            "long",
            json!({"start": 2, "restart": -1, "initial": 1}),
            json!([1, 0, 2, 1]),
        ),
        (
            "int",
            json!({"start": i32::MAX - 1}),
            json!([i32::MAX - 1, i32::MAX, i32::MAX - 1, i32::MAX]),
        ),
        (
            "double",
            json!({"start": 0.1, "step": 0.1}),
            json!([0.1, 0.2, 0.3, 0.4]),
        ),
        (
            "string",
            json!({"start": 9}),
            json!(["9", "10", "11", "12"]),
        ),
        (
            "boolean",
            json!({"start": false}),
            json!([false, true, false, true]),
        ),
    ] {
        let schema = annotated_schema(ty, json!({"iteration": iteration}));
        assert_eq!(Value::from(generate_avro(&schema, 4)), expected, "{schema}");
        let mut later = generator(SchemaType::Avro, &schema, UnionEncoding::Bare).unwrap();
        later.continue_after(3);
        assert_eq!(records(&mut later, 1)[0], expected[3], "{schema}");
    }
}

#[test]
fn every_avro_type_works_without_annotations() {
    let logical = |ty: &str, name: &str| json!({"type": ty, "logicalType": name});
    let mut types = [
        "null", "boolean", "int", "long", "float", "double", "bytes", "string",
    ]
    .map(Value::from)
    .to_vec();
    types.extend([
        logical("int", "date"),
        logical("int", "time-millis"),
        logical("string", "uuid"),
    ]);

    types.extend(
        [
            "time-micros",
            "timestamp-millis",
            "timestamp-nanos",
            "local-timestamp-micros",
        ]
        .map(|name| logical("long", name)),
    );

    types.extend([
        json!({"type": "fixed", "name": "F", "size": 3}),
        json!({"type": "fixed", "name": "U", "size": 16, "logicalType": "uuid"}),
        json!({"type": "fixed", "name": "D", "size": 2, "logicalType": "decimal", "precision": 3, "scale": 2}),
        json!({"type": "bytes", "logicalType": "decimal", "precision": 38, "scale": 30}),
        json!({"type": "enum", "name": "E", "symbols": ["A", "B"]}),
        json!({"type": "map", "values": ["null", "Tree"]}),
        json!({"type": "array", "items": "Tree"}),
        json!(["int", "long", "E", "string"]),
    ]);

    let fields: Vec<_> = types
        .iter()
        .enumerate()
        .map(|(at, ty)| json!({"name": format!("f{at}"), "type": ty}))
        .collect();
    let all = generate_avro(
        &json!({"type": "record", "name": "Tree", "fields": fields}).to_string(),
        2,
    );
    assert_ne!(all[0], all[1]);

    let branches = generate_avro(r#"["int", "long"]"#, 20);
    assert!(
        branches.iter().any(|branch| branch["int"].is_number())
            && branches.iter().any(|branch| branch["long"].is_number())
    );
    assert!(
        records(
            &mut generator(SchemaType::Avro, r#"["int", "long"]"#, UnionEncoding::Bare).unwrap(),
            20
        )
        .iter()
        .all(Value::is_number)
    );
}

#[test]
fn an_invalid_annotation_fails_and_an_unused_one_warns() {
    let huge =
        json!({"type": "array", "items": "null", "arg.properties": {"length": 2_000_000_000}});
    let endless = json!({"type": "record", "name": "R", "fields": [{"name": "next", "type": "R"}]});
    for (schema, reason) in [
        (
            annotated_schema("int", json!({"range": {"min": 2, "max": 2}})),
            "the range has no value",
        ),
        (
            annotated_schema("int", json!({"range": {"mn": 2}})),
            "some of min, max",
        ),
        (
            annotated_schema("int", json!({"options": ["a"]})),
            "is not a value of the type int",
        ),
        (
            annotated_schema("int", json!({"options": {"file": "a", "encoding": "json"}})),
            "from a file",
        ),
        (
            annotated_schema("int", json!({"iteration": {"start": 1, "step": 0}})),
            "must lead",
        ),
        (
            annotated_schema(
                "int",
                json!({"iteration": {"start": 1, "step": -1, "restart": 5}}),
            ),
            "must lead",
        ),
        (
            annotated_schema("int", json!({"iteration": {"start": 0.5}})),
            "must be an integer",
        ),
        (
            annotated_schema("boolean", json!({"odds": 2})),
            "from 0 to 1",
        ),
        (
            annotated_schema("string", json!({"regex": "(?=a)"})),
            "is not supported",
        ),
        (
            annotated_schema("string", json!({"regex": "a{3}", "length": 5})),
            "no string of the requested length",
        ),
        (
            annotated_schema("string", json!({"regex": "(aa)*", "length": 5})),
            "no text of 5 to 5",
        ),
        (
            annotated_schema(
                "string",
                json!({"regex": format!("({}){{2000000000}}", "a".repeat(5000))}),
            ),
            "more than 16 MiB",
        ),
        (
            annotated_schema("string", json!({"regex": r"\w".repeat(1 << 20)})),
            "more than 20000 bytes",
        ),
        (
            annotated_schema("string", json!({"regex": "id<1-100>"})),
            "an interval",
        ),
        (huge.to_string(), "more than 16 MiB"),
        (endless.to_string(), "needs a base case"),
    ] {
        let error = generator(SchemaType::Avro, &schema, UnionEncoding::Bare)
            .err()
            .expect(&schema);
        assert!(error.contains(reason), "{error}");
    }

    let fields = json!([
        {"name": "a", "type": {"type": "int", "arg.properties": {"regex": "a"}}},
        {"name": "b", "type": "int", "arg.properties": {"options": [1]}},
    ]);
    let idle = generator(
        SchemaType::Avro,
        &json!({"type": "record", "name": "R", "fields": fields}).to_string(),
        UnionEncoding::Bare,
    )
    .unwrap();
    let beside = "field b: arg.properties has no effect on a field; move it into the type";
    assert_eq!(
        idle.warnings(),
        [
            "field a: regex in arg.properties has no effect here",
            beside
        ]
    );
}

#[test]
fn generated_strings_match_random_regexes() {
    const ATOMS: [&str; 9] = [
        "a", "é", r"\d", ".", "[^a-z]", r"\s", "[а-я]", "(xy|z)", r"(\w-?)",
    ];
    const REPEATS: [&str; 7] = ["", "", "?", "*", "+", "{2}", "{1,3}"];
    let mut random = Random::new(1);
    for _ in 0..40 {
        let mut pick =
            |choices: &[&'static str]| choices[random.below(choices.len() as u64) as usize];
        let regex: String = (0..3)
            .flat_map(|_| [pick(&ATOMS), pick(&REPEATS)])
            .collect();
        let whole = Regex::new(&format!("^{regex}$")).unwrap();
        for text in generate_avro(&annotated_schema("string", json!({"regex": regex})), 20) {
            assert!(whole.is_match(text.as_str().unwrap()), "{text} for {regex}");
        }
    }
}

/// The generator validates its own output, so this only checks that it produces distinct records.
#[test]
fn json_schemas_give_varied_records() {
    let mut schemas = vec![
        json!({"type": "integer", "exclusiveMinimum": 1_000_000, "multipleOf": 7}),
        json!({"type": "number", "minimum": 0.001, "maximum": 0.002}),
        json!({"type": "integer", "maximum": -5}),
        json!({"type": "string", "pattern": "^[A-Z]+-\\d+$", "minLength": 40, "maxLength": 41}),
        json!({"type": ["string", "null"], "maxLength": 2}),
        json!({"type": "array", "items": {"enum": [1, 2, 3]}, "uniqueItems": true, "minItems": 2}),
        json!({"type": "array", "items": [{"const": 1}, {"type": "boolean"}], "additionalItems": false}),
        json!({"type": "object", "additionalProperties": {"type": "integer"}, "propertyNames": {"pattern": "^k[0-9]$"}}),
        json!({"allOf": [{"properties": {"a": {"type": "number"}}}, {"properties": {"a": {"type": "integer"}}, "required": ["a", "b"]}]}),
        json!({"type": "object", "properties": {"a": {"type": "boolean"}}, "oneOf": [{"required": ["a"]}, {"required": ["b"]}]}),
        json!({"type": "object", "properties": {"n": {"$ref": "#/definitions/n"}, "more": {"items": {"$ref": "#"}}}, "definitions": {"n": {"type": "integer"}}}),
    ];

    let formats = [
        "uuid",
        "email",
        "hostname",
        "uri",
        "ipv4",
        "ipv6",
        "date-time",
        "date",
        "time",
    ];
    schemas.extend(formats.map(|format| json!({"type": "string", "format": format})));

    for schema in schemas.iter().map(Value::to_string) {
        let mut generator =
            generator(SchemaType::Json, &schema, UnionEncoding::Bare).expect(&schema);
        assert!(distinct(&records(&mut generator, 10)).len() > 1, "{schema}");
    }

    let impossible = json!({"properties": {"a": {"type": "integer", "minimum": 2, "maximum": 1}}, "required": ["a"]});
    assert!(
        generator(
            SchemaType::Json,
            &impossible.to_string(),
            UnionEncoding::Bare
        )
        .err()
        .unwrap()
        .starts_with("none of 200 random records")
    );

    let others = [Dependency {
        name: "id.json".to_owned(),
        text: r#"{"const": 7}"#.into(),
    }];
    let schema = ottla_schema::parse(
        SchemaType::Json,
        r#"{"$ref": "id.json"}"#,
        &others,
        Strictness::Stored,
    )
    .unwrap();
    assert_eq!(
        records(
            &mut Generator::from_schema(&*schema, &others, UnionEncoding::Bare).unwrap(),
            1
        ),
        [7]
    );
}

#[test]
fn generated_records_resemble_the_samples() {
    let sample = r#"{"id":"A-17","price":12.50,"at":"2025-03-01T08:00:00+01:00","ms":1700000000000,"ip":"10.0.0.1","tags":[true]}"#;
    let imitation = Regex::new(
        r#"^\{"id":"A-[1-9]\d","price":\d\d?\.\d\d,"at":"2025-03-\d\dT[\d:]{8}\+01:00","ms":170\d{10},"ip":"10\.0\.0\.1","tags":\[\w+\]\}$"#,
    );
    let imitation = imitation.unwrap();
    let mut generator = Generator::from_samples(sample).unwrap();
    let mut random = Random::new(1);
    let all: BTreeSet<_> = (0..50)
        .map(|_| generator.record(&mut random).unwrap())
        .collect();
    assert!(
        all.len() == 50 && all.iter().all(|record| imitation.is_match(record)),
        "{all:?}"
    );

    let mut generator = Generator::from_samples(
        "{\"n\":1,\"s\":\"200\"}\n{\"n\":3,\"s\":\"200\",\"x\":null}\n{\"n\":null,\"s\":\"404\"}",
    )
    .unwrap();
    let all = records(&mut generator, 200);
    assert_eq!(
        distinct(all.iter().map(|record| &record["n"])),
        ["1", "2", "3", "null"]
    );
    assert_eq!(
        distinct(all.iter().map(|record| &record["s"])),
        ["\"200\"", "\"404\""]
    );
    assert!(
        generator.has_field("x")
            && !generator.has_field("y")
            && all.iter().any(|record| record.get("x").is_none())
    );
    assert!(Generator::from_samples("").is_err() && Generator::from_samples("{} x").is_err());
}

#[test]
fn a_decimal_of_many_digits_spans_its_range() {
    for (min, max) in [(0.0, 1000.0), (1.0, 2.0), (-1e19, 1e19), (0.0, 1e-15)] {
        let range = json!({"range": {"min": min, "max": max}});
        let schema = json!({"type": "bytes", "logicalType": "decimal", "precision": 38, "scale": 18, "arg.properties": range});
        let all: Vec<f64> = generate_avro(&schema.to_string(), 50)
            .iter()
            .map(|number| number.as_f64().unwrap())
            .collect();
        assert!(
            all.iter().all(|number| (min..=max).contains(number))
                && all.iter().any(|number| *number > (min + max) / 2.0),
            "{all:?}"
        );
    }
}

#[test]
fn a_counter_enters_its_cycle_after_the_initial_value() {
    let schema = annotated_schema(
        "int",
        json!({"iteration": {"start": 5, "restart": 8, "initial": 1}}),
    );
    assert_eq!(generate_avro(&schema, 5), [1, 5, 6, 7, 5]);
}

#[test]
fn records_generated_from_samples_stay_readable() {
    let sample = json!({"schema": {"type": "int32"}, "payload": {"day": "2024/01/31", "n": i32::MAX, "long": "x".repeat(30_000)}});
    let all = records(
        &mut Generator::from_samples(&json!([sample]).to_string()).unwrap(),
        5,
    );
    assert!(all.iter().all(|record| *record == sample));

    let tiers =
        json!({"type": "array", "items": {"type": "enum", "name": "E", "symbols": ["TIER1"]}});
    let schema = json!({"type": "record", "name": "R", "fields": [{"name": "a", "type": tiers}, {"name": "b", "type": "E"}]});
    let schema = ottla_schema::parse(
        SchemaType::Avro,
        &schema.to_string(),
        &[],
        Strictness::Stored,
    )
    .unwrap();
    let sample = json!({"a": ["TIER1"], "b": "TIER1"});
    let all = records(
        &mut Generator::from_samples_and_schema(&sample.to_string(), &*schema).unwrap(),
        50,
    );
    assert!(all.iter().all(|record| *record == sample));
}
