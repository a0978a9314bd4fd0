//! Schemas of the format json.

use std::sync::Arc;

use crate::model::{Dependency, Schema, SchemaError, Strictness};

pub(crate) fn parse(_text: &str, _dependencies: &[Dependency], _strictness: Strictness) -> Result<Arc<dyn Schema>, SchemaError> {
    Err(SchemaError::Invalid("json is not supported".to_owned()))
}
