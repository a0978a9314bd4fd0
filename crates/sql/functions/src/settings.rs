//! Settings that affect expression evaluation.

use std::sync::Arc;

use ottla_sql_language::{SqlError, SqlResult};

use crate::budget::Budget;

#[derive(Clone, Debug)]
pub struct Settings {
    /// `ksql.nested.error.set.null`
    pub(crate) nested_errors_are_null: bool,
    /// `ksql.cast.strings.preserve.nulls`
    pub(crate) casts_preserve_nulls: bool,
    /// `ksql.functions.collect_list.limit`
    pub collect_list_limit: usize,
    /// `ksql.functions.collect_set.limit`
    pub collect_set_limit: usize,
    /// Set by the server, never by a statement.
    pub budget: Arc<Budget>,
}

impl Default for Settings {
    fn default() -> Settings {
        Settings {
            nested_errors_are_null: true,
            casts_preserve_nulls: true,
            collect_list_limit: usize::MAX,
            collect_set_limit: usize::MAX,
            budget: Arc::default(),
        }
    }
}

impl Settings {
    /// Reads the function settings from a statement's properties, ignoring other keys.
    pub fn from_properties<'a>(
        properties: impl IntoIterator<Item = (&'a str, &'a str)>,
    ) -> SqlResult<Settings> {
        let mut settings = Settings::default();
        for (name, value) in properties {
            let invalid = |expected: &str| {
                SqlError::new(format!(
                    "Invalid value {value} for configuration {name}: {expected}"
                ))
            };
            let flag = || {
                value
                    .trim()
                    .to_ascii_lowercase()
                    .parse()
                    .map_err(|_| invalid("Expected value to be either true or false"))
            };

            // A negative limit means unlimited.
            let limit = || match value.trim().parse::<i32>() {
                Ok(limit) => Ok(usize::try_from(limit).unwrap_or(usize::MAX)),
                Err(_) => Err(invalid("Not a number of type INT")),
            };
            match name {
                "ksql.nested.error.set.null" => settings.nested_errors_are_null = flag()?,
                "ksql.cast.strings.preserve.nulls" => settings.casts_preserve_nulls = flag()?,
                "ksql.functions.collect_list.limit" => settings.collect_list_limit = limit()?,
                "ksql.functions.collect_set.limit" => settings.collect_set_limit = limit()?,
                _ => {}
            }
        }

        Ok(settings)
    }
}
