//! The Protobuf codec, which reads and writes records for one message type.

use std::sync::Once;

use ottla_schema::protobuf::codec::{Kind, Types};
use ottla_schema::protobuf::outline::resolve_message_types;

use super::reading;
use super::types::{self, Node, NodeKind, StructSlot};
use super::writing::Writer;
use crate::registry::model::{ValueCodec, WarnFn, find_scrubbed};
use crate::registry::options::Options;
use crate::{Bytes, ConnectError, Data, Result, SchemaRef, Value};

pub(crate) fn plan(
    parsed: &dyn ottla_schema::Schema,
    path: &[i32],
    options: Options,
) -> Result<Box<dyn ValueCodec>> {
    let types = resolve_message_types(parsed, path).map_err(ConnectError::data)?;
    Ok(Box::new(ProtobufValueCodec {
        root: types::map_root_message(&types, options)?,
        types,
        options,
        unknown_notice: Once::new(),
    }))
}

struct ProtobufValueCodec {
    types: Types,
    root: Node,
    options: Options,
    unknown_notice: Once,
}

impl ValueCodec for ProtobufValueCodec {
    fn schema(&self) -> Option<&SchemaRef> {
        Some(&self.root.schema)
    }

    fn read(&self, bytes: Bytes, tell: WarnFn<'_>) -> Result<Data> {
        let (value, lacks_fields) = reading::read(&self.types, &self.root, &bytes, tell)?;
        if lacks_fields {
            let text = || {
                format!(
                    "a record of {} has extensions or fields that its schema lacks; such fields \
                     are dropped",
                    self.root.field
                )
            };
            self.unknown_notice.call_once(|| tell(&text()));
        }
        Ok(Data::new(self.root.schema.clone(), value))
    }

    fn write(&self, value: &Value, out: &mut Vec<u8>, tell: WarnFn<'_>) -> Result<()> {
        let writer = Writer {
            types: &self.types,
            options: self.options,
            tell,
        };
        let start = out.len();
        writer
            .content(&self.root, Kind::Message(0), value, out)
            .inspect_err(|_| out.truncate(start))
    }

    fn loses_null(&self, path: &[&str]) -> bool {
        let field = path.iter().try_fold((&self.root, true), |(node, _), name| {
            let NodeKind::Message(message) = &node.shape else {
                return None;
            };
            let slot = message
                .slots
                .get_index_of(*name)
                .or_else(|| find_scrubbed(&message.slots, name))?;
            let StructSlot::Member(index) = message.slots[slot] else {
                return None;
            };
            Some((
                &message.mappings[index].node,
                message.mappings[index].is_nullable,
            ))
        });
        field.is_some_and(|(_, is_nullable)| !is_nullable)
    }
}
