//! Tests of JSON Schema through the public traits.

use std::collections::BTreeSet;

use ottla_wire::common::java::regex::Regex;
use proptest::prelude::*;
use serde_json::{Value, json};

use super::*;
use crate::limits;

const MODERN_DRAFT_URL: &str = "https://json-schema.org/draft/2020-12/schema";

fn parse_with_references(
    schema: &Value,
    dependencies: &[(&str, Value)],
) -> Result<Arc<dyn Schema>, SchemaError> {
    let dependency = |(name, text): &(&str, Value)| Dependency {
        name: (*name).to_owned(),
        text: text.to_string().into(),
    };
    parse(
        &schema.to_string(),
        &dependencies.iter().map(dependency).collect::<Vec<_>>(),
        Strictness::New,
    )
}

fn schema(value: &Value) -> Arc<dyn Schema> {
    parse_with_references(value, &[]).unwrap()
}

fn breaking_changes(old: &Value, new: &Value) -> Vec<String> {
    let found = schema(new)
        .incompatibilities(&*schema(old), Policy::Strict)
        .unwrap();
    found
        .iter()
        .map(|found| format!("{} {}", found.kind, found.field))
        .collect()
}

fn validating_codec(schema: &dyn Schema) -> Result<Box<dyn Codec>, SchemaError> {
    schema.codec(&CodecOptions {
        validate: true,
        ..CodecOptions::default()
    })
}

fn encode(codec: &dyn Codec, record: &str) -> Result<String, String> {
    let mut out = Vec::new();
    codec.encode(record, &mut out).map_err(|error| error.0)?;
    Ok(String::from_utf8(out).unwrap())
}

/// Builds a chain of `count` definitions, each referencing the next and ending in `last`.
fn ref_chain(count: usize, link: impl Fn(Value) -> Value, last: Value) -> Value {
    let next = |index: usize| json!({"$ref": format!("#/definitions/d{index}")});
    let links = (0..count).map(|index| (format!("d{index}"), link(next(index + 1))));
    json!({"$ref": "#/definitions/d0", "definitions": links.chain([(format!("d{count}"), last)]).collect::<Value>()})
}

#[test]
fn the_canonical_text_is_jacksons() {
    for line in include_str!("../../../../../tests/golden/json/cases.jsonl").lines() {
        let [text, needs, exact, ..]: [String; 5] = serde_json::from_str(line).unwrap();
        let canonical =
            parse(&text, &[], Strictness::Stored).map(|schema| schema.canonical().to_owned());
        assert_eq!(
            canonical.ok(),
            ["", "nan", "rest"]
                .contains(&&*needs)
                .then(|| exact.clone()),
            "{line}"
        );
        // Jackson's decimals have no negative zero, but a record keeps it.
        let record = if text == "-0.0" { text.clone() } else { exact };
        assert_eq!(
            encode(&JsonCodec::unchecked(), &text).ok(),
            ["", "nan", "bom"].contains(&&*needs).then_some(record),
            "{line}"
        );
    }
    assert!(parse("[1e9999999999]", &[], Strictness::Stored).is_err());
}

#[test]
fn normalizing_sorts_names_and_keeps_lists() {
    let parsed = schema(
        &json!({"title": "T", "required": ["b", "a"], "properties": {"\u{ff5e}": {}, "😀": {}}}),
    );
    assert_eq!(
        parsed.normalized().unwrap(),
        "{\"properties\":{\"😀\":{},\"\u{ff5e}\":{}},\"required\":[\"b\",\"a\"],\"title\":\"T\"}"
    );
    assert!(parsed.has_top_level_field("😀") && !parsed.has_top_level_field("a"));
    assert_eq!(
        schema(&json!({"enum": [1], "not": {}})).pretty(),
        "{\n  \"enum\": [\n    1\n  ],\n  \"not\": {}\n}"
    );
}

