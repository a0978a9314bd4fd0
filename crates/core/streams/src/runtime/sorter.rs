//! An external merge sort that lets a restore write the state file in a single pass.
//!
//! Changelog keys are unordered, so inserting them directly would touch one B-tree page each.
//! Instead, sorted runs are spilled to a temporary file and merged. The last write of a key wins.

use std::cmp::Reverse;
use std::collections::BinaryHeap;
use std::collections::binary_heap::PeekMut;
use std::fs::File;
use std::io::{self, BufRead, BufReader, BufWriter, Read, Write};
use std::path::Path;

use ottla_sys::files::PositionalIo;

/// The value length that marks a tombstone.
const TOMBSTONE_LEN: u32 = u32::MAX;
/// The size of an entry's header, which holds the key and value lengths.
const HEADER_BYTES: usize = 8;
const BUFFER_BYTES: usize = 32 << 10;

/// A callback for each key and value. `None` is a tombstone.
pub(super) type EntryVisitor<'a> = dyn FnMut(&[u8], Option<&[u8]>) -> io::Result<()> + 'a;

#[derive(Default)]
pub(super) struct Sorter {
    entries: Vec<u8>,
    /// Each entry's 16-byte key prefix, for fast comparisons, and its buffer position.
    index: Vec<([u64; 2], usize)>,
    file: Option<File>,
    /// Where each run ends in the file, the oldest first.
    runs: Vec<u64>,
}

fn header(key: &[u8], value: Option<&[u8]>) -> [u8; HEADER_BYTES] {
    (u64::from(value.map_or(TOMBSTONE_LEN, |value| value.len() as u32)) << 32 | key.len() as u64)
        .to_le_bytes()
}

fn lengths(header: &[u8]) -> (usize, Option<usize>) {
    let both = header
        .first_chunk()
        .map_or(0, |bytes| u64::from_le_bytes(*bytes));
    (
        both as u32 as usize,
        Some((both >> 32) as u32)
            .filter(|length| *length != TOMBSTONE_LEN)
            .map(|length| length as usize),
    )
}

fn entry(bytes: &[u8]) -> (&[u8], Option<&[u8]>) {
    let (key_length, value_length) = lengths(bytes);
    let (key, rest) = bytes[HEADER_BYTES..].split_at(key_length);
    (key, value_length.map(|length| &rest[..length]))
}

impl Sorter {
    pub(super) fn push(&mut self, key: &[u8], value: Option<&[u8]>) {
        let mut prefix = [0; 16];
        let length = key.len().min(prefix.len());
        prefix[..length].copy_from_slice(&key[..length]);
        let prefix = u128::from_be_bytes(prefix);
        self.index
            .push(([(prefix >> 64) as u64, prefix as u64], self.entries.len()));
        self.entries.extend_from_slice(&header(key, value));
        self.entries.extend_from_slice(key);
        self.entries.extend_from_slice(value.unwrap_or_default());
    }

    pub(super) fn memory_bytes(&self) -> usize {
        self.entries.len() + size_of_val(self.index.as_slice())
    }

    pub(super) fn runs(&self) -> usize {
        self.runs.len()
    }

    /// Drains the buffered writes to `visit`, in key order.
    fn drain_memory(&mut self, visit: &mut EntryVisitor<'_>) -> io::Result<()> {
        let Sorter { entries, index, .. } = self;
        let key = |at: usize| entry(&entries[at..]).0;
        // Sort on the integer prefix alone, which allows a branchless sort.
        index.sort_unstable_by_key(|([high, low], _)| u128::from(*high) << 64 | u128::from(*low));
        for same_prefix in index.chunk_by_mut(|a, b| a.0 == b.0) {
            if same_prefix[1..]
                .iter()
                .any(|(_, at)| key(*at) != key(same_prefix[0].1))
            {
                same_prefix.sort_unstable_by_key(|(_, at)| key(*at));
            }
            // Of several writes to a key, the one at the highest position is the latest.
            for writes in same_prefix.chunk_by(|a, b| key(a.1) == key(b.1)) {
                let (key, value) =
                    entry(&entries[writes.iter().fold(0, |last, (_, at)| last.max(*at))..]);
                visit(key, value)?;
            }
        }
        entries.clear();
        index.clear();
        Ok(())
    }

