//! A value together with its schema.
//!
//! Source: `SchemaAndValue`.

use crate::schema::SchemaRef;
use crate::value::Value;

/// A value and its schema, if it has one. The default is null without a schema.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Data {
    pub schema: Option<SchemaRef>,
    pub value: Value,
}

impl Data {
    pub fn new(schema: impl Into<SchemaRef>, value: impl Into<Value>) -> Data {
        Data {
            schema: Some(schema.into()),
            value: value.into(),
        }
    }

    pub fn schemaless(value: impl Into<Value>) -> Data {
        Data {
            schema: None,
            value: value.into(),
        }
    }
}
