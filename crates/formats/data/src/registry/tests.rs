//! Tests Avro, Protobuf and JSON Schema conversion without a registry.

use ottla_schema::{CodecOptions, SchemaType, Strictness};
use proptest::prelude::*;

use super::{Options, ValueCodec};
use crate::{
    BigDecimal, Bytes, Data, ErrorKind, Field, Result, Schema, SchemaRef, Struct, Type, Value,
};

static FORMATS: [SchemaType; 3] = [SchemaType::Avro, SchemaType::Protobuf, SchemaType::Json];

fn codec_from_text(
    format: SchemaType,
    text: &str,
    options: Options,
) -> Result<Box<dyn ValueCodec>> {
    let parsed = ottla_schema::parse(format, text, &[], Strictness::New)
        .unwrap_or_else(|error| panic!("{error}: {text}"));
    super::build_codec(&*parsed, &[], &[0], options)
}

fn serialize(format: SchemaType, data: &Data, options: Options) -> (String, Vec<u8>) {
    let text = super::text(format, data.schema.as_deref(), options).expect("a text");
    let mut bytes = Vec::new();
    codec_from_text(format, &text, options)
        .expect("a plan")
        .write(&data.value, &mut bytes, &|_| ())
        .expect("written");
    (text, bytes)
}

fn struct_data(name: &str, fields: Vec<(&str, Schema, Value)>) -> Data {
    let schema = SchemaRef::new(
        Schema::structure(
            fields
                .iter()
                .map(|field| Field::new(field.0, field.1.clone()))
                .collect(),
        )
        .with_name(name),
    );
    Data::new(
        schema.clone(),
        Struct::new(schema, fields.into_iter().map(|field| field.2).collect()),
    )
}

fn sample_order() -> Data {
    let of = Schema::new;
    let line = struct_data("shop.Line", vec![("sku", of(Type::String), "ä".into())]);
    let line_schema = line.schema.clone().expect("a schema");
    struct_data(
        "shop.Order",
        vec![
            ("tiny", of(Type::Int8), Value::Int8(-8)),
            ("id", of(Type::Int64), i64::MIN.into()),
            ("ratio", of(Type::Float32), Value::Float32(0.1)),
            (
                "paid",
                of(Type::Boolean).with_default(true.into()),
                false.into(),
            ),
            ("note", of(Type::String).with_optional(true), Value::Null),
            ("empty", of(Type::String).with_optional(true), "".into()),
            (
                "blob",
                of(Type::Bytes),
                Bytes::from_static(b"\0\xff").into(),
            ),
            (
                "price",
                Schema::decimal(2),
                "-12345678901234567890.10"
                    .parse::<BigDecimal>()
                    .expect("a decimal")
                    .into(),
            ),
            ("day", Schema::date(), Value::Date(-1)),
            ("time", Schema::time(), Value::Time(86_399_999)),
            ("at", Schema::timestamp(), Value::Timestamp(-1)),
            (
                "first",
                Schema::clone(&line_schema).with_optional(true),
                line.value.clone(),
            ),
            (
                "lines",
                of(Type::Array(line_schema)),
                Value::Array(vec![line.value]),
            ),
            (
                "sizes",
                of(Type::Array(of(Type::Int32).into())),
                Value::Array(vec![Value::Int32(0), Value::Int32(-1)]),
            ),
            (
                "tags",
                of(Type::Map(of(Type::String).into(), of(Type::Int16).into())),
                Value::Map(vec![("a".into(), Value::Int16(1))]),
            ),
            (
                "ranks",
                of(Type::Map(of(Type::Int32).into(), of(Type::String).into())),
                Value::Map(vec![(Value::Int32(1), "x".into())]),
            ),
        ],
    )
}

fn null_keeping_options() -> Options {
    Options {
        optional_for_nullables: true,
        ..Options::default()
    }
}

