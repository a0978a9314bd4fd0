//! Fuzzes cluster backup objects and the requests that restore a deleted topic.
#![no_main]

use libfuzzer_sys::fuzz_target;

fuzz_target!(|data: &[u8]| ottla_tiered_storage::backup::parse_all(data));
