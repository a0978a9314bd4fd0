//! Maps MySQL column types to schemas, and cells to values.
//!
//! Invariant: a converted value either equals the server's value, or is reported with a `Loss`.
//!
//! Source: `BinlogValueConverters`, `BinlogDefaultValueConverter`.
//!
//! Differs: REAL keeps full precision, FLOAT(M,D) is rounded to D digits, and an optional column
//! that defaults to the current time has no schema default.

use std::net::{Ipv4Addr, Ipv6Addr};

use ottla_connect_api::{Bytes, Config, Schema, SchemaRef, Struct, Type, Value};
use ottla_connector_capture::types::{
    self, ConversionResult, DAY_MICROS, DecimalMode, TimeMode, epoch_days, logical_schema,
    zoned_timestamp,
};
use ottla_connector_capture::{Modes, is_placeholder_default};

use super::binlog::{Cell, Moment, uuid};
use super::charset::Charset;
use super::defaults::{self, big_endian, full_year};
use super::definition::{ColumnDefinition, Kind, Literal};
use super::loss::Loss;

const TYPE_MISMATCH: &str = "does not fit its column's type";
const EPOCH: Moment = Moment {
    year: 1970,
    month: 1,
    day: 1,
    micros: 0,
};

#[derive(Clone, Copy)]
pub(super) struct ValueModes {
    modes: Modes,
    is_bigint_precise: bool,
    adjusts_years: bool,
}

impl ValueModes {
    pub(super) fn new(config: &Config) -> ValueModes {
        let is_bigint_precise = config.string("bigint.unsigned.handling.mode") == "precise";
        ValueModes {
            modes: Modes::new(config),
            is_bigint_precise,
            adjusts_years: config.boolean("enable.time.adjuster"),
        }
    }
}

pub(super) struct Converter {
    pub(super) column: ColumnDefinition,
    pub(super) schema: SchemaRef,
    /// `None` if the column's character set is unsupported.
    pub(super) charset: Option<Charset>,
    forms: ValueModes,
}

fn fractional_digits(column: &ColumnDefinition) -> u8 {
    column.length.unwrap_or(0).min(6) as u8
}

fn schema(column: &ColumnDefinition, forms: ValueModes) -> Schema {
    let Modes {
        decimal,
        time,
        binary,
    } = forms.modes;
    let length = i64::from(column.length.unwrap_or(0));

    let allowed = || {
        column
            .labels
            .iter()
            .map(|label| label.replace(',', "\\,"))
            .collect::<Vec<_>>()
            .join(",")
    };

    Schema::new(match (column.kind, column.is_unsigned) {
        (Kind::BigInt, true) if forms.is_bigint_precise => {
            return DecimalMode::Precise.schema(20, 0);
        }
        (Kind::TinyInt, _) | (Kind::SmallInt, false) => Type::Int16,
        (Kind::SmallInt | Kind::MediumInt, _) | (Kind::Int, false) => Type::Int32,
        (Kind::Int | Kind::BigInt, _) => Type::Int64,
        (Kind::Bit, _) if length > 1 => return types::bits_schema(length),
        (Kind::Bit | Kind::Boolean, _) => Type::Boolean,
        (Kind::Float, _) if column.scale.is_none() => Type::Float32,
        (Kind::Float | Kind::Real | Kind::Double, _) => Type::Float64,
        (Kind::Char | Kind::VarChar | Kind::Text | Kind::Inet4 | Kind::Inet6, _) => Type::String,
        (Kind::Decimal, _) => return decimal.schema(length, column.scale.unwrap_or(0) as i32),
        (Kind::Year, _) => return logical_schema(Type::Int32, "time.Year"),
        (Kind::Date, _) => return time.date_schema(),
        (Kind::Time, _) => return time.time_schema(fractional_digits(column)),
        (Kind::DateTime, _) => return time.timestamp_schema(fractional_digits(column)),
        (Kind::Timestamp, _) => return logical_schema(Type::String, "time.ZonedTimestamp"),
        (Kind::Binary | Kind::VarBinary | Kind::Blob, _) => return binary.schema(),
        (Kind::Enum, _) => return types::enum_schema(&allowed()),
        (Kind::Set, _) => {
            return logical_schema(Type::String, "data.EnumSet")
                .with_parameter("allowed", allowed());
        }
        (Kind::Json, _) => return logical_schema(Type::String, "data.Json"),
        (Kind::Uuid, _) => return logical_schema(Type::String, "data.Uuid"),
        (Kind::Point, _) => return types::point(),
        (Kind::Geometry, _) => return types::geometry("Geometry"),
        (Kind::Vector, _) => {
            return logical_schema(
                Type::Array(Schema::shared(Type::Float32, false)),
                "data.FloatVector",
            );
        }
    })
}

