//! Fuzzes Avro. Input: a schema, a zero byte, then a second schema or a binary or JSON record.
#![no_main]

use libfuzzer_sys::fuzz_target;
use ottla_schema::compatibility::Policy;
use ottla_schema::{CodecOptions, SchemaType, Strictness, parse};

fuzz_target!(|data: &[u8]| {
    let mut parts = data.splitn(2, |&byte| byte == 0);
    let (text, rest) = (
        String::from_utf8_lossy(parts.next().unwrap_or_default()),
        parts.next().unwrap_or_default(),
    );
    let _ = parse(SchemaType::Avro, &text, &[], Strictness::New);
    let Ok(schema) = parse(SchemaType::Avro, &text, &[], Strictness::Stored) else {
        return;
    };
    let _ = (
        schema.normalized(),
        schema.formatted("resolved"),
        schema.pretty(),
    );
    let rest_as_text = String::from_utf8_lossy(rest);
    if let Ok(writer) = parse(SchemaType::Avro, &rest_as_text, &[], Strictness::Stored) {
        let _ = schema.incompatibilities(&*writer, Policy::Strict);
    }
    for plain_json in [false, true] {
        let codec = schema
            .codec(&CodecOptions {
                plain_json,
                ..CodecOptions::default()
            })
            .expect("every schema has a codec");
        let _ = codec.decode(&[], rest, &mut Vec::new());
        let _ = codec.encode(&rest_as_text, &mut Vec::new());
    }
});
