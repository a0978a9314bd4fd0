//! The Avro codec, which reads and writes records for one schema.

use super::binary::{Reader, write, write_schemaless};
use super::node::Node;
use super::types;
use crate::registry::model::{ValueCodec, WarnFn, from_bytes, to_bytes};
use crate::registry::options::Options;
use crate::{Bytes, Data, Result, SchemaRef, Value};

pub(crate) fn build_codec(
    parsed: &dyn ottla_schema::Schema,
    options: Options,
) -> Result<Box<dyn ValueCodec>> {
    let types = types::avro_types(parsed)?;
    Ok(Box::new(AvroValueCodec {
        root: types::map_root_type(types, options)?,
        is_bare: types.is_bare(),
        options,
    }))
}

struct AvroValueCodec {
    root: Option<Node>,
    is_bare: bool,
    options: Options,
}

impl ValueCodec for AvroValueCodec {
    fn schema(&self) -> Option<&SchemaRef> {
        self.root.as_ref().map(|root| &root.schema)
    }

    fn read(&self, bytes: Bytes, _: WarnFn<'_>) -> Result<Data> {
        let mut reader = Reader::new(&bytes);
        Ok(match &self.root {
            Some(root) if self.is_bare => Data::new(
                root.schema.clone(),
                from_bytes(bytes.clone(), &root.schema)?,
            ),
            Some(root) => Data::new(root.schema.clone(), reader.value(root)?),
            None => Data::schemaless(reader.read_schemaless(0)?),
        })
    }

    fn write(&self, value: &Value, out: &mut Vec<u8>, _: WarnFn<'_>) -> Result<()> {
        match &self.root {
            Some(root) if self.is_bare => {
                to_bytes(value, &root.schema).map(|bytes| out.extend_from_slice(&bytes))
            }
            Some(root) => write(root, value, self.options, out),
            None => write_schemaless(value, 0, out),
        }
    }
}
