//! The tokens of OAUTHBEARER: how a client gets one, and how a broker checks it.

pub(crate) mod assertion;
mod issuer;
pub mod jwks;
pub mod jwt;
mod key_source;
mod retriever;
pub(crate) mod strimzi;
#[cfg(test)]
mod tests;
pub(crate) mod token_source;
mod unsecured;
pub(crate) mod validator;

pub(crate) const TOKEN_URL: &str = "sasl.oauthbearer.token.endpoint.url";