impl Converter {
    pub(super) fn new(column: ColumnDefinition, forms: ValueModes) -> Converter {
        let schema = schema(&column, forms).with_optional(column.is_optional);
        let charset = column
            .charset
            .as_deref()
            .map_or(Some(Charset::Utf8), Charset::from_name);
        let mut converter = Converter {
            schema: schema.clone().into(),
            column,
            charset,
            forms,
        };
        if let Some(default) = converter.default() {
            converter.schema = schema.with_default(default).into();
        }
        converter
    }

    /// Converts a cell, setting `loss` if the result is inexact. A zero date becomes null, or the
    /// default or epoch in a required field.
    pub(super) fn value(&self, cell: Cell<'_>, loss: &mut Option<Loss>) -> ConversionResult {
        let column = &self.column;
        let modes = self.forms.modes;
        Ok(match (cell, column.kind) {
            (Cell::Null, _) => Value::Null,
            (Cell::Micros(0), Kind::Timestamp)
            | (Cell::Moment(Moment { month: 0, .. } | Moment { day: 0, .. }), _) => {
                *loss = Some(Loss::ZeroDate);
                Value::Null
            }
            (Cell::Integer(number), _) => self.integer(number, loss)?,
            (Cell::Float(number), _) => self.float(number.into()),
            (Cell::Double(number), _) => self.float(number),
            (Cell::Text(text), Kind::Decimal) => {
                let value = modes
                    .decimal
                    .value(&text, column.scale.unwrap_or(0) as i32)?;
                *loss = matches!(value, Value::Float64(number) if !is_same_number(&text, number))
                    .then_some(Loss::RoundedDecimal);
                value
            }
            (Cell::Text(text), Kind::Inet6) => text
                .parse::<Ipv6Addr>()
                .map_err(|_| TYPE_MISMATCH)?
                .to_string()
                .into(),
            (Cell::Text(text), _) => text.into(),
            (Cell::Bytes(bytes), _) => self.bytes(&bytes, loss)?,
            (Cell::Micros(micros), Kind::Timestamp) => {
                zoned_timestamp(micros, fractional_digits(column)).into()
            }
            (Cell::Micros(micros), _) => {
                let value = modes.time.time(micros, fractional_digits(column))?;
                *loss = match modes.time {
                    TimeMode::Connect if micros % 1000 != 0 => Some(Loss::CutMicros),
                    TimeMode::IsoString if micros == DAY_MICROS => Some(Loss::EndOfDay),
                    _ => None,
                };
                value
            }
            (Cell::Moment(moment), _) => self.moment(moment, loss)?,
        })
    }

    /// Rounds to the column's declared scale, as the server does for display.
    fn float(&self, number: f64) -> Value {
        match self.column.scale {
            _ if self.schema.ty == Type::Float32 => Value::Float32(number as f32),
            Some(scale) => Value::Float64(
                format!("{number:.*}", scale.min(30) as usize)
                    .parse()
                    .unwrap_or(number),
            ),
            None => Value::Float64(number),
        }
    }

