//! Property tests over random types, values and bytes.

use ottla_sql_language::{BigDecimal, Field, SqlType};
use proptest::collection::vec;
use proptest::prelude::*;

use super::*;
use crate::{ErrorCause, infer};

fn scalar_type() -> impl Strategy<Value = SqlType> {
    use SqlType::{
        BigInt, Boolean, Bytes, Date, Decimal, Double, Integer, String, Time, Timestamp,
    };
    prop::sample::select(vec![
        Boolean,
        Integer,
        BigInt,
        Double,
        Decimal {
            precision: 19,
            scale: 4,
        },
        String,
        Bytes,
        Date,
        Time,
        Timestamp,
    ])
}

fn any_type() -> BoxedStrategy<SqlType> {
    let nested = scalar_type().prop_recursive(3, 12, 3, |inner| {
        prop_oneof![
            inner.clone().prop_map(SqlType::array),
            inner
                .clone()
                .prop_map(|value| SqlType::map(SqlType::String, value)),
            vec(inner, 1..3).prop_map(|types| SqlType::Struct(
                (0..)
                    .zip(types)
                    .map(|(at, sql_type)| Field::new(format!("F{at}"), sql_type))
                    .collect()
            )),
        ]
    });
    nested.boxed()
}

fn value_of(sql_type: &SqlType, has_nulls: bool) -> BoxedStrategy<Value> {
    let present = match sql_type {
        SqlType::Boolean => any::<bool>().prop_map(Value::from).boxed(),
        SqlType::Integer => any::<i32>().prop_map(Value::from).boxed(),
        SqlType::BigInt => any::<i64>().prop_map(Value::from).boxed(),
        SqlType::Double => prop::num::f64::NORMAL.prop_map(Value::from).boxed(),
        SqlType::Decimal { .. } => any::<i64>()
            .prop_map(|unscaled| BigDecimal::new(unscaled.into(), 4).into())
            .boxed(),
        SqlType::String => "[a-c ,\"\n#é😀\\\\]{1,6}".prop_map(Value::from).boxed(),
        SqlType::Bytes => vec(any::<u8>(), 1..5)
            .prop_map(|bytes| Value::Bytes(bytes.into()))
            .boxed(),
        SqlType::Date => (-700_000..2_900_000).prop_map(Value::Date).boxed(),
        SqlType::Time => (0..86_400_000).prop_map(Value::Time).boxed(),
        SqlType::Timestamp => (-1i64 << 50..1 << 50).prop_map(Value::Timestamp).boxed(),
        SqlType::Array(item) => vec(value_of(item, has_nulls), 0..3)
            .prop_map(Value::array)
            .boxed(),
        SqlType::Map(key, value) => vec((value_of(key, false), value_of(value, has_nulls)), 0..3)
            .prop_map(Value::map)
            .boxed(),
        SqlType::Struct(fields) => fields
            .iter()
            .map(|field| value_of(&field.sql_type, has_nulls))
            .collect::<Vec<_>>()
            .prop_map(Value::structure)
            .boxed(),
    };

    if has_nulls {
        prop_oneof![1 => Just(Value::Null), 4 => present].boxed()
    } else {
        present
    }
}

/// Generates a format, columns that it supports, and a matching row.
fn rows() -> impl Strategy<Value = (Format, Vec<Column>, Row)> {
    let formats = vec![
        Format::Json,
        Format::JsonSr,
        Format::Avro,
        Format::Protobuf,
        Format::ProtobufNoSr,
        Format::Delimited,
    ];
    prop::sample::select(formats).prop_flat_map(|format| {
        let is_protobuf = matches!(format, Format::Protobuf | Format::ProtobufNoSr);
        let is_too_deep = |sql_type: &SqlType| matches!(sql_type, SqlType::Array(item) if matches!(**item, SqlType::Array(_) | SqlType::Map(..)));
        let types = if format == Format::Delimited { scalar_type().boxed() } else { any_type() };
        let types = types.prop_filter("Protobuf lacks it", move |sql_type| !is_protobuf || !sql_type.contains(&is_too_deep));
        vec(types, 2..4).prop_flat_map(move |types| {
            let row: Vec<_> = types.iter().map(|sql_type| value_of(sql_type, !is_protobuf)).collect();
            (Just(format), Just((0..).zip(types).map(|(at, sql_type)| Column::value(format!("C{at}"), sql_type)).collect()), row)
        })
    })
}

proptest! {
    #[test]
    fn rows_round_trip_and_corruption_is_a_record_error((format, columns, row) in rows(), at: usize, byte: u8) {
        let (spec, registry) = (FormatSpec::new(format), Arc::new(MemoryRegistry::default()));
        let serde = Serde::new(&spec, Part::Value, &columns, Some(registry.clone())).unwrap();
        let mut bytes = serialize_row(&serde, &row);
        prop_assert_eq!(read(&serde, &bytes), Ok(row));
        if format.uses_registry() {
            prop_assert_eq!(infer(&*registry, Some("t"), Part::Value, &spec).unwrap().columns, columns);
        }
        let at = at % (bytes.len() + 1);
        bytes.splice(at..bytes.len().min(at + 1), [byte]);
        let fault = |serde: &Serde| serde.read("t", &bytes).err().map(|error| error.fault);
        prop_assert!(matches!(fault(&serde), None | Some(ErrorCause::Record)));
        prop_assert_eq!(fault(&serde), fault(&serde.clone().only(&[false; 4])));
    }

    #[test]
    fn inferred_schema_reads_its_whole_sample(rows in vec(any_type().prop_flat_map(|sql_type| (value_of(&sql_type, true), Just(sql_type))), 1..4)) {
        let write = |(value, sql_type): (Value, SqlType)| {
            serialize_row(&Serde::new(&FormatSpec::new(Format::Json), Part::Value, &[Column::value("c", sql_type)], None).unwrap(), &[value])
        };
        let records: Vec<Vec<u8>> = rows.into_iter().map(write).collect();
        let found = guess("t", Part::Value, &records.iter().map(Vec::as_slice).collect::<Vec<_>>(), None).unwrap();
        let serde = Serde::new(&found.spec, Part::Value, &found.columns, None).unwrap();
        for record in &records {
            prop_assert_eq!(read(&serde, record).map(drop), Ok(()));
        }
    }
}
