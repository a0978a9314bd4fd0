//! Tests of schema inference from sampled records.

use proptest::collection::vec;
use proptest::prelude::*;

use super::*;
use crate::layout::format_columns;
use crate::{InferredType, Projection, SchemaType, StringContent, UsedFields};

fn guess_as_text(part: Part, sample: &[&[u8]]) -> String {
    let found = guess("t", part, sample, None).unwrap();
    format!("{} {}", found.spec.format, format_columns(&found.columns))
}

#[test]
fn columns_hold_every_record_of_the_sample() {
    let sample: [&[u8]; 3] = [
        br#"{"id": 1, "n": 1, "x": 1, "o": {"t": [true]}, "a": 1}"#,
        br#"{"n": 2.5, "x": "s", "A": null}"#,
        b"junk",
    ];
    assert_eq!(
        guess_as_text(Part::Value, &sample),
        "JSON [`ID` BIGINT, `N` DOUBLE, `X` STRING, `O` STRUCT<`T` ARRAY<BOOLEAN>>, `a` BIGINT, \
         `A` STRING]"
    );
    assert_eq!(
        guess_as_text(
            Part::Value,
            &[br#"{"rowtime": 99999999999999999999, "m": {}}"#]
        ),
        "JSON [`rowtime` DECIMAL(38, 0), `M` MAP<STRING, STRING>]"
    );
}

#[test]
fn non_object_value_is_one_column() {
    let cases: [(Part, &[&[u8]], &str); 10] = [
        (Part::Key, &[], "KAFKA []"),
        (Part::Key, &[b"12", b"1234"], "KAFKA [`ROWKEY` STRING KEY]"),
        (Part::Key, &[&[0, 0, 0, 7]], "KAFKA [`ROWKEY` INTEGER KEY]"),
        (
            Part::Key,
            &[&(1i64 << 32).to_be_bytes()],
            "KAFKA [`ROWKEY` BIGINT KEY]",
        ),
        (
            Part::Key,
            &[br#"{"id": 1}"#],
            "JSON [`ROWKEY` STRUCT<`ID` BIGINT> KEY]",
        ),
        (
            Part::Value,
            &[&1.5f64.to_be_bytes()],
            "KAFKA [`ROWVAL` DOUBLE]",
        ),
        (Part::Value, &[b"007"], "KAFKA [`ROWVAL` STRING]"),
        (
            Part::Value,
            &["\u{feff}\u{feff}1".as_bytes()],
            "KAFKA [`ROWVAL` STRING]",
        ),
        (Part::Value, &[b"1\x0c"], "KAFKA [`ROWVAL` STRING]"),
        (Part::Value, &[&[0xff, 1, 2]], "KAFKA [`ROWVAL` BYTES]"),
    ];

    for (part, sample, expected) in cases {
        assert_eq!(guess_as_text(part, sample), expected);
    }
}

#[test]
fn columns_come_from_the_records_protobuf_message() {
    let registry = MemoryRegistry::default();
    let file = "syntax = \"proto3\"; message A { int32 a = 1; } message B { string b = 1; }";
    registry
        .import("other", &registered::text(SchemaType::Protobuf, file), 9)
        .unwrap();
    let sample: [&[u8]; 1] = [&[0, 0, 0, 0, 9, 2, 2, 10, 1, b'x']];
    let found = guess("t", Part::Value, &sample, Some(Arc::new(registry))).unwrap();
    assert_eq!(
        (found.spec.format, found.columns),
        (Format::Protobuf, columns("B STRING"))
    );
    assert_refused(
        guess("t", Part::Value, &sample, None),
        "give the URL of the registry",
    );
}

#[test]
fn trailing_bytes_after_avro_are_not_ignored() {
    let registry = Arc::new(MemoryRegistry::default());
    registry
        .import(
            "t-key",
            &registered::text(SchemaType::Avro, r#""string""#),
            1,
        )
        .unwrap();

    let whole = &b"\0\0\0\0\x01\x06Ada"[..];
    let longer = &b"\0\0\0\0\x01\x06Ada\0\0\x01\x99\0\0\0\0"[..];
    let guessed = |part, bytes| guess("t", part, &[bytes], Some(registry.clone())).unwrap();
    assert_eq!(
        [whole, longer].map(|bytes| guessed(Part::Key, bytes).spec.format),
        [Format::Avro, Format::Kafka]
    );

    let found = guessed(Part::Value, whole);
    let mut projection = Projection::new(&found, &[true], &UsedFields::default(), is_time);
    let mut row = [Value::Null];
    assert!(projection.read(&[], whole, &mut row).unwrap().is_none());
    assert_eq!(row, ["Ada".into()]);
    assert_refused(
        projection.read(&[], longer, &mut row),
        "ends after 4 of 12 bytes",
    );
}

fn guess_from_values(records: &[impl AsRef<[u8]>]) -> SchemaGuess {
    guess(
        "t",
        Part::Value,
        &records.iter().map(AsRef::as_ref).collect::<Vec<_>>(),
        None,
    )
    .unwrap()
}

#[test]
fn kind_is_more_specific_than_string() {
    let found = guess_from_values(&[
        r#"{"a": null, "b": "2024", "c": 1, "d": "2024", "e": []}"#,
        r#"{"b": "2025", "c": "N/A", "d": "2025"}"#,
        r#"{"d": ""}"#,
    ]);
    let kinds: Vec<InferredType> = found
        .members
        .into_iter()
        .map(|member| member.kind)
        .collect();
    assert_eq!(
        kinds,
        [
            InferredType::Unknown,
            InferredType::Dates,
            InferredType::Text(StringContent::Numbers),
            InferredType::Text(StringContent::Times),
            InferredType::Array(InferredType::Unknown.into())
        ]
    );
    assert_eq!(
        guess_from_values(&["1", "2", "N/A"]).members[0].kind,
        InferredType::Text(StringContent::Numbers)
    );
}

#[test]
fn blanks_and_outliers_do_not_affect_inference() {
    assert_eq!(
        guess_from_values(&[r#"{"a": 1}"#, "", " \r", ""]),
        guess_from_values(&[r#"{"a": 1}"#])
    );
    assert_eq!(guess_from_values(&["1", ""]), guess_from_values(&["1"]));
    assert_eq!(
        guess_from_values(&[vec![&b"line"[..]; 30], vec![&b"\xff"[..]]].concat()),
        guess_from_values(&["line"])
    );
}

#[test]
fn an_object_with_many_names_is_a_map_of_all_its_values() {
    let records: Vec<String> = (0..300)
        .map(|n| {
            format!(
                r#"{{"m": {{"k{n}": {{"x": {}}}}}}}"#,
                if n == 7 { "0.5" } else { "1" }
            )
        })
        .collect();
    assert_eq!(
        guess_from_values(&records).columns,
        columns("M MAP<STRING, STRUCT<X DOUBLE>>")
    );
}

#[test]
fn equal_delimiter_counts_suggest_csv() {
    let delimiter = |lines: &[&[u8]]| sample_of(Part::Value, lines).delimiter();
    assert_eq!(delimiter(&[b"a,1,x", b"\"b, c\",2,y"]), Some((',', 3)));
    assert_eq!(delimiter(&[b"a;1,5;x", b"b;2;y"]), Some((';', 3)));
    assert_eq!(delimiter(&[b"well, yes", b"no"]), None);
    assert_eq!(delimiter(&[b"cpu,host=a idle=9,user=1 1799161200"]), None);
    assert_eq!(
        delimiter(&[b"<13>Jan  5 10:00:00 web1 shop: failed, retrying"]),
        None
    );
    assert_eq!(
        delimiter(&[b"2027-01-05 10:00:00,http://a/?b=c"]),
        Some((',', 2))
    );
    assert_eq!(delimiter(&[b"\0\0\0\0\x01{\"a\":1,\"b\":2}"]), None);
}

#[test]
fn projection_checks_only_referenced_fields() {
    let found = guess_from_values(&[r#"{"a": {"x": 1, "y": 1}, "b": 1}"#]);
    let interest = UsedFields {
        names: ["A", "X", "Z"].map(String::from).into(),
        opened: ["A".to_owned()].into(),
        has_star: false,
    };
    let mut projection = Projection::new(&found, &[true, false], &interest, is_time);
    let mut row = vec![Value::Null; 2];
    assert!(
        projection
            .read(
                &[],
                br#"{"b": "s", "c": [{}], "a": {"y": "s", "w": 1, "x": 2}}"#,
                &mut row
            )
            .unwrap()
            .is_none()
    );
    assert_eq!(
        row,
        [
            Value::structure([Value::BigInt(2), Value::Null]),
            Value::Null
        ]
    );

    assert!(
        projection
            .read(&[], br#"{"a": {"x": 2.0}}"#, &mut row)
            .unwrap()
            .record_mismatch
            .is_some()
    );
    assert_eq!(
        projection
            .read(&[], br#"{"a": {"z": 2}}"#, &mut row)
            .unwrap()
            .member
            .as_deref(),
        Some("z")
    );
    assert_refused(
        projection.read(&[], br#"{"b": [1,]}"#, &mut row),
        "invalid JSON",
    );
    assert_refused(
        projection.read(
            &[],
            format!(r#"{{"b": {}"#, "[".repeat(100_000)).as_bytes(),
            &mut row,
        ),
        "levels",
    );
}

fn any_object() -> impl Strategy<Value = String> {
    let object = |values: BoxedStrategy<String>| {
        let members = vec(
            ("[abA]", values).prop_map(|(name, value)| format!("\"{name}\": {value}")),
            0..3,
        );
        members.prop_map(|members| format!("{{{}}}", members.join(",")))
    };
    let scalars =
        r#"null|true|-?[01]|2\.0|1e3|9007199254740993|99999999999999999999|"2024"|"x\\n""#;
    let values = scalars.prop_recursive(2, 8, 3, move |inner| {
        prop_oneof![
            vec(inner.clone(), 0..3).prop_map(|items| format!("[{}]", items.join(" ,"))),
            object(inner)
        ]
    });
    object(values.boxed())
}

proptest! {
    #[test]
    fn projection_matches_tree_parser_and_detects_schema_drift(mut records in vec(any_object(), 1..4), next in any_object()) {
        records.push(r#"{"c": 1}"#.to_owned());
        let found = guess_from_values(&records);
        let interest = UsedFields { has_star: true, ..UsedFields::default() };
        let mut projection = Projection::new(&found, &vec![true; found.columns.len()], &interest, is_time);
        let (serde, mut row) = (Serde::new(&found.spec, Part::Value, &found.columns, None).unwrap(), vec![Value::Null; found.columns.len()]);
        for record in &records {
            prop_assert!(projection.read(&[], record.as_bytes(), &mut row).unwrap().is_none());
            prop_assert_eq!(read(&serde, record), Ok(row.clone()));
        }
        let surprise = projection.read(&[], next.as_bytes(), &mut row).unwrap();
        records.push(next);
        let wider = guess_from_values(&records);
        prop_assert!(if surprise.is_none() { wider.columns == found.columns } else { wider != found }, "{:?}", surprise);
    }

    #[test]
    fn skipped_members_are_still_validated(record in any_object(), at: usize, byte in "[\\]\\[{}\",:\\\\ x1]?") {
        let at = at % record.len();
        let damaged = format!("{}{byte}{}", &record[..at], &record[at + 1..]);
        let mut projection = Projection::new(&guess_from_values(&[r#"{"a": 1}"#]), &[false], &UsedFields::default(), is_time);
        let is_object = matches!(crate::json::document(&damaged, true), Ok(ottla_java::json::Json::Object(_)));
        prop_assert_eq!(projection.read(&[], damaged.as_bytes(), &mut [Value::Null]).is_ok(), is_object);
    }
}
