//! The converters for Avro, Protobuf and JSON Schema read a schema and a record, and write it again.
#![no_main]

use libfuzzer_sys::fuzz_target;

fuzz_target!(|bytes: &[u8]| {
    ottla_data::registry::fuzz_registry(bytes);
});
