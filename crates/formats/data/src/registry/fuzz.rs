//! The fuzz target for Avro, Protobuf and JSON Schema conversion. It needs no registry.

use ottla_schema::{SchemaType, Strictness};

use super::{Options, ValueCodec};
use crate::{Bytes, ErrorKind};

/// The input is an options byte, a schema line and a record. Each format that accepts the schema
/// reads the record, and all formats write the result. Returns the number of successful reads.
pub fn fuzz_registry(bytes: &[u8]) -> usize {
    let Some((flags, rest)) = bytes.split_first() else {
        return 0;
    };
    let end = rest
        .iter()
        .position(|byte| *byte == b'\n')
        .unwrap_or(rest.len());
    let text = String::from_utf8_lossy(&rest[..end]);
    let record = rest.get(end + 1..).unwrap_or_default();

    let flag = |bit: u8| (flags >> bit) & 1 == 1;
    let options = Options {
        is_enhanced: flag(0),
        keeps_nulls: flag(1),
        scrubs_names: flag(2),
        optional_for_nullables: flag(3),
        wrapper_for_nullables: flag(4) && !flag(3),
        numeric_decimals: flag(5),
        validates: flag(6),
        drops_meta_data: flag(7),
        ..Options::default()
    };

    let formats = [SchemaType::Avro, SchemaType::Protobuf, SchemaType::Json];
    let mut reads = 0;
    for codec in formats
        .into_iter()
        .filter_map(|format| try_build_codec(format, &text, options))
    {
        let data = match codec.read(Bytes::copy_from_slice(record), &|_| ()) {
            Ok(data) => data,
            Err(error) => {
                assert_eq!(
                    error.kind(),
                    ErrorKind::Data,
                    "an invalid record must cause a skippable error: {error}"
                );
                continue;
            }
        };

        reads += 1;
        let others = formats.into_iter().filter_map(|format| {
            try_build_codec(
                format,
                &super::text(format, data.schema.as_deref(), options).ok()?,
                options,
            )
        });
        for writer in others.chain([codec]) {
            let _ = writer.write(&data.value, &mut Vec::new(), &|_| ());
        }
    }

    reads
}

fn try_build_codec(
    format: SchemaType,
    text: &str,
    options: Options,
) -> Option<Box<dyn ValueCodec>> {
    let parsed = ottla_schema::parse(format, text, &[], Strictness::New).ok()?;
    super::build_codec(&*parsed, &[], &[0], options).ok()
}
