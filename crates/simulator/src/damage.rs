//! Models silent disk corruption and unreadable blocks.
//!
//! Only detectable corruption is injected. Kafka's formats have no checksum for a batch's offset
//! and leader epoch, nor for the digits of a checkpoint.

use std::ops::{Range, RangeInclusive};
use std::path::{Path, PathBuf};
use std::rc::Rc;

use ottla_wire::common::random::Random;
use ottla_wire::common::uuid::Uuid;
use ottla_wire::protocol::batch::Batches;

use crate::chance::pick;
use crate::kernel::disk::{BLOCK_BYTES, BadBlock};

/// The kinds of files that get damaged.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum FileKind {
    /// A closed segment of a workload topic.
    Segment,
    /// An old segment of a topic that a coordinator loads.
    CoordinatorSegment,
    Index,
    ProducerSnapshot,
    Checkpoint,
    /// A snapshot or an old segment of the metadata log.
    Metadata,
}

impl FileKind {
    pub(crate) fn is_segment(self) -> bool {
        matches!(self, FileKind::Segment | FileKind::CoordinatorSegment)
    }
}

#[derive(Debug)]
pub(crate) struct Damage {
    pub(crate) part: FileKind,
    pub(crate) path: PathBuf,
    /// The file's content before and after corruption. For a segment, only up to its last corrupt
    /// batch, because the rest may be truncated and rewritten.
    pub(crate) sound: Vec<u8>,
    pub(crate) damaged: Vec<u8>,
    /// The partition and offset range affected by the corruption.
    pub(crate) offsets: Option<((Uuid, i32), RangeInclusive<i64>)>,
    /// Set if a block is unreadable instead. The content is then unchanged.
    pub(crate) bad_block: Option<Rc<BadBlock>>,
}

impl Damage {
    pub(crate) fn is_still_on_disk(&self) -> bool {
        match &self.bad_block {
            Some(block) => block.is_in(&self.path),
            None => std::fs::read(&self.path).is_ok_and(|content| self.is_in(&content)),
        }
    }

    /// Returns whether this is a bad block in the last segment that fewer than two intact batches
    /// follow, at which recovery fails.
    pub(crate) fn is_unreadable_log_end(&self) -> bool {
        let Some((block, directory)) = self.bad_block.as_ref().zip(self.path.parent()) else {
            return false;
        };
        let files = std::fs::read_dir(directory)
            .into_iter()
            .flatten()
            .flatten()
            .map(|entry| entry.path());
        let last_segment = files
            .filter(|path| path.extension().is_some_and(|extension| extension == "log"))
            .max();
        let content = std::fs::read(&self.path).unwrap_or_default();
        let intact_count = Batches::new(&content)
            .map_while(Result::ok)
            .take_while(|batch| batch.verify_crc().is_ok())
            .count();
        let intact_after_block = batches(&content)
            .into_iter()
            .take(intact_count)
            .filter(|(bytes, _)| bytes.start >= block.position as usize + BLOCK_BYTES);

        // Recovery cannot always tell one batch from a record's value.
        last_segment.as_ref() == Some(&self.path) && intact_after_block.count() < 2
    }

    /// Returns whether any corrupt bytes remain. An interrupted repair may leave some.
    fn is_in(&self, content: &[u8]) -> bool {
        let mut bytes = content.iter().zip(self.sound.iter().zip(&self.damaged));
        content.len() >= self.sound.len()
            && !content.starts_with(&self.sound)
            && bytes.all(|(byte, (one, other))| byte == one || byte == other)
    }

    /// Reverts this corruption in a file's `content`.
    pub(crate) fn undo(&self, path: &Path, content: &mut [u8]) {
        if path == self.path && self.is_in(content) {
            content[..self.sound.len()].copy_from_slice(&self.sound);
        }
    }
}

