//! Reads a file of JSON records before the first one is sent, to find out which partitions they
//! name.
//!
//! A pipe can be read only once, so its records are checked one by one as they arrive.

use std::fs::File;
use std::io::{self, BufRead, BufReader, Read, Seek, SeekFrom};

use serde::Deserialize;
use tokio::sync::oneshot;

use crate::common::text::Utf8Reader;

/// A longer line is read in pieces, which are not records, so that it cannot use all memory.
const LONGEST: u64 = 8 << 20;

#[derive(Deserialize)]
struct Place {
    partition: Option<i32>,
}

/// Returns how many partitions the records on standard input need, or `None` if it is not a file or
/// they name no partitions.
pub(super) async fn partitions_needed() -> Option<i32> {
    let (send, needed) = oneshot::channel();
    // This needs its own thread, because a runtime waits for its blocking threads even after
    // Ctrl-C.
    std::thread::spawn(move || send.send(standard_input().and_then(look_through)));
    needed.await.ok().flatten()
}

#[cfg(unix)]
fn standard_input() -> Option<File> {
    use std::os::fd::AsFd;
    Some(File::from(io::stdin().as_fd().try_clone_to_owned().ok()?))
}

#[cfg(not(unix))]
fn standard_input() -> Option<File> {
    None
}

/// Returns the number of partitions that a file's records need, and restores the position in the
/// file.
fn look_through(mut file: File) -> Option<i32> {
    if !file.metadata().ok()?.is_file() {
        return None;
    }
    let start = file.stream_position().ok()?;
    // Lines that are not records are skipped here and reported later, when they are sent.
    let partition = |line: Vec<u8>| serde_json::from_slice::<Place>(&line).ok()?.partition;
    let mut input = BufReader::new(Utf8Reader::new(&file));
    let lines = std::iter::from_fn(move || {
        let mut line = Vec::new();
        (input.by_ref().take(LONGEST).read_until(b'\n', &mut line).ok()? > 0).then_some(line)
    });
    let largest = lines.filter_map(partition).max();
    file.seek(SeekFrom::Start(start)).ok()?;
    largest?.checked_add(1)
}

#[cfg(test)]
mod tests {
    use std::io::{Read, Write};

    use super::*;

    #[test]
    fn a_file_is_looked_through_and_left_as_it_was() {
        let mut file = tempfile::tempfile().unwrap();
        let text =
            "skipped\n{\"partition\":1,\"value\":null}\nnot JSON\n{\"value\":{\"partition\":9},\"partition\":4}\n{\"value\":\"x\"}\n";
        file.write_all(text.as_bytes()).unwrap();
        file.seek(SeekFrom::Start(8)).unwrap();
        assert_eq!(look_through(file.try_clone().unwrap()), Some(5));
        let mut rest = String::new();
        file.read_to_string(&mut rest).unwrap();
        assert_eq!(rest, text[8..]);
    }
}
