//! Turns the rows of a query into structs.
//!
//! Source: `SchemaMapping`, and `addFieldToSchema` of the dialects.
//!
//! Differs: Java omits columns of unknown types. Here they become strings.

use bigdecimal::{BigDecimal, ToPrimitive};
use jiff::SignedDuration;
use jiff::civil::Time;
use jiff::tz::TimeZone;
use ottla_connect_api::{
    ConnectError, Data, Field, Logical, Result, Schema, SchemaRef, Struct, Type, Value,
};
use ottla_connector_datum::time::{INFINITY, MINUS_INFINITY, Moment, to_units};

use super::config::Settings;
use crate::driver::{Cell, Column, Row, SqlType};

/// The scale that Java uses for decimal columns without a declared scale.
const UNSPECIFIED_SCALE: i32 = 127;

const DAY_NS: i128 = 86_400_000_000_000;

pub(super) struct RowReader<'a> {
    columns: Vec<Column>,
    schema: SchemaRef,
    settings: &'a Settings,
}

impl<'a> RowReader<'a> {
    pub(super) fn new(
        name: Option<&str>,
        columns: Vec<Column>,
        settings: &'a Settings,
    ) -> Result<RowReader<'a>> {
        let mut fields: Vec<Field> = Vec::new();
        for column in &columns {
            if fields.iter().any(|field| field.name == column.name) {
                return Err(ConnectError::config(format!(
                    "two columns have the name {}; rename one with AS",
                    column.name
                )));
            }
            fields.push(Field::new(
                &column.name,
                field_schema(&column.ty, settings).with_optional(column.nullable),
            ));
        }

        let mut schema = Schema::structure(fields);
        schema.name = name.map(str::to_owned);
        Ok(RowReader {
            columns,
            schema: schema.into(),
            settings,
        })
    }

    pub(super) fn read(&mut self, row: Row) -> Result<Data> {
        self.infer_untyped_columns(&row);
        let mut values = Vec::with_capacity(row.len());
        for ((cell, column), field) in row.into_iter().zip(&self.columns).zip(self.schema.fields())
        {
            let unreadable = || {
                let ty = field
                    .schema
                    .logical()
                    .map_or(field.schema.ty.name(), Logical::name);
                ConnectError::failed(format!(
                    "a value of the column {} does not fit {ty}; correct it, or cast it in a query",
                    column.name
                ))
            };
            values.push(
                value(cell, &column.ty, &field.schema, self.settings).ok_or_else(unreadable)?,
            );
        }

        Ok(Data::new(
            self.schema.clone(),
            Struct::new(self.schema.clone(), values),
        ))
    }

    /// Infers the types of untyped SQLite columns from this row's values.
    fn infer_untyped_columns(&mut self, row: &Row) {
        for (at, (cell, _)) in row
            .iter()
            .zip(&self.columns)
            .enumerate()
            .filter(|(_, (_, column))| matches!(column.ty, SqlType::Any | SqlType::Numeric))
        {
            let ty = match cell {
                Cell::Null => continue,
                Cell::Integer(_) => Type::Int64,
                Cell::Float(_) => Type::Float64,
                Cell::Text(_) | Cell::Unsigned(_) => Type::String,
                Cell::Bytes(_) => Type::Bytes,
            };
            if self.schema.fields()[at].schema.ty != ty
                && let Type::Struct(fields) = &mut SchemaRef::make_mut(&mut self.schema).ty
            {
                fields[at].schema = Schema::shared(ty, fields[at].schema.optional);
            }
        }
    }
}

fn field_schema(ty: &SqlType, settings: &Settings) -> Schema {
    Schema::new(match ty {
        SqlType::Boolean => Type::Boolean,
        SqlType::Integer(8) => Type::Int8,
        SqlType::Integer(16) => Type::Int16,
        SqlType::Integer(32) => Type::Int32,
        SqlType::Integer(_) => Type::Int64,
        SqlType::Float32 => Type::Float32,
        SqlType::Float64 => Type::Float64,
        SqlType::Decimal(limits) => return decimal_schema(*limits, &settings.numeric_mapping),
        SqlType::Bytes => Type::Bytes,
        SqlType::Date => return Schema::date(),
        SqlType::Time(_) => return Schema::time(),
        SqlType::Timestamp(_) | SqlType::ZonedTimestamp(_) => match settings.granularity.as_str() {
            "connect_logical" => return Schema::timestamp(),
            "micros_long" | "nanos_long" => Type::Int64,
            _ => Type::String,
        },
        _ => Type::String,
    })
}

/// Returns the schema for a decimal column's precision and scale, under `numeric.mapping`.
fn decimal_schema(limits: Option<(u32, i32)>, mapping: &str) -> Schema {
    let Some((precision, scale)) = limits else {
        return if mapping == "best_fit_eager_double" {
            Schema::new(Type::Float64)
        } else {
            Schema::decimal(UNSPECIFIED_SCALE)
        };
    };

    // A negative scale adds zeros before the decimal point.
    let digits = precision + scale.min(0).unsigned_abs();
    Schema::new(match (mapping, scale, digits) {
        ("precision_only", 0, ..19) | ("best_fit" | "best_fit_eager_double", ..=0, ..19) => {
            match digits {
                ..3 => Type::Int8,
                3..5 => Type::Int16,
                5..10 => Type::Int32,
                _ => Type::Int64,
            }
        }
        ("best_fit", 1.., ..19) | ("best_fit_eager_double", 1.., _) => Type::Float64,
        _ => {
            return Schema::decimal(scale)
                .with_parameter("connect.decimal.precision", precision.to_string());
        }
    })
}