/// Returns a corrupted copy of `sound`: a zeroed block, a flipped bit, or a block or batch
/// misplaced from elsewhere in `log`. Blocks are scaled down to suit the small files.
pub(crate) fn corrupt(
    sound: &[u8],
    log: &[u8],
    has_checksums: bool,
    random: &mut Random,
) -> Vec<u8> {
    let mut damaged = sound.to_vec();
    let at = random.below(sound.len() as u64) as usize;
    let size = pick(random, &[64, 128, 512]);
    let block = at / size * size..(at / size * size + size).min(sound.len());
    // The cases are: a zeroed block, a misplaced block, a flipped bit, a misplaced batch. The last
    // two need a checksum to be detected.
    match random.below(if has_checksums { 4 } else { 2 }) {
        0 => damaged[block].fill(0),
        1 => {
            let other = log
                .iter()
                .cycle()
                .skip(random.below((log.len() / size + 1) as u64) as usize * size);
            damaged[block]
                .iter_mut()
                .zip(other)
                .for_each(|(byte, other)| *byte = *other);
        }
        2 => damaged[at] ^= 1 << random.below(8),
        _ => {
            if let Some((place, _)) = batches(sound)
                .into_iter()
                .find(|(place, _)| place.contains(&at))
            {
                let mut others: Vec<_> = batches(log)
                    .into_iter()
                    .filter(|(other, _)| other.len() == place.len())
                    .collect();
                random.shuffle(&mut others);
                others
                    .pop()
                    .into_iter()
                    .for_each(|(other, _)| damaged[place.clone()].copy_from_slice(&log[other]));
            }
        }
    }

    damaged
}

/// Returns the byte range and the offsets of each batch.
pub(crate) fn batches(segment: &[u8]) -> Vec<(Range<usize>, RangeInclusive<i64>)> {
    let mut end = 0;
    let located = Batches::new(segment).map_while(Result::ok).map(|batch| {
        let start = end;
        end += batch.bytes().len();
        (
            start..end,
            batch.header().base_offset..=batch.header().last_offset(),
        )
    });
    located.collect()
}

/// Returns the end position and offset range of a segment's corrupt batches, or `None` if the first
/// one differs only in its offset or leader epoch, which have no checksum.
pub(crate) fn damaged_range(sound: &[u8], damaged: &[u8]) -> Option<(usize, RangeInclusive<i64>)> {
    const LENGTH: Range<usize> = 8..12;
    const MAGIC_POSITION: usize = 16;
    let hit: Vec<_> = batches(sound)
        .into_iter()
        .filter(|(place, _)| sound[place.clone()] != damaged[place.clone()])
        .collect();
    let (first, from) = hit.first()?;
    let (last, to) = hit.last()?;
    let was = &sound[first.clone()];
    let is = &damaged[first.clone()];
    (was[LENGTH] != is[LENGTH] || was[MAGIC_POSITION..] != is[MAGIC_POSITION..])
        .then(|| (last.end, *from.start()..=*to.end()))
}

#[cfg(test)]
mod tests {
    use ottla_wire::protocol::batch::BatchBuilder;
    use ottla_wire::protocol::compression::Compression;

    use super::*;

    #[test]
    fn all_damage_to_a_segment_can_be_noticed_and_undone() {
        let batch = |offset: i64| {
            let mut batch = BatchBuilder::new(Compression::None).base_offset(offset);
            batch
                .append(0, None, Some(&offset.to_be_bytes()), &[])
                .expect("appended");
            batch.finish_vec().expect("a batch")
        };

        let sound: Vec<u8> = (0..10).flat_map(batch).collect();
        let spoiled = (0..500).map(|seed| corrupt(&sound, &sound, true, &mut Random::new(seed)));
        let made: Vec<_> = spoiled
            .filter_map(|content| Some((damaged_range(&sound, &content)?, content)))
            .collect();
        assert!(made.len() > 300, "{}", made.len());

        for ((end, offsets), mut content) in made {
            let valid = Batches::new(&content)
                .map_while(Result::ok)
                .take_while(|batch| batch.verify_crc().is_ok());
            let in_order = (0..)
                .zip(valid)
                .take_while(|(offset, batch)| batch.header().base_offset == *offset)
                .count();
            assert_eq!(in_order as i64, *offsets.start());

            let path = PathBuf::from("0.log");
            let damaged = content[..end].to_vec();
            let damage = Damage {
                part: FileKind::Segment,
                path,
                sound: sound[..end].to_vec(),
                damaged,
                offsets: None,
                bad_block: None,
            };
            damage.undo(&damage.path, &mut content);
            assert_eq!(content, sound);
        }
    }
}
