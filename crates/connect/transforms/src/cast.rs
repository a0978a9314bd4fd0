//! `Cast` changes the type of fields, or of a whole key or value.

use ottla_connect_api::{
    Config, ConfigKey, ConfigType, ConnectError, Data, Field, Origin, Record, Result, Schema,
    SchemaRef, Type, Value,
};
use ottla_connect_converters::schema_cache::SchemaCache;
use ottla_connect_converters::values;
use ottla_data::validation::java_class;
use ottla_java::decimal;
use ottla_wire::common::java::number::parse_double;
use ottla_wire::common::java::trim;

use crate::common::{self, NullHandling, REPLACE_NULL, SideTransform};

pub(crate) const KEYS: &[ConfigKey] = &[
    ConfigKey::new(
        "spec",
        ConfigType::List,
        "Pairs of the form field:type, or one type for the whole. The types are int8, int16, \
         int32, int64, float32, float64, boolean and string.",
    )
    .required(),
    REPLACE_NULL,
];

const PURPOSE: &str = "cast types";
const TARGET_TYPES: [Type; 8] = [
    Type::Int8,
    Type::Int16,
    Type::Int32,
    Type::Int64,
    Type::Float32,
    Type::Float64,
    Type::Boolean,
    Type::String,
];
const TARGET_NAMES: &str = "INT8, INT16, INT32, INT64, FLOAT32, FLOAT64, BOOLEAN, STRING";

pub(crate) struct Cast {
    whole: Option<Type>,
    fields: Vec<(String, Type)>,
    nulls: NullHandling,
    /// The new schema, and the indexes of the fields to cast.
    schemas: SchemaCache<(SchemaRef, Vec<usize>)>,
}

impl Cast {
    pub(crate) fn new(config: &Config) -> Result<Cast> {
        let mut cast = Cast {
            whole: None,
            fields: Vec::new(),
            nulls: NullHandling::from_config(config),
            schemas: SchemaCache::default(),
        };
        let spec = config.list("spec");

        for mapping in spec {
            match common::split_pair(mapping)[..] {
                [name] => cast.whole = Some(parse_target_type(name)?),
                [field, name] => {
                    cast.fields.retain(|(known, _)| known != trim(field));
                    cast.fields
                        .push((trim(field).to_owned(), parse_target_type(name)?));
                }
                _ => {
                    return Err(common::invalid_config(
                        config,
                        "spec",
                        &format!("Invalid rename mapping: {mapping}"),
                    ));
                }
            }
        }

        match spec.len() {
            0 => Err(ConnectError::config(
                "Must specify at least one field to cast.",
            )),
            2.. if cast.whole.is_some() => Err(ConnectError::config(
                "Cast transformations that specify a type to cast the entire value to may only \
                 specify a single cast in their spec",
            )),
            _ => Ok(cast),
        }
    }
}

fn parse_target_type(name: &str) -> Result<Type> {
    let upper = trim(name).to_ascii_uppercase();
    TARGET_TYPES
        .into_iter()
        .find(|ty| ty.name() == upper)
        .ok_or_else(|| {
            ConnectError::config(match upper.as_str() {
                "BYTES" | "ARRAY" | "MAP" | "STRUCT" => {
                    format!(
                        "Cast transformation does not support casting to {upper}; supported types \
                         are [{TARGET_NAMES}]"
                    )
                }
                _ => format!("Invalid type found in casting spec: {}", trim(name)),
            })
        })
}

impl SideTransform for Cast {
    fn apply(&mut self, data: Data, _: &mut Record, _: Option<&Origin>) -> Result<Data> {
        match (&data.schema, &self.whole) {
            _ if data.value.is_null() => Ok(data),
            (None, Some(ty)) => Ok(Data::schemaless(cast(data.value, ty)?)),
            (None, None) => common::change_map(data.value, PURPOSE, &mut |entries| {
                self.fields.iter().try_for_each(|(name, ty)| {
                    cast_in_place(common::get_or_insert_null(entries, name), ty)
                })
            }),
            (Some(schema), Some(ty)) => {
                let derive = || {
                    Ok((
                        common::copy_schema_basics(schema, cast_schema(schema, ty)?).into(),
                        Vec::new(),
                    ))
                };
                let (new_schema, _) = self.schemas.get(schema, derive)?;
                Ok(Data::new(new_schema.clone(), cast(data.value, ty)?))
            }
            (Some(schema), None) if !matches!(schema.ty, Type::Struct(_)) => {
                Err(ConnectError::data(
                    "Cannot list fields on non-struct type. To cast the whole, give spec only a \
                     type.",
                ))
            }
            (Some(_), None) => {
                let fields = common::require_struct(data.value, PURPOSE)?;
                let (schema, indexes) = self.schemas.get(fields.schema(), || {
                    cast_fields(fields.schema(), &self.fields)
                })?;
                let mut values = self.nulls.values(fields);
                for &index in indexes {
                    cast_in_place(&mut values[index], &schema.fields()[index].schema.ty)?;
                }
                common::struct_data(schema, values)
            }
        }
    }
}

