//! Fuzzes the Avro, Protobuf and JSON Schema converters by reading and rewriting a record.
#![no_main]

use libfuzzer_sys::fuzz_target;

fuzz_target!(|bytes: &[u8]| {
    ottla_data::registry::fuzz_registry(bytes);
});
