//! Fuzzes the `ottla copy` file format. tests/released/copy has a good seed.
#![no_main]

use libfuzzer_sys::fuzz_target;

fuzz_target!(|data: &[u8]| ottla_record_tools::relay::fuzz_archive(data));
