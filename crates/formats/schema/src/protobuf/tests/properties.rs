//! Property tests for Protobuf schemas and records.

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use proptest::collection::vec;
use proptest::prelude::*;
use proptest::sample::{Index, select};

use super::{parse, proto3, round_trip, try_parse};
use crate::CodecOptions;
use crate::compatibility::Policy;

/// Message member declarations. `#` is a placeholder for a unique number.
const MEMBERS: [&str; 10] = [
    "optional string f# = # [default = 'a\\n\\'\"', json_name = 'j#'];",
    "repeated sint64 f# = # [packed = true, (custom).a.b = -1.50];",
    "required .google.protobuf.Duration f# = # [(confluent.field_meta) = { tags: ['b', 'a'] params \
     { key: 'k' value: 'v' } }];",
    "map<int32, Root> f_# = #;",
    "oneof o# { Root f# = #; }",
    "reserved 10#, 20# to 20#, 'gone#';",
    "extensions 30# to 30#;",
    "enum E# { B# = 1; A# = 0 [deprecated = true]; }",
    "option (list#) = [{ a: [] }, 'x', 0x#];",
    "/* A comment. */ ;",
];

fn schema_text() -> impl Strategy<Value = String> {
    let member = select(&MEMBERS[..]).prop_map(str::to_owned);
    let member = member.prop_recursive(3, 20, 5, |inner| {
        vec(inner, 0..5).prop_map(|body| format!("message M# {{\n{}\n}}", body.join("\n")))
    });
    vec(member, 0..8).prop_map(|body| {
        let lines: String = body
            .join("\n")
            .lines()
            .zip(1..)
            .map(|(line, number)| line.replace('#', &number.to_string()))
            .collect();
        format!("package p; message Root {{ {lines} }}")
    })
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(48))]

    #[test]
    fn printing_is_a_fixed_point(text in schema_text()) {
        let schema = parse(&text);
        let (canonical, normal) = (schema.canonical(), schema.normalized().unwrap());
        prop_assert_eq!(parse(canonical).canonical().to_owned(), canonical);
        prop_assert_eq!(&parse(&normal).normalized().unwrap(), &normal);
        for other in [parse(&normal), parse(&schema.formatted("serialized").unwrap())] {
            prop_assert_eq!(schema.incompatibilities(&*other, Policy::Strict).unwrap(), []);
            prop_assert_eq!(other.incompatibilities(&*schema, Policy::Strict).unwrap(), []);
        }
    }

    #[test]
    fn a_damaged_schema_never_panics(text in schema_text(), damage in vec(any::<(Index, u8)>(), 8)) {
        let descriptor = STANDARD.decode(parse(&text).formatted("serialized").unwrap()).unwrap();
        for (at, byte) in damage {
            let [text, descriptor] = [text.as_bytes(), &descriptor].map(|bytes| {
                let mut bytes = bytes.to_vec();
                *at.get_mut(&mut bytes) = byte;
                bytes
            });
            for text in [String::from_utf8_lossy(&text).into_owned(), STANDARD.encode(descriptor)] {
                let _ = try_parse(&text, &[]).and_then(|schema| schema.formatted("serialized"));
            }
        }
    }

    #[test]
    fn values_survive_json(signed: i64, unsigned: u64, double: f64, text: String, noise in vec(vec(0..48_u8, 0..12), 20)) {
        let fields = "sint64 a = 1; fixed64 b = 2; double c = 3; string d = 4; map<bool, \
                      google.protobuf.Value> e = 5;";
        let schema = proto3(&format!("message M {{ {fields} }}"));
        let given = format!("{{\"a\":{signed},\"b\":{unsigned},\"c\":{double:e},\"d\":{}}}", serde_json::Value::from(text.as_str()));
        let printed = round_trip(&*schema, &given).unwrap();
        let start = format!("{{\"a\":\"{signed}\",\"b\":\"{unsigned}\",\"c\":");
        let number = printed.strip_prefix(&start).and_then(|rest| rest.split(',').next()).unwrap();
        prop_assert_eq!(number.parse::<f64>().unwrap().to_bits(), double.to_bits());
        prop_assert_eq!(&serde_json::from_str::<serde_json::Value>(&printed).unwrap()["d"], &text);

        let codec = schema.codec(&CodecOptions::default()).unwrap();
        for bytes in noise {
            let mut json = Vec::new();
            prop_assert!(codec.decode(&[], &bytes, &mut json).is_err() || serde_json::from_slice::<serde::de::IgnoredAny>(&json).is_ok());
        }
    }
}
