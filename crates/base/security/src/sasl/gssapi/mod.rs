//! The GSSAPI SASL mechanism (RFC 4752), which authenticates with a Kerberos ticket.
//!
//! | Client | Broker |
//! |---|---|
//! | the ticket | its own proof, if the client has asked for one |
//! | nothing, after a proof | the security layers that it offers |
//! | the layer that it chooses, and an authorization id | nothing |
//!
//! As in Kafka, no SASL security layer is used: Kerberos authenticates and TLS encrypts.

pub(crate) mod client;
mod host_name;
mod krb5_conf;
pub(super) mod options;
pub(crate) mod server;
pub(crate) mod short_namer;

/// The SASL message for "no security layer", with a maximum buffer size of zero.
const NO_SECURITY_LAYER: [u8; 4] = [1, 0, 0, 0];

fn allows_no_security_layer(message: &[u8]) -> bool {
    message.len() >= NO_SECURITY_LAYER.len() && message[0] & NO_SECURITY_LAYER[0] != 0
}
