//! Tests of the JSON, DELIMITED, KAFKA and NONE formats.

use ottla_java::json::{self, Dialect, Json};

use super::*;
use crate::{Wrapping, avro_key_schema_name, property, validate};

fn read_one_column(sql_type: &str, is_strict: bool, json: &str) -> Result<Value, String> {
    let spec = FormatSpec {
        is_strict,
        ..FormatSpec::new(Format::Json).with_wrapping(Some(Wrapping::Unwrap))
    };
    read(
        &serde_with(&spec, &format!("V {sql_type}"), &Arc::default()),
        json,
    )
    .map(|mut row| row.remove(0))
}

#[test]
fn json_is_coerced_as_jackson_does() {
    let cases = [
        ("BIGINT", "2.75", Value::BigInt(2)),
        ("BIGINT", "18446744073709551617", Value::BigInt(1)),
        ("BIGINT", "1e400", Value::BigInt(0)),
        ("INT", "4294967295", Value::Integer(-1)),
        ("INT", "\"+12\"", Value::Integer(12)),
        ("DOUBLE", "\"NaN\"", Value::Double(f64::NAN)),
        ("DECIMAL(4,2)", "1.5", decimal("1.50")),
        ("DECIMAL(4,2)", "\"1e1\"", decimal("10.00")),
        ("STRING", "1.50", "1.50".into()),
        ("STRING", "1e3", "1E+3".into()),
        (
            "STRING",
            r#"["a", [1, null], {"b": "c"}]"#,
            r#"[a, [1, null], {"b":"c"}]"#.into(),
        ),
        (
            "STRING",
            r#"{"a": 1, "b": "😀\n", "a": [2, 3]}"#,
            r#"{"a":[2,3],"b":"😀\n"}"#.into(),
        ),
        ("BYTES", "\"YQ==\"", Value::Bytes("a".into())),
        ("TIME", "1000", Value::Time(1000)),
        ("TIME", r#""00:00:01.002003""#, Value::Time(1002)),
        ("DATE", r#""1969-12-31""#, Value::Date(-1)),
        ("TIMESTAMP", r#""2026""#, Value::Timestamp(2026)),
        (
            "TIMESTAMP",
            r#""1970-01-01T00:59:59.9999+01:00""#,
            Value::Timestamp(-1),
        ),
    ];

    for (sql_type, json, value) in cases {
        assert_eq!(
            read_one_column(sql_type, false, json),
            Ok(value),
            "{json} as {sql_type}"
        );
    }
}

#[test]
fn json_is_read_and_printed_as_jackson_does() {
    for line in include_str!("../../../../../tests/golden/json/cases.jsonl").lines() {
        let Ok(Json::Array(case)) = json::read(line, Dialect::STANDARD) else {
            panic!("{line}")
        };
        let [text, needs, exact] = [0, 1, 2].map(|column| case[column].as_str().unwrap());
        assert_eq!(
            read_one_column("STRING", false, text).is_ok(),
            ["", "zeros", "surrogate", "bom", "rest"].contains(&needs),
            "{line}"
        );
        let expected = ["", "zeros", "surrogate"]
            .contains(&needs)
            .then(|| format!("[{exact}]").into());
        assert!(
            expected.is_none()
                || read_one_column("STRING", true, &format!("[{text}]")).ok() == expected,
            "{line}"
        );
    }
}

#[test]
fn json_that_does_not_fit_is_refused_with_its_path() {
    let cases = [
        (
            "BOOLEAN",
            "\"true\"",
            "sourceType: TextNode, requiredType: BOOLEAN, path: $",
        ),
        (
            "INT",
            "\"4294967295\"",
            "Can't coerce string to type. targetType: INTEGER",
        ),
        (
            "ARRAY<STRUCT<A MAP<STRING, INT>>>",
            r#"[null, {"a": {"k": []}}]"#,
            "path: $[1].A.k.value",
        ),
        ("DECIMAL(4,2)", "100", "Numeric field overflow"),
        (
            "DECIMAL(4,2)",
            "1.234",
            "Cannot fit decimal '1.234' into DECIMAL(4, 2) without rounding. (Requires 4,3)",
        ),
        ("DECIMAL(4,2)", "1e16000", "Got 1E+16000"),
        ("DECIMAL(4,2)", "1e-16000", "without rounding"),
        ("DECIMAL(4,2)", "1e999999999", "Not a decimal"),
        ("DATE", r#""2026-01-01T10:00""#, "targetType: DATE"),
        ("TIME", "-1", "Time values must use"),
        ("STRING", "", "It is empty"),
        ("STRING", &"[".repeat(100_000), "limit of 200 levels"),
    ];

    for (sql_type, json, part) in cases {
        assert_refused(read_one_column(sql_type, false, json), part);
    }
}

#[test]
fn inferred_column_rejects_lossy_values() {
    for (sql_type, json) in [
        ("BIGINT", "2.75"),
        ("BIGINT", "9223372036854775808"),
        ("INT", "2147483648"),
        ("DOUBLE", "9007199254740993"),
        ("DOUBLE", "1e999"),
    ] {
        assert_refused(
            read_one_column(sql_type, true, json),
            "does not fit the guessed type",
        );
    }

    for sql_type in ["BIGINT", "DOUBLE", "DECIMAL(38, 0)"] {
        assert_refused(
            read_one_column(sql_type, true, r#""00501""#),
            "does not fit the guessed type",
        );
    }

    assert_refused(read_one_column("BIGINT", true, "1 2"), "expected the end");
    assert_eq!(
        read_one_column("BIGINT", true, "2.0e1"),
        Ok(Value::BigInt(20))
    );
    assert_eq!(
        read_one_column("DOUBLE", true, "0.1"),
        Ok(Value::Double(0.1))
    );
    assert_eq!(
        read_one_column("STRING", true, r#"["a", 1]"#),
        Ok(r#"["a",1]"#.into())
    );
}

#[test]
fn inferred_column_ignores_another_columns_json_field() {
    let spec = FormatSpec {
        is_strict: true,
        ..FormatSpec::new(Format::Json)
    };
    let serde = serde_with(&spec, "ID INT, `id` INT, N INT", &Arc::default());
    for padding in [0, 400] {
        let others: String = (0..padding)
            .map(|index| format!("\"x{index}\": 0,"))
            .collect();
        assert_eq!(
            read(&serde, format!(r#"{{{others} "id": 1, "n": 2}}"#)),
            Ok(vec![Value::Null, 1.into(), 2.into()])
        );
    }
}

#[test]
fn an_exact_name_wins_over_one_in_another_case_in_narrow_and_wide_objects() {
    let serde = serde(
        Format::Json,
        "AB INT, `ab` INT, `Cd` INT, É INT"
            .replace('É', "`É`")
            .as_str(),
    );

    for padding in [0, 400] {
        let others: String = (0..padding)
            .map(|index| format!("\"x{index}\": 0,"))
            .collect();
        let row = read(
            &serde,
            format!(r#"{{{others} "AB": 1, "ab": 2, "cd": 3, "é": 4}}"#),
        );
        assert_eq!(row, Ok(vec![1.into(), 2.into(), Value::Null, 4.into()]));
        assert_eq!(
            read(&serde, format!(r#"{{{others} "aB": "bad", "Ab": 6}}"#)).unwrap()[0],
            6.into()
        );
    }
}

#[test]
fn unused_column_is_validated_but_not_decoded() {
    let serde = serde(Format::Json, "A STRING, B ARRAY<INT>, C INT").only(&[false, false, true]);
    assert_eq!(
        read(&serde, r#"{"a": "x", "b": [1], "c": 2}"#),
        Ok(vec![Value::Null, Value::Null, 2.into()])
    );
    assert_refused(read(&serde, r#"{"b": [true], "c": 2}"#), "path: $.B[0]");
}

#[test]
fn map_order_matches_java_hash_map() {
    let Ok(Value::Map(entries)) =
        read_one_column("MAP<STRING, INT>", false, r#"{"b": 1, "a": 2, "d": 3}"#)
    else {
        panic!()
    };
    assert_eq!(
        entries.keys().filter_map(Value::as_str).collect::<String>(),
        "dab"
    );
}

#[test]
fn json_is_written_with_javas_numbers() {
    let serde = serde(
        Format::Json,
        "A DOUBLE, B DOUBLE, C DECIMAL(9,8), D BYTES, E STRUCT<`f` DATE>, G STRING",
    );
    let row = [
        1e7.into(),
        f64::NAN.into(),
        decimal("0.00000010"),
        Value::Bytes("a".into()),
        Value::structure([Value::Date(3)]),
        Value::Null,
    ];
    assert_eq!(
        serialize_row(&serde, &row),
        br#"{"A":1.0E7,"B":"NaN","C":1.0E-7,"D":"YQ==","E":{"f":3},"G":null}"#
    );
}

#[test]
fn a_line_is_quoted_as_commons_csv_does() {
    let serde = serde(Format::Delimited, "A STRING, B STRING");
    for (first, second, line) in [
        ("-1", "-1", "\"-1\",-1"),
        ("", "", "\"\","),
        ("a,b", "c\"d", "\"a,b\",\"c\"\"d\""),
        ("a ", "#", "\"a \",\"#\""),
        ("é", "é", "\"é\",é"),
    ] {
        assert_eq!(
            String::from_utf8(serialize_row(&serde, &[first.into(), second.into()])).unwrap(),
            line
        );
    }

    assert_eq!(serialize_row(&serde, &[Value::Null, Value::Null]), b",");
    assert_eq!(
        serialize_row(
            &super::serde(Format::Delimited, "A DECIMAL(9,8), B DECIMAL(4,2)"),
            &[decimal("1.0e-7"), decimal("0.00")]
        ),
        b"0.00000010,0.00"
    );
}

#[test]
fn a_line_is_read_by_its_delimiter() {
    let serde = serde_with(
        &FormatSpec::new(Format::Delimited).with(property::DELIMITER, "TAB"),
        "A STRING, B INT, C BOOLEAN",
        &Arc::default(),
    );
    assert_eq!(
        read(&serde, "\r\n\"a\t\"\"\" \t\tyes\r\n"),
        Ok(vec!["a\t\"".into(), Value::Null, false.into()])
    );
    for (line, part) in [
        ("a\t1", "expected: 3, got: 2"),
        ("\"a", "no closing quote"),
        ("\"a\"b\t\t", "Text follows"),
        ("a\tx\t", "`B`"),
    ] {
        assert_refused(read(&serde, line), part);
    }
}

#[test]
fn kafkas_numbers_are_big_endian_and_of_one_size() {
    let serde = serde(Format::Kafka, "A INT");
    assert_eq!(serialize_row(&serde, &[258.into()]), [0, 0, 1, 2]);
    assert_eq!(serde.to_bytes("t", &[Value::Null]), Ok(None));
    assert_refused(read(&serde, [0; 8]), "has 4 bytes, and not 8");
    let keyless = Serde::new(&FormatSpec::new(Format::Kafka), Part::Key, &[], None).unwrap();
    assert_eq!(
        (keyless.read("t", b"x"), keyless.to_bytes("t", &[])),
        (Ok(None), Ok(None))
    );
}

#[test]
fn columns_that_a_format_cannot_hold_are_refused() {
    let cases = [
        (
            Format::Kafka,
            Part::Key,
            "K DATE KEY",
            "Key format does not support schema.\nformat: KAFKA\nschema: Persistence{columns=[`K` \
             DATE KEY]",
        ),
        (
            Format::Kafka,
            Part::Value,
            "A INT, B INT",
            "only supports a single field",
        ),
        (
            Format::None,
            Part::Value,
            "A INT",
            "only be used when no columns are defined",
        ),
        (
            Format::Delimited,
            Part::Value,
            "A ARRAY<INT>",
            "does not support type 'ARRAY', column: `A`",
        ),
        (
            Format::Json,
            Part::Key,
            "K ARRAY<MAP<STRING, INT>> KEY",
            "Map keys, including types that contain maps",
        ),
        (
            Format::JsonSr,
            Part::Value,
            "A ARRAY<MAP<INT, INT>>",
            "JSON only supports MAP types with STRING keys",
        ),
        (
            Format::Avro,
            Part::Value,
            "A STRUCT<`b-c` INT>",
            "Schema is not compatible with Avro: Illegal character in: b-c",
        ),
        (
            Format::Protobuf,
            Part::Value,
            "`a b` INT",
            "Schema is not compatible with Protobuf",
        ),
    ];

    for (format, part, schema, message) in cases {
        assert_refused(
            validate(&FormatSpec::new(format), part, &columns(schema)),
            message,
        );
    }

    let delimited_json = FormatSpec::new(Format::Json).with(property::DELIMITER, ";");
    assert_refused(
        delimited_json.validate_properties(),
        "JSON does not support the following configs: [delimiter]",
    );
    assert_eq!(
        avro_key_schema_name("PAGE_VIEWS"),
        "io.confluent.ksql.avro_schemas.PageViewsKey"
    );
}

#[test]
fn only_the_bytes_of_the_first_json_value_must_be_text() {
    let object = serde(Format::Json, "A STRING");
    assert_eq!(
        read(&object, b"{\"a\":\"x\"}\0\0\x01\x9b\xff"),
        Ok(vec!["x".into()])
    );
    assert_refused(read(&object, b"{\"a\":\"x\xff\"}"), "byte 7 is not UTF-8");
    let bare = serde_with(
        &FormatSpec::new(Format::Json).with_wrapping(Some(Wrapping::Unwrap)),
        "A STRING",
        &Arc::default(),
    );
    assert_eq!(read(&bare, b"\"x\"\xff"), Ok(vec!["x".into()]));
    assert_refused(read(&bare, b"12\xff3"), "not UTF-8");
}