#[test]
fn a_record_round_trips_in_each_format() {
    let wrappers = Options {
        wrapper_for_nullables: true,
        numeric_decimals: true,
        validates: true,
        ..Options::default()
    };

    for (format, options) in FORMATS
        .into_iter()
        .flat_map(|format| [(format, null_keeping_options()), (format, wrappers)])
    {
        for data in [
            sample_order(),
            Data::new(Schema::new(Type::String), "key"),
            Data::new(Schema::new(Type::Bytes), Bytes::from_static(b"k")),
        ] {
            let (text, bytes) = serialize(format, &data, options);
            let read = codec_from_text(format, &text, options)
                .expect("a plan")
                .read(bytes.clone().into(), &|_| ())
                .expect("read");
            assert_eq!(read.value.to_string(), data.value.to_string(), "{text}");
            assert_eq!(
                serialize(format, &read, options).1,
                bytes,
                "what was read is written alike: {text}"
            );
        }
    }
}

#[test]
fn cli_decoders_read_converter_output() {
    for (format, part) in FORMATS.into_iter().zip([
        r#""price":"-12345678901234567890.10""#,
        r#""at":"1969-12-31T23:59:59.999Z""#,
        r#""day":-1"#,
    ]) {
        let (text, bytes) = serialize(format, &sample_order(), null_keeping_options());
        let parsed = ottla_schema::parse(format, &text, &[], Strictness::New).expect("valid");
        let codec = parsed.codec(&CodecOptions {
            plain_json: true,
            validate: true,
            ..CodecOptions::default()
        });
        let mut json = Vec::new();
        codec
            .expect("a codec")
            .decode(&[], &bytes, &mut json)
            .expect("decoded");

        let json = String::from_utf8(json).expect("text");
        assert!(
            json.replace('"', "").contains(&part.replace('"', "")) && json.contains(r#""sku":"ä""#),
            "{json}"
        );
    }
}

#[test]
fn an_avro_schema_has_the_properties_that_confluents_converter_reads() {
    let amount = Schema::decimal(2).with_optional(true);
    let data = struct_data(
        "a.B",
        vec![
            (
                "n",
                Schema::new(Type::Int16).with_default(Value::Int16(1)),
                Value::Null,
            ),
            ("d", amount, Value::Null),
        ],
    );

    let expected = concat!(
        r#"{"type":"record","name":"B","namespace":"a","fields":["#,
        r#"{"name":"n","type":{"type":"int","connect.default":1,"connect.type":"int16"},"default":1},"#,
        r#"{"name":"d","type":["null",{"type":"bytes","scale":2,"precision":64,"connect.version":1,"connect.parameters":{"scale":"2"},"#,
        r#""connect.name":"org.apache.kafka.connect.data.Decimal","logicalType":"decimal"}],"default":null}],"connect.name":"a.B"}"#
    );
    assert_eq!(
        serialize(SchemaType::Avro, &data, Options::default()),
        (expected.to_owned(), vec![2, 0])
    );
}

#[test]
fn avro_can_reuse_a_struct_with_a_nan_default() {
    let column = Schema::new(Type::Float64).with_default(Value::Float64(f64::NAN));
    let row = struct_data("a.Row", vec![("x", column, Value::Float64(0.0))]);
    let of_row = Schema::clone(row.schema.as_ref().expect("a schema"));
    let change = struct_data(
        "a.Change",
        vec![
            ("before", of_row.clone(), row.value.clone()),
            ("after", of_row, row.value),
        ],
    );
    assert_eq!(
        serialize(SchemaType::Avro, &change, Options::default()).1,
        [0u8; 16]
    );
}

#[test]
fn a_schemaless_value_round_trips() {
    let data = Data::schemaless(Value::Map(vec![(
        "a".into(),
        Value::Array(vec![Value::Int64(1), Value::Null, Value::Float64(0.5)]),
    )]));
    for format in [SchemaType::Avro, SchemaType::Json] {
        let (text, bytes) = serialize(format, &data, Options::default());
        assert_eq!(
            codec_from_text(format, &text, Options::default())
                .expect("a plan")
                .read(bytes.into(), &|_| ()),
            Ok(data.clone())
        );
    }
}

#[test]
fn unions_and_enums_of_other_writers_are_read_and_written_again() {
    let cases: [(SchemaType, &str, &[u8], &str); 3] = [
        (
            SchemaType::Avro,
            r#"{"type":"record","name":"R","fields":[{"name":"u","type":["null","int","long"]},
                {"name":"e","type":{"type":"enum","name":"E","symbols":["A","B"]}}]}"#,
            &[4, 2, 2],
            "Struct{u=Struct{long=1},e=B}",
        ),
        (
            SchemaType::Protobuf,
            r#"syntax = "proto3"; message R { enum E { A = 0; B = 1; } E e = 1; oneof u { sint32 i = 2; string s = 3; } map<string, E> m = 4; }"#,
            &[8, 1, 16, 3, 34, 5, 10, 1, b'k', 16, 7],
            "Struct{u_0=Struct{i=-2},e=B,m={k=UNKNOWN_ENUM_VALUE_E_7}}",
        ),
        (
            SchemaType::Json,
            r##"{"properties":{"u":{"type":["integer","string"]},"e":{"$ref":"#/definitions/e"}},"definitions":{"e":{"enum":["A","B"]}}}"##,
            br#"{"u":"x","e":"B"}"#,
            "Struct{u=Struct{io.confluent.connect.json.OneOf.field.1=x},e=B}",
        ),
    ];

    for (format, text, bytes, expected) in cases {
        let options = Options {
            is_enhanced: true,
            ..Options::default()
        };
        let read = codec_from_text(format, text, options)
            .expect("a plan")
            .read(Bytes::from_static(bytes), &|_| ())
            .expect("read");
        assert_eq!(
            (
                read.value.to_string().as_str(),
                &serialize(format, &read, options).1[..]
            ),
            (expected, bytes)
        );
    }
}

