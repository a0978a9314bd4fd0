//! The backup object format: a magic word, a version, the fields in the protocol's compact
//! encoding, and a CRC-32C of all that and of the object's name.
//!
//! Each structure ends with tagged fields, for additions that older releases can ignore. Any other
//! change requires a new version, and the old version must stay readable.

use bytes::Bytes;
use ottla_wire::common::uuid::Uuid;
use ottla_wire::protocol::codec::{DecodeError, EncodeError, Reader, TaggedFields, Writer};

const MAGIC: &[u8] = b"ottla-backup";
const VERSION: u8 = 1;

#[derive(Debug, PartialEq, Eq)]
pub(super) enum FrameError {
    Damaged,
    Version(u8),
}

fn checksum(name: &str, content: &[u8]) -> [u8; 4] {
    crc32c::crc32c_append(crc32c::crc32c(name.as_bytes()), content).to_be_bytes()
}

/// Frames an object outside the encryption, to distinguish corruption from a wrong key.
pub(super) fn frame(name: &str, is_sealed: bool, body: &[u8]) -> Bytes {
    let mut bytes = [MAGIC, &[VERSION, u8::from(is_sealed)], body, &[0; 4]].concat();
    let (content, crc) = bytes.split_at_mut(MAGIC.len() + 2 + body.len());
    crc.copy_from_slice(&checksum(name, content));
    bytes.into()
}

/// Returns whether the body is encrypted, and the body.
pub(super) fn unframe(name: &str, bytes: &Bytes) -> Result<(bool, Bytes), FrameError> {
    let (content, _) = bytes
        .split_last_chunk::<4>()
        .filter(|(content, crc)| checksum(name, content) == **crc)
        .ok_or(FrameError::Damaged)?;
    match content.strip_prefix(MAGIC) {
        Some([VERSION, is_sealed, body @ ..]) => Ok((*is_sealed != 0, bytes.slice_ref(body))),
        Some([version, _, ..]) => Err(FrameError::Version(*version)),
        _ => Err(FrameError::Damaged),
    }
}

pub(super) trait BackupCodec: Sized + Send + Sync {
    fn write(&self, writer: &mut Writer) -> Result<(), EncodeError>;
    fn read(reader: &mut Reader) -> Result<Self, DecodeError>;
}

pub(super) fn encode(value: &impl BackupCodec) -> Result<Bytes, EncodeError> {
    let mut writer = Writer::new();
    value.write(&mut writer)?;
    Ok(writer.into_bytes())
}

pub(super) fn decode<T: BackupCodec>(bytes: Bytes) -> Result<T, DecodeError> {
    T::read(&mut Reader::new(bytes))
}

macro_rules! fixed {
    ($($type:ty: $method:ident),*) => {$(
        impl BackupCodec for $type {
            fn write(&self, writer: &mut Writer) -> Result<(), EncodeError> {
                writer.$method(*self);
                Ok(())
            }

            fn read(reader: &mut Reader) -> Result<Self, DecodeError> {
                reader.$method()
            }
        }
    )*};
}

fixed!(bool: bool, i16: i16, i32: i32, i64: i64, Uuid: uuid);

impl BackupCodec for String {
    fn write(&self, writer: &mut Writer) -> Result<(), EncodeError> {
        writer.string(true, self)
    }

    fn read(reader: &mut Reader) -> Result<Self, DecodeError> {
        reader.string(true, "text")
    }
}

impl BackupCodec for Bytes {
    fn write(&self, writer: &mut Writer) -> Result<(), EncodeError> {
        writer.bytes(true, self)
    }

    fn read(reader: &mut Reader) -> Result<Self, DecodeError> {
        reader.bytes(true, "bytes")
    }
}

impl<T: BackupCodec> BackupCodec for Vec<T> {
    fn write(&self, writer: &mut Writer) -> Result<(), EncodeError> {
        writer.array(true, self, |writer, item| item.write(writer))
    }

    fn read(reader: &mut Reader) -> Result<Self, DecodeError> {
        reader.array(true, "list", T::read)
    }
}

impl<T: BackupCodec> BackupCodec for Option<T> {
    fn write(&self, writer: &mut Writer) -> Result<(), EncodeError> {
        writer.bool(self.is_some());
        self.iter().try_for_each(|value| value.write(writer))
    }

    fn read(reader: &mut Reader) -> Result<Self, DecodeError> {
        reader.bool()?.then(|| T::read(reader)).transpose()
    }
}

impl<A: BackupCodec, B: BackupCodec> BackupCodec for (A, B) {
    fn write(&self, writer: &mut Writer) -> Result<(), EncodeError> {
        self.0.write(writer)?;
        self.1.write(writer)
    }

    fn read(reader: &mut Reader) -> Result<Self, DecodeError> {
        Ok((A::read(reader)?, B::read(reader)?))
    }
}

/// Decodes a tagged field, or returns the default if an older release omitted it.
pub(super) fn decode_tagged_field<T: BackupCodec + Default>(
    fields: &TaggedFields,
    tag: u32,
) -> Result<T, DecodeError> {
    fields
        .as_slice()
        .iter()
        .find(|field| field.tag == tag)
        .map_or_else(|| Ok(T::default()), |field| decode(field.data.clone()))
}

/// Stores the fields of a structure in this order, which is part of the format. Those after a
/// semicolon are tagged.
macro_rules! stored {
    ($name:ident: $($field:ident),* $(; $($tag:literal => $later:ident),*)?) => {
        const _: () = {
            use std::result::Result;

            use ottla_wire::protocol::codec::{DecodeError, EncodeError, Reader, TaggedField, TaggedFields, Writer};
            use $crate::backup::format::BackupCodec as Field;

            impl Field for $name {
                fn write(&self, writer: &mut Writer) -> Result<(), EncodeError> {
                    $(Field::write(&self.$field, writer)?;)*
                    let later: &[TaggedField] = &[$($(TaggedField {
                        tag: $tag,
                        data: $crate::backup::format::encode(&self.$later)?,
                    }),*)?];
                    writer.tagged_fields(later, &TaggedFields::default());
                    Ok(())
                }

                fn read(reader: &mut Reader) -> Result<Self, DecodeError> {
                    $(let $field = Field::read(reader)?;)*
                    let mut fields = TaggedFields::default();
                    reader.tagged_fields(&mut fields, |_, _| Ok(false))?;
                    Ok($name {
                        $($field,)*
                        $($($later: $crate::backup::format::decode_tagged_field(&fields, $tag)?,)*)?
                    })
                }
            }
        };
    };
}

pub(super) use stored;
