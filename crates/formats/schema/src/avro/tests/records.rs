//! Tests of record conversion between binary and JSON.

use proptest::prelude::*;

use super::{exponential_schema, record, schema, to_double_quotes};
use crate::avro::binary::{write_bytes, write_long};
use crate::{Codec, CodecOptions};

fn codec(text: &str, plain_json: bool) -> Box<dyn Codec> {
    schema(text)
        .codec(&CodecOptions {
            plain_json,
            ..CodecOptions::default()
        })
        .unwrap()
}

fn encode(codec: &dyn Codec, text: &str) -> Result<Vec<u8>, String> {
    let mut out = Vec::new();
    codec
        .encode(&to_double_quotes(text), &mut out)
        .map(|()| out)
        .map_err(|error| error.0)
}

fn decode(codec: &dyn Codec, bytes: &[u8]) -> Result<String, String> {
    let mut out = Vec::new();
    codec
        .decode(&[], bytes, &mut out)
        .map(|()| String::from_utf8(out).unwrap())
        .map_err(|error| error.0)
}

fn single_field_schema(field_type: &str) -> String {
    record("R", &format!("{{'name':'v','type':{field_type}}}"))
}

fn logical_type_schema(underlying: &str, name: &str) -> String {
    format!("{{'type':'{underlying}','logicalType':'{name}'}}")
}

const DECIMAL: &str = "{'type':'bytes','logicalType':'decimal','precision':50,'scale':2}";

#[test]
fn a_value_has_one_binary_form_and_two_in_json() {
    let two_records = format!(
        "[{},{}]",
        record("A", "{'name':'x','type':'int'}"),
        record("B", "{'name':'x','type':'long'}")
    );

    let cases: [(&str, &[u8], &str, &str); 16] = [
        (
            "'long'",
            b"\xff\xff\xff\xff\xff\xff\xff\xff\xff\x01",
            "-9223372036854775808",
            "-9223372036854775808",
        ),
        (
            "'float'",
            &0.1_f32.to_le_bytes(),
            "0.10000000149011612",
            "0.1",
        ),
        ("'double'", &1e7_f64.to_le_bytes(), "1.0E7", "1.0E7"),
        (
            "'string'",
            "\x0a😀\n".as_bytes(),
            "'\\uD83D\\uDE00\\n'",
            "'😀\\n'",
        ),
        ("'bytes'", b"\x04\x00\xff", "'\\u0000ÿ'", "'\\u0000ÿ'"),
        (
            "{'type':'array','items':['null','int']}",
            b"\x04\x00\x02\x02\x00",
            "[null,{'int':1}]",
            "[null,1]",
        ),
        ("['int','long']", b"\x02\x02", "{'long':1}", "{'long':1}"),
        ("['double','long']", b"\x02\x02", "{'long':1}", "1"),
        (&two_records, b"\x00\x02", "{'A':{'x':1}}", "{'x':1}"),
        (&two_records, b"\x02\x02", "{'B':{'x':1}}", "{'B':{'x':1}}"),
        (DECIMAL, b"\x02\xfb", "'û'", "-0.05"),
        (
            &logical_type_schema("int", "date"),
            b"\x01",
            "-1",
            "'1969-12-31'",
        ),
        (
            &logical_type_schema("int", "time-millis"),
            b"\x01",
            "-1",
            "-1",
        ),
        (
            &logical_type_schema("long", "time-micros"),
            b"\x02",
            "1",
            "'00:00:00.000001'",
        ),
        (
            &logical_type_schema("long", "timestamp-millis"),
            b"\x01",
            "-1",
            "'1969-12-31T23:59:59.999Z'",
        ),
        (
            "{'type':'fixed','name':'U','size':16,'logicalType':'uuid'}",
            &[b'j'; 16],
            "'jjjjjjjjjjjjjjjj'",
            "'6a6a6a6a-6a6a-6a6a-6a6a-6a6a6a6a6a6a'",
        ),
    ];

    for (field_type, bytes, avro_text, plain_text) in cases {
        let avro = codec(&single_field_schema(field_type), false);
        let plain = codec(&single_field_schema(field_type), true);
        let [avro_text, plain_text] =
            [avro_text, plain_text].map(|text| to_double_quotes(&format!("{{'v':{text}}}")));
        assert_eq!(
            (
                decode(&*avro, bytes).unwrap(),
                decode(&*plain, bytes).unwrap()
            ),
            (avro_text.clone(), plain_text.clone())
        );

        for (codec, text) in [(&avro, &avro_text), (&plain, &plain_text)] {
            assert_eq!(encode(&**codec, text).unwrap(), bytes, "{text}");
        }

        let is_only_avros = field_type == DECIMAL || field_type.contains("uuid");
        assert_eq!(
            encode(&*plain, &avro_text).ok().as_deref(),
            (!is_only_avros).then_some(bytes),
            "{avro_text}"
        );
    }
}

