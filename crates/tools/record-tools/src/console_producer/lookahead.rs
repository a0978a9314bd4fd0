//! Scans a file of JSON records before sending, to find out which partitions they need.
//!
//! A pipe can be read only once, so its records are checked one by one as they arrive.

use std::fs::File;
use std::io::{BufRead, BufReader, Read, Seek, SeekFrom};

use ottla_wire::common::text::Utf8Reader;
use serde::Deserialize;
use tokio::sync::oneshot;

use super::source;
use crate::record_json::exported;

/// Bounds memory during the scan. Longer lines are read in chunks and ignored.
const MAX_LINE_BYTES: u64 = 8 << 20;

#[derive(Deserialize)]
struct PartitionField {
    partition: Option<i32>,
}

/// Returns the partition count that a file needs, if it is a regular file and names partitions.
pub(super) async fn partitions_needed(path: &str) -> Option<i32> {
    // Only a regular file has a size, and only such a file can be read twice.
    source::size(path).ok()??;
    let file = source::open(path).ok()?;

    let (sender, needed) = oneshot::channel();
    // Use a plain thread, because the runtime waits for blocking tasks even after Ctrl-C.
    std::thread::spawn(move || sender.send(scan_file(file)));
    needed.await.ok().flatten()
}

/// Returns how many partitions a file's records need, and restores the file position.
fn scan_file(mut file: File) -> Option<i32> {
    let start = file.stream_position().ok()?;

    // Lines that are not records are skipped here and reported later, when they are sent.
    let partition = |line: &[u8]| {
        exported::partition(line).or_else(|| {
            serde_json::from_slice::<PartitionField>(line)
                .ok()?
                .partition
        })
    };

    let mut input = BufReader::with_capacity(128 << 10, Utf8Reader::new(&file));
    let mut line = Vec::new();
    let mut largest = None;
    while input
        .by_ref()
        .take(MAX_LINE_BYTES)
        .read_until(b'\n', &mut line)
        .is_ok_and(|count| count > 0)
    {
        largest = largest.max(partition(&line));
        line.clear();
    }

    file.seek(SeekFrom::Start(start)).ok()?;
    largest?.checked_add(1)
}

#[cfg(test)]
mod tests {
    use std::io::{Read, Write};

    use super::*;

    #[test]
    fn scan_restores_the_file_position() {
        let mut file = tempfile::tempfile().unwrap();
        let text = "skipped\n{\"partition\":1,\"value\":null}\nnot JSON\n{\"value\":{\"partition\":9},\"partition\":4}\n{\"value\":\"x\"}\n";
        file.write_all(text.as_bytes()).unwrap();
        file.seek(SeekFrom::Start(8)).unwrap();
        assert_eq!(scan_file(file.try_clone().unwrap()), Some(5));
        let mut rest = String::new();
        file.read_to_string(&mut rest).unwrap();
        assert_eq!(rest, text[8..]);
    }
}