/// Returns the struct schema after `casts`, and the indexes of the fields that they apply to.
fn cast_fields(schema: &Schema, casts: &[(String, Type)]) -> Result<(SchemaRef, Vec<usize>)> {
    let mut fields = schema.fields().to_vec();
    let mut indexes = Vec::new();
    for (name, ty) in casts {
        if let Some(index) = schema.index_of(name) {
            fields[index] = Field::new(name, cast_schema(&fields[index].schema, ty)?);
            indexes.push(index);
        }
    }
    Ok((
        common::copy_schema_basics(
            schema,
            Schema::structure(fields).with_optional(schema.optional),
        )
        .into(),
        indexes,
    ))
}

fn cast_schema(source: &Schema, ty: &Type) -> Result<Schema> {
    let mut schema = Schema::new(ty.clone()).with_optional(source.optional);
    schema.default = source
        .default
        .clone()
        .map(|default| cast(default, ty))
        .transpose()?;
    Ok(schema)
}

fn cast_in_place(value: &mut Value, ty: &Type) -> Result<()> {
    *value = cast(std::mem::take(value), ty)?;
    Ok(())
}

fn cast(value: Value, ty: &Type) -> Result<Value> {
    let unsupported = |from: &str| {
        ConnectError::data(format!(
            "Cast transformation does not support casting from {from}; supported types are \
             [{TARGET_NAMES}, BYTES]"
        ))
    };

    match (&value, ty) {
        (Value::Null, _) | (Value::String(_), Type::String) => Ok(value),
        (Value::Array(_), _) => Err(unsupported("ARRAY")),
        (Value::Map(_), _) => Err(unsupported("MAP")),
        (Value::Struct(_), _) => Err(unsupported("STRUCT")),
        (_, Type::String) => Ok(values::convert_to_string(&value).into()),
        (Value::String(text), _) => parse(text, ty).ok_or_else(|| {
            ConnectError::data(format!(
                "Value ({}) was out of range for requested data type",
                text.escape_debug()
            ))
        }),
        _ => cast_number(&value, ty).ok_or_else(|| {
            ConnectError::data(format!(
                "Unexpected type in Cast transformation: class {}",
                java_class(&value)
            ))
        }),
    }
}

/// Parses a string as a number or boolean of type `ty`. Returns `None` for an invalid number.
fn parse(text: &str, ty: &Type) -> Option<Value> {
    Some(match ty {
        Type::Int8 => Value::Int8(text.parse().ok()?),
        Type::Int16 => Value::Int16(text.parse().ok()?),
        Type::Int32 => Value::Int32(text.parse().ok()?),
        Type::Int64 => Value::Int64(text.parse().ok()?),
        // Parse directly as f32, because rounding through f64 can give a different result.
        Type::Float32 => Value::Float32(
            parse_double(text).and(
                trim(text)
                    .trim_end_matches(['d', 'D', 'f', 'F'])
                    .parse()
                    .ok(),
            )?,
        ),
        Type::Float64 => Value::Float64(parse_double(text)?),
        _ => Value::Boolean(text.eq_ignore_ascii_case("true")),
    })
}

/// Converts like Java's `Number`: integers wrap, and floats saturate at the long or int range.
pub(crate) fn cast_number(value: &Value, ty: &Type) -> Option<Value> {
    let long = match (value, ty) {
        (Value::Float32(number), _) => return cast_number(&Value::Float64((*number).into()), ty),
        (Value::Float64(number), Type::Float32) => return Some(Value::Float32(*number as f32)),
        (Value::Float64(number), Type::Float64) => return Some(Value::Float64(*number)),
        (Value::Decimal(number), Type::Float32 | Type::Float64) => {
            return parse(&decimal::float_text(number), ty);
        }
        (Value::Float64(number), Type::Int64 | Type::Boolean) => *number as i64,
        (Value::Float64(number), _) => (*number as i32).into(),
        (Value::Decimal(number), _) => decimal::long_value(number),
        (Value::Boolean(value), _) => (*value).into(),
        (Value::Date(number) | Value::Time(number), _) => (*number).into(),
        (Value::Timestamp(ms), _) => *ms,
        _ => value.as_i64()?,
    };

    Some(match ty {
        Type::Int8 => Value::Int8(long as i8),
        Type::Int16 => Value::Int16(long as i16),
        Type::Int32 => Value::Int32(long as i32),
        Type::Int64 => Value::Int64(long),
        Type::Float32 => Value::Float32(long as f32),
        Type::Float64 => Value::Float64(long as f64),
        _ => Value::Boolean(long != 0),
    })
}
