//! The manifest, indexes, batches and keys of a remote segment. tests/golden/aiven has good seeds.
#![no_main]

use libfuzzer_sys::fuzz_target;

fuzz_target!(|data: &[u8]| ottla_tiered_storage::examine(data));
