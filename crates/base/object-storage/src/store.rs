//! The backend trait for stores. Keys are already validated and include the prefix.

use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use bytes::Bytes;
use object_store::UpdateVersion;

use crate::error::Result;

/// A write that is still invisible after this time counts as lost.
pub(crate) const MAX_LAG: Duration = Duration::from_secs(10);

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Object {
    pub key: String,
    pub size: u64,
    /// The last modification time, according to the store's clock.
    pub modified_ms: i64,
}

/// An object's version, for conditional writes. Versions with equal content may compare equal.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Version(pub(crate) Tag);

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Tag {
    OfServer(UpdateVersion),
    Content(Bytes),
}

#[derive(Clone, Debug)]
pub enum Condition {
    Absent,
    Unchanged(Version),
}

impl Version {
    pub(crate) fn with_unquoted_etag(mut self) -> Version {
        if let Tag::OfServer(UpdateVersion {
            e_tag: Some(etag), ..
        }) = &mut self.0
        {
            *etag = etag.trim_start_matches("W/").replace('"', "");
        }
        self
    }
}

impl Condition {
    pub(crate) fn with_unquoted_etag(self) -> Condition {
        if let Condition::Unchanged(version) = self {
            Condition::Unchanged(version.with_unquoted_etag())
        } else {
            Condition::Absent
        }
    }

    /// Evaluates the condition, for stores that use an object's content as its version.
    pub(crate) fn holds(&self, current: Option<&Bytes>) -> bool {
        match self {
            Condition::Absent => current.is_none(),
            Condition::Unchanged(Version(tag)) => {
                matches!(tag, Tag::Content(content) if Some(content) == current)
            }
        }
    }
}

#[async_trait]
pub(crate) trait Store: Send + Sync {
    /// Returns the store's base URL, without a trailing slash.
    fn url(&self) -> String;

    async fn create(&self) -> Result<()> {
        Ok(())
    }

    async fn check(&self, prefix: &str) -> Result<()>;

    async fn get(&self, key: &str, max_bytes: u64) -> Result<(Bytes, Version)>;

    /// Reads a non-empty byte range, truncated to the object's size.
    async fn get_range(&self, key: &str, range: Range<u64>) -> Result<Bytes>;

    async fn head(&self, key: &str) -> Result<Object>;

    async fn put(&self, key: &str, data: Bytes, condition: Option<Condition>) -> Result<Version>;

    fn writer(self: Arc<Self>, key: String) -> Box<dyn Writer>;

    /// Lists the objects under `prefix`, in any order.
    async fn list(&self, prefix: &str) -> Result<Vec<Object>>;

    /// Lists the folders under `prefix`, in any order and possibly with duplicates.
    async fn folders(&self, prefix: &str) -> Result<Vec<String>>;

    async fn delete(&self, key: &str) -> Result<()>;
}

/// Dropping an unfinished writer removes what it has written.
#[async_trait]
pub(crate) trait Writer: Send + Sync {
    async fn write(&mut self, data: Bytes) -> Result<()>;

    async fn finish(&mut self) -> Result<()>;

    /// Removes the partial upload and waits for completion. Dropping only starts the removal.
    async fn abort(&mut self) {}
}
