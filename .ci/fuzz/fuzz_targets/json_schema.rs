//! Fuzzes JSON Schema parsing, comparison and validation with NUL-separated schemas and a record.

#![no_main]

use ottla_schema::compatibility::Policy;
use ottla_schema::{CodecOptions, Dependency, SchemaType, Strictness, parse};

libfuzzer_sys::fuzz_target!(|text: &str| {
    let mut parts = text.splitn(3, '\0');
    let [old, new, record] = [(); 3].map(|()| parts.next().unwrap_or("{}"));
    let _ = ottla_schema::json::links::Links::parse(old);
    let Ok(writer) = parse(SchemaType::Json, old, &[], Strictness::New) else {
        return;
    };
    let again = parse(
        SchemaType::Json,
        writer.canonical(),
        &[],
        Strictness::Stored,
    )
    .expect("the canonical text is JSON");
    assert_eq!(again.canonical(), writer.canonical());
    let dependencies = [Dependency {
        name: "old".to_owned(),
        text: old.into(),
    }];
    let Ok(reader) = parse(SchemaType::Json, new, &dependencies, Strictness::New) else {
        return;
    };
    let _ = reader.incompatibilities(&*writer, Policy::Strict);
    if let Ok(codec) = reader.codec(&CodecOptions {
        validate: true,
        ..CodecOptions::default()
    }) {
        let _ = codec.encode(record, &mut Vec::new());
    }
});
