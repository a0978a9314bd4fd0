//! The mechanism GSSAPI (RFC 4752), which carries a Kerberos ticket.
//!
//! | Client | Broker |
//! |---|---|
//! | the ticket | its own proof, if the client has asked for one |
//! | nothing, after a proof | the security layers that it offers |
//! | the layer that it chooses, and an authorization id | nothing |
//!
//! As in Kafka, the only layer is "none": Kerberos proves who connects, and TLS protects the bytes.

pub(crate) mod client;
mod host_name;
mod krb5_conf;
pub(super) mod options;
pub(crate) mod server;
pub(crate) mod short_namer;

/// The SASL message for "no security layer", with a maximum buffer size of zero.
const NO_SECURITY_LAYER: [u8; 4] = [1, 0, 0, 0];

/// Returns whether the other side's offer or choice allows a connection without a security layer.
fn allows_no_security_layer(message: &[u8]) -> bool {
    message.len() >= NO_SECURITY_LAYER.len() && message[0] & NO_SECURITY_LAYER[0] != 0
}
