//! X.509 certificate parsing and validation, without file or clock access.

pub(crate) mod certificate;
mod constraints;
mod ecdsa;
pub(crate) mod host_name;
pub mod mapping_rules;
pub(crate) mod missing_crls;
pub mod name;
mod policies;
pub(crate) mod revocation;
pub(crate) mod trust;

#[cfg(test)]
mod tests;

pub use self::certificate::EXPIRED as CERTIFICATE_EXPIRED;
pub use self::missing_crls::CrlIssuers;
