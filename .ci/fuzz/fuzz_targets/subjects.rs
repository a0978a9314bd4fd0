//! Fuzzes certificate subjects, which must never span several log lines.
#![no_main]

use libfuzzer_sys::fuzz_target;
use ottla_security::x509::name::Name;

fuzz_target!(|data: &[u8]| {
    assert!(Name::from_der(data).is_none_or(|name| !name.to_string().contains('\n')));
});
