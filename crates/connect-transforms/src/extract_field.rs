//! `ExtractField` replaces a struct or map by one of its fields.
//!
//! Source: also `SingleFieldPath`.

use ottla_connect_api::{Config, ConfigKey, ConfigType, ConnectError, Data, Importance, Origin, Record, Result};

use crate::common::{self, Nulls, OneSided, REPLACE_NULL};

pub(crate) const KEYS: &[ConfigKey] = &[
    ConfigKey::new("field", ConfigType::String, "The field to extract.").required().importance(Importance::Medium),
    REPLACE_NULL,
    ConfigKey::new("field.syntax.version", ConfigType::String, "With V2, dots lead into nested fields, and backticks quote a name.")
        .default("V1")
        .one_of(&["V1", "V2"])
        .importance(Importance::High),
];

pub(crate) struct ExtractField {
    path: String,
    steps: Vec<String>,
    nulls: Nulls,
}

impl ExtractField {
    pub(crate) fn new(config: &Config) -> Result<ExtractField> {
        let path = config.string("field").to_owned();
        let steps = if config.string("field.syntax.version") == "V2" { steps(&path)? } else { vec![path.clone()] };
        Ok(ExtractField { path, steps, nulls: Nulls::of(config) })
    }
}

/// A quoted name ends at a backtick before a dot or the end, unless a backslash escapes that.
fn steps(path: &str) -> Result<Vec<String>> {
    let (mut steps, mut rest) = (Vec::new(), Some(path));
    while let Some(text) = rest {
        let Some(quoted) = text.strip_prefix('`') else {
            steps.extend(text.split('.').next().map(str::to_owned));
            rest = text.split_once('.').map(|(_, after)| after);
            continue;
        };
        let ends = |at: &usize| !quoted[..*at].ends_with('\\') && matches!(quoted.as_bytes().get(at + 1), None | Some(b'.'));
        let end = quoted.match_indices('`').map(|(at, _)| at).find(ends).ok_or_else(|| {
            let at = path.len() - text.len();
            ConnectError::config(format!(
                "Incomplete backtick pair in path: [{path}], consider adding a backslash before backtick at position {at} to escape it"
            ))
        })?;
        steps.push(quoted[..end].replace("\\`.", "`."));
        rest = quoted.get(end + 2..);
    }
    Ok(steps)
}

impl OneSided for ExtractField {
    fn apply(&mut self, Data { mut schema, mut value }: Data, _: &mut Record, _: Option<&Origin>) -> Result<Data> {
        for (index, step) in self.steps.iter().enumerate() {
            let purpose = if index == 0 { "field extraction" } else { "nested field access" };
            let Some(outer) = schema.take() else {
                if !value.is_null() {
                    value = std::mem::take(common::entry(&mut common::require_map(value, purpose)?, step));
                }
                continue;
            };
            let fields = if value.is_null() { None } else { Some(common::require_struct(std::mem::take(&mut value), purpose)?) };
            let place = outer.index_of(step).ok_or_else(|| ConnectError::data(format!("Unknown field: {}", self.path)))?;
            let field = &outer.fields()[place];
            if let Some(fields) = fields {
                let nulls = if index + 1 == self.steps.len() { self.nulls } else { Nulls::Replaced };
                value = nulls.value(field, fields.into_values().into_iter().nth(place).unwrap_or_default());
            }
            schema = Some(field.schema.clone());
        }
        Ok(Data { schema, value })
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    proptest! {
        #[test]
        fn quoted_names_come_back(names in prop::collection::vec("[aé.`]{0,4}", 1..4)) {
            let quoted: Vec<_> = names.iter().map(|name| format!("`{}`", name.replace("`.", "\\`."))).collect();
            prop_assert_eq!(super::steps(&quoted.join(".")), Ok(names));
        }
    }
}
