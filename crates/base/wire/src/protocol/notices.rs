//! Findings for `ottla health` that only a broker can make. They are JSON in a tagged field of the
//! DescribeLogDirs response, added only if the client requests the damage report.

use serde_json::json;

use super::codec::{TaggedField, TaggedFields};

/// The tagged field number, following the quarantine report's tag.
const TAG: u32 = 10_004;

/// A stored `min.insync.replicas` is lower than the one in the properties file.
pub const MIN_ISR_IGNORED: &str = "minIsrOverridden";
pub const CONFIG_OVERRIDDEN: &str = "configOverridden";
pub const USERS_NOT_BACKED_UP: &str = "usersNotBackedUp";
/// The broker was recently elected for partitions that had no eligible replica.
pub const UNCLEAN_ELECTION: &str = "uncleanElection";
/// A follower cannot replace its outdated copy of a compacted log.
pub const COPY_FAILED: &str = "replicaCopyFailed";
/// The broker has a request for `/can-stop`. The message is its id.
pub const ABOUT_TO_STOP: &str = "aboutToStop";
/// The certificate of one of the broker's listeners has expired. The message names both.
pub const LISTENER_EXPIRED: &str = "listenerCertificateExpired";
/// The broker was started by `ottla serve --nodes` with services. The message lists them.
pub const EXPECTED_SERVICES: &str = "expectedServices";

/// The kind, the message and the advice.
pub type Notice = [String; 3];

pub fn add_to(fields: &mut TaggedFields, notices: &[Notice]) {
    if !notices.is_empty() {
        fields.push(TaggedField {
            tag: TAG,
            data: json!(notices).to_string().into(),
        });
    }
}

pub fn from_fields(fields: &TaggedFields) -> Vec<Notice> {
    let field = fields.as_slice().iter().find(|field| field.tag == TAG);
    field
        .and_then(|field| serde_json::from_slice(&field.data).ok())
        .unwrap_or_default()
}
