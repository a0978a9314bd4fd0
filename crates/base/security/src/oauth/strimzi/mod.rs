//! The `oauth.*` options of Strimzi's handlers. Source: strimzi-kafka-oauth.
//!
//! Invariant: an option is obeyed or refused by name, whether it is in the JAAS text, in Java's
//! options or in a variable such as `OAUTH_CLIENT_ID`.

pub(crate) mod broker;
pub(crate) mod client;
mod options;
