//! `TimestampConverter` converts between strings, Unix times, `Date`, `Time` and `Timestamp`.

use ottla_connect_api::{
    Config, ConfigKey, ConfigType, ConnectError, Data, Importance, Origin, Record, Result,
};
use ottla_connect_api::{Logical, Schema, SchemaRef, Struct, Type, Value};
use ottla_connect_converters::schema_cache::SchemaCache;
use ottla_connect_converters::values::epoch_ms;
use ottla_data::validation::java_class;
use ottla_java::time::SimpleDateFormat;
use ottla_java::time::calendar::DAY_MS;

use crate::common::{self, NullHandling, REPLACE_NULL, SideTransform};

pub(crate) const KEYS: &[ConfigKey] = &[
    ConfigKey::new(
        "field",
        ConfigType::String,
        "The field with the time. If it is empty, the whole key or value is the time.",
    )
    .default("")
    .importance(Importance::High),
    ConfigKey::new(
        "target.type",
        ConfigType::String,
        "What the time becomes: string, unix, Date, Time or Timestamp.",
    )
    .required()
    .one_of(&["string", "unix", "Date", "Time", "Timestamp"]),
    ConfigKey::new(
        "format",
        ConfigType::String,
        "The SimpleDateFormat pattern with which strings are read and written.",
    )
    .default(""),
    ConfigKey::new(
        "unix.precision",
        ConfigType::String,
        "The unit of Unix times. What is finer than a millisecond is lost.",
    )
    .default("milliseconds")
    .one_of(&["nanoseconds", "microseconds", "milliseconds", "seconds"])
    .importance(Importance::Low),
    REPLACE_NULL,
];

const PURPOSE: &str = "converting timestamp formats";

struct Conversion {
    /// The non-optional output schema.
    target: Schema,
    pattern: String,
    format: SimpleDateFormat,
    /// The ratio of the Unix time unit to milliseconds, as (units, milliseconds).
    unix: (i64, i64),
}

impl Conversion {
    fn convert(&self, value: &Value) -> Result<Value> {
        // `units` of Unix time equal `millis` milliseconds.
        let (units, millis) = self.unix;
        let ms = match value {
            Value::Null => return Ok(Value::Null),
            Value::String(_) if self.pattern.is_empty() => {
                return Err(ConnectError::data(
                    "TimestampConverter requires format option to be specified when using string \
                     timestamps",
                ));
            }
            Value::String(text) => self.format.parse(text).ok_or_else(|| {
                ConnectError::data(format!(
                    "Could not parse timestamp: value ({}) does not match pattern ({})",
                    text.escape_debug(),
                    self.pattern
                ))
            })?,
            Value::Int64(unix) => unix.saturating_mul(millis) / units,
            _ => epoch_ms(value).ok_or_else(|| {
                ConnectError::data(format!(
                    "TimestampConverter does not support class {} objects as timestamps",
                    java_class(value)
                ))
            })?,
        };

        Ok(match (self.target.logical(), &self.target.ty) {
            (Some(Logical::Date), _) => {
                Value::Date(ms.div_euclid(DAY_MS).try_into().map_err(|_| {
                    ConnectError::data("The time is too late for a Date. Check unix.precision.")
                })?)
            }
            (Some(Logical::Time), _) => Value::Time(ms.rem_euclid(DAY_MS) as i32),
            (Some(_), _) => Value::Timestamp(ms),
            (None, Type::String) => self.format.format(ms).into(),
            (None, _) => Value::Int64(ms.saturating_mul(units) / millis),
        })
    }

    /// Returns the output schema. Fails if `source` cannot represent a time.
    fn schema(&self, source: &Schema) -> Result<SchemaRef> {
        if matches!(
            (source.logical(), &source.ty),
            (Some(Logical::Date | Logical::Time), _) | (_, Type::String | Type::Int64)
        ) {
            return Ok(self.target.clone().with_optional(source.optional).into());
        }
        let name = source
            .name
            .as_ref()
            .map(|name| format!("{name}:"))
            .unwrap_or_default();
        let ty = source.ty.name();
        Err(ConnectError::data(format!(
            "Schema Schema{{{name}{ty}}} does not correspond to a known timestamp type format"
        )))
    }

