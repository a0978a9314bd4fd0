//! Tests value conversion, loss reporting and column defaults.

use ottla_connector_capture::TableId;

use super::*;
use crate::capture::catalog::Catalog;
use crate::capture::config::test_settings;
use crate::capture::ddl::{Sql, parse};

fn converter_in(session: Sql, column: &str, key: &str) -> Converter {
    let mut catalog = Catalog::default();
    let sql = Sql {
        text: format!("CREATE TABLE d.t (c {column}) CHARSET utf8mb4"),
        ..session
    };
    catalog.apply(&parse(&sql, false, false).unwrap(), None);
    let table = catalog.table(&TableId::new("d", "t")).unwrap();
    Converter::new(
        table.columns[0].clone(),
        ValueModes::new(&test_settings(key.split_once('=').as_slice()).config),
    )
}

fn converter(column: &str, key: &str) -> Converter {
    converter_in(Sql::default(), column, key)
}

fn day(year: u16, month: u8, micros: i64) -> Cell<'static> {
    Cell::Moment(Moment {
        year,
        month,
        day: 1,
        micros,
    })
}

#[test]
fn lossy_conversions_are_reported() {
    let text = |text: &str| Cell::Text(text.to_owned());
    let bytes = |bytes: &'static [u8]| Cell::Bytes(bytes.into());
    let connect = "time.precision.mode=connect";
    let iso = "time.precision.mode=isostring";

    let double = "decimal.handling.mode=double";
    for (column, key, kept, changed, expected) in [
        (
            "BIGINT UNSIGNED",
            "",
            Cell::Integer(i64::MAX),
            Cell::Integer(-1),
            Loss::NegativeBigint,
        ),
        (
            "BOOLEAN",
            "",
            Cell::Integer(1),
            Cell::Integer(2),
            Loss::Boolean,
        ),
        (
            "DECIMAL(30,10)",
            double,
            text("12345678.1000000000"),
            text("12345678.1000000001"),
            Loss::RoundedDecimal,
        ),
        ("DATE", "", day(100, 1, 0), day(99, 1, 0), Loss::MovedYear),
        (
            "DATE NOT NULL",
            "",
            day(2020, 1, 0),
            day(2020, 0, 0),
            Loss::ZeroDate,
        ),
        (
            "TIMESTAMP",
            "",
            Cell::Micros(1),
            Cell::Micros(0),
            Loss::ZeroDate,
        ),
        (
            "TIMESTAMP(6)",
            connect,
            day(2020, 1, 1),
            day(0, 0, 0),
            Loss::ZeroDate,
        ),
        (
            "DATETIME(6)",
            connect,
            day(2020, 1, 1000),
            day(2020, 1, 1),
            Loss::CutMicros,
        ),
        (
            "TIME(6)",
            connect,
            Cell::Micros(1000),
            Cell::Micros(1),
            Loss::CutMicros,
        ),
        (
            "ENUM('a')",
            "",
            Cell::Integer(1),
            Cell::Integer(0),
            Loss::InvalidLabel,
        ),
        ("ENUM('a')", "", bytes(b"a"), bytes(b""), Loss::InvalidLabel),
        (
            "SET('a', '?')",
            "",
            Cell::Integer(1),
            Cell::Integer(3),
            Loss::LostLabel,
        ),
        (
            "TEXT",
            "",
            bytes("\u{fffd}".as_bytes()),
            bytes(b"\xed\xa0\x80"),
            Loss::Character,
        ),
        (
            "TEXT CHARSET ascii",
            "",
            bytes(b"e"),
            bytes("é".as_bytes()),
            Loss::Character,
        ),
        (
            "TEXT CHARSET ucs2",
            "",
            bytes(b"\xff\xfd"),
            bytes(b"\xd8\x00"),
            Loss::Character,
        ),
        (
            "TEXT CHARSET greek",
            "",
            bytes(b"\xe1"),
            bytes(b"\xff"),
            Loss::Character,
        ),
        (
            "POINT NOT NULL",
            "",
            bytes(&[0; 25]),
            bytes(b""),
            Loss::NoShape,
        ),
    ] {
        let loss = |cell| {
            let mut loss = None;
            converter(column, key).value(cell, &mut loss).unwrap();
            loss
        };
        assert_eq!(
            (loss(kept), loss(changed)),
            (None, Some(expected)),
            "{column}"
        );
    }

    let mut loss = None;
    assert!(
        converter("TIME", iso)
            .value(Cell::Micros(DAY_MICROS), &mut loss)
            .is_err()
            || loss == Some(Loss::EndOfDay)
    );
}

