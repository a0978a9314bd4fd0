//! A model of types and values that is independent of the serdes under test.

use std::ops::RangeInclusive;

use bigdecimal::num_bigint::BigInt;
use ottla_schema::SchemaType;

use super::schemas;

/// The enum symbols and their Protobuf numbers. `NaN` could be mistaken for a double.
pub(super) const SYMBOLS: [(&str, i32); 3] = [("NONE", 0), ("NaN", 300), ("BELOW", -1)];
pub(super) const SECONDS_PER_DAY: i128 = 86_400;

#[derive(Clone, Copy, PartialEq)]
pub(super) enum Dialect {
    Avro,
    Proto2,
    Proto3,
    Json,
}

impl Dialect {
    pub(super) fn schema_type(self) -> SchemaType {
        match self {
            Dialect::Avro => SchemaType::Avro,
            Dialect::Proto2 | Dialect::Proto3 => SchemaType::Protobuf,
            Dialect::Json => SchemaType::Json,
        }
    }

    pub(super) fn is_protobuf(self) -> bool {
        self.schema_type() == SchemaType::Protobuf
    }
}

/// A schema, whose root is a record.
pub(super) struct Case {
    pub(super) dialect: Dialect,
    pub(super) root: Type,
    pub(super) text: String,
}

impl Case {
    pub(super) fn new(dialect: Dialect, root: Type) -> Case {
        Case {
            dialect,
            text: schemas::text(dialect, &root),
            root,
        }
    }
}

