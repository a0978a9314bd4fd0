//! Buffers a partition's open objects in memory, spilling to a temporary file.
//!
//! The file is unlinked, so a killed worker leaves nothing behind.

use std::collections::{BTreeMap, VecDeque};
use std::fs::File;
use std::io::{self, Cursor, Read, Write};
use std::ops::Range;
use std::os::unix::fs::FileExt;
use std::path::Path;
use std::sync::Arc;

use super::store::Content;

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
    tail: Vec<u8>,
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
        let object = self.objects.entry(folder).or_insert_with(|| Object { first_offset: offset, ..Object::default() });
        let before = object.tail.capacity();
        object.tail.extend_from_slice(bytes);
        let grown = object.tail.capacity() - before;
        self.memory_bytes += grown;
        grown
    }

    /// Moves all records to the file. This blocks.
    pub(super) fn spill(&mut self, directory: &Path) -> io::Result<()> {
        let file = match &self.file {
            Some(file) => file,
            None => self.file.insert(Arc::new(tempfile::tempfile_in(directory)?)),
        };
        for object in self.objects.values_mut().filter(|object| !object.tail.is_empty()) {
            let (tail, start) = (std::mem::take(&mut object.tail), self.file_bytes);
            file.as_ref().write_all(&tail)?;
            self.file_bytes += tail.len() as u64;
            object.spilled.push_back(start..self.file_bytes);
        }
        self.memory_bytes = 0;
        Ok(())
    }

    /// Returns the folder, the first offset and the content of each object.
    pub(super) fn into_objects(self) -> Vec<(String, i64, Content)> {
        let content = |object: Object| -> Content {
            match &self.file {
                Some(file) => Box::new(SpillReader { file: Arc::clone(file), ranges: object.spilled }.chain(Cursor::new(object.tail))),
                None => Box::new(Cursor::new(object.tail)),
            }
        };
        self.objects.into_iter().map(|(folder, object)| (folder, object.first_offset, content(object))).collect()
    }
}

struct SpillReader {
    file: Arc<File>,
    ranges: VecDeque<Range<u64>>,
}

impl Read for SpillReader {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let Some(range) = self.ranges.front_mut() else { return Ok(0) };
        let length = (range.end - range.start).min(buffer.len() as u64);
        self.file.read_exact_at(&mut buffer[..length as usize], range.start)?;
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
