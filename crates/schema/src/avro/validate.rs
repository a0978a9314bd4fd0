//! Checks that bytes are a binary record of a schema, for a broker that needs no JSON of it.
//!
//! Invariant: it accepts the records that `decode` accepts, apart from the limits of each. A logical
//! type counts as its underlying type.

use super::plan::Fault;
use super::types::{Id, Kind, Record, Types};
use crate::limits::AVRO_DEPTH;

/// Nulls and empty records take no bytes, so the size of a record alone does not bound the work.
const VALUES_PER_BYTE: usize = 64;
const FREE_VALUES: usize = 1 << 16;

pub(super) fn validate(types: &Types, bytes: &[u8]) -> Result<(), Fault> {
    // The serializers write such a record without a length.
    if matches!(types[types.root].kind, Kind::Bytes) {
        return Ok(());
    }
    let mut walk = Walk { types, rest: bytes, values_left: bytes.len().saturating_mul(VALUES_PER_BYTE).saturating_add(FREE_VALUES) };
    walk.value(types.root, 0)?;
    if walk.rest.is_empty() {
        return Ok(());
    }
    let (size, end) = (bytes.len(), bytes.len() - walk.rest.len());
    Err(Fault::new(format!("the value ends after {end} of {size} bytes; another schema may have written it")))
}

struct Walk<'a> {
    types: &'a Types,
    rest: &'a [u8],
    /// How many more fields and items the record may have.
    values_left: usize,
}

impl<'a> Walk<'a> {
    fn value(&mut self, id: Id, depth: usize) -> Result<(), Fault> {
        if depth >= AVRO_DEPTH {
            return Err(Fault::too_deep());
        }
        let types = self.types;
        match &types[id].kind {
            Kind::Record(record) => self.record(record, depth + 1),
            Kind::Union(branches) => {
                let position = self.index(branches.len(), "branch")?;
                self.value(branches[position], depth + 1)
            }
            Kind::Array(items) => self.array(*items, depth + 1),
            Kind::Map(values) => self.map(*values, depth + 1),
            scalar => self.scalar(scalar),
        }
    }

    fn scalar(&mut self, kind: &Kind) -> Result<(), Fault> {
        match kind {
            Kind::Boolean => match self.take(1)?[0] {
                0 | 1 => Ok(()),
                other => Err(Fault::new(format!("a boolean is 0 or 1, not {other}"))),
            },
            Kind::Int => {
                let value = self.long()?;
                i32::try_from(value).map(drop).map_err(|_| Fault::new(format!("{value} is too large for an int")))
            }
            Kind::Long => self.long().map(drop),
            Kind::Float => self.take(size_of::<f32>()).map(drop),
            Kind::Double => self.take(size_of::<f64>()).map(drop),
            Kind::String => self.string().map(drop),
            Kind::Bytes => self.bytes().map(drop),
            Kind::Fixed(size) => self.take(*size).map(drop),
            Kind::Enum(enumeration) => self.index(enumeration.symbols.len(), "symbol").map(drop),
            _ => Ok(()),
        }
    }

    fn record(&mut self, record: &Record, depth: usize) -> Result<(), Fault> {
        self.count(record.fields.len())?;
        for (name, field) in &record.fields {
            self.value(field.id, depth).map_err(|fault| fault.in_field(name))?;
        }
        Ok(())
    }

    fn array(&mut self, items: Id, depth: usize) -> Result<(), Fault> {
        let mut first = 0;
        while let count @ 1.. = self.block()? {
            for index in first..first + count {
                self.value(items, depth).map_err(|fault| fault.in_item(index))?;
            }
            first += count;
        }
        Ok(())
    }

    fn map(&mut self, values: Id, depth: usize) -> Result<(), Fault> {
        while let count @ 1.. = self.block()? {
            for _ in 0..count {
                let key = self.string()?;
                self.value(values, depth).map_err(|fault| fault.in_entry(key))?;
            }
        }
        Ok(())
    }

    /// Returns the number of items in the next block of an array or a map; 0 at its end.
    fn block(&mut self) -> Result<usize, Fault> {
        let count = self.long()?;
        if count < 0 {
            // The size in bytes follows, for readers that skip the block.
            self.long()?;
        }
        let count = usize::try_from(count.unsigned_abs()).unwrap_or(usize::MAX);
        self.count(count).map(|()| count)
    }

