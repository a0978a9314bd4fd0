//! Fuzzes Avro records with writer and reader schemas, and Schema Registry URLs.
#![no_main]

use libfuzzer_sys::fuzz_target;
use ottla_serdes_core::{RegistryUrl, resolve_avro};

fuzz_target!(|input: (&str, &str, &[u8])| {
    let (writer, reader, data) = input;
    let _ = resolve_avro(writer, reader, data);
    let _ = resolve_avro(writer, writer, data);
    let _ = RegistryUrl::parse_list(writer);
});
