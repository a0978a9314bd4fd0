//! Protobuf field framing: tags, length prefixes, group ends and packed runs. The caller supplies
//! the `content`, which is a message's fields or an untagged scalar.

use prost::encoding::{WireType, encode_key, encode_varint};

use super::types::{Kind, Member};

impl Member {
    /// Writes a singular field, or one item of a list that is not packed.
    #[inline]
    pub fn write<E>(
        &self,
        out: &mut Vec<u8>,
        content: impl FnOnce(&mut Vec<u8>) -> Result<(), E>,
    ) -> Result<(), E> {
        match self.kind {
            Kind::Message(_) if self.is_delimited => {
                encode_key(self.number, WireType::StartGroup, out);
                content(out)?;
                encode_key(self.number, WireType::EndGroup, out);
            }
            Kind::Message(_) => self.write_length_prefixed(out, content)?,
            kind => {
                let start = out.len();
                encode_key(self.number, kind.wire_type(), out);
                let value_start = out.len();
                content(out)?;
                if !self.writes_default && out[value_start..] == self.default[..] {
                    out.truncate(start);
                }
            }
        }
        Ok(())
    }

    #[inline]
    pub fn write_list<T, E>(
        &self,
        mut items: impl ExactSizeIterator<Item = T>,
        out: &mut Vec<u8>,
        mut content: impl FnMut(T, &mut Vec<u8>) -> Result<(), E>,
    ) -> Result<(), E> {
        if self.is_packed && items.len() > 0 {
            return self
                .write_length_prefixed(out, |out| items.try_for_each(|item| content(item, out)));
        }
        items.try_for_each(|item| self.write(out, |out| content(item, out)))
    }

    /// Writes length-prefixed content. The length is filled in afterwards.
    fn write_length_prefixed<E>(
        &self,
        out: &mut Vec<u8>,
        content: impl FnOnce(&mut Vec<u8>) -> Result<(), E>,
    ) -> Result<(), E> {
        encode_key(self.number, WireType::LengthDelimited, out);
        let start = out.len();
        content(out)?;
        let len = out.len() - start;
        encode_varint(len as u64, out);
        out[start..].rotate_left(len);
        Ok(())
    }
}
