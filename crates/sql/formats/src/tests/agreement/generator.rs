//! Generates random types for a format, and values biased towards edge cases.

use std::ops::RangeInclusive;

use proptest::prelude::*;
use proptest::strategy::ValueTree;
use proptest::test_runner::TestRunner;

use super::model::{Datum, Dialect, Field, NullEncoding, SECONDS_PER_DAY, SYMBOLS, Type, range_of};
use super::schemas::json_type;

/// The prefix of all field names, used to check that an error names a field.
pub(super) const FIELD_PREFIX: &str = "item_";

const INTEGERS: [&str; 10] = [
    "int32", "int64", "uint64", "uint32", "sint32", "sint64", "fixed32", "fixed64", "sfixed32",
    "sfixed64",
];
/// Sample strings, some of which resemble other types or union branch names.
const TEXTS: [&str; 12] = [
    "",
    "a",
    "😀𝄞",
    "é\u{ff}",
    "\"\\\n\0\u{7f}",
    "<'\u{2028}\u{feff}",
    "NaN",
    "12.50",
    "1970-01-01",
    "null",
    "map",
    "int",
];
/// Sample floats. The last one rounds differently if parsed via a double.
const FLOATS: [f32; 9] = [
    0.0,
    -0.0,
    0.1,
    -1.0,
    16_777_216.0,
    f32::MAX,
    f32::MIN_POSITIVE,
    1e-45,
    7.038531e-26,
];
const DOUBLES: [f64; 9] = [
    0.0,
    -0.0,
    0.1,
    -1.0,
    1e23,
    9_007_199_254_740_994.0,
    f64::MIN,
    f64::MIN_POSITIVE,
    5e-324,
];
/// Epoch days for the years 1 to 9999, the range that Protobuf supports.
const DAYS: RangeInclusive<i128> = -719_162..=2_932_896;

pub(super) struct Generator {
    dialect: Dialect,
    runner: TestRunner,
    names: usize,
}

impl Generator {
    pub(super) fn new(dialect: Dialect) -> Generator {
        Generator {
            dialect,
            runner: TestRunner::default(),
            names: 0,
        }
    }

    /// Returns the number of schemas to test. proto2 and proto3 share one quota.
    pub(super) fn cases(&self) -> u32 {
        self.runner.config().cases / if self.dialect.is_protobuf() { 4 } else { 2 }
    }

    fn draw<S: Strategy>(&mut self, strategy: S) -> S::Value {
        strategy.new_tree(&mut self.runner).unwrap().current()
    }

    fn pick<T: Clone>(&mut self, choices: &[T]) -> T {
        choices[self.draw(0..choices.len())].clone()
    }

    fn one_in(&mut self, count: usize) -> bool {
        self.draw(0..count) == 0
    }

    fn several<T>(
        &mut self,
        counts: RangeInclusive<usize>,
        mut make: impl FnMut(&mut Generator) -> T,
    ) -> Vec<T> {
        (0..self.draw(counts)).map(|_| make(self)).collect()
    }

    fn name(&mut self, prefix: &str) -> String {
        self.names += 1;
        format!("{prefix}{}", self.names)
    }

    /// Generates a root type, biased towards small schemas to keep failures readable.
    pub(super) fn root(&mut self) -> Type {
        self.names = 0;
        let depth = self.draw(0..4_usize);
        Type::Record(
            "Root".to_owned(),
            self.several(1..=2 + 2 * depth, |generator| generator.field(depth)),
        )
    }

    fn field(&mut self, depth: usize) -> Field {
        let is_left_out = self.one_in(5);
        let ty = match self.dialect {
            Dialect::Proto2 | Dialect::Proto3 => self.protobuf_field(depth),
            Dialect::Json if is_left_out => {
                Type::Optional(self.branch(depth).into(), NullEncoding::LeftOut)
            }
            Dialect::Avro | Dialect::Json => self.any_type(depth),
        };
        Field {
            name: self.name(FIELD_PREFIX),
            default: self.default(&ty),
            ty,
        }
    }

