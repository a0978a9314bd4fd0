//! Adapters for Connect and SQL, whose type systems are narrower than the formats'.

use std::cell::RefCell;
use std::error::Error;
use std::sync::Arc;

use bigdecimal::BigDecimal;
use bytes::Bytes;
use ottla_data::registry::{Options, ValueCodec, build_codec};
use ottla_data::{SchemaRef, Struct, Type as ConnectType, Value as ConnectValue};
use ottla_schema::{Schema, Strictness};
use ottla_sql_language::Value;

use super::model::{Case, Datum, Dialect, Type, range_of};
use super::parts::{Discrepancy, Reader, Writer, message_path};
use crate::tests::registered::text;
use crate::{Format, FormatSpec, MemoryRegistry, Part, SchemaRegistry, Serde, infer, property};

const SCHEMA_ID: u8 = 7;

pub(super) struct Connect {
    plan: Box<dyn ValueCodec>,
    /// Warnings accumulate here, because a conversion plan warns only once per field.
    warnings: RefCell<String>,
}

impl Connect {
    /// Uses `ignore.default.for.nullables=true` and `decimal.format=NUMERIC`.
    pub(super) fn new(
        case: &Case,
        schema: &dyn Schema,
        unwraps_primitives: bool,
    ) -> Result<Connect, Box<dyn Error>> {
        let options = Options {
            keeps_nulls: true,
            numeric_decimals: true,
            unwraps_primitives,
            ..Options::default()
        };
        Ok(Connect {
            plan: build_codec(schema, &[], message_path(case), options)?,
            warnings: RefCell::default(),
        })
    }

    fn value(&self, case: &Case, datum: &Datum) -> Option<ConnectValue> {
        connect_value(case.dialect, &case.root, datum, self.plan.schema().unwrap())
    }

    fn row(&self, case: &Case, datum: &Datum) -> Option<Value> {
        self.value(case, datum).as_ref().map(sql_value)
    }
}

impl Writer for Connect {
    fn write(&self, case: &Case, datum: &Datum) -> Result<Vec<u8>, Discrepancy> {
        let mut bytes = Vec::new();
        self.plan
            .write(
                &self
                    .value(case, datum)
                    .ok_or(Discrepancy::Unrepresentable)?,
                &mut bytes,
                &|_| (),
            )
            .map_err(Discrepancy::refused)?;
        Ok(bytes)
    }
}

impl Reader for Connect {
    fn read(&self, case: &Case, bytes: &[u8], expected: &Datum) -> Result<(), Discrepancy> {
        let found = self.plan.read(Bytes::copy_from_slice(bytes), &|text| {
            self.warnings.borrow_mut().push_str(text)
        });
        compare(
            sql_value(&found.map_err(Discrepancy::refused)?.value),
            self.row(case, expected),
            &self.warnings.borrow(),
        )
    }
}

pub(super) struct Sql {
    serde: Serde,
    registry: Arc<MemoryRegistry>,
    warnings: RefCell<String>,
    prefix: Vec<u8>,
    /// Provides the column order.
    connect: Connect,
}

impl Sql {
    pub(super) fn new(case: &Case, has_schema_id: bool) -> Result<Sql, Box<dyn Error>> {
        let registry = Arc::new(MemoryRegistry::default());
        let schema_type = case.dialect.schema_type();
        registry.import("t-value", &text(schema_type, &case.text), SCHEMA_ID.into())?;
        let format = Format::ALL
            .into_iter()
            .find(|format| format.schema_type() == Some(schema_type));
        let spec = FormatSpec::new(format.unwrap());
        let spec = if case.dialect.is_protobuf() {
            spec.with(property::UNWRAP_PRIMITIVES, "true")
        } else {
            spec
        };
        let spec = if has_schema_id {
            spec.with(property::SCHEMA_ID, SCHEMA_ID.to_string())
        } else {
            spec
        };
        let columns = infer(&*registry, Some("t"), Part::Value, &spec)?.columns;

        let mut prefix = vec![0, 0, 0, 0, SCHEMA_ID];
        prefix.extend(case.dialect.is_protobuf().then_some(0));
        let connect = Connect::new(
            case,
            &*ottla_schema::parse(schema_type, &case.text, &[], Strictness::Stored)?,
            true,
        )?;
        Ok(Sql {
            serde: Serde::new(&spec, Part::Value, &columns, Some(registry.clone()))?,
            registry,
            warnings: RefCell::default(),
            prefix,
            connect,
        })
    }
}

impl Writer for Sql {
    fn write(&self, case: &Case, datum: &Datum) -> Result<Vec<u8>, Discrepancy> {
        let Some(Value::Struct(row)) = self.connect.row(case, datum) else {
            return Err(Discrepancy::Unrepresentable);
        };
        let bytes = self
            .serde
            .to_bytes("t", &row)
            .map_err(Discrepancy::refused)?
            .unwrap();
        Ok(bytes.strip_prefix(&self.prefix[..]).unwrap().to_vec())
    }
}

impl Reader for Sql {
    fn read(&self, case: &Case, bytes: &[u8], expected: &Datum) -> Result<(), Discrepancy> {
        let found = self
            .serde
            .read("t", &[&self.prefix[..], bytes].concat())
            .map_err(Discrepancy::refused)?;
        self.warnings.borrow_mut().extend(self.registry.notices());
        compare(
            Value::structure(found.unwrap()),
            self.connect.row(case, expected),
            &self.warnings.borrow(),
        )
    }
}

