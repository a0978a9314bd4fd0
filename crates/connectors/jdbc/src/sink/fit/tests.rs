use ottla_connect_api::{Field, Struct};
use ottla_connector_datum::time::parse_zone;
use proptest::prelude::*;

use super::*;
use crate::driver::Unit;

fn convert_for_dialect(
    dialect: Dialect,
    name: &str,
    value: impl Into<Value>,
    ty: SqlType,
) -> Result<Cell, ConvertError> {
    let schema = Schema::new(Type::Int64).with_name(format!("io.debezium.{name}"));
    ValueConverter {
        dialect,
        zone: &parse_zone("+02:00").unwrap(),
        encoding: None,
    }
    .cell(Some(&schema), &value.into(), &ty)
}

fn fit(value: impl Into<Value>, ty: SqlType) -> Result<Cell, ConvertError> {
    convert_for_dialect(Dialect::Postgres, "", value, ty)
}

fn text(text: &str) -> Result<Cell, ConvertError> {
    Ok(Cell::Text(text.to_owned()))
}

#[test]
fn nothing_is_rounded_or_truncated() {
    let money = || SqlType::Decimal(Some((10, 2)));
    assert_eq!(fit("1.2300", money()), text("1.23"));
    assert_eq!(fit(0.1, money()), text("0.1"));
    assert_eq!(fit(1.235, money()), Err(TOO_MANY_DIGITS));
    assert_eq!(fit(2.0, SqlType::Integer(32)), Ok(Cell::Integer(2)));
    assert_eq!(fit("2.5", SqlType::Integer(32)), Err(TOO_MANY_DIGITS));
    assert_eq!(fit(1.1, SqlType::Float32), Ok(Cell::Float(1.1_f32.into())));
    assert_eq!(fit(1.1_f32, SqlType::Float64), Ok(Cell::Float(1.1)));
    assert_eq!(fit(1.000_000_01, SqlType::Float32), Err(TOO_MANY_DIGITS));
    assert_eq!(fit(i64::MAX, SqlType::Float64), Err(TOO_MANY_DIGITS));
    assert_eq!(fit("éé", SqlType::Text(Some(2))), text("éé"));
    assert!(fit("ab ", SqlType::Text(Some(2))).is_err());
    assert!(fit(Value::Timestamp(1500), SqlType::Timestamp(0)).is_err());
    assert!(fit("2024-01-01 10:00", SqlType::Date).is_err());
    assert!(fit("10:00:00+02", SqlType::Time(6)).is_err());
    assert_eq!(
        convert_for_dialect(
            Dialect::Sqlite,
            "",
            "12345678901234567.891",
            SqlType::Decimal(None)
        ),
        Err(TOO_MANY_DIGITS)
    );

    assert_eq!(
        convert_for_dialect(Dialect::Sqlite, "", f64::NAN, SqlType::Float64),
        Err(NOT_A_NUMBER)
    );
    assert_eq!(fit("1e999999999", money()), Err(OUT_OF_RANGE));
}

#[test]
fn numeric_strings_are_not_rounded_in_sqlite() {
    let long = "12345678901234567.891";
    assert_eq!(
        convert_for_dialect(Dialect::Sqlite, "", long, SqlType::Numeric),
        Err(TOO_MANY_DIGITS)
    );
    assert_eq!(
        convert_for_dialect(Dialect::Sqlite, "", "1.5", SqlType::Numeric),
        Ok(Cell::Float(1.5))
    );
    assert_eq!(
        convert_for_dialect(Dialect::Sqlite, "", "NaN", SqlType::Numeric),
        text("NaN")
    );
    assert_eq!(
        convert_for_dialect(Dialect::Sqlite, "", long, SqlType::Any),
        text(long)
    );
}

#[test]
fn the_infinite_times_of_change_capture_stay_infinite() {
    assert_eq!(
        convert_for_dialect(
            Dialect::Postgres,
            "time.Date",
            -2_147_472_692,
            SqlType::Date
        ),
        text("infinity")
    );
    assert_eq!(
        convert_for_dialect(
            Dialect::Postgres,
            "time.Date",
            -2_147_472_691,
            SqlType::Date
        ),
        text("-infinity")
    );
    assert_eq!(
        convert_for_dialect(
            Dialect::Postgres,
            "time.Timestamp",
            9_223_372_036_825_200_i64,
            SqlType::Timestamp(3)
        ),
        text("infinity")
    );

    assert_eq!(
        fit(
            Value::Timestamp(-9_223_372_036_832_400),
            SqlType::Timestamp(3)
        ),
        text("-infinity")
    );
}