#[test]
fn top_level_bytes_omit_the_length_and_unions_the_branch_name() {
    assert_eq!(encode(&*codec("'bytes'", false), "'ab'").unwrap(), b"ab");
    assert_eq!(decode(&*codec("'bytes'", false), b"ab").unwrap(), "\"ab\"");
    assert_eq!(
        decode(&*codec("['null','int']", false), b"\x02\x02").unwrap(),
        "1"
    );
}

#[test]
fn a_map_is_printed_in_the_order_of_java() {
    let map = "{'type':'map','values':'int'}";
    let bytes = b"\x06\x02c\x02\x02b\x04\x02a\x06\x00";
    assert_eq!(
        decode(&*codec(map, false), bytes).unwrap(),
        to_double_quotes("{'a':3,'b':2,'c':1}")
    );
    assert_eq!(
        decode(&*codec(map, true), bytes).unwrap(),
        to_double_quotes("{'c':1,'b':2,'a':3}")
    );
}

#[test]
fn a_missing_field_takes_its_default_and_an_unknown_one_is_refused() {
    let codec = codec(
        &record(
            "R",
            "{'name':'a','type':['null','int'],'default':3},{'name':'b','type':'int','aliases':['c']}",
        ),
        true,
    );
    assert_eq!(encode(&*codec, "{'c':1}").unwrap(), b"\x02\x06\x02");
    assert_eq!(
        encode(&*codec, "{}").unwrap_err(),
        "R.b: the field is missing and has no default"
    );
    assert_eq!(
        encode(&*codec, "{'b':1,'d':2}").unwrap_err(),
        "R: there is no field \"d\"; the fields are a, b"
    );
}

#[test]
fn lossy_encoding_is_rejected() {
    for (field_type, value) in [
        ("'int'", "2147483648"),
        ("'long'", "1.5"),
        ("'float'", "1e39"),
        ("'bytes'", "'€'"),
        (DECIMAL, "0.001"),
        (DECIMAL, "1e999999999"),
        (DECIMAL, "'12,50'"),
        (DECIMAL, "'+12.5'"),
        (DECIMAL, "'.5'"),
        (DECIMAL, "'N/A'"),
        (DECIMAL, "'BNI='"),
        (&format!("['null',{DECIMAL}]"), "'$12.50'"),
        (&format!("['null',{DECIMAL}]"), "{'bytes':'$12.50'}"),
        (
            "{'type':'bytes','logicalType':'decimal','precision':2000000000}",
            "'12,50'",
        ),
        (
            "{'type':'bytes','logicalType':'decimal','precision':2000000000}",
            "1e999999999",
        ),
        (
            "{'type':'bytes','logicalType':'decimal','precision':147455,'scale':16383}",
            "'12.5'",
        ),
        (&logical_type_schema("bytes", "big-decimal"), "'12.5'"),
        (&logical_type_schema("bytes", "big-decimal"), "'12,50'"),
        (&logical_type_schema("bytes", "big-decimal"), "'N/A'"),
        (
            "{'type':'fixed','name':'U','size':16,'logicalType':'uuid'}",
            "'not-a-valid-uuid'",
        ),
        (
            &logical_type_schema("long", "timestamp-millis"),
            "'2024-05-17T14:30:00'",
        ),
        (
            &logical_type_schema("long", "timestamp-millis"),
            "'2024-05-17T14:30:00.0001Z'",
        ),
        (
            &logical_type_schema("long", "local-timestamp-millis"),
            "'2024-05-17T14:30:00+02:00'",
        ),
    ] {
        let error = encode(
            &*codec(&single_field_schema(field_type), true),
            &format!("{{'v':{value}}}"),
        )
        .unwrap_err();
        assert!(error.starts_with("R.v: expected "), "{error}");
    }
}

