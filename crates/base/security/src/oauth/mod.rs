//! OAUTHBEARER token retrieval for clients and token validation for brokers.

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

pub use self::assertion::sign_jwt;
pub use self::token_source::TokenCallback;

pub(crate) const TOKEN_URL: &str = "sasl.oauthbearer.token.endpoint.url";
