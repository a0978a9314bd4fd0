//! Fuzzes a remote segment's manifest, indexes, batches and keys. Seeds: tests/golden/aiven.
#![no_main]

use libfuzzer_sys::fuzz_target;

fuzz_target!(|data: &[u8]| ottla_tiered_storage::examine(data));
