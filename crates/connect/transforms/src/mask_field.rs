//! `MaskField` replaces the values of fields.

use ottla_connect_api::{
    BigDecimal, Config, ConfigKey, ConfigType, ConnectError, Data, Importance, Origin, Record,
    Result, Type, Value,
};
use ottla_data::validation::java_class;
use ottla_java::decimal;

use crate::cast::cast_number;
use crate::common::{self, NullHandling, REPLACE_NULL, SideTransform};

pub(crate) const KEYS: &[ConfigKey] = &[
    ConfigKey::new("fields", ConfigType::List, "The fields to mask.").required(),
    ConfigKey::new(
        "replacement",
        ConfigType::String,
        "The value for masked strings and numbers, in place of an empty string or zero.",
    )
    .check(common::non_empty)
    .importance(Importance::Low),
    REPLACE_NULL,
];

const PURPOSE: &str = "mask fields";

pub(crate) struct MaskField {
    fields: Vec<String>,
    replacement: Option<String>,
    nulls: NullHandling,
}

impl MaskField {
    pub(crate) fn new(config: &Config) -> Result<MaskField> {
        let replacement = config.optional("replacement").map(str::to_owned);
        Ok(MaskField {
            fields: common::parse_name_list(config, "fields", false)?,
            replacement,
            nulls: NullHandling::from_config(config),
        })
    }

    /// Replaces a value with the configured replacement, or else with the empty value of its type.
    fn mask(&self, value: &mut Value) -> Result<()> {
        let number = || match &self.replacement {
            None => Ok(Value::from(BigDecimal::from(0))),
            Some(text) => decimal::parse(text).map(Value::from).ok_or_else(|| {
                ConnectError::data(format!(
                    "Unable to convert {text} (class java.lang.String) to a number"
                ))
            }),
        };

        let number_of =
            |ty: Type| number().map(|number| cast_number(&number, &ty).unwrap_or_default());
        let class = java_class(value);
        *value = match value {
            Value::Null => Value::Null,
            Value::String(_) => self.replacement.clone().unwrap_or_default().into(),
            Value::Int8(_) => number_of(Type::Int8)?,
            Value::Int16(_) => number_of(Type::Int16)?,
            Value::Int32(_) => number_of(Type::Int32)?,
            Value::Int64(_) => number_of(Type::Int64)?,
            Value::Float32(_) => number_of(Type::Float32)?,
            Value::Float64(_) => number_of(Type::Float64)?,
            Value::Decimal(_) => number()?,
            _ if self.replacement.is_some() => {
                return Err(ConnectError::data(format!(
                    "Cannot mask value of type class {class} with custom replacement."
                )));
            }
            Value::Boolean(_) => Value::Boolean(false),
            Value::Date(_) => Value::Date(0),
            Value::Time(_) => Value::Time(0),
            Value::Timestamp(_) => Value::Timestamp(0),
            Value::Array(_) => Value::Array(Vec::new()),
            Value::Map(_) => Value::Map(Vec::new()),
            Value::Bytes(_) | Value::Struct(_) => {
                return Err(ConnectError::data(format!(
                    "Cannot mask value of type: class {class}"
                )));
            }
        };

        Ok(())
    }
}

impl SideTransform for MaskField {
    fn apply(&mut self, data: Data, _: &mut Record, _: Option<&Origin>) -> Result<Data> {
        if data.schema.is_none() {
            return common::change_map(data.value, PURPOSE, &mut |entries| {
                self.fields
                    .iter()
                    .try_for_each(|name| self.mask(common::get_or_insert_null(entries, name)))
            });
        }
        let fields = common::require_struct(data.value, PURPOSE)?;
        let schema = fields.schema().clone();
        let mut values = self.nulls.values(fields);
        for index in self.fields.iter().filter_map(|name| schema.index_of(name)) {
            self.mask(&mut values[index])?;
        }
        common::struct_data(&schema, values)
    }
}
