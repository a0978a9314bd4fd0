//! Guesses from samples.

use super::*;
use crate::layout::listed;
use crate::{SchemaType, guess};

fn guessed(part: Part, sample: &[&[u8]]) -> String {
    let found = guess("t", part, sample, None).unwrap();
    format!("{} {}", found.spec.format, listed(&found.columns))
}

#[test]
fn columns_hold_every_record_of_the_sample() {
    let sample: [&[u8]; 3] = [br#"{"id": 1, "n": 1, "x": 1, "o": {"t": [true]}, "a": 1}"#, br#"{"n": 2.5, "x": "s", "A": null}"#, b"junk"];
    assert_eq!(
        guessed(Part::Value, &sample),
        "JSON [`ID` BIGINT, `N` DOUBLE, `X` STRING, `O` STRUCT<`T` ARRAY<BOOLEAN>>, `a` BIGINT, `A` STRING]"
    );
    assert_eq!(
        guessed(Part::Value, &[br#"{"rowtime": 99999999999999999999, "m": {}}"#]),
        "JSON [`rowtime` DECIMAL(38, 0), `M` MAP<STRING, STRING>]"
    );
}

#[test]
fn what_is_no_object_is_one_column() {
    let cases: [(Part, &[&[u8]], &str); 10] = [
        (Part::Key, &[], "KAFKA []"),
        (Part::Key, &[b"12", b"1234"], "KAFKA [`ROWKEY` STRING KEY]"),
        (Part::Key, &[&[0, 0, 0, 7]], "KAFKA [`ROWKEY` INTEGER KEY]"),
        (Part::Key, &[&(1i64 << 32).to_be_bytes()], "KAFKA [`ROWKEY` BIGINT KEY]"),
        (Part::Key, &[br#"{"id": 1}"#], "JSON [`ROWKEY` STRUCT<`ID` BIGINT> KEY]"),
        (Part::Value, &[&1.5f64.to_be_bytes()], "KAFKA [`ROWVAL` DOUBLE]"),
        (Part::Value, &[b"007"], "KAFKA [`ROWVAL` STRING]"),
        (Part::Value, &["\u{feff}\u{feff}1".as_bytes()], "KAFKA [`ROWVAL` STRING]"),
        (Part::Value, &[b"1\x0c"], "KAFKA [`ROWVAL` STRING]"),
        (Part::Value, &[&[0xff, 1, 2]], "KAFKA [`ROWVAL` BYTES]"),
    ];
    for (part, sample, expected) in cases {
        assert_eq!(guessed(part, sample), expected);
    }
}

#[test]
fn a_record_that_names_a_schema_gives_its_message() {
    let registry = MemoryRegistry::default();
    let file = "syntax = \"proto3\"; message A { int32 a = 1; } message B { string b = 1; }";
    registry.import("other", &registered::text(SchemaType::Protobuf, file), 9).unwrap();
    let sample: [&[u8]; 1] = [&[0, 0, 0, 0, 9, 2, 2, 10, 1, b'x']];
    let found = guess("t", Part::Value, &sample, Some(&registry)).unwrap();
    assert_eq!((found.spec.format, found.columns), (Format::Protobuf, columns("B STRING")));
    assert_refused(guess("t", Part::Value, &sample, None), "give the URL of the registry");
}

#[test]
fn bytes_after_an_avro_value_are_not_passed_over() {
    let registry = Arc::new(MemoryRegistry::default());
    registry.import("t-key", &registered::text(SchemaType::Avro, r#""string""#), 1).unwrap();
    let (whole, longer) = (&b"\0\0\0\0\x01\x06Ada"[..], &b"\0\0\0\0\x01\x06Ada\0\0\x01\x99\0\0\0\0"[..]);
    let guessed = |part, bytes| guess("t", part, &[bytes], Some(&*registry)).unwrap();
    assert_eq!([whole, longer].map(|bytes| guessed(Part::Key, bytes).spec.format), [Format::Avro, Format::Kafka]);
    let found = guessed(Part::Value, whole);
    let serde = Serde::new(&found.spec, Part::Value, &found.columns, Some(registry.clone())).unwrap();
    assert_eq!(read(&serde, whole), Ok(vec!["Ada".into()]));
    assert_refused(read(&serde, longer), "ends after 4 of 12 bytes");
}
