//! Fuzzes request bodies. The first byte selects a served API, and the second a version.
#![no_main]

use bytes::Bytes;
use libfuzzer_sys::fuzz_target;
use ottla_node::dispatch::SERVED;

fuzz_target!(|data: &[u8]| {
    let [api, version, body @ ..] = data else {
        return;
    };
    let api = &SERVED[usize::from(*api) % SERVED.len()];
    let version = api.min + i16::from(*version) % (api.max - api.min + 1);
    let _ = (api.check)(Bytes::copy_from_slice(body), version);
});