#[test]
fn a_float_is_the_number_that_the_server_shows() {
    let value = |column, cell| converter(column, "").value(cell, &mut None).unwrap();
    assert_eq!(
        value("REAL", Cell::Double(1_234_567.89)),
        Value::Float64(1_234_567.89)
    );
    assert_eq!(
        value("FLOAT(10,6)", Cell::Float(52.520_008)),
        Value::Float64(52.520_008)
    );
    assert_eq!(
        value("DOUBLE(5,2)", Cell::Double(1.0 + 0.14)),
        Value::Float64(1.14)
    );
    assert_eq!(
        converter_in(
            Sql {
                sql_mode: 1,
                ..Sql::default()
            },
            "REAL",
            ""
        )
        .schema
        .ty,
        Type::Float32
    );
}

#[test]
fn a_default_is_the_value_that_the_server_stores() {
    for (column, written, stored) in [
        ("ENUM('Yes','No')", "'no '", "'No'"),
        ("ENUM('0','1')", "1", "'0'"),
        ("SET('a','B')", "'b,A,a'", "'a,B'"),
        ("CHAR(5)", "'a  '", "'a'"),
        ("VARCHAR(2)", "'a   '", "'a '"),
        ("VARCHAR(9)", "007", "'7'"),
        ("VARCHAR(9)", "-.50", "'-0.50'"),
        ("VARCHAR(9)", "_latin1 x'e9'", "'é'"),
        ("BIT(8)", "'1'", "b'110001'"),
        ("INT", "2.5", "3"),
        ("INT", "2.5e0", "2"),
        ("BIGINT", "'9007199254740993.0'", "9007199254740993"),
        ("FLOAT(5,2)", "1.006", "1.01"),
        ("YEAR", "'0'", "2000"),
        ("YEAR", "0", "'0000'"),
        ("DATE", "20200102", "'2020-01-02'"),
        ("DATE", "'70/1/2 10:00'", "'1970-01-02'"),
        ("DATETIME", "'20200102030405'", "'2020-01-02 03:04:05'"),
        ("TIME", "105", "'00:01:05'"),
        (
            "UUID",
            "'123E4567E89B12D3A456426655440000'",
            "'123e4567-e89b-12d3-a456-426655440000'",
        ),
    ] {
        let default = |text| {
            converter(
                &format!("{column} DEFAULT {text}"),
                "enable.time.adjuster=false",
            )
            .schema
            .default
            .clone()
            .expect(text)
        };
        assert_eq!(default(written), default(stored), "{column}");
    }

    assert_eq!(
        converter("ENUM('Yes','No') DEFAULT 'no'", "")
            .schema
            .default,
        Some("No".into())
    );
}

#[test]
fn a_default_that_is_not_known_exactly_is_left_out() {
    for column in [
        "DATETIME DEFAULT CURRENT_TIMESTAMP",
        "DATE DEFAULT NOW()",
        "DATE DEFAULT '0000-00-00'",
        "DATE DEFAULT '0019-01-01'",
        "DATETIME DEFAULT '2020-01-02 03:04:05.6'",
        "CHAR(36) NOT NULL DEFAULT (UUID())",
        "BIGINT UNSIGNED DEFAULT 18446744073709551615",
        "ENUM('é') DEFAULT 'e'",
    ] {
        assert_eq!(converter(column, "").schema.default, None, "{column}");
    }
    let required = converter("DATETIME NOT NULL DEFAULT NOW()", "");
    assert_eq!(
        (required.schema.default.clone(), required.exact_default()),
        (Some(Value::Int64(0)), None)
    );
}

#[test]
fn the_default_of_a_timestamp_is_in_the_zone_of_its_session() {
    let default = |zone: &str| {
        let session = Sql {
            time_zone: Some(zone.to_owned()),
            ..Sql::default()
        };
        converter_in(session, "TIMESTAMP NULL DEFAULT '2020-01-01 00:00'", "")
            .schema
            .default
            .clone()
    };
    assert_eq!(
        (default("-03:30"), default("Europe/Oslo")),
        (Some("2020-01-01T03:30:00Z".into()), None)
    );
}