    fn default(&mut self, ty: &Type) -> Option<Datum> {
        let ty = match (self.dialect, ty) {
            (Dialect::Avro, Type::Optional(_, NullEncoding::NullFirst)) => {
                return self.one_in(2).then_some(Datum::Null);
            }
            (Dialect::Avro, Type::Optional(inner, _)) => inner,
            (
                Dialect::Json,
                Type::Optional(inner, NullEncoding::NullFirst | NullEncoding::NullLast),
            ) => inner,
            (Dialect::Proto2, Type::Optional(inner, _))
                if matches!(**inner, Type::Boolean | Type::Integer(_) | Type::Enum(_)) =>
            {
                inner
            }
            (Dialect::Proto2 | Dialect::Proto3, _) => return None,
            _ => ty,
        };

        let is_nested = matches!(
            ty,
            Type::Optional(..) | Type::Array(_) | Type::Map(..) | Type::Record(..) | Type::Union(_)
        );
        let default = (!is_nested && self.one_in(2)).then(|| self.datum(ty));
        default.filter(|default| !matches!(default, Datum::Real(number) if !number.is_finite()))
    }

    /// Generates a random Avro or JSON Schema type.
    fn any_type(&mut self, depth: usize) -> Type {
        let ty = if self.one_in(5) {
            self.union(depth)
        } else {
            self.branch(depth)
        };
        if self.one_in(3) {
            Type::Optional(
                ty.into(),
                self.pick(&[NullEncoding::NullFirst, NullEncoding::NullLast]),
            )
        } else {
            ty
        }
    }

    fn protobuf_field(&mut self, depth: usize) -> Type {
        let ty = self.branch(depth);
        match self.draw(0..8) {
            0 => Type::Optional(self.union(depth).into(), NullEncoding::LeftOut),
            1 | 2 => Type::Array(ty.into()),
            3 => {
                let integer = Type::Integer(self.pick(&INTEGERS));
                let other = self.pick(&[Type::Boolean, integer]);
                Type::Map(
                    if self.one_in(3) { other } else { Type::Text }.into(),
                    ty.into(),
                )
            }
            4..7 if ty.is_scalar_in_protobuf() => ty,
            _ => Type::Optional(ty.into(), NullEncoding::LeftOut),
        }
    }

    fn union(&mut self, depth: usize) -> Type {
        let mut members = Vec::<Field>::new();
        while members.len() < 2 || self.one_in(2) {
            let ty = self.branch(depth);
            let is_rival = |member: &Field| match self.dialect {
                Dialect::Avro => member.ty.avro_name() == ty.avro_name(),
                Dialect::Json => {
                    json_type(&member.ty).replace("integer", "number")
                        == json_type(&ty).replace("integer", "number")
                }
                Dialect::Proto2 | Dialect::Proto3 => false,
            };

            if !members.iter().any(is_rival) {
                members.push(Field {
                    name: self.name(FIELD_PREFIX),
                    ty,
                    default: None,
                });
            }
        }

        Type::Union(members)
    }

    fn branch(&mut self, depth: usize) -> Type {
        match self.draw(0..8) {
            0 | 1 if depth > 0 => Type::Record(
                self.name("Record"),
                self.several(0..=3, |generator| generator.field(depth - 1)),
            ),
            2 if depth > 0 && !self.dialect.is_protobuf() => {
                Type::Array(self.any_type(depth - 1).into())
            }
            3 if depth > 0 && !self.dialect.is_protobuf() => {
                Type::Map(Type::Text.into(), self.any_type(depth - 1).into())
            }
            _ => self.scalar(),
        }
    }

    fn scalar(&mut self) -> Type {
        let is_avro = self.dialect == Dialect::Avro;
        let is_protobuf = self.dialect.is_protobuf();
        let (units, integers): (&[u32], _) = match self.dialect {
            Dialect::Avro => (&[3, 6, 9], &INTEGERS[..2]),
            Dialect::Json => (&[3], &INTEGERS[..3]),
            Dialect::Proto2 | Dialect::Proto3 => (&[9], &INTEGERS[..]),
        };

        match self.draw(0..16) {
            0 => Type::Boolean,
            1 => Type::Float,
            2 => Type::Double,
            3 => Type::Text,
            4 => Type::Bytes,
            5 => Type::Enum(self.name("Enum")),
            6 => Type::Date,
            7 => Type::Time {
                digits: self.pick(&units[..units.len().min(2)]),
            },
            8 => Type::Timestamp {
                digits: self.pick(units),
                is_local: is_avro && self.one_in(3),
            },
            9 | 10 => {
                let precision = self.draw(1..=38_u32);
                let name = (is_avro && self.one_in(2)).then(|| self.name("Decimal"));
                Type::Decimal {
                    precision,
                    scale: self.draw(0..=precision),
                    name,
                }
            }
            11 if is_avro => Type::Fixed(self.name("Fixed"), self.draw(1..4_usize)),
            12 if is_avro => Type::Uuid(self.name("Uuid")),
            11 if is_protobuf => {
                let (name, ty) = self.pick(&[
                    ("Double", Type::Double),
                    ("Int64", Type::Integer("int64")),
                    ("String", Type::Text),
                ]);
                Type::Wrapper(name, ty.into())
            }
            _ => Type::Integer(self.pick(integers)),
        }
    }

