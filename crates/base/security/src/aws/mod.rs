//! What any client of AWS needs: credentials, a region, and signatures. Nothing here knows Kafka.
//!
//! Invariant: no code here asks the metadata address of an instance or of a container.

pub(crate) mod credentials;
pub(crate) mod profiles;
pub(crate) mod provider;
pub(crate) mod region;
pub(crate) mod signature;
pub(crate) mod source;
pub(crate) mod sts;
