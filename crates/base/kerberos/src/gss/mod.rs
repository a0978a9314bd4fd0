//! The Kerberos mechanism of the GSS-API (RFC 4121), without I/O: the [`initiator`] and the
//! [`acceptor`] exchange one or two tokens, which leaves each with a [`context`].

pub(crate) mod acceptor;
pub(crate) mod context;
pub(crate) mod initiator;
mod replay;
#[cfg(test)]
mod tests;
mod token;

use crate::crypto::{Enctype, Key};
use crate::messages::ApRequest;
use crate::principal::Principal;

/// Feeds fuzz input to the token parsers.
pub(crate) fn fuzz(bytes: &[u8]) {
    token::unframe(token::REQUEST, bytes).and_then(ApRequest::read);
    let (name, Ok(key)) = (
        Principal::ticket_granting("A", "A"),
        Key::random(Enctype::Aes128Sha1),
    ) else {
        return;
    };

    let mut context = context::Context {
        client: name.clone(),
        service: name,
        key,
        is_acceptor: true,
        has_acceptor_subkey: false,
        next_sent: 0,
        next_received: 0,
        may_receive_zero: false,
    };
    assert!(
        context.unwrap(bytes).is_err(),
        "a forged token was accepted"
    );
}
