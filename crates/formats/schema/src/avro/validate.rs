//! Validates binary Avro records without decoding them, and skips fields that a reader lacks.
//!
//! Invariant: accepts the same records as `decode`, except for limits. Logical types are ignored.

use super::binary::Input;
use super::types::{Id, Kind, Record, Types};
use crate::fault::Fault;
use crate::limits::AVRO_DEPTH;

/// The base value budget per record. Lower than a consumer's, as a broker serves many producers.
const BASE_VALUE_BUDGET: usize = 1 << 16;
const VALUES_PER_BYTE: usize = 64;

pub(super) fn validate(types: &Types, bytes: &[u8]) -> Result<(), Fault> {
    if types.is_bare() {
        return Ok(());
    }
    let input = Input::new(
        bytes,
        bytes
            .len()
            .saturating_mul(VALUES_PER_BYTE)
            .saturating_add(BASE_VALUE_BUDGET),
    );
    let mut walk = RecordValidator {
        types,
        input,
        checks_strings: true,
    };
    walk.value(types.root, 0)?;
    walk.input.finish()
}

/// Skips a value. As in Java, its strings need not be UTF-8.
pub(super) fn skip(
    types: &Types,
    id: Id,
    depth: usize,
    input: &mut Input<'_>,
) -> Result<(), Fault> {
    let mut walk = RecordValidator {
        types,
        input: *input,
        checks_strings: false,
    };
    walk.value(id, depth).map(|()| *input = walk.input)
}

struct RecordValidator<'t, 'a> {
    types: &'t Types,
    input: Input<'a>,
    checks_strings: bool,
}

impl<'a> RecordValidator<'_, 'a> {
    fn value(&mut self, id: Id, depth: usize) -> Result<(), Fault> {
        if depth >= AVRO_DEPTH {
            return Err(Fault::too_deep());
        }
        let types = self.types;
        match &types[id].kind {
            Kind::Record(record) => self.record(record, depth + 1),
            Kind::Union(branches) => {
                let position = self.input.branch(branches.len())?;
                self.value(branches[position], depth + 1)
            }
            Kind::Array(items) => self.array(*items, depth + 1),
            Kind::Map(values) => self.map(*values, depth + 1),
            scalar => self.scalar(scalar),
        }
    }

    fn scalar(&mut self, kind: &Kind) -> Result<(), Fault> {
        match kind {
            Kind::Boolean => self.input.boolean().map(drop),
            Kind::Int => self.input.int().map(drop),
            Kind::Long => self.input.long().map(drop),
            Kind::Float => self.input.float().map(drop),
            Kind::Double => self.input.double().map(drop),
            Kind::String => self.string().map(drop),
            Kind::Bytes => self.input.bytes().map(drop),
            Kind::Fixed(size) => self.input.fixed(*size).map(drop),
            Kind::Enum(enumeration) => self.input.symbol(enumeration.symbols.len()).map(drop),
            _ => Ok(()),
        }
    }

    fn record(&mut self, record: &Record, depth: usize) -> Result<(), Fault> {
        self.input.spend(record.fields.len())?;
        for (name, field) in &record.fields {
            self.value(field.id, depth)
                .map_err(|fault| fault.in_field(name))?;
        }
        Ok(())
    }

    fn array(&mut self, items: Id, depth: usize) -> Result<(), Fault> {
        let mut first = 0;
        while let count @ 1.. = self.input.block()? {
            for index in first..first + count {
                self.value(items, depth)
                    .map_err(|fault| fault.in_item(index))?;
            }
            first += count;
        }
        Ok(())
    }

    fn map(&mut self, values: Id, depth: usize) -> Result<(), Fault> {
        while let count @ 1.. = self.input.block()? {
            for _ in 0..count {
                let key = self.string()?;
                self.value(values, depth)
                    .map_err(|fault| fault.in_entry(key))?;
            }
        }
        Ok(())
    }

    fn string(&mut self) -> Result<&'a [u8], Fault> {
        if self.checks_strings {
            self.input.string_bytes()
        } else {
            self.input.bytes()
        }
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use crate::{Codec, CodecOptions, SchemaType, Strictness};

    fn codec(field_type: &str) -> Box<dyn Codec> {
        let text =
            format!("{{'type':'record','name':'R','fields':[{{'name':'v','type':{field_type}}}]}}")
                .replace('\'', "\"");
        crate::parse(SchemaType::Avro, &text, &[], Strictness::New)
            .unwrap()
            .codec(&CodecOptions::default())
            .unwrap()
    }

    fn validate(codec: &dyn Codec, bytes: &[u8]) -> Result<(), String> {
        codec
            .validate(&[], bytes, &mut Vec::new())
            .map_err(|error| error.0)
    }

    #[test]
    fn an_error_reports_its_field_path() {
        let strings = codec("{'type':'array','items':'string'}");
        assert_eq!(validate(&*strings, b"\x04\x02a\x04\xc3\xa9\0"), Ok(()));
        assert_eq!(
            validate(&*strings, b"\x04\x02a\x02\xff\0").unwrap_err(),
            "R.v[1]: the string is not UTF-8 at its byte 0"
        );
        assert_eq!(
            validate(&*codec("'int'"), b"\x80\x80\x80\x80\x10").unwrap_err(),
            "R.v: 2147483648 is too large for an int"
        );
    }

    #[test]
    fn nesting_and_zero_byte_values_are_limited() {
        let list = codec("['null','R']");
        let nodes = |count: usize| [vec![2; count - 1], vec![0]].concat();
        assert_eq!(validate(&*list, &nodes(499)), Ok(()));
        assert!(
            validate(&*list, &nodes(500))
                .unwrap_err()
                .contains("nest deeper")
        );
        let nulls = codec("{'type':'array','items':'null'}");
        assert_eq!(validate(&*nulls, b"\xfe\x7f\0"), Ok(()));
        assert!(
            validate(&*nulls, &b"\xfe\x7f".repeat(1_000))
                .unwrap_err()
                .contains("items are too many")
        );
    }

    proptest! {
        #[test]
        fn validation_agrees_with_decoding(bytes in prop::collection::vec(prop_oneof![9 => 0..24_u8, 1 => any::<u8>()], 0..24)) {
            let named = "{'type':'enum','name':'E','symbols':['A','B']},{'type':'fixed','name':'F','size':2}";
            let containers = "{'type':'map','values':'R'},{'type':'array','items':'R'}";
            let codec = codec(&format!("['null',{containers},'boolean','string','bytes','int','long','float','double',{named}]"));
            for start in 0..bytes.len() {
                for end in start..=bytes.len() {
                    let record = &bytes[start..end];
                    prop_assert_eq!(validate(&*codec, record).is_ok(), codec.decode(&[], record, &mut Vec::new()).is_ok(), "{:?}", record);
                }
            }
        }
    }
}
