//! Fuzzes MirrorMaker's offset syncs and checkpoints.
#![no_main]

use libfuzzer_sys::fuzz_target;

fuzz_target!(|bytes: &[u8]| ottla_connector_mirror::fuzz(bytes));
