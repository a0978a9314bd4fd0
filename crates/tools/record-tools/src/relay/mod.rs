//! Copies a topic's committed records, as whole batches, to another topic or to and from a file.
//! `ottla copy` parses the command line, makes the plan and calls [`run_copy()`].
//!
//! A [`Source`] yields batches with their original offsets. A [`Sink`] stores them unchanged in a
//! file ([`archive`]), or repacks them (`pack`) and writes them to a topic exactly once
//! (`topic_sink`). The copy's [`Journal`] also translates offsets. A [`Period`] limits a source to
//! a time range. The file format is in `docs/reference/formats.md`.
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

pub use description::{Description, GroupOffset, GroupOffsets, PartitionRange};
pub use file_sink::FileSink;
pub use journal::{Journal, JournalMeta};
pub use period::Period;
pub use pump::{CopyProgress, Sink, run_copy};
pub use source::{Source, deleted_offsets_error};
pub use topic::{RetryBackoff, Topic};
pub use topic_sink::{TopicSink, WriteOptions};

/// The bytes read per round. Two rounds are held in memory, and each costs one journal sync.
const READ_ROUND_BYTES: usize = 8 << 20;

/// The fuzz entry point: parses arbitrary bytes as an archive and repacks its batches.
pub fn fuzz_archive(file: &[u8]) {
    let _ = archive::ArchiveScan::from_reader(&mut &file[..]);
    // Fuzzed bytes rarely pass a checksum, so also feed them to the inner parsers directly.
    let _ = archive::ArchiveScan::default().add_records(file, 0);
    let _ = archive::ArchiveScan::default().check_trailer(file);
    if let Ok(piece) = select::select_committed(
        0,
        &bytes::Bytes::copy_from_slice(file),
        Vec::new(),
        1..i64::MAX,
    ) {
        let _ = pack::pack(&piece, 1 << 20);
    }
}
