//! Interns equal schemas, because converters cache by schema pointer.

use std::collections::VecDeque;

use ottla_connect_api::{Schema, SchemaRef, Type};

const MAX_SCHEMAS: usize = 64;
const MAX_SCHEMA_BYTES: usize = 256 << 10;

/// Recently used schemas, newest first.
#[derive(Default)]
pub struct RecentSchemas(VecDeque<SchemaRef>);

impl RecentSchemas {
    /// Returns an equal cached schema, or caches this one unless it is too large.
    pub fn share(&mut self, schema: SchemaRef) -> SchemaRef {
        let shared = match self
            .0
            .iter()
            .position(|known| *known == schema)
            .and_then(|place| self.0.remove(place))
        {
            Some(known) => known,
            None if schema_size_bytes(&schema) > MAX_SCHEMA_BYTES => return schema,
            None => schema,
        };
        self.0.truncate(MAX_SCHEMAS - 1);
        self.0.push_front(shared.clone());
        shared
    }
}

fn schema_size_bytes(schema: &Schema) -> usize {
    let inner = match &schema.ty {
        Type::Array(items) => schema_size_bytes(items),
        _ => schema
            .fields()
            .iter()
            .map(|field| field.name.len() + schema_size_bytes(&field.schema))
            .sum(),
    };
    size_of::<Schema>() + schema.name.as_ref().map_or(0, String::len) + inner
}