    fn moment(&self, moment: Moment, loss: &mut Option<Loss>) -> ConversionResult {
        let column = &self.column;
        let time = self.forms.modes.time;
        let year = if self.forms.adjusts_years {
            full_year(moment.year.into()) as i32
        } else {
            moment.year.into()
        };
        let days = epoch_days(year, moment.month, moment.day);
        if moment.day > 28 && moment.month < 12 && days >= epoch_days(year, moment.month + 1, 1) {
            return Err("is a day that its month does not have");
        }

        if year != i32::from(moment.year) {
            *loss = Some(Loss::MovedYear);
        } else if time == TimeMode::Connect
            && column.kind == Kind::DateTime
            && moment.micros % 1000 != 0
        {
            *loss = Some(Loss::CutMicros);
        }

        match column.kind {
            Kind::Date => Ok(time.date(days as i32)),
            // Debezium trims trailing fractional zeros, except when streaming.
            Kind::Timestamp => Ok(zoned_timestamp(days * DAY_MICROS + moment.micros, 0).into()),
            _ => time.timestamp(days * DAY_MICROS + moment.micros, fractional_digits(column)),
        }
    }

    fn integer(&self, number: i64, loss: &mut Option<Loss>) -> ConversionResult {
        let column = &self.column;
        let number = match column.kind {
            Kind::TinyInt if column.is_unsigned => number & 0xff,
            Kind::SmallInt if column.is_unsigned => number & 0xffff,
            Kind::MediumInt if column.is_unsigned => number & 0xff_ffff,
            Kind::Int if column.is_unsigned => number & 0xffff_ffff,
            // A query gives only two digits of MariaDB's YEAR(2).
            Kind::Year if column.length == Some(2) && number != 0 => full_year(number),
            _ => number,
        };

        *loss = match column.kind {
            Kind::BigInt if number < 0 && column.is_unsigned && !self.forms.is_bigint_precise => {
                Some(Loss::NegativeBigint)
            }
            Kind::Boolean if !matches!(number, 0 | 1) => Some(Loss::Boolean),
            Kind::Enum if number == 0 => Some(Loss::InvalidLabel),
            _ => None,
        };

        let label = |place: usize| {
            column
                .labels
                .get(place)
                .map(String::as_str)
                .ok_or("is not among the values of its ENUM or SET")
        };

        Ok(match (&self.schema.ty, column.kind) {
            (Type::Boolean, _) => Value::Boolean(number != 0),
            (Type::Int16, _) => Value::Int16(number as i16),
            (Type::Int32, _) => Value::Int32(number as i32),
            (Type::Int64, _) => Value::Int64(number),
            (_, Kind::BigInt) => bigdecimal::BigDecimal::from(number as u64).into(),
            (_, Kind::Bit) => Bytes::copy_from_slice(
                &number.to_le_bytes()[..column.length.unwrap_or(1).min(64).div_ceil(8) as usize],
            )
            .into(),
            (_, Kind::Enum | Kind::Set) => {
                let text = match column.kind {
                    // Outside strict mode, the server stores an invalid ENUM value as 0.
                    Kind::Enum => (number as usize)
                        .checked_sub(1)
                        .map_or(Ok(""), label)?
                        .to_owned(),
                    _ => (0..64)
                        .filter(|bit| number >> bit & 1 == 1)
                        .map(label)
                        .collect::<Result<Vec<_>, _>>()?
                        .join(","),
                };

                if text.contains('?') && column.may_have_lost_labels() {
                    *loss = Some(Loss::LostLabel);
                }

                text.into()
            }
            _ => return Err(TYPE_MISMATCH),
        })
    }

