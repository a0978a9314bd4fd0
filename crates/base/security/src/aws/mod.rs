//! AWS credentials, regions and request signing, independent of Kafka.
//!
//! Invariant: this module never contacts an instance or container metadata endpoint.

pub(crate) mod credentials;
pub(crate) mod profiles;
pub(crate) mod provider;
pub(crate) mod region;
pub(crate) mod signature;
pub(crate) mod source;
pub(crate) mod sts;
