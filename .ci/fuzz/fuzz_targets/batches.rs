//! Fuzzes the parsing of concatenated record batches and their records.
#![no_main]

use libfuzzer_sys::fuzz_target;
use ottla_wire::protocol::batch::Batches;

fuzz_target!(|data: &[u8]| {
    for batch in Batches::new(data) {
        let Ok(batch) = batch else { return };
        let _ = batch.verify_crc();
        let _ = batch.records().take_while(Result::is_ok).count();
    }
});
