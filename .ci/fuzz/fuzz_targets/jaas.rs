//! Fuzzes JAAS parsing, as a property and as a file.
#![no_main]

use libfuzzer_sys::fuzz_target;
use ottla_security::jaas;

fuzz_target!(|text: &str| {
    let _ = jaas::parse_property(text);
    let _ = jaas::parse_file(text);
    let _ = jaas::parse_file(&format!("Section {{ Module required {text}"));
});
