//! What a certificate says, and whether to believe it. Nothing here reads a file or a clock.

pub(crate) mod certificate;
mod constraints;
mod ecdsa;
pub(crate) mod host_name;
pub(crate) mod lost_lists;
pub mod mapping_rules;
pub mod name;
mod policies;
pub(crate) mod revocation;
pub(crate) mod trust;

#[cfg(test)]
mod tests;
