//! The subject of a peer's certificate, which must stay on one line in the log.
#![no_main]

use libfuzzer_sys::fuzz_target;
use ottla::security::x509::name::Name;

fuzz_target!(|data: &[u8]| {
    assert!(Name::from_der(data).is_none_or(|name| !name.to_string().contains('\n')));
});
