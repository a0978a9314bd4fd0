//! Tests Protobuf-specific features: unsigned numbers, groups and alternative encodings.

use std::cell::RefCell;

use ottla_schema::{CodecOptions, SchemaType, Strictness};
use proptest::prelude::*;

use crate::registry::{Options, ValueCodec};
use crate::{Bytes, ErrorKind, Result, Value};

const MAX_U64_VARINT: &[u8] = b"\xff\xff\xff\xff\xff\xff\xff\xff\xff\x01";

/// A codec and the warnings that it has reported.
struct Fixture {
    plan: Box<dyn ValueCodec>,
    told: RefCell<Vec<String>>,
}

impl Fixture {
    fn new(text: &str) -> Fixture {
        let parsed = ottla_schema::parse(SchemaType::Protobuf, text, &[], Strictness::Stored)
            .expect("a schema");
        let plan = crate::registry::build_codec(
            &*parsed,
            &[],
            &[0],
            Options {
                unwraps_primitives: true,
                ..Options::default()
            },
        );
        Fixture {
            plan: plan.expect("a plan"),
            told: RefCell::default(),
        }
    }

    fn read(&self, bytes: &[u8]) -> Result<Value> {
        self.plan
            .read(Bytes::copy_from_slice(bytes), &|text| {
                self.told.borrow_mut().push(text.to_owned())
            })
            .map(|data| data.value)
    }

    fn write(&self, value: &Value) -> Result<Vec<u8>> {
        let mut out = Vec::new();
        self.plan
            .write(value, &mut out, &|text| {
                self.told.borrow_mut().push(text.to_owned())
            })
            .map(|()| out)
    }

    #[track_caller]
    fn assert_warned(&self, parts: &[&str]) {
        let told = self.told.take();
        assert!(
            told.len() == parts.len()
                && told
                    .iter()
                    .zip(parts)
                    .all(|(text, part)| text.contains(part)),
            "{told:?}"
        );
    }
}

fn object<const N: usize>(members: [(&str, Value); N]) -> Value {
    Value::Map(
        members
            .into_iter()
            .map(|(name, value)| (name.into(), value))
            .collect(),
    )
}

#[test]
fn a_schema_may_expand_to_half_a_million_types() {
    // Each long name costs 16 budget units, so the test reaches the limit quickly.
    let constants: String = (0..100)
        .map(|number| format!("C{number:0999} = {number};"))
        .collect();
    let plan = |uses: usize| {
        let fields: String = (1..=uses)
            .map(|number| format!("E f{number} = {number};"))
            .collect();
        let text = format!("syntax = 'proto3'; message M {{ {fields} }} enum E {{ {constants} }}");
        let parsed = ottla_schema::parse(SchemaType::Protobuf, &text, &[], Strictness::Stored)
            .expect("a schema");
        crate::registry::build_codec(&*parsed, &[], &[0], Options::default())
            .map(drop)
            .map_err(|error| error.to_string())
    };
    assert_eq!(plan(300), Ok(()));
    assert!(plan(320).unwrap_err().contains("too many types"));
}

#[test]
fn an_unsigned_overflow_warns_once_and_round_trips() {
    let cases: [(&str, &[u8], &[u8], &str); 5] = [
        ("uint64 n = 1;", b"\x08", MAX_U64_VARINT, "M.n"),
        ("fixed64 n = 1;", b"\x09", b"\0\0\0\0\0\0\0\x80", "M.n"),
        (
            "repeated uint64 n = 1;",
            b"\x0a\x0b\x07",
            MAX_U64_VARINT,
            "M.n",
        ),
        (
            "google.protobuf.UInt64Value n = 1;",
            b"\x0a\x0b\x08",
            MAX_U64_VARINT,
            "M.n",
        ),
        (
            "map<bool, uint64> n = 1;",
            b"\x0a\x0d\x08\x01\x10",
            MAX_U64_VARINT,
            "nEntry.value",
        ),
    ];

    for (field, head, number, name) in cases {
        let rig = Fixture::new(&format!("syntax = 'proto3'; message M {{ {field} }}"));
        let record = [head, number].concat();
        for _ in 0..2 {
            assert_eq!(
                rig.write(&rig.read(&record).expect("read")).as_ref(),
                Ok(&record)
            );
        }
        rig.assert_warned(&[
            &format!("{name} has a value of 2^63 or more"),
            &format!("{name} has no sign"),
        ]);
    }
}

#[test]
fn numbers_in_range_do_not_warn_and_others_are_rejected() {
    let rig = Fixture::new(
        "syntax = 'proto3'; message M { uint64 a = 1; int64 b = 2; uint32 c = 3; fixed32 d = 4; }",
    );
    let record = rig
        .write(&object([("a", i64::MAX.into()), ("b", Value::Int64(-1))]))
        .expect("written");
    assert_eq!(
        rig.read(&record).expect("read").to_string(),
        "Struct{a=9223372036854775807,b=-1,c=0,d=0}"
    );
    for name in ["c", "d"] {
        assert_eq!(
            rig.write(&object([(name, Value::Int64(-1))]))
                .map_err(|error| error.kind()),
            Err(ErrorKind::Data)
        );
    }
    rig.assert_warned(&[]);
}

