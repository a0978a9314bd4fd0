//! The fields of an encoded message by their numbers, without a schema.

use crate::model::SchemaError;
use crate::protobuf::tree::{Budget, MAX_NAME_BYTES};
use crate::protobuf::wire::Raw;

pub(super) fn malformed(reason: &str) -> SchemaError {
    SchemaError::Invalid(format!("the base64 text is not a FileDescriptorProto: {reason}"))
}

#[derive(Default)]
pub(super) struct Fields<'a> {
    integers: Vec<(u32, u64)>,
    delimited: Vec<(u32, &'a [u8])>,
}

impl<'a> Fields<'a> {
    pub(super) fn parse(bytes: &'a [u8], budget: &mut Budget) -> Result<Fields<'a>, SchemaError> {
        let mut fields = Fields::default();
        fields.merge(bytes, budget)?;
        Ok(fields)
    }

    fn merge(&mut self, mut bytes: &'a [u8], budget: &mut Budget) -> Result<(), SchemaError> {
        while !bytes.is_empty() {
            match Raw::read_field(&mut bytes).map_err(|reason| malformed(&reason.to_string()))? {
                (number, Raw::Varint(value)) => self.integers.push((number, value)),
                (number, Raw::Sized(content)) => {
                    budget.spend(1)?;
                    self.delimited.push((number, content));
                }
                _ => {}
            }
        }
        Ok(())
    }

    pub(super) fn integers(&self, number: u32) -> Vec<i32> {
        self.integers.iter().filter(|field| field.0 == number).map(|field| field.1 as i32).collect()
    }

    pub(super) fn integer(&self, number: u32) -> Option<i32> {
        self.integers.iter().rfind(|field| field.0 == number).map(|field| field.1 as i32)
    }

    pub(super) fn flag(&self, number: u32) -> bool {
        self.integer(number).is_some_and(|value| value != 0)
    }

    pub(super) fn all(&self, number: u32) -> Vec<&'a [u8]> {
        self.delimited.iter().filter(|field| field.0 == number).map(|field| field.1).collect()
    }

    pub(super) fn texts(&self, number: u32) -> Vec<String> {
        self.all(number).into_iter().map(|bytes| String::from_utf8_lossy(bytes).into_owned()).collect()
    }

    pub(super) fn text(&self, number: u32) -> Option<String> {
        self.texts(number).pop()
    }

    /// Returns a name field, or an empty string if it is missing.
    pub(super) fn name(&self, number: u32) -> Result<String, SchemaError> {
        match self.text(number).unwrap_or_default() {
            name if name.len() > MAX_NAME_BYTES => Err(SchemaError::TooLarge(format!(
                "the name that starts with {:?} has more than {MAX_NAME_BYTES} bytes",
                format!("{name:.40}")
            ))),
            name => Ok(name),
        }
    }

    pub(super) fn children(&self, number: u32, budget: &mut Budget) -> Result<Vec<Fields<'a>>, SchemaError> {
        self.all(number).into_iter().map(|bytes| Fields::parse(bytes, budget)).collect()
    }

    /// Returns a singular message field, merging repeated occurrences.
    pub(super) fn child(&self, number: u32, budget: &mut Budget) -> Result<Fields<'a>, SchemaError> {
        let mut child = Fields::default();
        self.all(number).into_iter().try_for_each(|bytes| child.merge(bytes, budget))?;
        Ok(child)
    }
}

/// An encoded message. The caller adds the fields in the order of their numbers.
#[derive(Default)]
pub(super) struct Encoded(pub(super) Vec<u8>);

impl Encoded {
    pub(super) fn integer(&mut self, number: u32, value: i32) {
        Raw::int32(value).write_field(number, &mut self.0);
    }

    pub(super) fn text(&mut self, number: u32, text: &str) {
        Raw::Sized(text.as_bytes()).write_field(number, &mut self.0);
    }

    pub(super) fn child(&mut self, number: u32, child: &Encoded) {
        Raw::Sized(&child.0).write_field(number, &mut self.0);
    }

    pub(super) fn child_unless_empty(&mut self, number: u32, child: &Encoded) {
        if !child.0.is_empty() {
            self.child(number, child);
        }
    }
}
