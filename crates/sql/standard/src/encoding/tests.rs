//! Tests that encoded values round-trip and keep their order, also through SQLite.

use std::sync::Arc;

use ottla_wire::common::random::Random;
use rusqlite::Connection;

use super::*;
use crate::ordering::compare;

fn pick<T: Clone>(random: &mut Random, choices: &[T]) -> T {
    choices[random.below(choices.len() as u64) as usize].clone()
}

fn any_type(random: &mut Random, depth: u32) -> Type {
    let decimal = Type::Decimal {
        precision: 10,
        scale: 2,
    };
    match random.below(if depth == 0 { 3 } else { 6 }) {
        0 => pick(
            random,
            &[
                Type::Null,
                Type::Boolean,
                Type::Integer,
                Type::BigInt,
                Type::Date,
                Type::Time,
                Type::Timestamp,
            ],
        ),
        1 | 2 => pick(
            random,
            &[
                Type::Double,
                decimal,
                Type::String,
                Type::TimeText(crate::TimeForm::Instant),
                Type::Bytes,
                Type::Interval,
            ],
        ),
        3 => Type::array(any_type(random, depth - 1)),
        4 => Type::Map(
            Arc::new(pick(random, &[Type::String, Type::Integer])),
            Arc::new(any_type(random, depth - 1)),
        ),
        _ => Type::Struct(
            (0..random.below(3))
                .map(|index| (index.to_string().into(), any_type(random, depth - 1)))
                .collect(),
        ),
    }
}

/// Draws from small value sets, so that duplicates and shared prefixes are common.
fn any_value(random: &mut Random, ty: &Type) -> Value {
    const DOUBLES: [f64; 9] = [
        0.0,
        5e-324,
        1.0,
        1.5,
        9.3e18,
        f64::MAX,
        f64::INFINITY,
        f64::NAN,
        f64::MIN_POSITIVE,
    ];

    let bits = random.next_u64();
    let long = pick(
        random,
        &[
            i64::MIN,
            -256,
            -1,
            0,
            1,
            10,
            11,
            100,
            101,
            110,
            255,
            256,
            i64::MAX,
            bits as i64,
        ],
    );

    let short = pick(random, &[i32::MIN, -1, 0, 1, 256, i32::MAX]);
    let sign = pick(random, &[1_i32, -1]);
    let length = random.below(4);
    match ty {
        _ if random.one_in(8) => Value::Null,
        Type::Null => Value::Null,
        Type::Boolean => Value::Boolean(sign > 0),
        Type::Integer => Value::Integer(short),
        Type::Date => Value::Date(short),
        Type::Time => time_value(long),
        Type::BigInt => Value::BigInt(long),
        Type::Timestamp => timestamp_value(long),
        Type::Double if length == 0 => Value::Double(f64::from_bits(bits)),
        Type::Double => Value::Double(pick(random, &DOUBLES).copysign(sign.into())),
        Type::Decimal { .. } => BigDecimal::new(
            BigInt::from(long) * sign,
            pick(random, &[-300, -1, 0, 1, 2, 300]),
        )
        .into(),
        Type::String | Type::TimeText(_) => {
            let text: String = (0..length)
                .map(|_| pick(random, &['\0', '\u{1}', '1', 'a', '\u{ffff}', '😀']))
                .collect();
            text.into()
        }
        Type::Bytes => Value::Bytes(
            (0..length)
                .map(|_| pick(random, &[0_u8, 1, 2, 255]))
                .collect(),
        ),
        Type::Interval => Value::structure([Value::BigInt(short.into()), Value::BigInt(long)]),
        Type::Array(item) => Value::array((0..length).map(|_| any_value(random, item))),
        Type::Map(name, item) => {
            Value::map((0..length).map(|_| (any_value(random, name), any_value(random, item))))
        }
        Type::Struct(fields) => {
            Value::structure(fields.iter().map(|(_, field)| any_value(random, field)))
        }
    }
}

fn for_samples(mut check: impl FnMut(&Type, &[Value])) {
    for seed in 0..300 {
        let random = &mut Random::new(seed);
        let ty = any_type(random, 2);
        let values: Vec<Value> = (0..16).map(|_| any_value(random, &ty)).collect();
        check(&ty, &values);
    }
}

#[test]
fn keys_compare_as_values_do_and_delimit_themselves() {
    for_samples(|ty, values| {
        for left in values {
            let key = encode_key(left);
            assert!(compare(&from_key(&key, ty), left).is_eq(), "{left:?}");
            for right in values {
                let other = encode_key(right);
                assert_eq!(key.cmp(&other), compare(left, right), "{left:?} {right:?}");
                assert_eq!(other.starts_with(&key), key == other, "{left:?} {right:?}");
            }
        }
    });
}

#[test]
fn sqlite_compares_values_as_we_do_and_returns_them() {
    let connection = Connection::open_in_memory().unwrap();
    connection
        .execute_batch("CREATE TABLE t (id INTEGER PRIMARY KEY, v)")
        .unwrap();

    let mut insert = connection.prepare("REPLACE INTO t VALUES (?, ?)").unwrap();
    let mut pairs = connection
        .prepare("SELECT a.id, b.id, (a.v > b.v) - (a.v < b.v), a.v FROM t a, t b")
        .unwrap();
    for_samples(|ty, values| {
        for (id, value) in values.iter().enumerate() {
            insert.execute((id as i64, to_sqlite(value))).unwrap();
        }

        let mut rows = pairs.query([]).unwrap();
        let mut count = 0;
        while let Some(row) = rows.next().unwrap() {
            let [left, right] =
                [0_usize, 1].map(|column| &values[row.get::<_, i64>(column).unwrap() as usize]);
            let expected =
                (!left.is_null() && !right.is_null()).then(|| compare(left, right) as i64);
            assert_eq!(
                row.get::<_, Option<i64>>(2).unwrap(),
                expected,
                "{left:?} {right:?}"
            );

            let back = from_sqlite(row.get_ref(3).unwrap(), ty);
            assert_eq!(std::mem::discriminant(&back), std::mem::discriminant(left));
            assert!(
                compare(&back, left).is_eq(),
                "{left:?} came back as {back:?}"
            );
            assert!(
                *ty != Type::Double || back == *left,
                "{left:?} lost its sign"
            );
            count += 1;
        }

        assert_eq!(count, values.len() * values.len());
    });
}

#[test]
fn truncated_key_decodes_to_null() {
    for_samples(|ty, values| {
        let key = encode_key(&values[0]);
        assert!(
            (0..key.len()).all(|length| from_key(&key[..length], ty).is_null()),
            "{:?}",
            values[0]
        );
    });
}
