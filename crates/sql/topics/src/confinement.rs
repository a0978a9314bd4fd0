//! Restrictions on queries that a server runs on behalf of users.

use std::fmt;
use std::fs::File;

use ottla_sql_standard::GROUP_MEMORY_ADVICE;
use ottla_sys::files::PositionalIo;

/// Ends the error of a continuous query whose state exceeds the memory limit.
pub(crate) const STATE_MEMORY_ADVICE: &str =
    "narrow it with WHERE, raise --max-memory, or use a server, which keeps state on disk";

#[derive(Default)]
pub struct Confinement {
    /// Whether queries on service topics that may contain passwords are rejected.
    pub protects_secrets: bool,
    /// The limit on temporary file writes; see [`DiskLimitExceeded`]. Enforced only on Linux.
    pub max_written_bytes: Option<u64>,
    /// Whether the first rows are held without a time limit, so that the query can always restart
    /// with wider columns. Suits a small `row_limit`.
    pub holds_rows: bool,
}

/// The error for a query that wrote more than this many bytes.
#[derive(Debug)]
pub struct DiskLimitExceeded(pub(crate) u64);

impl fmt::Display for DiskLimitExceeded {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            f,
            "the query was stopped, because it has written more than {} MB to temporary files",
            self.0 >> 20
        )
    }
}

impl std::error::Error for DiskLimitExceeded {}

/// If the error is about the memory limit, returns it without its advice, which names a flag. It
/// takes the text, because the error of an aggregate has passed through SQLite.
pub fn memory_limit_cause(message: &str) -> Option<&str> {
    let (cause, _) = message
        .split_once(GROUP_MEMORY_ADVICE)
        .or_else(|| message.split_once(STATE_MEMORY_ADVICE))?;
    Some(cause.trim_end_matches([';', ' ']))
}

/// The kernel's per-thread write counter. SQLite does not count or limit its sort files.
pub(crate) struct Writes(File);

impl Writes {
    pub(crate) fn for_current_thread() -> Option<Writes> {
        File::open("/proc/thread-self/io").ok().map(Writes)
    }

    pub(crate) fn bytes(&self) -> Option<u64> {
        let mut text = [0; 512];
        let length = self.0.read_at(&mut text, 0).ok()?;
        str::from_utf8(&text[..length])
            .ok()?
            .lines()
            .find_map(|line| line.strip_prefix("wchar: "))?
            .parse()
            .ok()
    }
}
