//! Restrictions on queries that a server runs on behalf of users.

use std::fmt;
use std::fs::File;
use std::os::unix::fs::FileExt;

use bytes::Bytes;

/// Maps a record's (topic, key, value) to a masked key and value, or to `None` to keep it.
pub type Mask = Box<dyn Fn(&str, &[u8], &[u8]) -> Option<[Option<Bytes>; 2]> + Send + Sync>;

#[derive(Default)]
pub struct Confinement {
    /// Applied to every record before the query or schema inference sees it.
    pub mask: Option<Mask>,
    /// The limit on temporary file writes; see [`DiskLimitExceeded`]. Enforced only on Linux.
    pub max_written_bytes: Option<u64>,
    /// Whether the first rows are held without a time limit, so that the query can always restart
    /// with wider columns. Suits a small `row_limit`.
    pub holds_rows: bool,
}

impl Confinement {
    pub(crate) fn masked(&self, topic: &str, key: Option<&[u8]>, value: Option<&[u8]>) -> [Option<Bytes>; 2] {
        self.mask.as_ref().and_then(|mask| mask(topic, key.unwrap_or_default(), value.unwrap_or_default())).unwrap_or_default()
    }
}

/// The error for a query that wrote more than this many bytes.
#[derive(Debug)]
pub struct DiskLimitExceeded(pub(crate) u64);

impl fmt::Display for DiskLimitExceeded {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "the query was stopped, because it has written more than {} MB to temporary files", self.0 >> 20)
    }
}

impl std::error::Error for DiskLimitExceeded {}

/// The kernel's per-thread write counter. SQLite does not count or limit its sort files.
pub(crate) struct Writes(File);

impl Writes {
    pub(crate) fn for_current_thread() -> Option<Writes> {
        File::open("/proc/thread-self/io").ok().map(Writes)
    }

    pub(crate) fn bytes(&self) -> Option<u64> {
        let mut text = [0; 512];
        let length = self.0.read_at(&mut text, 0).ok()?;
        str::from_utf8(&text[..length]).ok()?.lines().find_map(|line| line.strip_prefix("wchar: "))?.parse().ok()
    }
}
