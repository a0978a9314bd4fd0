//! Fuzzes Protobuf schemas (source or base64 descriptor), records and their JSON form.
#![no_main]

use libfuzzer_sys::fuzz_target;
use ottla_schema::compatibility::Policy;
use ottla_schema::{CodecOptions, SchemaType, Strictness, parse};

fuzz_target!(|input: (&str, &[u8], &str)| {
    let (text, record, json) = input;
    let _ = parse(SchemaType::Protobuf, text, &[], Strictness::New);
    let Ok(schema) = parse(SchemaType::Protobuf, text, &[], Strictness::Stored) else {
        return;
    };
    let _ = schema.formatted("serialized");
    let _ = schema.incompatibilities(&*schema, Policy::Strict);
    for plain_json in [false, true] {
        let Ok(codec) = schema.codec(&CodecOptions {
            plain_json,
            ..CodecOptions::default()
        }) else {
            return;
        };
        let _ = codec.decode(&[], record, &mut Vec::new());
        let _ = codec.encode(json, &mut Vec::new());
    }
});
