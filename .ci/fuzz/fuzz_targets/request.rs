//! The body of a request. The first byte chooses among the served APIs, and the second among its versions.
#![no_main]

use bytes::Bytes;
use libfuzzer_sys::fuzz_target;
use ottla::broker::dispatch::SERVED;

fuzz_target!(|data: &[u8]| {
    let [api, version, body @ ..] = data else { return };
    let api = &SERVED[usize::from(*api) % SERVED.len()];
    let version = api.min + i16::from(*version) % (api.max - api.min + 1);
    let _ = (api.check)(Bytes::copy_from_slice(body), version);
});