/// Compares values exactly, including the sign of zero and the scale of decimals.
///
/// A warning counts as a rejection only if the type system cannot hold the value.
fn compare(found: Value, expected: Option<Value>, warnings: &str) -> Result<(), Discrepancy> {
    match expected {
        Some(expected) if expected == found => Ok(()),
        None if !warnings.is_empty() => Err(Discrepancy::refused(warnings)),
        _ => Err(Discrepancy::Changed(format!("{found:?}"))),
    }
}

/// Converts to a Connect value of `schema`, or `None` if Connect cannot represent it.
fn connect_value(
    dialect: Dialect,
    ty: &Type,
    datum: &Datum,
    schema: &SchemaRef,
) -> Option<ConnectValue> {
    let below =
        |ty: &Type, datum: &Datum, schema: &SchemaRef| connect_value(dialect, ty, datum, schema);
    let structure = |values| ConnectValue::from(Struct::new(schema.clone(), values));
    Some(match (ty, datum, &schema.ty) {
        (_, Datum::Null, _) => ConnectValue::Null,
        (Type::Wrapper(_, inner), _, ConnectType::Struct(fields)) => {
            structure(vec![below(inner, datum, &fields[0].schema)?])
        }
        (Type::Optional(inner, _) | Type::Wrapper(_, inner), ..) => below(inner, datum, schema)?,
        (Type::Union(members), Datum::Branch(index, datum), _) => {
            let mut values = vec![ConnectValue::Null; *index];
            values.push(below(
                &members[*index].ty,
                datum,
                &schema.fields()[*index].schema,
            )?);
            structure(values)
        }
        (Type::Record(_, fields), Datum::List(data), ConnectType::Struct(slots)) => {
            let mut values = vec![ConnectValue::Null; slots.len()];
            for (field, datum) in fields.iter().zip(data) {
                // Connect adds a numeric suffix to oneof names.
                let slot = slots.iter().position(|slot| {
                    slot.name == field.name || slot.name.starts_with(&format!("{}_", field.name))
                })?;
                values[slot] = below(&field.ty, datum, &slots[slot].schema)?;
            }
            structure(values)
        }
        (Type::Array(ty), Datum::List(items), ConnectType::Array(schema)) => ConnectValue::Array(
            items
                .iter()
                .map(|item| below(ty, item, schema))
                .collect::<Option<_>>()?,
        ),
        (
            Type::Map(keys, values),
            Datum::Map(entries),
            ConnectType::Map(key_schema, value_schema),
        ) => {
            let entries = entries.iter().map(|(key, value)| {
                below(keys, key, key_schema).zip(below(values, value, value_schema))
            });
            ConnectValue::Map(entries.collect::<Option<_>>()?)
        }
        (_, Datum::Boolean(value), _) => ConnectValue::Boolean(*value),
        (Type::Float, Datum::Real(number), _) => ConnectValue::Float32(*number as f32),
        (_, Datum::Real(number), _) => ConnectValue::Float64(*number),
        (_, Datum::Text(text), _) => text.as_str().into(),
        (_, Datum::Bytes(bytes), _) => Bytes::copy_from_slice(bytes).into(),
        (_, Datum::Integer(number), _) => connect_number(dialect, ty, *number)?,
        _ => return None,
    })
}

fn connect_number(dialect: Dialect, ty: &Type, number: i128) -> Option<ConnectValue> {
    let ms = |digits: &u32| {
        Some(10_i128.pow(digits - 3))
            .filter(|unit| number % unit == 0)
            .map(|unit| number / unit)
    };

    // Avro's sub-millisecond and local time types map to plain integers.
    let is_time = |digits: &u32| dialect != Dialect::Avro || *digits == 3;
    Some(match ty {
        Type::Integer(name) if range_of(name) == range_of("int32") => {
            ConnectValue::Int32(number.try_into().ok()?)
        }
        Type::Decimal { scale, .. } => BigDecimal::new(number.into(), (*scale).into()).into(),
        Type::Date => ConnectValue::Date(number.try_into().ok()?),
        Type::Time { digits } if is_time(digits) => {
            ConnectValue::Time(ms(digits)?.try_into().ok()?)
        }
        Type::Timestamp {
            digits,
            is_local: false,
        } if is_time(digits) => ConnectValue::Timestamp(ms(digits)?.try_into().ok()?),
        _ => ConnectValue::Int64(number.try_into().ok()?),
    })
}

fn sql_value(value: &ConnectValue) -> Value {
    match value {
        ConnectValue::Null => Value::Null,
        ConnectValue::Boolean(value) => Value::Boolean(*value),
        ConnectValue::Int8(_) | ConnectValue::Int16(_) => {
            unreachable!("no schema asks for a narrow integer")
        }
        ConnectValue::Int32(number) => Value::Integer(*number),
        ConnectValue::Int64(number) => Value::BigInt(*number),
        ConnectValue::Float32(number) => Value::Double((*number).into()),
        ConnectValue::Float64(number) => Value::Double(*number),
        ConnectValue::String(text) => text.clone().into(),
        ConnectValue::Bytes(bytes) => Value::Bytes(bytes.clone()),
        ConnectValue::Decimal(number) => BigDecimal::clone(number).into(),
        ConnectValue::Date(days) => Value::Date(*days),
        ConnectValue::Time(ms) => Value::Time(*ms),
        ConnectValue::Timestamp(ms) => Value::Timestamp(*ms),
        ConnectValue::Array(items) => Value::array(items.iter().map(sql_value)),
        // The keys of SQL's maps are strings.
        ConnectValue::Map(entries) => Value::map(
            entries
                .iter()
                .map(|(key, value)| (key.to_string().into(), sql_value(value))),
        ),
        ConnectValue::Struct(fields) => Value::structure(fields.values().iter().map(sql_value)),
    }
}
