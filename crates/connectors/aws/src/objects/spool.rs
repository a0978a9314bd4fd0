//! Buffers a partition's open objects in memory, spilling to a temporary file.
//!
//! The file is unlinked, so a killed worker leaves nothing behind.

use std::collections::{BTreeMap, VecDeque};
use std::fs::File;
use std::io::{self, Cursor, Read, Write};
use std::ops::Range;
use std::path::Path;
use std::sync::Arc;

use ottla_sys::files::PositionalIo;

use super::store::Content;

/// The most bytes in one buffer, unless a single record is larger. A buffer for a whole object
/// would exceed the task's memory limit whenever it doubles, and the allocator could not reuse it.
const CHUNK_BYTES: usize = 64 << 10;

#[derive(Default)]
pub(super) struct Spool {
    objects: BTreeMap<String, Object>,
    file: Option<Arc<File>>,
    file_bytes: u64,
    memory_bytes: usize,
}

#[derive(Default)]
struct Object {
    first_offset: i64,
    /// The parts of the file that come before `tail`.
    spilled: VecDeque<Range<u64>>,
    /// The chunks in memory, of which none is empty.
    tail: Vec<Vec<u8>>,
}

impl Spool {
    pub(super) fn has(&self, folder: &str) -> bool {
        self.objects.contains_key(folder)
    }

    pub(super) fn object_count(&self) -> usize {
        self.objects.len()
    }

    pub(super) fn memory_bytes(&self) -> usize {
        self.memory_bytes
    }

    /// Adds a record, and returns by how much that has increased [`Spool::memory_bytes`].
    pub(super) fn append(&mut self, folder: String, offset: i64, bytes: &[u8]) -> usize {
        let object = self.objects.entry(folder).or_insert_with(|| Object {
            first_offset: offset,
            ..Object::default()
        });
        let mut chunk = object
            .tail
            .pop_if(|chunk| chunk.len() + bytes.len() <= CHUNK_BYTES)
            .unwrap_or_default();
        let before = chunk.capacity();
        chunk.extend_from_slice(bytes);
        let grown = chunk.capacity() - before;
        if !chunk.is_empty() {
            object.tail.push(chunk);
        }
        self.memory_bytes += grown;
        grown
    }

    /// Moves all records to the file. This blocks.
    pub(super) fn spill(&mut self, directory: &Path) -> io::Result<()> {
        let file = match &self.file {
            Some(file) => file,
            None => self
                .file
                .insert(Arc::new(tempfile::tempfile_in(directory)?)),
        };

        for object in self
            .objects
            .values_mut()
            .filter(|object| !object.tail.is_empty())
        {
            let start = self.file_bytes;
            for chunk in std::mem::take(&mut object.tail) {
                file.as_ref().write_all(&chunk)?;
                self.file_bytes += chunk.len() as u64;
            }
            object.spilled.push_back(start..self.file_bytes);
        }

        self.memory_bytes = 0;
        Ok(())
    }

    /// Returns the folder, the first offset and the content of each object.
    pub(super) fn into_objects(self) -> Vec<(String, i64, Content)> {
        let content = |object: Object| -> Content {
            let tail = ChunkReader {
                chunks: object.tail.into_iter().map(Cursor::new).collect(),
            };
            match &self.file {
                Some(file) => Box::new(
                    SpillReader {
                        file: Arc::clone(file),
                        ranges: object.spilled,
                    }
                    .chain(tail),
                ),
                None => Box::new(tail),
            }
        };
        self.objects
            .into_iter()
            .map(|(folder, object)| (folder, object.first_offset, content(object)))
            .collect()
    }
}

/// Reads chunks in order, and frees each one at its end.
struct ChunkReader {
    chunks: VecDeque<Cursor<Vec<u8>>>,
}

impl Read for ChunkReader {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let Some(chunk) = self.chunks.front_mut() else {
            return Ok(0);
        };
        let length = chunk.read(buffer)?;
        if chunk.position() == chunk.get_ref().len() as u64 {
            self.chunks.pop_front();
        }
        Ok(length)
    }
}

struct SpillReader {
    file: Arc<File>,
    ranges: VecDeque<Range<u64>>,
}

impl Read for SpillReader {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let Some(range) = self.ranges.front_mut() else {
            return Ok(0);
        };
        let length = (range.end - range.start).min(buffer.len() as u64);
        self.file
            .read_exact_at(&mut buffer[..length as usize], range.start)?;
        range.start += length;
        if range.is_empty() {
            self.ranges.pop_front();
        }
        Ok(length as usize)
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn a_large_object_grows_in_small_steps_and_keeps_its_content() {
        let mut spool = Spool::default();
        let mut expected = Vec::new();
        for (offset, size) in (0..200_u8).zip(
            [100, 0, 30_000, CHUNK_BYTES, 100_000, 0]
                .into_iter()
                .cycle(),
        ) {
            let record = vec![offset; size];
            let grown = spool.append("a".to_owned(), offset.into(), &record);
            assert!(
                grown <= size.max(CHUNK_BYTES),
                "a record of {size} bytes has allocated {grown}"
            );
            expected.extend(record);
            if offset == 100 {
                spool.spill(&std::env::temp_dir()).unwrap();
            }
        }

        let mut found = Vec::new();
        spool.into_objects()[0].2.read_to_end(&mut found).unwrap();
        assert!(found == expected);
    }

    proptest! {
        #![proptest_config(ProptestConfig::with_cases(32))]
        #[test]
        fn spilling_at_any_point_preserves_object_contents(steps in prop::collection::vec(("[abc]", ".{0,9}", any::<bool>()), 0..30)) {
            let (mut spool, mut expected) = (Spool::default(), BTreeMap::<String, (i64, String)>::new());
            for (offset, (folder, text, spills)) in (0..).zip(steps) {
                expected.entry(folder.clone()).or_insert((offset, String::new())).1 += &text;
                spool.append(folder, offset, text.as_bytes());
                if spills {
                    spool.spill(&std::env::temp_dir()).unwrap();
                }
            }
            let found = spool.into_objects().into_iter().map(|(folder, first, content)| (folder, (first, io::read_to_string(content).unwrap())));
            prop_assert_eq!(found.collect::<BTreeMap<_, _>>(), expected);
        }
    }
}