    fn values(&self, fields: Struct, name: &str, nulls: NullHandling) -> Result<Vec<Value>> {
        let index = fields.schema().index_of(name);
        let mut values = nulls.values(fields);
        if let Some(index) = index {
            values[index] = self.convert(&values[index])?;
        }
        Ok(values)
    }

    /// Returns the struct schema with the field `name` converted, in its default value too.
    fn struct_schema(&self, source: &Schema, name: &str, nulls: NullHandling) -> Result<SchemaRef> {
        let mut fields = source.fields().to_vec();
        if let Some(field) = fields.iter_mut().find(|field| field.name == name) {
            field.schema = self.schema(&field.schema)?;
        }

        let mut schema = common::copy_schema_basics(
            source,
            Schema::structure(fields).with_optional(source.optional),
        );
        if let Some(Value::Struct(default)) = &source.default
            && default.schema().ty == source.ty
        {
            schema.default = Some(
                Struct::new(
                    schema.clone().into(),
                    self.values(default.clone(), name, nulls)?,
                )
                .into(),
            );
        }

        Ok(schema.into())
    }
}

pub(crate) struct TimestampConverter {
    field: String,
    conversion: Conversion,
    nulls: NullHandling,
    schemas: SchemaCache<SchemaRef>,
}

impl TimestampConverter {
    pub(crate) fn new(config: &Config) -> Result<TimestampConverter> {
        let pattern = config.string("format").to_owned();
        let target = match config.string("target.type") {
            "string" if pattern.is_empty() => {
                return Err(ConnectError::config(
                    "TimestampConverter requires format option to be specified when using string \
                     timestamps",
                ));
            }
            "string" => Schema::new(Type::String),
            "unix" => Schema::new(Type::Int64),
            "Date" => Schema::date(),
            "Time" => Schema::time(),
            _ => Schema::timestamp(),
        };

        let format = SimpleDateFormat::new(&pattern).map_err(|reason| {
            ConnectError::config(format!(
                "TimestampConverter requires a SimpleDateFormat-compatible pattern for string \
                 timestamps: {pattern} ({reason})"
            ))
        })?;
        // Each pair is a number of units, and the milliseconds that they equal.
        let unix = match config.string("unix.precision") {
            "seconds" => (1, 1000),
            "microseconds" => (1000, 1),
            "nanoseconds" => (1_000_000, 1),
            _ => (1, 1),
        };
        let field = config.string("field").to_owned();
        let conversion = Conversion {
            target,
            pattern,
            format,
            unix,
        };
        Ok(TimestampConverter {
            field,
            conversion,
            nulls: NullHandling::from_config(config),
            schemas: SchemaCache::default(),
        })
    }
}

impl SideTransform for TimestampConverter {
    fn apply(
        &mut self,
        Data { schema, value }: Data,
        _: &mut Record,
        _: Option<&Origin>,
    ) -> Result<Data> {
        let conversion = &self.conversion;
        let name = self.field.as_str();
        let nulls = self.nulls;
        match (schema, value) {
            // An empty field name means that the whole key or value is converted.
            (None, value) if name.is_empty() || value.is_null() => {
                conversion.convert(&value).map(Data::schemaless)
            }
            (None, value) => common::change_map(value, PURPOSE, &mut |entries| {
                let value = common::get_or_insert_null(entries, name);
                *value = conversion.convert(value)?;
                Ok(())
            }),
            (Some(source), value) if name.is_empty() => Ok(Data::new(
                self.schemas
                    .get(&source, || conversion.schema(&source))?
                    .clone(),
                conversion.convert(&value)?,
            )),
            (Some(source), Value::Null) if source.fields().is_empty() => {
                Ok(Data::new(source, Value::Null))
            }
            (Some(source), Value::Null) => Ok(Data::new(
                self.schemas
                    .get(&source, || conversion.struct_schema(&source, name, nulls))?
                    .clone(),
                Value::Null,
            )),
            (Some(_), value) => {
                let fields = common::require_struct(value, PURPOSE)?;
                let schema = self.schemas.get(fields.schema(), || {
                    conversion.struct_schema(fields.schema(), name, nulls)
                })?;
                common::struct_data(schema, conversion.values(fields, name, nulls)?)
            }
        }
    }
}
