//! The `oauth.*` options of Strimzi's handlers. Source: strimzi-kafka-oauth.
//!
//! Invariant: every option is applied or explicitly rejected, whether it comes from the JAAS
//! config, a system property or a variable such as `OAUTH_CLIENT_ID`.

pub(crate) mod broker;
pub(crate) mod client;
mod options;
