//! Avro encoding for container files, which embed their schema and need no registry.

use ottla_schema::{SchemaType, Strictness};

use super::node::Node;
use super::{binary, text, types};
use crate::registry::options::Options;
use crate::{ConnectError, Result, Schema, Value};

/// Writes values of one schema as binary Avro. Nulls are not replaced with defaults.
pub struct AvroWriter {
    text: String,
    root: Option<Node>,
    options: Options,
}

impl AvroWriter {
    /// The flags correspond to `enhanced.avro.schema.support` and `connect.meta.data`.
    pub fn new(
        schema: Option<&Schema>,
        is_enhanced: bool,
        keeps_meta_data: bool,
    ) -> Result<AvroWriter> {
        let options = Options {
            keeps_nulls: true,
            is_enhanced,
            drops_meta_data: !keeps_meta_data,
            ..Options::default()
        };
        let text = text::generate_schema(schema, options)?;
        let parsed = ottla_schema::parse(SchemaType::Avro, &text, &[], Strictness::Stored)
            .map_err(ConnectError::failed)?;
        Ok(AvroWriter {
            root: types::map_root_type(types::avro_types(&*parsed)?, options)?,
            text,
            options,
        })
    }

    pub fn text(&self) -> &str {
        &self.text
    }

    pub fn write(&self, value: &Value, out: &mut Vec<u8>) -> Result<()> {
        match &self.root {
            Some(root) => binary::write(root, value, self.options, out),
            None => binary::write_schemaless(value, 0, out),
        }
    }
}
