//! A standalone worker's file of offsets, and the references and URLs in a connector's config.
#![no_main]

use libfuzzer_sys::fuzz_target;

fuzz_target!(|bytes: &[u8]| ottla_connect::fuzz_worker(bytes));
