//! Decides what a power cut leaves of a file's unsynced content.
//!
//! The kernel writes each file back at its own pace, so one log can be complete while another has
//! lost half a minute. Replicas get the same load, so after an outage of several machines they
//! often lack about the same tail.

use std::hash::{DefaultHasher, Hash, Hasher};
use std::path::Path;

use ottla_wire::common::random::Random;

use crate::chance::pick;

/// The size of an atomic disk write, in bytes.
const SECTOR_BYTES: usize = 512;

/// The state of a file that has changed since its last sync.
#[derive(Default)]
pub(super) struct Unsynced {
    /// The content at the last sync.
    pub(super) synced: Vec<u8>,
    /// The file's size before each write since.
    pub(super) sizes: Vec<usize>,
    /// The bytes below this position have been written back with `sync_file_range`.
    pub(super) written_back: usize,
}

/// The kind of loss that a power cut causes on one disk.
#[derive(Clone, Copy)]
pub(super) enum ContentLoss {
    /// No unsynced content survives, as if it had all been in the drive's cache.
    Everything,
    /// The drive has reordered writes, so any sector may be lost.
    Sectors,
    /// Each file loses a tail of its own.
    Tails,
    /// Like `Tails`, but this seed chooses the same tail for a log on every disk.
    EqualTails(u64),
}

impl ContentLoss {
    /// Chooses the loss of a disk. All disks that lose their power together get one `outage_seed`.
    pub(super) fn choose(outage_seed: u64, random: &mut Random) -> ContentLoss {
        match Random::new(outage_seed).below(5) {
            0 | 1 => ContentLoss::EqualTails(outage_seed),
            2 => ContentLoss::Tails,
            _ if random.one_in(3) => ContentLoss::Everything,
            _ => ContentLoss::Sectors,
        }
    }

    /// Returns what remains of the file at `path`, whose content in the page cache is `written`.
    pub(super) fn apply(
        self,
        path: &Path,
        unsynced: &Unsynced,
        written: Vec<u8>,
        random: &mut Random,
    ) -> Vec<u8> {
        match self {
            ContentLoss::Everything => unsynced.synced.clone(),
            ContentLoss::Sectors => lose_sectors(&unsynced.synced, written, random),
            ContentLoss::Tails => lose_tail(unsynced, written, random),
            ContentLoss::EqualTails(seed) => {
                // Replicas roll at different offsets, so the file's own name does not count.
                let directory = path.parent().and_then(Path::file_name);
                let mut hasher = DefaultHasher::new();
                (seed, directory, path.extension()).hash(&mut hasher);
                lose_tail(unsynced, written, &mut Random::new(hasher.finish()))
            }
        }
    }
}

/// Keeps all, none or a prefix of the unsynced content, and always what was written back.
fn lose_tail(unsynced: &Unsynced, written: Vec<u8>, random: &mut Random) -> Vec<u8> {
    let kept = match random.below(3) {
        0 => return written,
        1 => 0,
        _ => {
            let mut ends: Vec<usize> = (0..=written.len()).step_by(SECTOR_BYTES).collect();
            // The last sector of a file that only grows can have been written after any append.
            if written.starts_with(&unsynced.synced) {
                ends.retain(|&end| end > unsynced.synced.len());
                ends.extend(&unsynced.sizes);
                ends.sort_unstable();
            }
            pick(random, &ends)
        }
    };
    keep_prefix(&unsynced.synced, written, kept.max(unsynced.written_back))
}

/// Returns the first `len` bytes of `written`, and after them the synced content.
fn keep_prefix(synced: &[u8], mut written: Vec<u8>, len: usize) -> Vec<u8> {
    written.truncate(len);
    written.extend(synced.iter().skip(written.len()));
    written
}

/// Simulates a torn write: returns a mix of the synced and the unsynced content.
fn lose_sectors(synced: &[u8], written: Vec<u8>, random: &mut Random) -> Vec<u8> {
    match random.below(4) {
        0 => synced.to_vec(),
        1 => written,
        2 => {
            let len = random.below(written.len() as u64 + 1) as usize;
            keep_prefix(synced, written, len / SECTOR_BYTES * SECTOR_BYTES)
        }
        // Keep the new length but only some new sectors. Lost sectors past the old length read as
        // zeros.
        _ => {
            let mut left = synced.to_vec();
            left.resize(written.len(), 0);
            for (sector, new) in left
                .chunks_mut(SECTOR_BYTES)
                .zip(written.chunks(SECTOR_BYTES))
            {
                if random.one_in(2) {
                    sector.copy_from_slice(new);
                }
            }
            left
        }
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    /// Returns the size that a power cut leaves of a file with one synced and three later appends.
    fn size_after(loss: ContentLoss, path: &str, written_back: usize, seed: u64) -> usize {
        let unsynced = Unsynced {
            synced: vec![1; 100],
            sizes: vec![100, 200, 300],
            written_back,
        };
        let mut random = Random::new(seed);
        loss.apply(Path::new(path), &unsynced, vec![1; 600], &mut random)
            .len()
    }

    #[test]
    fn a_file_keeps_a_prefix_with_all_that_was_written_back() {
        let sizes = |written_back| -> BTreeSet<usize> {
            (0..200)
                .map(|seed| size_after(ContentLoss::Tails, "a-0/0.log", written_back, seed))
                .collect()
        };

        assert_eq!(sizes(0), [100, 200, 300, 512, 600].into());
        assert_eq!(sizes(512), [512, 600].into());
    }

    #[test]
    fn replicas_can_lose_the_same_tail_while_another_log_loses_none() {
        let mut outcomes = BTreeSet::new();
        for seed in 0..200 {
            let size = |path, disk| size_after(ContentLoss::EqualTails(seed), path, 0, disk);
            assert_eq!(size("a-0/0.log", 1), size("a-0/7.log", 2));
            outcomes.insert((size("a-0/0.log", 1), size("b-0/0.log", 1)));
        }

        assert!(outcomes.contains(&(100, 600)), "{outcomes:?}");
        assert!(outcomes.contains(&(600, 100)), "{outcomes:?}");
    }
}
