//! `ExtractField` replaces a struct or map by one of its fields.

use ottla_connect_api::{
    Config, ConfigKey, ConfigType, ConnectError, Data, Importance, Origin, Record, Result,
};

use crate::common::{self, NullHandling, REPLACE_NULL, SideTransform};
use crate::field_path::{self, SYNTAX_VERSION};

pub(crate) const KEYS: &[ConfigKey] = &[
    ConfigKey::new("field", ConfigType::String, "The field to extract.")
        .required()
        .importance(Importance::Medium),
    REPLACE_NULL,
    SYNTAX_VERSION,
];

pub(crate) struct ExtractField {
    path: String,
    steps: Vec<String>,
    nulls: NullHandling,
}

impl ExtractField {
    pub(crate) fn new(config: &Config) -> Result<ExtractField> {
        let path = config.string("field").to_owned();
        let steps = field_path::parse(config, &path)?;
        Ok(ExtractField {
            path,
            steps,
            nulls: NullHandling::from_config(config),
        })
    }
}

impl SideTransform for ExtractField {
    fn apply(
        &mut self,
        Data {
            mut schema,
            mut value,
        }: Data,
        _: &mut Record,
        _: Option<&Origin>,
    ) -> Result<Data> {
        for (index, step) in self.steps.iter().enumerate() {
            let purpose = if index == 0 {
                "field extraction"
            } else {
                "nested field access"
            };

            // Without a schema, the value is a map.
            let Some(outer) = schema.take() else {
                if !value.is_null() {
                    value = std::mem::take(common::get_or_insert_null(
                        &mut common::require_map(value, purpose)?,
                        step,
                    ));
                }
                continue;
            };

            let fields = if value.is_null() {
                None
            } else {
                Some(common::require_struct(std::mem::take(&mut value), purpose)?)
            };
            let place = outer
                .index_of(step)
                .ok_or_else(|| ConnectError::data(format!("Unknown field: {}", self.path)))?;
            let field = &outer.fields()[place];

            if let Some(fields) = fields {
                let nulls = if index + 1 == self.steps.len() {
                    self.nulls
                } else {
                    NullHandling::Replaced
                };
                value = nulls.value(
                    field,
                    fields
                        .into_values()
                        .into_iter()
                        .nth(place)
                        .unwrap_or_default(),
                );
            }

            schema = Some(field.schema.clone());
        }

        Ok(Data { schema, value })
    }
}