#[test]
fn postgres_gets_a_year_before_christ_with_its_era() {
    assert_eq!(
        convert_for_dialect(Dialect::Postgres, "time.Date", -735_160, SqlType::Date),
        text("0044-03-15 BC")
    );
    assert_eq!(
        convert_for_dialect(Dialect::Postgres, "time.Date", -719_163, SqlType::Date),
        text("0001-12-31 BC")
    );
    assert_eq!(
        fit("-0043-03-15T10:00:00Z", SqlType::ZonedTimestamp(6)),
        text("0044-03-15 10:00:00+00 BC")
    );
}

#[test]
fn only_instants_are_converted_to_the_time_zone() {
    let debezium = |name, count: i64, ty| convert_for_dialect(Dialect::Postgres, name, count, ty);
    assert_eq!(
        fit(Value::Timestamp(1500), SqlType::Timestamp(3)),
        text("1970-01-01 02:00:01.5")
    );
    assert_eq!(
        fit("1970-01-01 02:00", SqlType::ZonedTimestamp(6)),
        text("1970-01-01 00:00:00+00")
    );
    assert_eq!(fit(Value::Date(1), SqlType::Date), text("1970-01-02"));
    assert_eq!(
        debezium("time.MicroTimestamp", -1, SqlType::Timestamp(6)),
        text("1969-12-31 23:59:59.999999")
    );
    assert_eq!(
        debezium("time.MicroTimestamp", -1, SqlType::Integer(64)),
        Ok(Cell::Integer(-1))
    );
    assert_eq!(
        debezium("time.MicroTime", -90_000_500_000, SqlType::Time(1)),
        text("-25:00:00.5")
    );
    assert_eq!(fit("-25:00:00.5", SqlType::Time(1)), text("-25:00:00.5"));
    assert!(matches!(
        fit(1_700_000_000, SqlType::Timestamp(3)),
        Err(ConvertError::Type(_))
    ));
}

