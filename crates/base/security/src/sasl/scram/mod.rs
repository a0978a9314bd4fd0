//! SCRAM (RFC 5802, RFC 7677): client and broker prove to each other that they know the password,
//! without sending it. As in Kafka, there is no channel binding and no normalization of text.

pub(super) mod client;
pub(super) mod keys;
mod messages;
pub(super) mod server;
