//! Fuzzes Connect's group protocol and the records of its config and status topics.
#![no_main]

use libfuzzer_sys::fuzz_target;

fuzz_target!(|bytes: &[u8]| ottla_connect::fuzz(bytes));