    fn bytes(&self, bytes: &[u8], loss: &mut Option<Loss>) -> ConversionResult {
        // The binlog omits the trailing zero bytes of fixed-length values.
        let padded = |length: usize| {
            bytes
                .iter()
                .copied()
                .chain(std::iter::repeat(0))
                .take(length.max(bytes.len()))
                .collect::<Vec<_>>()
        };

        let sixteen = || <[u8; 16]>::try_from(padded(16)).map_err(|_| TYPE_MISMATCH);
        Ok(match self.column.kind {
            Kind::Binary => self
                .forms
                .modes
                .binary
                .value(padded(self.column.length.unwrap_or(1).min(255) as usize)),
            Kind::VarBinary | Kind::Blob => self.forms.modes.binary.value(bytes.to_vec()),
            Kind::Bit => self.integer(big_endian(bytes), loss)?,
            Kind::Uuid => uuid(&sixteen()?).into(),
            Kind::Inet6 => Ipv6Addr::from(sixteen()?).to_string().into(),
            Kind::Inet4 => Ipv4Addr::from(big_endian(&padded(4)) as u32)
                .to_string()
                .into(),
            Kind::Vector => Value::Array(
                bytes
                    .as_chunks()
                    .0
                    .iter()
                    .map(|number| f32::from_le_bytes(*number).into())
                    .collect(),
            ),
            // A NOT NULL geometry column that was added later is empty in the older rows.
            Kind::Point | Kind::Geometry if bytes.is_empty() => {
                *loss = (!self.column.is_optional).then_some(Loss::NoShape);
                Value::Null
            }
            Kind::Point | Kind::Geometry => {
                let (srid, wkb) = bytes.split_first_chunk().ok_or(TYPE_MISMATCH)?;
                let srid = Some(i32::from_le_bytes(*srid)).filter(|srid| *srid != 0);
                // WKB starts with a byte order mark and a four-byte type.
                match (
                    self.column.kind,
                    wkb.get(5..).unwrap_or_default().as_chunks().0,
                ) {
                    (Kind::Point, [x, y]) => types::point_value(
                        &self.schema,
                        f64::from_le_bytes(*x),
                        f64::from_le_bytes(*y),
                        srid,
                    ),
                    (Kind::Point, _) => return Err(TYPE_MISMATCH),
                    _ => Struct::new(
                        self.schema.clone(),
                        vec![Bytes::copy_from_slice(wkb).into(), srid.into()],
                    )
                    .into(),
                }
            }
            // Outside strict mode, the server stores an invalid ENUM value as index 0, whose text
            // is empty. Unless a label is empty too, convert it as that index to report the loss.
            Kind::Enum if bytes.is_empty() && !self.column.labels.iter().any(String::is_empty) => {
                self.integer(0, loss)?
            }
            _ if self.schema.ty == Type::String => {
                let (text, is_exact) = self.charset.ok_or(TYPE_MISMATCH)?.decode_checked(bytes);
                *loss = (!is_exact).then_some(Loss::Character);
                text.into()
            }
            _ => return Err(TYPE_MISMATCH),
        })
    }

    /// Returns whether a sink that adds this column gives existing rows the right value.
    pub(super) fn has_usable_default(&self) -> bool {
        self.exact_default()
            .is_some_and(|default| !is_placeholder_default(&self.schema, &default))
    }

    /// Returns the column's default, if it is a constant that converts losslessly.
    pub(super) fn exact_default(&self) -> Option<Value> {
        let cell = match defaults::evaluate_default(&self.column)? {
            Cell::Moment(Moment {
                year,
                month: month @ 1..=12,
                day: day @ 1..,
                micros,
            }) if self.column.kind == Kind::Timestamp => {
                let local = epoch_days(year.into(), month, day) * DAY_MICROS + micros;
                return Some(
                    zoned_timestamp(local - self.column.default_zone? * 1_000_000, 0).into(),
                );
            }
            cell => cell,
        };
        let mut loss = None;
        let value = self.value(cell, &mut loss).ok()?;
        matches!(loss, None | Some(Loss::LostLabel)).then_some(value)
    }

    /// As in Debezium, a required field uses the epoch for a current-time or zero-date default.
    /// Optional fields do not, because converters would replace nulls with it.
    fn default(&self) -> Option<Value> {
        let column = &self.column;
        let is_zero = || {
            matches!(
                defaults::evaluate_default(column),
                Some(Cell::Moment(
                    Moment { month: 0, .. } | Moment { day: 0, .. }
                ))
            )
        };
        let is_moment = matches!(column.kind, Kind::Date | Kind::DateTime | Kind::Timestamp);
        if is_moment && !column.is_optional && (column.default == Some(Literal::Now) || is_zero()) {
            return self.moment(EPOCH, &mut None).ok();
        }
        self.exact_default()
    }
}

/// Returns whether a decimal round-trips through a double, as 15 digits always do.
fn is_same_number(decimal: &str, double: f64) -> bool {
    decimal.len() <= 15 || types::decimal(decimal) == types::decimal(&double.to_string())
}

#[cfg(test)]
mod tests;