#[test]
fn nested_values_become_arrays_or_json() {
    let items = Value::Array(vec!["a\"\\".into(), Value::Null, "NULL".into()]);
    assert_eq!(
        fit(items.clone(), SqlType::Array(Box::new(SqlType::Text(None)))),
        text(r#"{"a\"\\",NULL,"NULL"}"#)
    );
    let schema = Schema::structure(vec![
        Field::new("tags", Schema::new(Type::String)),
        Field::new("price", Schema::decimal(2)),
    ]);
    let value = Struct::new(
        schema.into(),
        vec![items, "1.50".parse::<BigDecimal>().unwrap().into()],
    );
    assert_eq!(
        fit(value, SqlType::Json),
        text(r#"{"tags":["a\"\\",null,"NULL"],"price":1.50}"#)
    );
}

#[test]
fn years_beyond_9999_reach_postgres() {
    let fitter = ValueConverter {
        dialect: Dialect::Postgres,
        zone: &TimeZone::UTC,
        encoding: None,
    };
    let fit = |name: &str, value: Value, ty| {
        fitter.cell(
            Some(&Schema::new(Type::Int64).with_name(format!("io.debezium.time.{name}"))),
            &value,
            &ty,
        )
    };
    assert_eq!(
        fit("Date", 3_789_391.into(), SqlType::Date),
        text("12345-01-01")
    );
    assert_eq!(
        fit(
            "ZonedTimestamp",
            "+12345-01-01T10:00:00.5Z".into(),
            SqlType::ZonedTimestamp(1)
        ),
        text("12345-01-01 10:00:00.5 UTC")
    );

    assert_eq!(
        fit(
            "IsoTimestamp",
            "+294247-01-10T04:00:25.2Z".into(),
            SqlType::Timestamp(6)
        ),
        text("infinity")
    );
    assert_eq!(
        convert_for_dialect(Dialect::Mysql, "time.Date", 3_789_391, SqlType::Date),
        Err(OUT_OF_RANGE)
    );
}

#[test]
fn scaled_floats_accept_values_that_round_trip() {
    let fit = |value: Value, is_single, scale| {
        convert_for_dialect(
            Dialect::Mysql,
            "",
            value,
            SqlType::ScaledFloat { is_single, scale },
        )
    };
    let stored = Ok(Cell::Float(52.520_008_f32.into()));
    assert_eq!(fit(f64::from(52.520_008_f32).into(), true, 6), stored);
    assert_eq!(fit("52.520008".into(), true, 6), stored);
    assert_eq!(fit("52.520009".into(), true, 6), Err(TOO_MANY_DIGITS));
    assert!(fit((-0.1).into(), false, 2).is_ok() && fit((0.9 - 1.0).into(), false, 2).is_ok());
    assert_eq!(fit(1.255.into(), false, 2), Err(TOO_MANY_DIGITS));
}

#[test]
fn rare_types_are_not_rounded_or_reinterpreted() {
    let interval = |micros: i64, unit| {
        convert_for_dialect(
            Dialect::Postgres,
            "time.MicroDuration",
            micros,
            SqlType::Interval(unit),
        )
    };
    assert_eq!(interval(259_200_000_000, Unit::Day), text("3 days"));
    assert_eq!(interval(31_557_600_000_000, Unit::Year), text("12 months"));
    assert!(interval(3_600_000_000, Unit::Day).is_err() && interval(1, Unit::Second(2)).is_err());
    assert!(
        fit("P0Y0M1DT2H0M0S", SqlType::Interval(Unit::Day)).is_err()
            && fit("P0Y0M1DT2H0M0S", SqlType::Interval(Unit::Hour)).is_ok()
    );
    assert_eq!(
        fit("10:00:00.25Z", SqlType::ZonedTime(1)),
        Err(SUBSECONDS_LOST)
    );

    let money = || SqlType::Money {
        scale: 2,
        point: ",".to_owned(),
    };
    assert_eq!(
        [
            fit(-1.5, money()),
            fit("1,50 €", money()),
            fit(1.255, money())
        ],
        [text("-1,5"), text("1,50 €"), Err(TOO_MANY_DIGITS)]
    );

    let labels = || SqlType::Labels {
        labels: vec!["a".to_owned(), "7".to_owned()],
        is_set: false,
    };
    assert!(
        fit(7, labels()).is_ok() && fit("1", labels()).is_err() && fit(24, SqlType::Year).is_err()
    );
    assert_eq!(
        fit(r#"{"a\"":null,"b":"\\"}"#, SqlType::Hstore),
        text(r#""a\""=>NULL,"b"=>"\\""#)
    );
    assert_eq!(
        fit(
            Value::Array(vec![0.1.into(), 1.000_000_01.into()]),
            SqlType::Vector
        ),
        Err(TOO_MANY_DIGITS)
    );
}

#[test]
fn geometries_keep_their_srid_across_databases() {
    let shape = |wkb: &str| {
        Value::Map(vec![
            ("wkb".into(), Value::Bytes(hex::decode(wkb).unwrap().into())),
            ("srid".into(), 4326.into()),
        ])
    };
    let place = "000000000000f03f0000000000000040";
    let plain = format!("0101000000{place}");
    let extended = format!("0101000020e6100000{place}");
    for wkb in [&plain, &extended] {
        assert_eq!(fit(shape(wkb), SqlType::Geometry), text(&extended));
        assert_eq!(
            convert_for_dialect(Dialect::Mysql, "", shape(wkb), SqlType::Geometry),
            Ok(Cell::Bytes(
                hex::decode(&format!("e6100000{plain}")).unwrap()
            ))
        );
    }
}

proptest! {
    #[test]
    fn arbitrary_strings_and_integers_never_panic(text in "[-+0-9eE.:TZ _]{0,24}", count: i64) {
        use SqlType::*;
        for ty in [Integer(64), Float32, Decimal(Some((9, -2))), Date, Time(3), Timestamp(0), ZonedTimestamp(6), Other]
            .into_iter()
            .chain([Unsigned, ScaledFloat { is_single: true, scale: 3 }, Year, ZonedTime(0), Interval(Unit::Day), Hstore])
        {
            let _ = fit(text.as_str(), ty.clone());
            let _ = fit(Value::Timestamp(count), ty.clone());
            for name in ["time.Date", "time.Time", "time.Timestamp", "time.NanoTimestamp"] {
                let _ = convert_for_dialect(Dialect::Sqlite, name, count, ty.clone());
            }
        }
    }
}
