//! Tests of tokens, with an issuer on loopback.

mod broker;
mod client;
mod issuer;

const DATA: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../../../tests/golden/oauth");
const JWKS: &str = include_str!("../../../../../../tests/golden/oauth/jwks.json");