#[test]
fn a_big_decimal_takes_its_encoded_bytes() {
    let codec = codec(
        &single_field_schema("{'type':'bytes','logicalType':'big-decimal'}"),
        true,
    );
    let mut bytes = Vec::new();
    codec
        .encode(r#"{"v":"\u0002\u007d\u0002"}"#, &mut bytes)
        .unwrap();
    assert_eq!(bytes, [6, 2, 125, 2]);
}

#[test]
fn a_quoted_number_is_a_decimal_unless_a_branch_accepts_strings() {
    let again = |field_type: &str, value: &str| {
        let codec = codec(field_type, true);
        decode(&*codec, &encode(&*codec, value).unwrap()).unwrap()
    };
    assert_eq!(
        ["'12'", "'5.0000'", "'-1e-2'"].map(|value| again(DECIMAL, value)),
        ["12.00", "5.00", "-0.01"]
    );
    assert_eq!(
        again(
            "{'type':'bytes','logicalType':'decimal','precision':5000,'scale':1}",
            "'12.5'"
        ),
        "12.5"
    );
    assert_eq!(again(&format!("['null',{DECIMAL}]"), "'12'"), "12.00");
    assert_eq!(
        again(&format!("[{DECIMAL},'string']"), "'12'"),
        to_double_quotes("'12'")
    );
}

#[test]
fn a_hostile_record_gets_an_error_that_names_the_field() {
    let cases: [(&str, &[u8], &str); 6] = [
        (
            "{'type':'array','items':'null'}",
            b"\xfe\xff\xff\xff\x0f\x00",
            "R.v: 2147483647 items are too many",
        ),
        (
            "{'type':'array','items':'string'}",
            b"\x02\x02\xff\x00",
            "R.v[0]: the string is not UTF-8",
        ),
        (
            "'bytes'",
            b"\xfe\xff\xff\xff\x0f",
            "R.v: the record ends too early",
        ),
        (
            "['null']",
            b"\x02",
            "R.v: there is no branch with the index 1",
        ),
        ("'int'", b"\x02\x02", "R: the value ends after 1 of 2 bytes"),
        (
            "'R'",
            b"",
            "R.v.v.v.v.v.v.v.v.(...).v.v.v.v.v.v.v.v: the values nest deeper",
        ),
    ];

    for (field_type, bytes, expected) in cases {
        let error = decode(&*codec(&single_field_schema(field_type), false), bytes).unwrap_err();
        assert!(error.starts_with(expected), "{error}");
    }

    let wide_leaf = format!("{{'name':'{}','type':'null'}}", "n".repeat(1_000));
    assert!(
        decode(&*codec(&exponential_schema(60, &wide_leaf, ""), false), b"")
            .unwrap_err()
            .contains("would grow beyond")
    );
}

#[test]
fn a_linked_list_may_have_499_nodes() {
    for plain_json in [false, true] {
        let codec = codec(&single_field_schema("['null','R']"), plain_json);
        let list = |nodes: usize| [vec![2; nodes - 1], vec![0]].concat();
        assert_eq!(
            encode(&*codec, &decode(&*codec, &list(499)).unwrap()).unwrap(),
            list(499)
        );
        assert!(
            decode(&*codec, &list(500))
                .unwrap_err()
                .contains("nest deeper")
        );
    }
}

#[test]
fn the_deepest_maps_and_arrays_fit_the_stack() {
    for (kind, open, close) in [
        ("'map','values'", "{'k':", "}"),
        ("'array','items'", "[", "]"),
    ] {
        let nested = (0..99).fold("'R'".to_owned(), |inner, _| {
            format!("{{'type':{kind}:{inner}}}")
        });
        let codec = codec(&single_field_schema(&nested), false);
        let opens = (0..999).map(|level| if level % 100 == 0 { "{'v':" } else { open });
        let closes = (0..999)
            .rev()
            .map(|level| if level % 100 == 0 { "}" } else { close });
        let text: String = opens.chain([&open[..1], close]).chain(closes).collect();
        assert_eq!(
            decode(&*codec, &encode(&*codec, &text).unwrap()).unwrap(),
            to_double_quotes(&text)
        );
    }
}

proptest! {
    #[test]
    fn plain_json_is_read_back_to_the_same_bytes(long: i64, shift in 0..64_u32, double: f64, unscaled: i128, text: String, branch in 0..4_i64) {
        let numbers = ["timestamp-millis", "local-timestamp-nanos", "time-micros"].map(|name| logical_type_schema("long", name));
        let rivals = format!("['float','double','string',{DECIMAL}]");
        let fields = numbers.iter().chain([&rivals]).enumerate().map(|(n, field_type)| format!("{{'name':'f{n}','type':{field_type}}}"));
        let codec = codec(&record("R", &fields.collect::<Vec<_>>().join(",")), true);
        let mut bytes = Vec::new();
        numbers.iter().for_each(|_| write_long(&mut bytes, long >> shift));
        write_long(&mut bytes, branch);
        match branch {
            0 => bytes.extend((double as f32).to_le_bytes()),
            1 => bytes.extend(double.to_le_bytes()),
            2 => write_bytes(&mut bytes, text.as_bytes()),
            _ => write_bytes(&mut bytes, &(num_bigint::BigInt::from(unscaled) << (shift / 2)).to_signed_bytes_be()),
        }
        let mut again = Vec::new();
        codec.encode(&decode(&*codec, &bytes).unwrap(), &mut again).unwrap();
        prop_assert_eq!(again, bytes);
    }

    #[test]
    fn any_bytes_give_json_or_an_error(bytes in prop::collection::vec(0..8_u8, 0..12), plain_json: bool) {
        let codec = codec(&single_field_schema("['boolean','string',{'type':'map','values':'R'},{'type':'array','items':'R'}]"), plain_json);
        for end in 0..=bytes.len() {
            if let Ok(text) = decode(&*codec, &bytes[..end]) {
                prop_assert!(serde_json::from_str::<serde_json::Value>(&text).is_ok(), "{}", text);
            }
        }
    }
}
