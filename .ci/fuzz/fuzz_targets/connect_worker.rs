//! Fuzzes standalone offset files, connector files, and references and URLs in connector configs.
#![no_main]

use libfuzzer_sys::fuzz_target;

fuzz_target!(|bytes: &[u8]| ottla_connect::fuzz_worker(bytes));
