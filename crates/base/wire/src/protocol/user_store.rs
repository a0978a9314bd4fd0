//! How the single user store of `ottla serve --secure` appears in the protocol and the metadata.

/// The tagged field of a DescribeUserScramCredentials response from a node with a single user
/// store.
pub const TAG: u32 = 10_040;

const MARKER_PREFIX: &str = "ottla-imported:";

/// Returns the name of the SCRAM credential which records that the generated password or the
/// revocation with this fingerprint was imported. Apache Kafka and older releases preserve it.
pub fn marker_name(fingerprint: &[u8]) -> String {
    format!("{MARKER_PREFIX}{}", String::from_utf8_lossy(fingerprint))
}

pub fn is_marker(name: &str) -> bool {
    name.starts_with(MARKER_PREFIX)
}