    fn count(&mut self, values: usize) -> Result<(), Fault> {
        let left = self.values_left.checked_sub(values);
        self.values_left = left.ok_or_else(|| Fault::new("there are too many values for a record of this size"))?;
        Ok(())
    }

    fn string(&mut self) -> Result<&'a [u8], Fault> {
        let bytes = self.bytes()?;
        if !bytes.is_ascii() {
            str::from_utf8(bytes).map_err(|error| Fault::new(format!("the string is not UTF-8 at its byte {}", error.valid_up_to())))?;
        }
        Ok(bytes)
    }

    fn bytes(&mut self) -> Result<&'a [u8], Fault> {
        let length = self.long()?;
        self.take(usize::try_from(length).map_err(|_| Fault::new(format!("the length {length} is negative")))?)
    }

    fn index(&mut self, count: usize, what: &str) -> Result<usize, Fault> {
        let index = self.long()?;
        let position = usize::try_from(index).ok().filter(|&position| position < count);
        position.ok_or_else(|| Fault::new(format!("there is no {what} with the index {index}; the type has {count}")))
    }

    fn long(&mut self) -> Result<i64, Fault> {
        let mut zigzag = 0;
        for (position, &byte) in self.rest.iter().enumerate() {
            if position == 9 && byte > 1 {
                return Err(Fault::new("a number has more than 64 bits"));
            }
            zigzag |= u64::from(byte & 0x7f) << (7 * position);
            if byte < 0x80 {
                self.rest = &self.rest[position + 1..];
                return Ok((zigzag >> 1) as i64 ^ -((zigzag & 1) as i64));
            }
        }
        Err(Fault::new("the record ends too early"))
    }

    fn take(&mut self, length: usize) -> Result<&'a [u8], Fault> {
        let ended = || Fault::new(format!("the record ends too early: it has {} of the value's {length} bytes", self.rest.len()));
        let (taken, rest) = self.rest.split_at_checked(length).ok_or_else(ended)?;
        self.rest = rest;
        Ok(taken)
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use crate::{Codec, CodecOptions, SchemaType, Strictness};

    fn codec(field_type: &str) -> Box<dyn Codec> {
        let text = format!("{{'type':'record','name':'R','fields':[{{'name':'v','type':{field_type}}}]}}").replace('\'', "\"");
        crate::parse(SchemaType::Avro, &text, &[], Strictness::New).unwrap().codec(&CodecOptions::default()).unwrap()
    }

    fn validate(codec: &dyn Codec, bytes: &[u8]) -> Result<(), String> {
        codec.validate(&[], bytes, &mut Vec::new()).map_err(|error| error.0)
    }

    #[test]
    fn an_error_names_its_place() {
        let strings = codec("{'type':'array','items':'string'}");
        assert_eq!(validate(&*strings, b"\x04\x02a\x04\xc3\xa9\0"), Ok(()));
        assert_eq!(validate(&*strings, b"\x04\x02a\x02\xff\0").unwrap_err(), "R.v[1]: the string is not UTF-8 at its byte 0");
        assert_eq!(validate(&*codec("'int'"), b"\x80\x80\x80\x80\x10").unwrap_err(), "R.v: 2147483648 is too large for an int");
    }

    #[test]
    fn depth_and_values_without_bytes_are_limited() {
        let (list, nodes) = (codec("['null','R']"), |count: usize| [vec![2; count - 1], vec![0]].concat());
        assert_eq!(validate(&*list, &nodes(499)), Ok(()));
        assert!(validate(&*list, &nodes(500)).unwrap_err().contains("nest deeper"));
        let nulls = codec("{'type':'array','items':'null'}");
        assert_eq!(validate(&*nulls, b"\xfe\x7f\0"), Ok(()));
        assert!(validate(&*nulls, &b"\xfe\x7f".repeat(1_000)).unwrap_err().contains("too many values"));
    }

    proptest! {
        #[test]
        fn it_accepts_what_decoding_accepts(bytes in prop::collection::vec(prop_oneof![9 => 0..24_u8, 1 => any::<u8>()], 0..24)) {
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