    /// Spills the buffered writes to a file that is created at `path` and unlinked at once.
    pub(super) fn spill(&mut self, path: &Path) -> io::Result<()> {
        if self.index.is_empty() {
            return Ok(());
        }

        let file = match self.file.take() {
            Some(file) => file,
            None => {
                let file = File::options()
                    .read(true)
                    .write(true)
                    .create(true)
                    .truncate(true)
                    .open(path)?;
                std::fs::remove_file(path)?;
                file
            }
        };

        let mut writer = BufWriter::with_capacity(BUFFER_BYTES, file);
        self.drain_memory(&mut |key, value| {
            [&header(key, value), key, value.unwrap_or_default()]
                .iter()
                .try_for_each(|bytes| writer.write_all(bytes))
        })?;

        let file = writer
            .into_inner()
            .map_err(io::IntoInnerError::into_error)?;
        self.runs.push(file.metadata()?.len());
        self.file = Some(file);
        Ok(())
    }

    /// Merges all runs, visiting each key's latest write in key order.
    pub(super) fn finish(mut self, path: &Path, visit: &mut EntryVisitor<'_>) -> io::Result<()> {
        if self.runs.is_empty() {
            return self.drain_memory(visit);
        }

        self.spill(path)?;
        self.entries = Vec::new();
        self.index = Vec::new();
        let Some(file) = &self.file else {
            return Ok(());
        };

        let bounds = [0]
            .into_iter()
            .chain(self.runs.iter().copied())
            .zip(&self.runs);
        let mut runs: Vec<SortedRun<'_>> = bounds
            .map(|(at, end)| {
                SortedRun::new(Section {
                    file,
                    at,
                    end: *end,
                })
            })
            .collect();

        // For equal keys, the newest run's entry is popped first.
        let mut heads = BinaryHeap::new();
        for (number, run) in runs.iter_mut().enumerate() {
            heads.extend(run.advance(Vec::new())?.map(|key| (Reverse(key), number)));
        }

        let mut last: Option<Vec<u8>> = None;
        while let Some(mut head) = heads.peek_mut() {
            let (Reverse(head_key), number) = &mut *head;
            let run = &mut runs[*number];
            let key = std::mem::take(head_key);
            if last.as_ref() != Some(&key) {
                visit(&key, run.has_value.then_some(&run.value))?;
            }
            match run.advance(last.replace(key).unwrap_or_default())? {
                Some(next) => *head_key = next,
                None => drop(PeekMut::pop(head)),
            }
        }

        Ok(())
    }
}

struct Section<'a> {
    file: &'a File,
    at: u64,
    end: u64,
}

impl Read for Section<'_> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let wanted = buffer
            .len()
            .min(usize::try_from(self.end - self.at).unwrap_or(usize::MAX));
        let count = self.file.read_at(&mut buffer[..wanted], self.at)?;
        self.at += count as u64;
        Ok(count)
    }
}

/// A sorted run, and the value of the key that was read last.
struct SortedRun<'a> {
    reader: BufReader<Section<'a>>,
    value: Vec<u8>,
    has_value: bool,
}

impl SortedRun<'_> {
    fn new(section: Section<'_>) -> SortedRun<'_> {
        SortedRun {
            reader: BufReader::with_capacity(BUFFER_BYTES, section),
            value: Vec::new(),
            has_value: false,
        }
    }

    /// Reads the next entry and returns its key, reusing the `key` buffer.
    fn advance(&mut self, mut key: Vec<u8>) -> io::Result<Option<Vec<u8>>> {
        if self.reader.fill_buf()?.is_empty() {
            return Ok(None);
        }
        let mut header = [0; HEADER_BYTES];
        self.reader.read_exact(&mut header)?;
        let (key_length, value_length) = lengths(&header);
        self.has_value = value_length.is_some();
        for (bytes, length) in [
            (&mut key, key_length),
            (&mut self.value, value_length.unwrap_or(0)),
        ] {
            bytes.resize(length, 0);
            self.reader.read_exact(bytes)?;
        }
        Ok(Some(key))
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use proptest::collection::vec;
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn the_last_write_of_each_key_comes_in_order(
            writes in vec((0..20_usize, vec(0..2_u8, 0..3), proptest::option::of(vec(any::<u8>(), 0..3)), 0..8), 0..60)
        ) {
            let folder = tempfile::tempdir()?;
            let path = folder.path().join("runs");
            let (mut sorter, mut model) = (Sorter::default(), BTreeMap::new());
            for (zeros, end, value, chance) in writes {
                // Test zero bytes, which could be confused with a short key's padding.
                let key = [vec![0; zeros / 5 * 5], end].concat();
                sorter.push(&key, value.as_deref());
                model.insert(key, value);
                if chance == 0 {
                    sorter.spill(&path)?;
                }
            }
            let mut sorted = Vec::new();
            sorter.finish(&path, &mut |key, value| {
                sorted.push((key.to_vec(), value.map(<[u8]>::to_vec)));
                Ok(())
            })?;
            prop_assert_eq!(sorted, Vec::from_iter(model));
            prop_assert!(!path.exists());
        }
    }
}
