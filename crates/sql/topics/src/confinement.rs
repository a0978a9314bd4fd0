//! What holds for the queries of a process that runs them for others.

use std::fmt;
use std::fs::File;
use std::os::unix::fs::FileExt;

use bytes::Bytes;

/// Takes a record's topic, key and value, and returns what replaces the key and the value, if anything.
pub type Mask = Box<dyn Fn(&str, &[u8], &[u8]) -> Option<[Option<Bytes>; 2]> + Send + Sync>;

#[derive(Default)]
pub struct Confinement {
    /// A query, and the guess of its columns, see a record only after this.
    pub mask: Option<Mask>,
    /// A query that writes more to its temporary files ends with [`DiskLimit`]. Only Linux counts that.
    pub max_written_bytes: Option<u64>,
    /// Whether the first rows wait however long the query takes, so that it can always start again
    /// with wider columns. That suits a small `row_limit`.
    pub holds_rows: bool,
}

impl Confinement {
    pub(crate) fn masked(&self, topic: &str, key: Option<&[u8]>, value: Option<&[u8]>) -> [Option<Bytes>; 2] {
        self.mask.as_ref().and_then(|mask| mask(topic, key.unwrap_or_default(), value.unwrap_or_default())).unwrap_or_default()
    }
}

/// A query has written more than so many bytes.
#[derive(Debug)]
pub struct DiskLimit(pub(crate) u64);

impl fmt::Display for DiskLimit {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "the query was stopped, because it has written more than {} MB to temporary files", self.0 >> 20)
    }
}

impl std::error::Error for DiskLimit {}

/// The kernel's count of what one thread has written. SQLite neither counts nor limits the files of
/// its sorts.
pub(crate) struct Writes(File);

impl Writes {
    pub(crate) fn of_this_thread() -> Option<Writes> {
        File::open("/proc/thread-self/io").ok().map(Writes)
    }

    pub(crate) fn bytes(&self) -> Option<u64> {
        let mut text = [0; 512];
        let length = self.0.read_at(&mut text, 0).ok()?;
        str::from_utf8(&text[..length]).ok()?.lines().find_map(|line| line.strip_prefix("wchar: "))?.parse().ok()
    }
}
