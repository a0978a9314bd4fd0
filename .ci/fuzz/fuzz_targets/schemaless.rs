//! Fuzzes MessagePack, Protobuf without a schema, and the frames of other registries. Whatever is
//! decoded must be JSON, and whatever is guessed must be printable on a terminal.
#![no_main]

use std::sync::{Arc, LazyLock};

use libfuzzer_sys::fuzz_target;
use ottla_java::json::{Dialect, read};
use ottla_record_tools::readable::{self, Layout};
use ottla_record_tools::schemaless::{Encoding, decoding_hint};
use ottla_schema::{CodecOptions, Schema, SchemaType, Strictness};
use ottla_serdes_core::{Decoder, Part};
use ottla_wire::common::escape;

static SCHEMAS: LazyLock<[Arc<dyn Schema>; 2]> = LazyLock::new(|| {
    [
        (SchemaType::Avro, r#"{"type": "array", "items": "string"}"#),
        (
            SchemaType::Protobuf,
            "syntax = 'proto3'; message A { string s = 1; } message B { A a = 1; }",
        ),
    ]
    .map(|(kind, text)| ottla_schema::parse(kind, text, &[], Strictness::New).expect("a schema"))
});

fuzz_target!(|bytes: &[u8]| {
    for encoding in [Encoding::MessagePack, Encoding::Protobuf] {
        if let Some(json) = encoding.to_json(bytes) {
            assert!(read(&json, Dialect::STANDARD).is_ok(), "{json}");
        }
    }

    for schema in SCHEMAS.iter() {
        let decoder = Decoder::local(&**schema, Part::Value, CodecOptions::default());
        let _ = decoder
            .expect("a decoder")
            .decode("t", &[], bytes, &mut Vec::new());
    }

    decoding_hint(bytes);
    readable::render_with_guesses(bytes, Layout::OneLine, &mut |_, text| {
        assert!(!text.contains(escape::is_terminal_control))
    });
});