#[test]
fn the_members_of_a_union_are_told_apart_by_their_namespaces() {
    let union = |names: [&str; 2]| {
        let [first, second] = names.map(|name| {
            format!(r#"{{"type":"record","name":"{name}","fields":[{{"name":"n","type":"int"}}]}}"#)
        });
        codec_from_text(
            SchemaType::Avro,
            &format!("[{first},{second}]"),
            Options::default(),
        )
        .expect("a plan")
    };

    for [first, second] in [["a.U", "U"], ["U", "a.U"], ["a.U", "b.U"]] {
        for branch in [0, 2] {
            let data = union([first, second])
                .read(vec![branch, 8].into(), &|_| ())
                .expect("read");
            for (target, expected) in [([first, second], branch), ([second, first], 2 - branch)] {
                let mut out = Vec::new();
                union(target)
                    .write(&data.value, &mut out, &|_| ())
                    .expect("written");
                assert_eq!(out, [expected, 8], "{first} and {second} as {target:?}");
            }
        }
    }
}

#[test]
fn a_type_name_resolves_in_its_original_namespace() {
    // If the schemas were inlined, the last `U` would be in namespace `a` and resolve to `a.U`.
    let with = |name: &str, of: &str| {
        format!(r#"{{"type":"record","name":"{name}","fields":[{{"name":"n","type":{of}}}]}}"#)
    };
    let dependencies = [("U", with("U", r#""int""#)), ("a.V", with("a.V", r#""U""#))];
    let dependencies = dependencies.map(|(name, text)| ottla_schema::Dependency {
        name: name.to_owned(),
        text: text.into(),
    });
    let text = format!(r#"["U",{},"a.V"]"#, with("a.U", r#""boolean""#));
    let parsed = ottla_schema::parse(SchemaType::Avro, &text, &dependencies, Strictness::New)
        .expect("valid");
    let read = super::build_codec(&*parsed, &dependencies, &[], Options::default())
        .expect("a plan")
        .read(vec![4, 8].into(), &|_| ());
    assert_eq!(
        read.expect("read").value.to_string(),
        "Struct{V=Struct{n=Struct{n=4}}}"
    );
}

#[test]
fn connect_and_cli_decode_unusual_avro_identically() {
    let ints = r#"{"type":"array","items":"int"}"#;
    let too_long = [&[0x80; 9][..], &[2]].concat();
    let cases: [(&str, &[u8], Option<&str>); 6] = [
        (r#""boolean""#, &[2], None),
        (r#""long""#, &too_long, None),
        (r#""int""#, &[0x80, 0x80, 0x80, 0x80, 0x10], None),
        (r#""string""#, &[2, 0xff], None),
        (r#""int""#, &[0x82, 0x80, 0], Some("1")),
        (ints, &[1, 2, 6, 0], Some("[3]")),
    ];

    for (text, bytes, expected) in cases {
        let connect = codec_from_text(SchemaType::Avro, text, Options::default()).expect("a plan");
        assert_eq!(
            connect
                .read(Bytes::copy_from_slice(bytes), &|_| ())
                .ok()
                .map(|data| data.value.to_string())
                .as_deref(),
            expected,
            "{bytes:?}"
        );

        let parsed =
            ottla_schema::parse(SchemaType::Avro, text, &[], Strictness::New).expect("valid");
        let codec = parsed.codec(&CodecOptions::default()).expect("a codec");
        let mut json = Vec::new();
        assert_eq!(
            codec.decode(&[], bytes, &mut json).ok().map(|()| &json[..]),
            expected.map(str::as_bytes),
            "{bytes:?}"
        );
    }
}

#[test]
fn an_avro_default_may_be_of_any_branch_of_its_union() {
    let text = r#"{"type":"record","name":"R","fields":[{"name":"u","type":["null","int","string"],"default":"x"}]}"#;
    let mut out = Vec::new();
    codec_from_text(SchemaType::Avro, text, Options::default())
        .expect("a plan")
        .write(&Value::Map(Vec::new()), &mut out, &|_| ())
        .expect("written");
    assert_eq!(out, [4, 2, b'x']);
}

#[test]
fn a_fixed_decimal_keeps_a_default_of_one_zero_byte() {
    let decimal =
        r#"{"type":"fixed","name":"F","size":4,"logicalType":"decimal","precision":5,"scale":2}"#;
    let text = format!(
        r#"{{"type":"record","name":"R","fields":[{{"name":"d","type":{decimal},"default":"\u0000"}}]}}"#
    );
    let plan = codec_from_text(SchemaType::Avro, &text, Options::default()).expect("a plan");
    let default = plan.schema().expect("a schema").fields()[0]
        .schema
        .default
        .as_ref();
    assert_eq!(default.map(Value::to_string).as_deref(), Some("0.00"));
}

#[test]
fn an_ambiguous_avro_name_is_rejected() {
    let named = |name: &str| {
        Schema::structure(vec![Field::new("n", Schema::new(Type::Int32))]).with_name(name)
    };
    let fields =
        [("x", "U"), ("y", "a.U"), ("z", "U")].map(|(field, name)| Field::new(field, named(name)));
    let text = |name: &str| {
        super::text(
            SchemaType::Avro,
            Some(&Schema::structure(fields.to_vec()).with_name(name)),
            Options::default(),
        )
    };
    assert!(text("b.R").is_ok());
    assert!(
        text("a.R")
            .expect_err("refused")
            .to_string()
            .contains("the schema U beside a.U")
    );
}

#[test]
fn an_avro_file_preserves_the_union_branch() {
    let cases: [(SchemaType, &str, &[u8], &str); 5] = [
        (
            SchemaType::Protobuf,
            r#"syntax = "proto3"; message R { oneof u { int32 a = 1; int64 b = 2; } }"#,
            &[16, 5],
            "{b=5}",
        ),
        (
            SchemaType::Protobuf,
            r#"syntax = "proto3"; message R { oneof u { string a = 1; string b = 2; } }"#,
            &[18, 1, b'x'],
            "{b=x}",
        ),
        (
            SchemaType::Json,
            r#"{"oneOf":[{"type":"string"},{"properties":{"a":{"type":"integer"}}}]}"#,
            br#"{"a":1}"#,
            "{a=1}",
        ),
        (
            SchemaType::Json,
            r#"{"oneOf":[{"type":"array","items":{"type":"string"}},{"type":"array","items":{"type":"integer"}}]}"#,
            b"[7]",
            "field_1=[7]",
        ),
        (
            SchemaType::Avro,
            r#"["string",{"type":"enum","name":"a.E","symbols":["A"]}]"#,
            &[2, 0],
            "E=A}",
        ),
    ];

    for (format, text, bytes, expected) in cases {
        let data = codec_from_text(format, text, Options::default())
            .expect("a plan")
            .read(Bytes::from_static(bytes), &|_| ())
            .expect("read");
        for (is_enhanced, keeps_meta_data) in [(true, true), (false, false)] {
            let writer =
                super::AvroWriter::new(data.schema.as_deref(), is_enhanced, keeps_meta_data)
                    .expect("a writer");
            let mut out = Vec::new();
            writer.write(&data.value, &mut out).expect("written");

            let read = codec_from_text(SchemaType::Avro, writer.text(), Options::default())
                .expect("a plan")
                .read(out.into(), &|_| ())
                .expect("read");
            assert!(
                read.value.to_string().contains(expected),
                "{} of {}",
                read.value,
                writer.text()
            );
        }
    }
}

#[test]
fn a_json_union_takes_the_branch_that_keeps_the_nested_members() {
    let branch = |name: &str| {
        format!(r#"{{"properties":{{"data":{{"properties":{{"{name}":{{"type":"integer"}}}}}}}}}}"#)
    };
    let text = format!(r#"{{"oneOf":[{},{}]}}"#, branch("paid"), branch("refunded"));
    let plan = codec_from_text(SchemaType::Json, &text, Options::default()).expect("a plan");
    for (record, expected) in [
        (
            r#"{"data":{"refunded":5},"more":1}"#,
            "field.1=Struct{data=Struct{refunded=5}}",
        ),
        (r#"{"data":{}}"#, "field.0="),
    ] {
        let read = plan
            .read(record.into(), &|_| ())
            .expect("read")
            .value
            .to_string();
        assert!(read.contains(expected), "{read}");
    }
}

#[test]
fn a_json_object_keeps_the_members_of_every_part_of_an_all_of() {
    let id = r#"{"properties":{"id":{"type":"integer"}}}"#;
    let amount = r#"{"properties":{"amount":{"type":"integer"}}}"#;
    let array = |items: &str| format!(r#"{{"type":"array","items":{items}}}"#);
    for (base, own, record, expected) in [
        (
            id.to_owned(),
            amount.to_owned(),
            r#"{"data":{"id":1,"amount":2}}"#,
            "Struct{data=Struct{id=1,amount=2}}",
        ),
        (
            array(id),
            array(r#"{"type":"object","required":["id"]}"#),
            r#"{"data":[{"id":1}]}"#,
            "Struct{data=[Struct{id=1}]}",
        ),
    ] {
        let text = format!(
            r#"{{"allOf":[{{"properties":{{"data":{base}}}}},{{"properties":{{"data":{own}}}}}]}}"#
        );
        let read = codec_from_text(SchemaType::Json, &text, Options::default())
            .expect("a plan")
            .read(record.into(), &|_| ())
            .expect("read");
        assert_eq!(read.value.to_string(), expected);
    }
}

#[test]
fn json_all_of_merges_map_array_and_integer_types() {
    let map = r#"{"type":"object","additionalProperties":{"type":"string"}}"#;
    let object = r#"{"type":"object","required":["x"]}"#;
    let ids = r#"{"type":"array","items":{"properties":{"id":{"type":"integer"}}}}"#;
    let amounts = r#"{"type":"array","items":{"properties":{"amount":{"type":"integer"}}}}"#;
    for (base, own, value, expected) in [
        (map, object, r#"{"x":"1","y":"2"}"#, "{x=1, y=2}"),
        (object, map, r#"{"x":"1"}"#, "{x=1}"),
        (
            ids,
            amounts,
            r#"[{"id":1,"amount":2}]"#,
            "[Struct{id=1,amount=2}]",
        ),
        (
            ids,
            r#"{"type":"array","minItems":1}"#,
            r#"[{"id":1}]"#,
            "[Struct{id=1}]",
        ),
        (r#"{"type":"integer"}"#, r#"{"const":2}"#, "2", "2"),
    ] {
        let of_objects = format!(
            r#"{{"allOf":[{{"properties":{{"data":{base}}}}},{{"properties":{{"data":{own}}}}}]}}"#
        );
        let of_member = format!(r#"{{"properties":{{"data":{{"allOf":[{base},{own}]}}}}}}"#);
        for text in [of_objects, of_member] {
            let record = format!(r#"{{"data":{value}}}"#);
            let read = codec_from_text(SchemaType::Json, &text, Options::default())
                .expect("a plan")
                .read(record.into(), &|_| ())
                .expect("read");
            assert_eq!(
                read.value.to_string(),
                format!("Struct{{data={expected}}}"),
                "{text}"
            );
        }
    }
}

#[test]
fn a_json_union_picks_the_branch_without_precision_loss() {
    let plan = codec_from_text(
        SchemaType::Json,
        r#"{"anyOf":[{"type":"number"},{"type":"integer"}]}"#,
        Options::default(),
    )
    .expect("a plan");
    let read = plan
        .read("9007199254740993".into(), &|_| ())
        .expect("read")
        .value
        .to_string();
    assert!(read.contains("field.1=9007199254740993"), "{read}");
}

#[test]
fn values_that_do_not_fit_the_latest_schema_are_rejected() {
    let latest = r#"{"type":"record","name":"R","fields":[{"name":"a","type":"int"},{"name":"b","type":"string","default":"x"}]}"#;
    let write = |entries: &[(&str, i64)]| {
        let value = Value::Map(
            entries
                .iter()
                .map(|(key, value)| ((*key).into(), (*value).into()))
                .collect(),
        );
        let mut out = Vec::new();
        codec_from_text(SchemaType::Avro, latest, Options::default())?
            .write(&value, &mut out, &|_| ())
            .map(|()| out)
    };
    assert_eq!(write(&[("a", 1)]), Ok(vec![2, 2, b'x']));

    for entries in [&[("a", 1 << 31)][..], &[("a", 1), ("c", 1)], &[]] {
        assert_eq!(
            write(entries).map_err(|error| error.kind()),
            Err(ErrorKind::Data),
            "{entries:?}"
        );
    }
}

#[test]
fn a_message_without_a_required_field_is_not_written() {
    let text = r#"syntax = "proto2"; message R { required int32 a = 1; optional int32 b = 2; }"#;
    let latest = codec_from_text(SchemaType::Protobuf, text, Options::default()).expect("a plan");
    let write = |name: &str| {
        latest
            .write(
                &Value::Map(vec![(name.into(), Value::Int32(1))]),
                &mut Vec::new(),
                &|_| (),
            )
            .map_err(|error| error.kind())
    };
    assert_eq!((write("a"), write("b")), (Ok(()), Err(ErrorKind::Data)));
}

#[test]
fn protobuf_groups_and_edition_features_are_applied() {
    let proto2 =
        "message R { optional int32 a = 1; repeated group G = 2 { optional int32 x = 1; } }";
    let edition = "edition = '2023'; option features.message_encoding = DELIMITED; message R {
        int32 a = 1; R.N n = 2; int32 b = 3 [features.field_presence = IMPLICIT]; map<int32, N> m = 4; repeated int32 r = 5;
        message N { int32 x = 1 [features.field_presence = LEGACY_REQUIRED]; } }";

    for (text, bytes, expected) in [
        (
            proto2,
            &[0x13, 8, 7, 0x14, 0x13, 0x14][..],
            "Struct{g=[Struct{x=7}, Struct{}]}",
        ),
        (
            edition,
            &[
                8, 0, 0x13, 8, 0, 0x14, 0x22, 6, 8, 1, 0x12, 2, 8, 7, 0x2a, 1, 5,
            ],
            "Struct{a=0,n=Struct{x=0},b=0,m={1=Struct{x=7}},r=[5]}",
        ),
        (edition, &[], "Struct{b=0,m={},r=[]}"),
    ] {
        let plan = codec_from_text(SchemaType::Protobuf, text, Options::default()).expect("a plan");
        let mut again = Vec::new();
        let unknown_group = [0x7b, 8, 1, 0x7c];
        let read = plan
            .read([bytes, &unknown_group].concat().into(), &|_| ())
            .expect("read");
        assert_eq!(read.value.to_string(), expected);
        plan.write(&read.value, &mut again, &|_| ())
            .expect("written");
        assert_eq!(again, bytes);
    }
}

#[test]
fn milliseconds_are_not_written_as_microseconds() {
    let micros = codec_from_text(
        SchemaType::Avro,
        r#"{"type":"long","logicalType":"timestamp-micros"}"#,
        Options::default(),
    )
    .expect("a plan");
    assert!(
        micros
            .write(&Value::Timestamp(1), &mut Vec::new(), &|_| ())
            .is_err()
    );
    assert!(
        micros
            .write(&Value::Int64(1), &mut Vec::new(), &|_| ())
            .is_ok()
    );
}

#[test]
fn an_invalid_name_is_rejected_or_scrubbed_and_never_injected() {
    let data = struct_data(
        "R",
        vec![("1 a;}", Schema::new(Type::Int32), Value::Int32(1))],
    );
    for format in [SchemaType::Avro, SchemaType::Protobuf] {
        assert!(
            super::text(format, data.schema.as_deref(), Options::default())
                .expect_err("refused")
                .to_string()
                .contains("scrub.invalid.names")
        );
        assert!(
            serialize(
                format,
                &data,
                Options {
                    scrubs_names: true,
                    ..Options::default()
                }
            )
            .0
            .contains("x1_a_3B_7D")
        );
    }
}

#[test]
fn a_recursive_type_and_an_endless_array_are_refused() {
    let texts = [
        r#"{"type":"record","name":"R","fields":[{"name":"next","type":["null","R"]}]}"#,
        r#"syntax = "proto3"; message R { R next = 1; }"#,
        r##"{"properties":{"next":{"$ref":"#"}}}"##,
    ];

    for (format, text) in FORMATS.into_iter().zip(texts) {
        assert!(
            codec_from_text(format, text, Options::default())
                .err()
                .is_some_and(|error| error.to_string().contains("itself")),
            "{text}"
        );
    }

    let empty = codec_from_text(
        SchemaType::Avro,
        r#"{"type":"array","items":{"type":"record","name":"R","fields":[]}}"#,
        Options::default(),
    );
    assert!(
        empty
            .expect("a plan")
            .read(
                Bytes::from_static(&[0xfe, 0xff, 0xff, 0xff, 0xff, 0x7f]),
                &|_| ()
            )
            .is_err()
    );
}

#[test]
fn default_expansion_is_limited_by_record_size() {
    let long = "A".repeat(50_000);
    let of_json = format!(
        r#"{{"type":"array","items":{{"properties":{{"a":{{"type":"string","default":"{long}"}}}}}}}}"#
    );
    let cases: [(SchemaType, &str, Vec<u8>); 2] = [
        (
            SchemaType::Json,
            &of_json,
            format!("[{}{{}}]", "{},".repeat(2000)).into(),
        ),
        (
            SchemaType::Json,
            &of_json,
            format!("[{}{{}}]", r#"{"a":null},"#.repeat(2000)).into(),
        ),
    ];

    for (format, text, bytes) in cases {
        let error = codec_from_text(format, text, Options::default())
            .expect("a plan")
            .read(bytes.into(), &|_| ())
            .err();
        assert!(
            error.is_some_and(|error| error.to_string().contains("too many")),
            "{format}"
        );
    }
}

#[test]
fn corrupt_records_do_not_panic() {
    for format in FORMATS {
        let (text, bytes) = serialize(format, &sample_order(), null_keeping_options());
        let plan = codec_from_text(format, &text, null_keeping_options()).expect("a plan");
        proptest!(|(changes in prop::collection::vec((0..bytes.len(), any::<u8>()), 1..4))| {
            let mut damaged = bytes.clone();
            changes.into_iter().for_each(|(at, byte)| damaged[at] = byte);
            prop_assert!(plan.read(damaged.into(), &|_| ()).err().is_none_or(|error| error.kind() == ErrorKind::Data));
        });
    }
}

#[test]
fn corrupt_schemas_and_options_do_not_panic() {
    for format in FORMATS {
        let (text, record) = serialize(format, &sample_order(), null_keeping_options());
        let input = [
            &[8][..],
            text.replace('\n', " ").as_bytes(),
            &b"\n"[..],
            &record[..],
        ]
        .concat();
        assert!(super::fuzz_registry(&input) > 0, "{text}");
        proptest!(ProptestConfig::with_cases(32), |(flags in any::<u8>(), at in 0..input.len(), byte in 32..127u8)| {
            let mut damaged = input.clone();
            (damaged[0], damaged[at]) = (flags, byte);
            super::fuzz_registry(&damaged);
        });
    }
}
