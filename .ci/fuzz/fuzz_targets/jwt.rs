//! Fuzzes JWTs and key sets by replacing part of a valid token and of a valid key set.
#![no_main]

use libfuzzer_sys::fuzz_target;
use ottla_security::oauth::jwks::Jwks;
use ottla_security::oauth::jwt::Jwt;

const JWKS: &str = include_str!("../../../tests/golden/oauth/jwks.json");
const TOKENS: &str = include_str!("../../../tests/golden/oauth/tokens.txt");

fuzz_target!(|input: (u8, u16, u8, &str)| {
    let (line, at, len, text) = input;
    let change = |valid: &str| {
        let (before, rest) = valid.split_at(usize::from(at) % valid.len());
        [before, text, rest.get(len.into()..).unwrap_or_default()].concat()
    };
    let token = TOKENS.lines().cycle().nth(line.into()).unwrap();
    for (token, keys) in [(change(token).as_str(), JWKS), (token, &change(JWKS))] {
        let _ = Jwt::parse(token).and_then(|jwt| Jwks::parse(keys)?.verify(&jwt));
    }
});