#[test]
fn a_parse_error_reports_its_location() {
    for (text, message) in [
        (
            "{\n\"a\":1,}",
            "invalid JSON: expected a name in double quotes but found '}' at line 2, column 7",
        ),
        (
            r#"{"properties":{"a":{"type":"text"}}}"#,
            "#/properties/a/type: unknown type 'text'",
        ),
        (
            r#"{"exclusiveMinimum":true}"#,
            "#/exclusiveMinimum: expected a number but found a boolean",
        ),
        (
            r##"{"$ref":"#/nowhere"}"##,
            "#/$ref: '#/nowhere' points to nothing",
        ),
        (
            r#"{"$ref":"a.json#/b"}"#,
            "#/$ref: no reference of the schema is named 'a.json', and a $ref never opens a file \
             or a URL",
        ),
    ] {
        assert_eq!(
            parse(text, &[], Strictness::New).unwrap_err().to_string(),
            message
        );
    }

    assert!(parse(r#"{"type":"text"}"#, &[], Strictness::Stored).is_ok());
}

#[test]
fn references_reach_dependencies_ids_and_anchors() {
    let root = json!({"$schema": MODERN_DRAFT_URL, "$id": "https://shop.example/v1/order.json", "properties": {
        "a": {"$ref": "../money.json#amount"}, "b": {"$ref": "item"}, "c": {"$ref": "../money.json#/$defs/n"}},
        "$defs": {"item": {"$id": "item", "type": "string"}}});
    let written: BTreeSet<_> = links::Links::parse(&root.to_string())
        .unwrap()
        .references
        .into_iter()
        .map(|link| link.written)
        .collect();
    assert_eq!(Vec::from_iter(written), ["../money.json"]);

    let version = |of: &str| {
        parse_with_references(
            &root,
            &[(
                "https://shop.example/money.json",
                json!({"definitions": {"n": {"$anchor": "amount", "type": of}}}),
            )],
        )
        .unwrap()
    };

    let found = version("integer")
        .incompatibilities(&*version("number"), Policy::Strict)
        .unwrap();
    assert_eq!(
        found
            .iter()
            .map(|found| found.field.as_str())
            .collect::<Vec<_>>(),
        ["a", "c"]
    );

    let codec = validating_codec(&*version("integer")).unwrap();
    assert_eq!(
        encode(&*codec, r#"{"a": 1.5}"#).unwrap_err(),
        r#"#/a: the value is not of type "integer""#
    );
    assert!(encode(&*codec, r#"{"b": 1}"#).is_err());
}

#[test]
fn an_incompatibility_has_a_registry_message_and_a_plain_reason() {
    let order =
        |tag: Value| schema(&json!({"title": "Order", "properties": {"tags": {"items": tag}}}));
    let found = order(json!({"maxLength": 3}))
        .incompatibilities(&*order(json!({"maxLength": 5})), Policy::Strict)
        .unwrap();
    assert_eq!(
        (&*found[0].field, &*found[0].reason),
        (
            "Order.tags[]",
            "the reader's maxLength is lower than the writer's"
        )
    );
    assert_eq!(
        found[0]
            .message
            .replace(Incompatibility::READER, "new")
            .replace(Incompatibility::WRITER, "old"),
        "{errorType:\"MAX_LENGTH_DECREASED\", description:\"The value at path \
         '#/properties/tags/items/maxLength' in the new schema is less than its value in the old \
         schema'}"
    );
}

#[test]
fn a_change_breaks_in_one_direction() {
    let closed =
        |properties: Value| json!({"properties": properties, "additionalProperties": false});
    for (wide, narrow, change) in [
        (
            json!({"multipleOf": 0.25}),
            json!({"multipleOf": 1.5}),
            "MULTIPLE_OF_EXPANDED the record",
        ),
        (
            json!({"enum": [1, 2]}),
            json!({"enum": [2]}),
            "ENUM_ARRAY_NARROWED the record",
        ),
        (
            json!({"type": ["string", "null"]}),
            json!({"type": "string"}),
            "TYPE_CHANGED the record",
        ),
        (
            json!({"not": {"type": "integer"}}),
            json!({"not": {"type": "number"}}),
            "NOT_TYPE_EXTENDED the record",
        ),
        (
            closed(json!({"a": {}})),
            closed(json!({})),
            "PROPERTY_REMOVED_FROM_CLOSED_CONTENT_MODEL a",
        ),
        (
            json!({"items": []}),
            json!({"items": [{"type": "null"}]}),
            "ITEM_ADDED_TO_OPEN_CONTENT_MODEL [0]",
        ),
        (
            json!({"$schema": MODERN_DRAFT_URL, "type": "object"}),
            json!({"$schema": MODERN_DRAFT_URL, "unevaluatedProperties": false}),
            "UNEVALUATED_PROPERTIES_REMOVED the record",
        ),
    ] {
        assert_eq!(breaking_changes(&wide, &narrow), [change]);
        assert_eq!(breaking_changes(&narrow, &wide), [""; 0]);
    }
}

#[test]
fn lenient_lets_an_open_object_gain_a_property() {
    let old = schema(&json!({"type": "object"}));
    let new = schema(&json!({"properties": {"a": {"type": "string"}}}));
    assert_eq!(
        new.incompatibilities(&*old, Policy::Strict).unwrap().len(),
        1
    );
    assert_eq!(new.incompatibilities(&*old, Policy::Lenient).unwrap(), []);
}

#[test]
fn alternatives_are_reassigned_to_find_a_complete_matching() {
    let any = |a: u32, b: u32| json!({"anyOf": [{"maxLength": a}, {"maxLength": b}]});
    assert_eq!(breaking_changes(&any(1, 5), &any(9, 2)), [""; 0]);
    assert_eq!(
        breaking_changes(&any(3, 5), &any(9, 2)),
        ["COMBINED_TYPE_SUBSCHEMAS_CHANGED the record"]
    );
}

#[test]
fn an_incompatibility_in_a_ref_cycle_is_found_from_every_entry() {
    let version = |of: &str| {
        json!({"properties": {"a": {"$ref": "#/$defs/a"}, "b": {"oneOf": [{"$ref": "#/$defs/b"}]}}, "$defs": {
            "a": {"properties": {"next": {"$ref": "#/$defs/b"}, "value": {"type": of}}},
            "b": {"properties": {"next": {"$ref": "#/$defs/a"}}}}})
    };
    assert!(
        breaking_changes(&version("string"), &version("null"))
            .contains(&"COMBINED_TYPE_SUBSCHEMAS_CHANGED b".to_owned())
    );
}

#[test]
#[ignore = "slow"]
fn large_schemas_compare_in_bounded_time() {
    let long = |of: &str| {
        ref_chain(
            1_500,
            |next| json!({"properties": {"n": next}}),
            json!({"type": of}),
        )
    };
    assert_eq!(breaking_changes(&long("string"), &long("null")).len(), 1);
    assert!(
        encode(
            &*validating_codec(&*schema(&long("null"))).unwrap(),
            r#"{"n":{}}"#
        )
        .is_ok()
    );

    let shared = |of: &str| {
        ref_chain(
            80,
            |next| json!({"properties": {"a": next, "b": next}}),
            json!({"type": of}),
        )
    };
    assert_eq!(
        breaking_changes(&shared("integer"), &shared("number")),
        [""; 0]
    );
    assert!((1..2_000).contains(&breaking_changes(&shared("number"), &shared("integer")).len()));

    let wide = |values: std::ops::Range<u32>| json!({"oneOf": values.map(|value| json!({"const": value})).collect::<Value>()});
    assert_eq!(breaking_changes(&wide(1..5_000), &wide(0..5_000)), [""; 0]);
}

#[test]
fn a_pattern_that_backtracks_without_end_is_refused() {
    let old = schema(&json!({"patternProperties": {"^(a|a?)+\\1(?!a)b$": {}}}));
    let new = schema(&json!({"properties": {"a".repeat(60): {}}}));
    assert!(matches!(
        new.incompatibilities(&*old, Policy::Strict),
        Err(SchemaError::TooLarge(_))
    ));
}

#[test]
fn a_pattern_matches_the_names_that_it_matches_in_java() {
    for (pattern, matched, other) in [
        (r"^\w{1,255}$", "a_1", "é"),
        (r"^[\w-.]+$", "a-b.c", "a b"),
        (r"^\<\S\s\d\>$", "<é 1>", "<é ٣>"),
    ] {
        let old = json!({"patternProperties": {pattern: {"type": "null"}}});
        let new = |name: &str| json!({"patternProperties": old["patternProperties"], "properties": {name: {"type": "string"}}});
        assert!(
            breaking_changes(&old, &new(matched)).contains(&format!("TYPE_CHANGED {matched}")),
            "{pattern}"
        );
        assert_eq!(breaking_changes(&old, &new(other)), [""; 0]);
    }
}

#[test]
fn a_pattern_that_would_fill_the_memory_is_not_compiled() {
    assert!(
        parse_with_references(&json!({"pattern": r"(a)(\g<1>\g<1>)"}), &[])
            .unwrap_err()
            .to_string()
            .contains("calls a group")
    );
    let old = schema(&json!({"patternProperties": {"(?=(?:a{100}){2000})".repeat(11): {}}}));
    let refusal = schema(&json!({"properties": {"a": {}}}))
        .incompatibilities(&*old, Policy::Strict)
        .unwrap_err();
    assert!(refusal.to_string().contains("steps"));
}

#[test]
fn the_patterns_of_a_validator_share_one_limit() {
    let many = |count: usize| (0..count).map(|at| format!("(?:a{{100}}){{1000}}{at}"));
    let values =
        json!({"allOf": many(60).map(|pattern| json!({"pattern": pattern})).collect::<Value>()});
    let names = json!({"patternProperties": many(60).map(|pattern| (pattern, json!({"type": "null"}))).collect::<Value>()});
    for value in [values, names] {
        assert!(matches!(
            validating_codec(&*schema(&value)),
            Err(SchemaError::TooLarge(_))
        ));
    }

    assert!(
        validating_codec(&*schema(
            &json!({"allOf": vec![json!({"pattern": "^.{1,1000000}$"}); 60]})
        ))
        .is_ok()
    );
    assert!(
        validating_codec(&*schema(&json!({"pattern": r"\cA(a)\1(\g<1>)"})))
            .err()
            .unwrap()
            .to_string()
            .contains("calls a group")
    );
}

#[test]
fn validation_errors_use_bounded_memory_per_alternative() {
    let error = |value: &Value, record: Value| {
        encode(
            &*validating_codec(&*schema(value)).unwrap(),
            &record.to_string(),
        )
        .unwrap_err()
    };
    let wide = json!({"properties": {"a": {"anyOf": (0..300).map(|at| json!({"const": at})).collect::<Value>()}}});
    assert!(error(&wide, json!({"a": [[[[1]]]]})).starts_with("#/a: "));
    assert!(error(&wide, json!({"a": "x".repeat(100_000)})).contains("too large"));
    let forks = ref_chain(
        8,
        |next| json!({"anyOf": [next, next]}),
        json!({"const": "x".repeat(100_000)}),
    );
    assert!(error(&forks, json!(1)).contains("too large"));
}

#[test]
fn java_character_classes_stay_ascii() {
    let names = json!({r"^\d$": {"minimum": 1}, "^[0-9]$": {"maximum": 2}});
    let codec = validating_codec(&*schema(
        &json!({"pattern": r"(?i)^x\w{1,255}$", "patternProperties": names}),
    ))
    .unwrap();
    for (record, fits) in [
        (r#""Xa""#, true),
        (r#""Xé""#, false),
        (r#"{"1":0}"#, false),
        (r#"{"1":1,"٣":0}"#, true),
        (r#"{"1":3}"#, false),
    ] {
        assert_eq!(encode(&*codec, record).is_ok(), fits, "{record}");
    }
}

#[test]
fn the_h_escape_matches_horizontal_space_and_not_hex_digits() {
    for (pattern, matched, other) in [
        (r"^a\hb$", "a b", "a1b"),
        (r"^\H$", "1", "\u{a0}"),
        (r"^[x\h]$", "\t", "f"),
        (r"^(?!x)\h$", "\u{2003}", "0"),
        (r"^\\h$", r"\h", " "),
    ] {
        let codec = validating_codec(&*schema(&json!({"pattern": pattern}))).unwrap();
        assert_eq!(
            [matched, other].map(|text| encode(&*codec, &json!(text).to_string()).is_ok()),
            [true, false],
            "{pattern}"
        );
        let old = json!({"patternProperties": {pattern: {"type": "null"}}});
        let new = |name: &str| json!({"patternProperties": old["patternProperties"], "properties": {name: {"type": "string"}}});
        assert_eq!(
            [matched, other].map(|name| breaking_changes(&old, &new(name)).is_empty()),
            [false, true],
            "{pattern}"
        );
    }
}

fn compile_matcher(pattern: &str) -> Option<impl Fn(&str) -> bool + use<>> {
    let codec =
        validating_codec(&*parse_with_references(&json!({"pattern": pattern}), &[]).ok()?).ok()?;
    Some(move |text: &str| encode(&*codec, &json!(text).to_string()).is_ok())
}

#[test]
fn posix_classes_match_java() {
    for name in
        "Alnum Alpha Blank Cntrl Digit Graph Lower Print Punct Space Upper XDigit".split(' ')
    {
        for shape in [
            r"^\p{N}$",
            r"^\P{N}$",
            r"^[é\P{N}]$",
            r"^[^\p{N}-é]$",
            r"^\[?\p{N}\h?$",
            r"(?=\p{N})\<?",
        ] {
            let pattern = shape.replace('N', name);
            let ours = compile_matcher(&pattern).expect(&pattern);
            let javas = Regex::new(&pattern).unwrap();
            for text in ('\0'..='\u{80}')
                .chain("\u{a0}§éÉ٣😀".chars())
                .map(String::from)
            {
                assert_eq!(
                    Ok(ours(&text)),
                    javas.is_found_in(&text),
                    "{pattern} in {text:?}"
                );
            }
        }
    }

    let names = json!({"patternProperties": {r"^\p{Alnum}+$": {"type": "null"}}});
    let codec = validating_codec(&*schema(&names)).unwrap();
    for (name, is_matched) in [("a", true), ("é", false)] {
        let new = json!({"patternProperties": names["patternProperties"], "properties": {name: {"type": "string"}}});
        assert_eq!(
            [
                encode(&*codec, &json!({name: 1}).to_string()).is_err(),
                !breaking_changes(&names, &new).is_empty()
            ],
            [is_matched; 2]
        );
    }
}

/// tests/golden/regex/Cases.java generates the cases. Patterns that fail to compile are rejected.
#[test]
fn a_pattern_finds_what_java_finds_except_for_the_known_differences() {
    let as_in_ecma_262 = [
        "a$",
        "(a){0}(b)$",
        "[a-z&&[^b]]+",
        "[^a[b]]",
        "(?m)^",
        "(?i)aé",
        r"(?i)(.)\1",
        "(?s:.).",
    ];

    let as_in_our_engine = [
        r"\R\n",
        r"(?U)\w+\s\d",
        r"a\Z|b\z",
        "(?iu)éi",
        r"(?x) a [ b] \  # c",
        "a{2}{3}",
    ];

    let mut different = BTreeSet::new();
    let mut refused = 0;
    for line in include_str!("../../../../../tests/golden/regex/cases.jsonl").lines() {
        let (pattern, text, _, _, replaced, _): (String, String, bool, String, String, String) =
            serde_json::from_str(line).unwrap();
        match compile_matcher(&pattern) {
            Some(finds) => {
                different.extend((finds(&text) != (replaced != text)).then_some(pattern))
            }
            None => refused += 1,
        }
    }

    assert_eq!(
        different,
        as_in_ecma_262
            .into_iter()
            .chain(as_in_our_engine)
            .map(str::to_owned)
            .collect::<BTreeSet<_>>()
    );
    assert_eq!(refused, 21);
}

#[test]
fn the_deepest_schema_fits_the_stack() {
    let nested =
        |depth: usize| format!("{}{{}}{}", r#"{"items":"#.repeat(depth), "}".repeat(depth));
    let deepest = parse(&nested(2 * limits::DEPTH + 1), &[], Strictness::New).unwrap();
    assert_eq!(
        deepest
            .incompatibilities(&*deepest, Policy::Strict)
            .unwrap(),
        []
    );
    assert!(validating_codec(&*deepest).is_ok());
    assert!(matches!(
        parse(&nested(2 * limits::DEPTH + 2), &[], Strictness::New),
        Err(SchemaError::TooLarge(_))
    ));
}

#[test]
fn references_cannot_overflow_the_validators_stack() {
    let refusal = |value: &Value| validating_codec(&*schema(value)).err().unwrap().to_string();
    assert!(refusal(&json!({"anyOf": [{"$ref": "#"}]})).contains("refers to itself"));
    assert!(refusal(&ref_chain(500, |next| next, json!({}))).contains("starts a chain"));
    assert!(
        refusal(&ref_chain(
            15,
            |next| json!({"allOf": [next, next]}),
            json!({})
        ))
        .contains("applies more than")
    );

    for links in [1, 9, 45] {
        let looped = ref_chain(
            links,
            |next| json!({"anyOf": [next, {"type": "null"}]}),
            json!({"type": "array", "items": {"$ref": "#"}}),
        );
        let codec = validating_codec(&*schema(&looped)).unwrap();
        let nested = |depth: usize, inner: &str| {
            encode(
                &*codec,
                &format!("{}{inner}{}", "[".repeat(depth), "]".repeat(depth)),
            )
        };
        let depth = (limits::JSON_VALIDATION_DEPTH / (2 * links + 3)).min(limits::DEPTH);
        assert!(nested(depth, "").is_ok() && nested(depth, "1").is_err());
        assert!(
            nested(depth + 1, "")
                .unwrap_err()
                .contains("deeper than the limit")
        );
    }
}

#[test]
fn a_chain_may_have_twelve_unevaluated_keywords() {
    let modern = |mut value: Value| {
        value["$schema"] = MODERN_DRAFT_URL.into();
        validating_codec(&*schema(&value))
    };
    for (keyword, fits, unfit) in [
        ("unevaluatedProperties", "{}", r#"{"a":1}"#),
        ("unevaluatedItems", "[]", "[1]"),
    ] {
        let links: [&dyn Fn(Value) -> Value; 6] = [
            &|next| json!({"allOf": [next], keyword: false}),
            &|next| json!({"anyOf": [false, next], keyword: false}),
            &|next| json!({"oneOf": [next, false], keyword: false}),
            &|next| json!({"if": next, keyword: false}),
            &|next| json!({"contains": next, keyword: false}),
            &|next| json!({"$ref": next["$ref"], keyword: false}),
        ];

        for link in links {
            assert!(modern(ref_chain(12, link, json!({}))).is_ok());
            let Err(SchemaError::TooLarge(message)) = modern(ref_chain(13, link, json!({}))) else {
                panic!("{}", link(json!({})))
            };
            assert!(
                message.contains("'#/definitions/d0' nests more than 12")
                    && message.ends_with("turn validation off"),
                "{message}"
            );
        }

        let longest = modern(ref_chain(12, links[0], json!({}))).unwrap();
        assert!(encode(&*longest, fits).is_ok() && encode(&*longest, unfit).is_err());

        // Sibling subschemas are on different chains.
        assert!(modern(json!({"anyOf": vec![json!({keyword: false}); 13]})).is_ok());
    }

    assert!(modern(json!({"contains": {"$ref": "#"}, "unevaluatedItems": false})).is_ok());
    let list =
        modern(json!({"properties": {"next": {"$ref": "#"}}, "unevaluatedProperties": false}))
            .unwrap();
    let nested = |last: &str| {
        encode(
            &*list,
            &format!("{}{last}{}", r#"{"next":"#.repeat(13), "}".repeat(13)),
        )
    };
    assert!(nested("{}").is_ok() && nested(r#"{"a":1}"#).is_err());
}

fn modern_codec(mut value: Value) -> Result<Box<dyn Codec>, SchemaError> {
    value["$schema"] = MODERN_DRAFT_URL.into();
    validating_codec(&*schema(&value))
}

fn nest(depth: usize, innermost: Value, wrap: impl Fn(Value) -> Value) -> Value {
    (0..depth).fold(innermost, |inner, _| wrap(inner))
}

fn assert_too_many_steps(value: Value, record: &Value) {
    let name = ottla_wire::common::errors::excerpt(value.to_string());
    let refusal = encode(&*modern_codec(value).unwrap(), &record.to_string())
        .map(drop)
        .expect_err(&name);
    assert!(
        refusal.starts_with("validating the record takes more than the limit of"),
        "{name}: {refusal}"
    );
}

#[test]
#[ignore = "slow"]
fn exponential_validation_hits_the_step_limit() {
    let objects =
        |inner| json!({"anyOf": [{"properties": {"a": inner}}], "unevaluatedProperties": false});
    assert_too_many_steps(
        nest(36, json!({}), objects),
        &nest(36, json!({}), |a| json!({"a": a})),
    );
    let arrays = |inner| json!({"oneOf": [{"prefixItems": [inner]}], "unevaluatedItems": false});
    let deep = encode(
        &*modern_codec(nest(36, json!({}), arrays)).unwrap(),
        &nest(36, json!({}), |a| json!([a])).to_string(),
    );
    // The validator has fast paths for some of these schemas, so success is also acceptable.
    assert!(deep.err().is_none_or(|refusal| refusal.contains("steps")));

    let shallow = modern_codec(nest(8, json!({"type": "null"}), objects)).unwrap();
    let fits = |innermost| {
        encode(
            &*shallow,
            &nest(8, innermost, |a| json!({"a": a})).to_string(),
        )
        .is_ok()
    };
    assert!(fits(json!(null)) && !fits(json!(1)));
}

#[test]
#[ignore = "slow"]
fn schema_only_work_counts_toward_the_step_limit() {
    let blind = json!({"items": {"not": {"anyOf": vec![json!({"not": {}}); 3_000]}}});
    assert_too_many_steps(blind, &json!(vec![0; 3_000]));
    let names: Value = (0..3_000)
        .map(|at| (format!("^p{at}$"), json!({"type": "null"})))
        .collect();
    assert_too_many_steps(
        json!({"patternProperties": names}),
        &(0..3_000).map(|at| (format!("name{at}"), 0)).collect(),
    );
}

#[test]
#[ignore = "slow"]
fn only_costly_patterns_hit_the_step_limit() {
    let long = json!("ab".repeat(20_000));
    for pattern in ["a[ab]{9000}c", "^(?:(?=.*b).)*$"] {
        assert_too_many_steps(json!({"pattern": pattern}), &long);
    }

    let backtracking = json!({"items": {"not": {"pattern": r"^(a|aa)+\1b"}}});
    assert_too_many_steps(
        backtracking,
        &(0..80).map(|more| "a".repeat(40 + more % 20)).collect(),
    );

    for pattern in [
        "^[a-z]{1,50000}$",
        "[a-z]{1,9000}",
        r"^(?!\s*$).+",
        "^(?=.*a)(?=.*b).{8,}$",
        "^(?:[a-z]{4})*(?:[a-z]{2}==)?$",
    ] {
        assert!(
            encode(
                &*modern_codec(json!({"pattern": pattern})).unwrap(),
                &long.to_string()
            )
            .is_ok(),
            "{pattern}"
        );
    }
}

#[test]
#[ignore = "slow"]
fn large_enums_and_unique_items_have_linear_cost() {
    let objects: Value = (0..20_000)
        .map(|at| json!({"a": at, "b": [true]}))
        .collect();
    let codec = modern_codec(json!({"items": {"enum": objects}, "uniqueItems": true})).unwrap();
    assert!(
        encode(&*codec, &objects.to_string()).is_ok()
            && encode(&*codec, r#"[{"b":[true],"a":7.0}]"#).is_ok()
    );
    assert_eq!(
        encode(&*codec, r#"[{"a":7}]"#).unwrap_err(),
        "#/0: the value is not one of the 20000 enum values"
    );

    let mut repeated = objects.as_array().unwrap()[..20].to_vec();
    repeated.push(json!({"b": [true], "a": 3.0}));
    assert!(
        encode(&*codec, &json!(repeated).to_string())
            .unwrap_err()
            .contains("non-unique")
    );

    // Build items that differ only in the nesting of empty arrays.
    let hollow = |number: u32| {
        (0..15)
            .map(|bit| {
                if number >> bit & 1 == 1 {
                    json!([[]])
                } else {
                    json!([])
                }
            })
            .collect::<Value>()
    };

    let unique = modern_codec(json!({"uniqueItems": true})).unwrap();
    assert!(
        encode(
            &*unique,
            &(0..20_000).map(hollow).collect::<Value>().to_string()
        )
        .is_ok()
    );

    let one = nest(60, json!(0), |a| json!({"a": a, "b": 0, "c": 0}));
    let other = nest(60, json!(0), |a| json!({"a": a, "c": 0, "b": 0}));
    assert!(
        encode(
            &*modern_codec(json!({"const": one})).unwrap(),
            &other.to_string()
        )
        .is_ok()
    );
}

#[test]
fn name_copying_for_unevaluated_keywords_is_limited() {
    let wide =
        json!({"properties": (0..2_000).map(|at| (at.to_string(), json!({}))).collect::<Value>()});
    let users = vec![json!({"$ref": "#/$defs/wide", "unevaluatedProperties": false}); 1_001];
    let Err(SchemaError::TooLarge(message)) =
        modern_codec(json!({"prefixItems": users, "$defs": {"wide": wide}}))
    else {
        panic!()
    };
    assert!(
        message.contains("depend on more than 2000000 subschemas"),
        "{message}"
    );
}

#[test]
fn cost_keywords_stay_out_of_errors_and_fit_the_stack() {
    let codec = modern_codec(json!({"not": {"anyOf": [{"type": "null"}]}})).unwrap();
    assert_eq!(
        encode(&*codec, "null").unwrap_err(),
        r#"#: {"anyOf":[{"type":"null"}]} is not allowed for the value"#
    );

    for links in [2, 45] {
        let link = |next| json!({"anyOf": [next, {"type": "null"}], "multipleOf": 0.5});
        let codec = validating_codec(&*schema(&ref_chain(
            links,
            link,
            json!({"type": "array", "items": {"$ref": "#"}}),
        )))
        .unwrap();
        let depth = limits::JSON_VALIDATION_DEPTH / (2 * links + 3);
        let nested = |inner: Value| {
            encode(
                &*codec,
                &nest(depth, inner, |inner| json!([inner])).to_string(),
            )
        };
        assert!(nested(json!(null)).is_ok() && nested(json!(1)).is_err());
    }
}

#[test]
fn a_deep_record_that_fits_no_alternative_is_refused() {
    let list = |least: u32| json!({"type": "array", "minItems": least, "items": {"$ref": "#"}});
    let codec = validating_codec(&*schema(&json!({"anyOf": [list(0), list(1)]}))).unwrap();
    let nested = |depth: usize, inner: &str| {
        encode(
            &*codec,
            &format!("{}{inner}{}", "[".repeat(depth), "]".repeat(depth)),
        )
    };
    assert!(nested(60, "").is_ok());
    assert!(nested(3, "1").unwrap_err().starts_with("#: "));
    assert!(nested(60, "1").unwrap_err().contains("too deep to search"));
}

#[test]
fn a_record_becomes_one_line_with_exact_numbers() {
    let codec = schema(&json!({"type": "string"}))
        .codec(&CodecOptions::default())
        .unwrap();
    assert_eq!(
        encode(&*codec, "{\n \"a\": 0.10000000000000000001 }\n").unwrap(),
        r#"{"a":0.10000000000000000001}"#
    );
    assert!(encode(&*codec, "{} {}").is_err());
    assert_eq!(
        codec
            .decode(&[], b"\"\xff\"", &mut Vec::new())
            .unwrap_err()
            .0,
        "invalid UTF-8 at byte 1"
    );
}

#[test]
fn patterns_that_were_written_for_java_validate() {
    for (pattern, fits, fails) in [(r"^[\w-\.]+$", "a-b.c", "a b"), ("(?i)^yes$", "YES", "no")] {
        let codec = validating_codec(&*schema(&json!({"pattern": pattern}))).unwrap();
        assert!(
            encode(&*codec, &json!(fits).to_string()).is_ok()
                && encode(&*codec, &json!(fails).to_string()).is_err()
        );
    }
}

#[test]
fn draft_4_marks_a_bound_as_exclusive() {
    let positive = schema(
        &json!({"$schema": "http://json-schema.org/draft-04/schema#", "minimum": 0, "exclusiveMinimum": true}),
    );
    let codec = validating_codec(&*positive).unwrap();
    assert!(encode(&*codec, "1").is_ok() && encode(&*codec, "0").is_err());
}

fn schemas() -> impl Strategy<Value = Value> {
    let leaves = vec![
        json!({}),
        json!({"type": ["integer", "null"]}),
        json!({"enum": [1], "minimum": 0}),
        json!({"$ref": "#"}),
    ];
    prop::sample::select(leaves).prop_recursive(4, 20, 2, |inner| {
        (inner.clone(), inner, 0..5).prop_map(|(a, b, shape)| match shape {
            0 => json!({"properties": {"a": a}, "additionalProperties": b}),
            1 => json!({"oneOf": [a, b]}),
            2 => json!({"allOf": [a], "items": b}),
            3 => json!({"not": a}),
            _ => json!({"anyOf": [a, b], "type": "object"}),
        })
    })
}

proptest! {
    #[test]
    fn a_schema_is_compatible_with_itself(mut value in schemas(), is_modern: bool) {
        if is_modern {
            value["$schema"] = MODERN_DRAFT_URL.into();
        }
        prop_assert_eq!(breaking_changes(&value, &value), [""; 0]);
    }

    #[test]
    fn the_canonical_text_keeps_its_values(number in r"-?(0|[1-9][0-9]{0,20})(\.[0-9]{1,9})?(e-?[0-9]{1,2})?", string in "(?s).*") {
        let parsed = parse(&format!("[{number}, {}]", json!(string)), &[], Strictness::Stored).unwrap();
        let (printed, rest) = parsed.canonical()[1..].split_once(',').unwrap();
        prop_assert_eq!(printed.parse::<f64>(), number.parse::<f64>());
        prop_assert_eq!(serde_json::from_str::<String>(&rest[..rest.len() - 1]).unwrap(), string);
        let again = parse(parsed.canonical(), &[], Strictness::Stored).unwrap();
        prop_assert_eq!(again.canonical(), parsed.canonical());
    }
}
