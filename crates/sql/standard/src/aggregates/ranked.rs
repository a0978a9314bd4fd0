//! A mutable collection with lookup by rank.

/// A chunk is split above max(this, `ITEMS_PER_CHUNK_COUNT` * number of chunks) items.
const MIN_CHUNK_ITEMS: usize = 64;

/// The ratio of chunk length to chunk count: moving an item is cheaper than skipping a chunk.
const ITEMS_PER_CHUNK_COUNT: usize = 8;

/// Unsorted until the first lookup, then kept in sorted chunks with O(sqrt n) operations.
pub(super) struct RankedMultiset<T> {
    /// Non-empty chunks, in ascending order of their items.
    chunks: Vec<Vec<T>>,
    /// Non-empty only while `chunks` is empty.
    unsorted: Vec<T>,
    len: usize,
}

impl<T: Ord> RankedMultiset<T> {
    pub(super) fn new() -> RankedMultiset<T> {
        RankedMultiset {
            chunks: Vec::new(),
            unsorted: Vec::new(),
            len: 0,
        }
    }

    pub(super) fn len(&self) -> usize {
        self.len
    }

    pub(super) fn insert(&mut self, item: T) {
        self.len += 1;
        let Some(index) = self.chunk_for(&item) else {
            return self.unsorted.push(item);
        };
        let chunk = &mut self.chunks[index];
        chunk.insert(chunk.partition_point(|other| *other <= item), item);
        self.split(index);
    }

    pub(super) fn remove(&mut self, item: &T) {
        self.sort();
        let Some(index) = self.chunk_for(item) else {
            return;
        };
        let Ok(position) = self.chunks[index].binary_search(item) else {
            return;
        };
        self.chunks[index].remove(position);
        self.len -= 1;
        if self.chunks[index].is_empty() {
            self.chunks.remove(index);
        } else {
            self.split(index);
        }
    }

    /// Returns the item with the given 0-based rank.
    pub(super) fn get(&mut self, mut rank: usize) -> Option<&T> {
        self.sort();
        for chunk in &self.chunks {
            if rank < chunk.len() {
                return chunk.get(rank);
            }
            rank -= chunk.len();
        }
        None
    }

    /// Sorts into one chunk. Splitting is deferred, since most sets are queried only once.
    fn sort(&mut self) {
        if !self.unsorted.is_empty() {
            self.unsorted.sort_unstable();
            self.chunks.push(std::mem::take(&mut self.unsorted));
        }
    }

    /// Returns the first chunk whose maximum is at least `item`, or else the last chunk.
    fn chunk_for(&self, item: &T) -> Option<usize> {
        let (_, before_last) = self.chunks.split_last()?;
        Some(before_last.partition_point(|chunk| chunk.last() < Some(item)))
    }

    fn split(&mut self, index: usize) {
        let length = self.chunks[index].len();
        if length > MIN_CHUNK_ITEMS.max(ITEMS_PER_CHUNK_COUNT * self.chunks.len()) {
            let upper = self.chunks[index].split_off(length / 2);
            self.chunks[index].shrink_to_fit();
            self.chunks.insert(index + 1, upper);
        }
    }
}

#[cfg(test)]
mod tests {
    use ottla_wire::common::random::Random;

    use super::*;

    #[test]
    fn ranks_are_those_of_a_sorted_list() {
        for (seed, spread) in [(1, 3), (2, 100), (3, u64::MAX)] {
            let mut random = Random::new(seed);
            let mut ranked = RankedMultiset::new();
            let mut sorted = Vec::new();
            for step in 0..6000 {
                let grows = step < 500 || random.one_in(5) == (step > 2500);
                if grows || sorted.is_empty() {
                    let item = random.below(spread);
                    sorted.insert(sorted.partition_point(|other| *other < item), item);
                    ranked.insert(item);
                } else {
                    ranked.remove(&sorted.remove(random.below(sorted.len() as u64) as usize));
                }

                if step >= 500 {
                    let rank = random.below(sorted.len() as u64 + 1) as usize;
                    assert_eq!(
                        (ranked.len(), ranked.get(rank)),
                        (sorted.len(), sorted.get(rank)),
                        "seed {seed}, step {step}"
                    );
                }
            }
        }
    }
}