#[test]
fn a_possible_group_field_causes_an_error_or_a_warning() {
    let rig = Fixture::new(
        "message M { optional .M.MyG myg = 1; repeated .M.R r = 2; message MyG {} message R {} }",
    );
    assert_eq!(
        rig.write(&object([
            ("myg", Value::Null),
            ("r", Value::Array(Vec::new()))
        ])),
        Ok(Vec::new())
    );
    rig.assert_warned(&[]);

    let refusal = rig
        .write(&rig.read(&[0x0b, 0x0c]).expect("read"))
        .expect_err("refused");
    assert!(
        refusal.kind() == ErrorKind::Failed
            && refusal
                .to_string()
                .starts_with("myg: the field looks like a group"),
        "{refusal}"
    );
    assert_eq!(
        rig.write(&rig.read(&[0x13, 0x14, 0x13, 0x14]).expect("read")),
        Ok(vec![0x12, 0, 0x12, 0])
    );
    rig.assert_warned(&["declares M.r with 'group'"]);

    let source =
        Fixture::new("message M { optional group MyG = 1 {} optional R r = 2; message R {} }");
    assert_eq!(
        source.write(&object([("myg", object([])), ("r", object([]))])),
        Ok(vec![0x0b, 0x0c, 0x12, 0])
    );
    source.assert_warned(&[]);
}

#[test]
fn unknown_fields_and_extensions_warn_once() {
    for record in [[0x10, 1], [0x18, 1]] {
        let rig = Fixture::new(
            "message M { optional int32 a = 1; extensions 2; } extend M { optional int32 x = 2; }",
        );
        rig.read(&[8, 1]).expect("read");
        rig.assert_warned(&[]);
        assert_eq!(rig.read(&record), rig.read(&record));
        rig.assert_warned(&["a record of M has extensions or fields that its schema lacks"]);
    }
}

#[test]
fn malformed_records_do_not_decode_to_made_up_values() {
    let cases: [(&str, &[u8], &str); 3] = [
        (
            "required int32 a = 1;",
            &[],
            "a: the required field is missing",
        ),
        (
            "optional google.protobuf.Timestamp a = 1;",
            &[0x0a, 2, 0x0a, 0],
            "a: seconds: the record has bytes with a length here",
        ),
        (
            "optional int32 a = 1;",
            &[0x0a, 0, 8, 1],
            "a: the record has bytes with a length here",
        ),
    ];

    for (field, record, expected) in cases {
        let error = Fixture::new(&format!("message M {{ {field} }}"))
            .read(record)
            .expect_err("refused");
        assert!(
            error.kind() == ErrorKind::Data && error.to_string().starts_with(expected),
            "{error}"
        );
    }
}

#[test]
fn a_oneof_is_not_written_with_two_values() {
    let rig = Fixture::new("message M { oneof o { int32 a = 1; int32 b = 2; } }");
    let write = |b: Value| {
        rig.write(&object([(
            "o_0",
            object([("a", Value::Int32(0)), ("b", b)]),
        )]))
    };
    assert_eq!(write(Value::Null), Ok(vec![8, 0]));
    assert!(
        write(Value::Int32(1))
            .expect_err("refused")
            .to_string()
            .contains("the oneof o_0 has several values")
    );
}

#[test]
fn struct_fields_keep_their_declaration_order() {
    let rig = Fixture::new(
        "message M { optional int32 z = 19000; optional E E = 1; oneof o { int32 y = 3; int32 x = 2; } enum E { A = 0; } }
         message Unused { optional Missing m = 1; }",
    );
    let fields = rig.plan.schema().expect("a schema").fields();
    assert!(
        fields
            .iter()
            .chain(fields[0].schema.fields())
            .map(|field| &field.name)
            .eq(["o_0", "z", "E", "y", "x"])
    );
}

#[test]
fn values_and_json_agree_on_any_order_of_fields() {
    let text = "syntax = 'proto3'; message M { sint32 a = 1; repeated uint32 b = 2; N c = 3; oneof o { N d = 4; bool e = 5; } }
        message N { optional int32 x = 1; repeated int32 y = 2; map<int32, int32> z = 3; }";
    let parsed =
        ottla_schema::parse(SchemaType::Protobuf, text, &[], Strictness::New).expect("a schema");
    let rig = Fixture::new(text);
    let codec = parsed
        .codec(&CodecOptions {
            plain_json: true,
            ..CodecOptions::default()
        })
        .expect("a codec");

    let fields: Vec<&[u8]> = vec![
        b"\x08\0",
        b"\x08\x83\x80\x80\x80\x10",
        b"\x10\x07",
        b"\x12\x02\0\x01",
        b"\x1a\x02\x08\0",
        b"\x1a\x02\x10\x05",
        b"\x1a\x02\x1a\0",
        b"\x22\x02\x08\x01",
        b"\x23\x10\x02\x24",
        b"\x28\0",
    ];

    proptest!(|(fields in prop::collection::vec(prop::sample::select(fields), 0..8))| {
        let (record, mut json, mut expected) = (fields.concat(), Vec::new(), Vec::new());
        codec.decode(&[], &record, &mut json).expect("decoded");
        codec.encode(str::from_utf8(&json).expect("text"), &mut expected).expect("encoded");
        prop_assert_eq!(rig.write(&rig.read(&record).expect("read")), Ok(expected));
    });
}