/// A schema type. `String` fields are type names; `digits` is the sub-second precision.
#[derive(Clone)]
pub(super) enum Type {
    Boolean,
    /// Holds the Protobuf type name.
    Integer(&'static str),
    Float,
    Double,
    Text,
    Bytes,
    Fixed(String, usize),
    Uuid(String),
    Enum(String),
    /// A decimal. If named, it is encoded as a 16-byte Avro `fixed`.
    Decimal {
        precision: u32,
        scale: u32,
        name: Option<String>,
    },
    Date,
    Time {
        digits: u32,
    },
    Timestamp {
        digits: u32,
        is_local: bool,
    },
    /// A `google.protobuf` wrapper type.
    Wrapper(&'static str, Box<Type>),
    Optional(Box<Type>, NullEncoding),
    Array(Box<Type>),
    Map(Box<Type>, Box<Type>),
    Record(String, Vec<Field>),
    /// A union. The member names are used only by Protobuf.
    Union(Vec<Field>),
}

#[derive(Clone, Copy, PartialEq)]
pub(super) enum NullEncoding {
    NullFirst,
    NullLast,
    LeftOut,
}

#[derive(Clone)]
pub(super) struct Field {
    pub(super) name: String,
    pub(super) ty: Type,
    pub(super) default: Option<Datum>,
}

#[derive(Clone, Debug)]
pub(super) enum Datum {
    Null,
    Boolean(bool),
    /// An integer, an unscaled decimal, or a time in its type's unit.
    Integer(i128),
    Real(f64),
    Text(String),
    Bytes(Vec<u8>),
    /// The items of an array, or the fields of a record.
    List(Vec<Datum>),
    Map(Vec<(Datum, Datum)>),
    Branch(usize, Box<Datum>),
}

/// Unlike `f64` equality, distinguishes 0.0 from -0.0 and treats NaN as equal to itself.
impl PartialEq for Datum {
    fn eq(&self, other: &Datum) -> bool {
        format!("{self:?}") == format!("{other:?}")
    }
}

impl Type {
    pub(super) fn is_scalar_in_protobuf(&self) -> bool {
        matches!(
            self,
            Type::Boolean
                | Type::Integer(_)
                | Type::Float
                | Type::Double
                | Type::Text
                | Type::Bytes
                | Type::Enum(_)
        )
    }

    /// Returns the type's branch name in an Avro union.
    pub(super) fn avro_name(&self) -> &str {
        match self {
            Type::Boolean => "boolean",
            Type::Integer("int32") | Type::Date | Type::Time { digits: 3 } => "int",
            Type::Integer(_) | Type::Time { .. } | Type::Timestamp { .. } => "long",
            Type::Float => "float",
            Type::Double => "double",
            Type::Text => "string",
            Type::Bytes | Type::Decimal { name: None, .. } => "bytes",
            Type::Decimal {
                name: Some(name), ..
            } => name,
            Type::Fixed(name, _) | Type::Uuid(name) | Type::Enum(name) | Type::Record(name, _) => {
                name
            }
            Type::Array(_) => "array",
            Type::Map(..) => "map",
            Type::Wrapper(..) | Type::Optional(..) | Type::Union(_) => {
                unreachable!("no branch has such a type")
            }
        }
    }
}

pub(super) fn range_of(integer: &str) -> RangeInclusive<i128> {
    let bits = if integer.ends_with("32") { 32 } else { 64 };
    if integer.starts_with(['u', 'f']) {
        0..=(1 << bits) - 1
    } else {
        -(1 << (bits - 1))..=(1 << (bits - 1)) - 1
    }
}

/// Encodes an unscaled decimal in two's complement: 16 bytes if `is_fixed`, else minimal.
pub(super) fn decimal_bytes(unscaled: i128, is_fixed: bool) -> Vec<u8> {
    if is_fixed {
        unscaled.to_be_bytes().to_vec()
    } else {
        BigInt::from(unscaled).to_signed_bytes_be()
    }
}

/// Returns the year, the month and the day for days since 1970.
pub(super) fn calendar_day(days: i128) -> [i128; 3] {
    // Split into 400-year eras, counted from 1 March 0000.
    let era = (days + 719_468).div_euclid(146_097);
    let day_of_era = (days + 719_468).rem_euclid(146_097);
    let year = (day_of_era - day_of_era / 1460 + day_of_era / 36_524 - day_of_era / 146_096) / 365;
    let day_of_year = day_of_era - (365 * year + year / 4 - year / 100);
    let month = (5 * day_of_year + 2) / 153;
    [
        era * 400 + year + i128::from(month >= 10),
        (month + 2) % 12 + 1,
        day_of_year - (153 * month + 2) / 5 + 1,
    ]
}

/// Returns the hour, the minute, the second and its fraction.
pub(super) fn clock_time(count: i128, digits: u32) -> [i128; 4] {
    let unit = 10_i128.pow(digits);
    let seconds = count.div_euclid(unit).rem_euclid(SECONDS_PER_DAY);
    [
        seconds / 3600,
        seconds / 60 % 60,
        seconds % 60,
        count.rem_euclid(unit),
    ]
}

/// Converts a logical type or wrapper value to its Protobuf message representation.
pub(super) fn as_message(ty: &Type, datum: &Datum) -> Option<(Type, Datum)> {
    let int = |name, number| (name, Type::Integer("int32"), Datum::Integer(number));
    let ints = |names: &[&'static str], numbers: &[i128]| {
        names
            .iter()
            .zip(numbers)
            .map(|(name, number)| int(*name, *number))
            .collect()
    };

    let members: Vec<(&str, Type, Datum)> = match (ty, datum) {
        (Type::Wrapper(_, inner), _) => vec![("value", Type::clone(inner), datum.clone())],
        (Type::Date, Datum::Integer(days)) => ints(&["year", "month", "day"], &calendar_day(*days)),
        (Type::Time { .. }, Datum::Integer(nanos)) => ints(
            &["hours", "minutes", "seconds", "nanos"],
            &clock_time(*nanos, 9),
        ),
        (Type::Timestamp { .. }, Datum::Integer(nanos)) => {
            let seconds = Datum::Integer(nanos.div_euclid(1_000_000_000));
            vec![
                ("seconds", Type::Integer("int64"), seconds),
                int("nanos", nanos.rem_euclid(1_000_000_000)),
            ]
        }
        (Type::Decimal { scale, .. }, Datum::Integer(unscaled)) => vec![
            (
                "value",
                Type::Bytes,
                Datum::Bytes(decimal_bytes(*unscaled, false)),
            ),
            int("precision", unscaled.abs().to_string().len() as i128),
            int("scale", (*scale).into()),
        ],
        _ => return None,
    };

    let (fields, values) = members
        .into_iter()
        .map(|(name, ty, datum)| {
            (
                Field {
                    name: name.to_owned(),
                    ty,
                    default: None,
                },
                datum,
            )
        })
        .unzip();
    Some((Type::Record(String::new(), fields), Datum::List(values)))
}
