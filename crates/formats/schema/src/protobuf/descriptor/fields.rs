//! Schemaless access to an encoded message's fields by field number.

use crate::model::SchemaError;
use crate::protobuf::tree::{ElementBudget, MAX_NAME_BYTES};
use crate::protobuf::wire::WireValue;

pub(super) fn malformed_error(reason: &str) -> SchemaError {
    SchemaError::Invalid(format!(
        "the base64 text is not a FileDescriptorProto: {reason}"
    ))
}

#[derive(Default)]
pub(super) struct RawFields<'a> {
    integers: Vec<(u32, u64)>,
    delimited: Vec<(u32, &'a [u8])>,
}

impl<'a> RawFields<'a> {
    pub(super) fn parse(
        bytes: &'a [u8],
        budget: &mut ElementBudget,
    ) -> Result<RawFields<'a>, SchemaError> {
        let mut fields = RawFields::default();
        fields.merge(bytes, budget)?;
        Ok(fields)
    }

    fn merge(
        &mut self,
        mut bytes: &'a [u8],
        budget: &mut ElementBudget,
    ) -> Result<(), SchemaError> {
        while !bytes.is_empty() {
            match WireValue::read_field(&mut bytes)
                .map_err(|reason| malformed_error(&reason.to_string()))?
            {
                (number, WireValue::Varint(value)) => self.integers.push((number, value)),
                (number, WireValue::Sized(content)) => {
                    budget.spend(1)?;
                    self.delimited.push((number, content));
                }
                _ => {}
            }
        }
        Ok(())
    }

    pub(super) fn integers(&self, number: u32) -> Vec<i32> {
        self.integers
            .iter()
            .filter(|field| field.0 == number)
            .map(|field| field.1 as i32)
            .collect()
    }

    pub(super) fn integer(&self, number: u32) -> Option<i32> {
        self.integers
            .iter()
            .rfind(|field| field.0 == number)
            .map(|field| field.1 as i32)
    }

    pub(super) fn flag(&self, number: u32) -> bool {
        self.integer(number).is_some_and(|value| value != 0)
    }

    pub(super) fn all(&self, number: u32) -> Vec<&'a [u8]> {
        self.delimited
            .iter()
            .filter(|field| field.0 == number)
            .map(|field| field.1)
            .collect()
    }

    pub(super) fn texts(&self, number: u32) -> Vec<String> {
        self.all(number)
            .into_iter()
            .map(|bytes| String::from_utf8_lossy(bytes).into_owned())
            .collect()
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

    pub(super) fn children(
        &self,
        number: u32,
        budget: &mut ElementBudget,
    ) -> Result<Vec<RawFields<'a>>, SchemaError> {
        self.all(number)
            .into_iter()
            .map(|bytes| RawFields::parse(bytes, budget))
            .collect()
    }

    /// Returns a singular message field, merging repeated occurrences.
    pub(super) fn child(
        &self,
        number: u32,
        budget: &mut ElementBudget,
    ) -> Result<RawFields<'a>, SchemaError> {
        let mut child = RawFields::default();
        self.all(number)
            .into_iter()
            .try_for_each(|bytes| child.merge(bytes, budget))?;
        Ok(child)
    }
}

/// An encoded message. The caller adds the fields in the order of their numbers.
#[derive(Default)]
pub(super) struct EncodedMessage(pub(super) Vec<u8>);

impl EncodedMessage {
    pub(super) fn integer(&mut self, number: u32, value: i32) {
        WireValue::int32(value).write_field(number, &mut self.0);
    }

    pub(super) fn text(&mut self, number: u32, text: &str) {
        WireValue::Sized(text.as_bytes()).write_field(number, &mut self.0);
    }

    pub(super) fn child(&mut self, number: u32, child: &EncodedMessage) {
        WireValue::Sized(&child.0).write_field(number, &mut self.0);
    }

    pub(super) fn write_child_if_nonempty(&mut self, number: u32, child: &EncodedMessage) {
        if !child.0.is_empty() {
            self.child(number, child);
        }
    }
}
