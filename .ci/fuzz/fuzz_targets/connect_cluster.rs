//! What Connect's workers tell each other in their group, and the records of their config and status topics.
#![no_main]

use libfuzzer_sys::fuzz_target;

fuzz_target!(|bytes: &[u8]| ottla_connect::fuzz(bytes));