    pub(super) fn datum(&mut self, ty: &Type) -> Datum {
        let (first_day, last_day) = DAYS.into_inner();
        match ty {
            Type::Boolean => Datum::Boolean(self.one_in(2)),
            Type::Integer(name) => self.integer(range_of(name)),
            Type::Float | Type::Double => Datum::Real(self.real(matches!(ty, Type::Float))),
            Type::Text => Datum::Text(self.pick(&TEXTS).to_owned()),
            Type::Bytes => self.bytes(0..=4),
            Type::Fixed(_, size) => self.bytes(*size..=*size),
            Type::Uuid(_) => self.bytes(16..=16),
            Type::Enum(_) => Datum::Text(self.pick(&SYMBOLS).0.to_owned()),
            Type::Decimal { precision, .. } => {
                self.integer(1 - 10_i128.pow(*precision)..=10_i128.pow(*precision) - 1)
            }
            Type::Date if self.dialect.is_protobuf() || self.one_in(2) => self.integer(DAYS),
            Type::Date => self.integer(range_of("int32")),
            Type::Time { digits } => self.time(0..=0, *digits),
            Type::Timestamp { digits, .. } if self.dialect.is_protobuf() => {
                self.time(first_day..=last_day, *digits)
            }
            Type::Timestamp { .. } => self.integer(range_of("int64")),
            Type::Optional(..) if self.one_in(3) => Datum::Null,
            Type::Optional(inner, _) | Type::Wrapper(_, inner) => self.datum(inner),
            Type::Array(items) => {
                Datum::List(self.several(0..=3, |generator| generator.datum(items)))
            }
            Type::Map(keys, values) => {
                let mut entries = self.several(0..=3, |generator| {
                    (generator.datum(keys), generator.datum(values))
                });
                entries.sort_by_key(|(key, _)| format!("{key:?}"));
                entries.dedup_by(|one, other| one.0 == other.0);
                Datum::Map(entries)
            }
            Type::Record(_, fields) => {
                Datum::List(fields.iter().map(|field| self.field_datum(field)).collect())
            }
            Type::Union(members) => {
                let index = self.draw(0..members.len());
                Datum::Branch(index, self.datum(&members[index].ty).into())
            }
        }
    }

    fn field_datum(&mut self, field: &Field) -> Datum {
        match &field.default {
            Some(default) if self.one_in(3) => default.clone(),
            _ => self.datum(&field.ty),
        }
    }

    fn integer(&mut self, range: RangeInclusive<i128>) -> Datum {
        Datum::Integer(self.number_in(range))
    }

    fn number_in(&mut self, range: RangeInclusive<i128>) -> i128 {
        let (least, most) = range.clone().into_inner();
        let any_size = self.draw(range) >> self.draw(0..32);
        self.pick(&[
            least,
            most,
            most / 2 + 1,
            0,
            -1,
            128,
            (1 << 53) + 1,
            any_size,
            any_size,
            any_size,
        ])
        .clamp(least, most)
    }

    fn time(&mut self, days: RangeInclusive<i128>, digits: u32) -> Datum {
        let per_day = SECONDS_PER_DAY * 10_i128.pow(digits);
        // Mostly generate whole milliseconds for Protobuf, since Connect and SQL support no finer.
        let step = if self.dialect.is_protobuf() && !self.one_in(8) {
            1_000_000
        } else {
            1
        };
        Datum::Integer(
            step * self
                .number_in(days.start() * per_day / step..=(days.end() + 1) * per_day / step - 1),
        )
    }

    fn real(&mut self, is_float: bool) -> f64 {
        match (self.draw(0..5), is_float) {
            (0, _) if self.dialect != Dialect::Json => {
                self.pick(&[f64::NAN, f64::INFINITY, f64::NEG_INFINITY])
            }
            (1, true) => self.draw(prop::num::f32::NORMAL).into(),
            (1, false) => self.draw(prop::num::f64::NORMAL),
            (_, true) => self.pick(&FLOATS).into(),
            (_, false) => self.pick(&DOUBLES),
        }
    }

    fn bytes(&mut self, lengths: RangeInclusive<usize>) -> Datum {
        Datum::Bytes(self.several(lengths, |generator| {
            generator.pick(&[0, b'1', b'"', 0x7f, 0x80, 0xfb, 0xff])
        }))
    }
}
