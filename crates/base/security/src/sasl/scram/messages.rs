//! Parses the messages of SCRAM. Source: `ScramMessages`.
//!
//! Differs: per RFC 5802, names may be any UTF-8, and a mandatory extension (`m=`) is rejected.

use base64::prelude::{BASE64_STANDARD, Engine};

use crate::sasl::gs2;

/// Limits the client-first message, which the broker buffers until the final one arrives.
const MAX_CLIENT_FIRST_BYTES: usize = 8192;

pub(super) struct ClientFirst {
    pub(super) authorization_id: String,
    /// The base64 GS2 header, which the client-final message must repeat.
    pub(super) binding: String,
    /// The client-first message without its GS2 header.
    pub(super) bare: String,
    pub(super) user: String,
    pub(super) nonce: String,
    /// Whether `user` is the id of a delegation token.
    pub(super) is_token: bool,
}

impl ClientFirst {
    pub(super) fn parse(message: &[u8]) -> Option<ClientFirst> {
        let (authorization_id, bare) =
            gs2::split_header(message).filter(|_| message.len() <= MAX_CLIENT_FIRST_BYTES)?;
        let [user, nonce] = parse_attributes(bare, ["n=", "r="])?;
        if nonce.is_empty() || !nonce.bytes().all(|byte| byte.is_ascii_graphic()) {
            return None;
        }
        let is_token = bare
            .rsplit(',')
            .find_map(|part| part.strip_prefix("tokenauth="))
            .is_some_and(|value| value.eq_ignore_ascii_case("true"));
        let binding = BASE64_STANDARD.encode(&message[..message.len() - bare.len()]);
        Some(ClientFirst {
            authorization_id,
            binding,
            bare: bare.to_owned(),
            user: gs2::unescape(user)?,
            nonce: nonce.to_owned(),
            is_token,
        })
    }
}

pub(super) struct ServerFirst<'a> {
    pub(super) nonce: &'a str,
    pub(super) salt: Vec<u8>,
    pub(super) iterations: i32,
}

impl ServerFirst<'_> {
    pub(super) fn parse(message: &str) -> Option<ServerFirst<'_>> {
        let [nonce, salt, iterations] = parse_attributes(message, ["r=", "s=", "i="])?;
        Some(ServerFirst {
            nonce,
            salt: BASE64_STANDARD.decode(salt).ok()?,
            iterations: iterations.parse().ok()?,
        })
    }
}

pub(super) struct ClientFinal<'a> {
    pub(super) without_proof: &'a str,
    pub(super) binding: &'a str,
    pub(super) nonce: &'a str,
    pub(super) proof: Vec<u8>,
}

impl ClientFinal<'_> {
    pub(super) fn parse(message: &[u8]) -> Option<ClientFinal<'_>> {
        let (without_proof, proof) = str::from_utf8(message).ok()?.rsplit_once(",p=")?;
        let [binding, nonce] = parse_attributes(without_proof, ["c=", "r="])?;
        Some(ClientFinal {
            without_proof,
            binding,
            nonce,
            proof: BASE64_STANDARD.decode(proof).ok()?,
        })
    }
}

/// Returns the signature in the broker's final message.
pub(super) fn server_signature(message: &str) -> Option<Vec<u8>> {
    parse_attributes(message, ["v="]).and_then(|[signature]| BASE64_STANDARD.decode(signature).ok())
}

/// Parses the required leading attributes of `message`, ignoring trailing extensions.
fn parse_attributes<'a, const N: usize>(
    message: &'a str,
    prefixes: [&str; N],
) -> Option<[&'a str; N]> {
    let mut parts = message.split(',');
    let mut values = [""; N];
    for (value, prefix) in values.iter_mut().zip(prefixes) {
        *value = parts.next()?.strip_prefix(prefix)?;
    }
    parts
        .all(|extension| gs2::attribute(extension).is_some())
        .then_some(values)
}
