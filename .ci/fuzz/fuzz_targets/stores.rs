//! Fuzzes keystores, truststores and certificates. Seeds: tests/golden/tls.
#![no_main]

use libfuzzer_sys::fuzz_target;
use ottla_security::stores::Store;

fuzz_target!(|data: &[u8]| {
    // Without a password the integrity check is skipped, so mutated bytes reach the parsers.
    for password in [None, Some("store-secret")] {
        let _ = Store::read(data, password).and_then(|store| store.identities("key-secret"));
    }
});