/// Converts a cell to a value of `schema`. Returns `None` if it does not fit.
fn value(cell: Cell, ty: &SqlType, schema: &Schema, settings: &Settings) -> Option<Value> {
    if cell == Cell::Null {
        return schema.optional.then_some(Value::Null);
    }

    match ty {
        SqlType::Date => {
            return match cell.as_text() {
                Some("infinity") => Some(Value::Date(i32::MAX)),
                Some("-infinity") => Some(Value::Date(i32::MIN)),
                _ => to_units(moment(&cell)?.instant(&TimeZone::UTC), DAY_NS)?
                    .try_into()
                    .ok()
                    .map(Value::Date),
            };
        }
        SqlType::Time(_) => {
            return match cell {
                Cell::Integer(ms) => ms.try_into().ok().map(Value::Time),
                _ if cell.as_text()?.starts_with("24:00:00") => Some(Value::Time(86_400_000)),
                _ => cell
                    .as_text()?
                    .parse::<Time>()
                    .ok()?
                    .duration_since(Time::midnight())
                    .as_millis()
                    .try_into()
                    .ok()
                    .map(Value::Time),
            };
        }
        SqlType::Timestamp(_) | SqlType::ZonedTimestamp(_) => return timestamp(&cell, settings),
        _ => {}
    }

    let integer = |cell: &Cell| match cell {
        Cell::Integer(number) => Some(*number),
        _ => cell
            .as_text()
            .and_then(|text| text.parse().ok())
            .or_else(|| decimal(cell).filter(BigDecimal::is_integer)?.to_i64()),
    };

    Some(match (&schema.ty, cell) {
        (Type::Bytes, cell) if matches!(ty, SqlType::Decimal(_)) => {
            let number = decimal(&cell)?;
            Some(number.with_scale(schema.scale()?.into()))
                .filter(|scaled| *scaled == number)?
                .into()
        }
        (Type::Boolean, Cell::Text(text)) => match text.as_str() {
            "t" | "1" | "true" => true.into(),
            "f" | "0" | "false" => false.into(),
            _ => return None,
        },
        (Type::Boolean, cell) => (integer(&cell)? != 0).into(),
        (Type::Int8, cell) => Value::Int8(integer(&cell)?.try_into().ok()?),
        (Type::Int16, cell) => Value::Int16(integer(&cell)?.try_into().ok()?),
        (Type::Int32, cell) => Value::Int32(integer(&cell)?.try_into().ok()?),
        (Type::Int64, cell) => Value::Int64(integer(&cell)?),
        (Type::Float64, Cell::Float(number)) => Value::Float64(number),
        (Type::Float64, cell) => Value::Float64(text(cell)?.parse().ok()?),
        (Type::Float32, cell) => Value::Float32(text(cell)?.parse().ok()?),
        (Type::Bytes, Cell::Bytes(bytes)) => Value::Bytes(bytes.into()),
        (Type::Bytes, cell) => Value::Bytes(text(cell)?.into()),
        (_, cell) => Value::String(text(cell)?),
    })
}

fn text(cell: Cell) -> Option<String> {
    match cell {
        Cell::Null => None,
        Cell::Integer(number) => Some(number.to_string()),
        Cell::Unsigned(number) => Some(number.to_string()),
        Cell::Float(number) => Some(number.to_string()),
        Cell::Text(text) => Some(text),
        Cell::Bytes(bytes) => String::from_utf8(bytes).ok(),
    }
}

/// Rejects exponents: databases never emit them, and a large one would be slow to expand.
fn decimal(cell: &Cell) -> Option<BigDecimal> {
    text(cell.clone())
        .filter(|text| !text.contains(['e', 'E']))?
        .parse()
        .ok()
}

fn moment(cell: &Cell) -> Option<Moment> {
    match cell {
        Cell::Integer(ms) => Some(Moment::Instant(SignedDuration::from_millis(*ms))),
        _ => Moment::parse(cell.as_text()?),
    }
}

fn timestamp(cell: &Cell, settings: &Settings) -> Option<Value> {
    // The granularity is a unit and a form, such as `micros_long` or `connect_logical`.
    let (unit, form) = settings.granularity.split_once('_')?;
    let (unit_ns, pattern) = match unit {
        "micros" => (1000, "%Y-%m-%dT%H:%M:%S%.6f"),
        "nanos" => (1, "%Y-%m-%dT%H:%M:%S%.9f"),
        _ => (1_000_000, ""),
    };
    let epoch_count = || match cell.as_text() {
        Some("infinity") => Some(INFINITY),
        Some("-infinity") => Some(MINUS_INFINITY),
        _ => to_units(moment(cell)?.instant(&settings.zone), unit_ns),
    };

    Some(match form {
        "logical" => Value::Timestamp(epoch_count()?),
        "long" => Value::Int64(epoch_count()?),
        "string" => Value::String(epoch_count()?.to_string()),
        _ => Value::String(
            moment(cell)?
                .local(&settings.zone)?
                .strftime(pattern)
                .to_string(),
        ),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn numeric_mapping_chooses_the_type_of_a_decimal() {
        let types = |mapping| {
            [(2, 0), (9, 0), (18, 0), (19, 0), (9, 2), (30, 2), (2, -3)]
                .map(|size| decimal_schema(Some(size), mapping).ty.name())
        };
        assert_eq!(types("none"), ["BYTES"; 7]);
        assert_eq!(
            types("precision_only"),
            ["INT8", "INT32", "INT64", "BYTES", "BYTES", "BYTES", "BYTES"]
        );
        assert_eq!(
            types("best_fit"),
            [
                "INT8", "INT32", "INT64", "BYTES", "FLOAT64", "BYTES", "INT32"
            ]
        );
        assert_eq!(
            types("best_fit_eager_double"),
            [
                "INT8", "INT32", "INT64", "BYTES", "FLOAT64", "FLOAT64", "INT32"
            ]
        );
    }
}
