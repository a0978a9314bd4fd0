//! The framing and flags of GSS context establishment tokens (RFC 4121, 4.1).

use crate::asn1::{self, APPLICATION, Value};
use crate::messages::{TypedData, flag};

/// The DER-encoded Kerberos mechanism OID, 1.2.840.113554.1.2.2.
const MECHANISM: &[u8] = b"\x06\x09\x2a\x86\x48\x86\xf7\x12\x01\x02\x02";

pub(super) const REQUEST: u8 = 1;
pub(super) const REPLY: u8 = 2;
pub(super) const ERROR: u8 = 3;

/// The AP-REQ option that requests mutual authentication.
pub(super) const MUTUAL_REQUIRED: u32 = flag(2);

/// GSS context flags.
pub(super) const MUTUAL: u32 = 2;
pub(super) const REPLAY_SEQUENCE_CONFIDENTIALITY_INTEGRITY: u32 = 4 | 8 | 16 | 32;

const CHECKSUM_TYPE: i64 = 0x8003;
/// The length of the channel bindings hash, which is all zeros for SASL GSSAPI.
const BINDINGS: [u8; 4] = 16u32.to_le_bytes();

pub(super) fn frame(kind: u8, message: &[u8]) -> Vec<u8> {
    asn1::tagged(APPLICATION, &[MECHANISM, &[kind, 0], message].concat())
}

/// Strips the GSS framing from a token of type `kind`.
pub(super) fn unframe(kind: u8, token: &[u8]) -> Option<&[u8]> {
    let frame = Value::read(token)
        .filter(|frame| frame.tag == APPLICATION && frame.encoded.len() == token.len())?;
    frame
        .content
        .strip_prefix(MECHANISM)?
        .strip_prefix(&[kind, 0])
}

/// Returns the "checksum" of an authenticator, which in this mechanism only carries the flags.
pub(super) fn checksum(flags: u32) -> TypedData {
    TypedData {
        kind: CHECKSUM_TYPE,
        bytes: [&BINDINGS[..], &[0; 16], &flags.to_le_bytes()].concat(),
    }
}

/// Reads the context flags, ignoring channel bindings and delegated credentials.
pub(super) fn flags(checksum: &TypedData) -> Option<u32> {
    let flags = checksum
        .bytes
        .strip_prefix(&BINDINGS)
        .filter(|_| checksum.kind == CHECKSUM_TYPE)?
        .get(16..20)?;
    flags.try_into().ok().map(u32::from_le_bytes)
}
