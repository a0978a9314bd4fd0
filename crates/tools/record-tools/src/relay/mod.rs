//! Moves the committed records of a topic into another topic or a file, and back, as whole batches.
//! It knows no command line; `ottla copy` makes the plan and calls [`run_copy()`].
//!
//! A [`Source`] returns batches with their own offsets (`select_committed`). A [`Sink`] stores them as they
//! are in a file ([`archive`]), or closes their gaps (`pack`) and writes them to a topic
//! (`topic_sink`, which says why no record arrives twice). The [`Journal`] of that copy also
//! translates offsets. A [`Period`] narrows a source. `docs/tools/copy.md` has the file's format.
//!
//! Invariant: errors are handled like a crash restart: the source resumes at the sink's position.

pub mod archive;
mod description;
mod file_sink;
mod frames;
mod journal;
mod pack;
mod period;
pub mod pump;
mod select;
mod source;
#[cfg(test)]
mod tests;
mod topic;
mod topic_sink;

pub use description::{Description, PartitionRange, GroupOffset, GroupOffsets};
pub use file_sink::FileSink;
pub use journal::{Journal, JournalMeta};
pub use period::Period;
pub use pump::{Sink, CopyProgress, run_copy};
pub use source::{Source, deleted_offsets_error};
pub use topic::{RetryBackoff, Topic};
pub use topic_sink::{TopicSink, WriteOptions};

/// The size of the batches that are read at a time. Two such rounds are in memory, and a journal is
/// synced once for each.
const READ_ROUND_BYTES: usize = 8 << 20;

/// Reads any bytes as a file of `ottla copy`, and packs its batches. The fuzz target calls this.
pub fn fuzz_archive(file: &[u8]) {
    let _ = archive::ArchiveScan::from_reader(&mut &file[..]);
    // Fuzzed bytes rarely pass a checksum, so also feed them to the inner parsers directly.
    let _ = archive::ArchiveScan::default().add_records(file, 0);
    let _ = archive::ArchiveScan::default().check_trailer(file);
    if let Ok(piece) = select::select_committed(0, &bytes::Bytes::copy_from_slice(file), Vec::new(), 1..i64::MAX) {
        let _ = pack::pack(&piece, 1 << 20);
    }
}
