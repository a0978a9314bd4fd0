//! A collection whose items can be found by their rank while it changes.

/// A chunk is split when it has more items than this, and than `ITEMS_PER_CHUNK_COUNT` for each chunk.
const MIN_CHUNK_ITEMS: usize = 64;

/// Moving an item costs much less than passing a chunk, so chunks are longer than they are many.
const ITEMS_PER_CHUNK_COUNT: usize = 8;

/// Until the first look at it, the items are only gathered. From then on they are in sorted chunks,
/// and a change or a look costs about the root of their number.
pub(super) struct Ranked<T> {
    /// No chunk is empty, and no item is above one in a later chunk.
    chunks: Vec<Vec<T>>,
    /// It is empty unless `chunks` is.
    unsorted: Vec<T>,
    len: usize,
}

impl<T: Ord> Ranked<T> {
    pub(super) fn new() -> Ranked<T> {
        Ranked { chunks: Vec::new(), unsorted: Vec::new(), len: 0 }
    }

    pub(super) fn len(&self) -> usize {
        self.len
    }

    pub(super) fn insert(&mut self, item: T) {
        self.len += 1;
        let Some(index) = self.chunk_for(&item) else { return self.unsorted.push(item) };
        let chunk = &mut self.chunks[index];
        chunk.insert(chunk.partition_point(|other| *other <= item), item);
        self.split(index);
    }

    pub(super) fn remove(&mut self, item: &T) {
        self.sort();
        let Some(index) = self.chunk_for(item) else { return };
        let Ok(position) = self.chunks[index].binary_search(item) else { return };
        self.chunks[index].remove(position);
        self.len -= 1;
        if self.chunks[index].is_empty() {
            self.chunks.remove(index);
        } else {
            self.split(index);
        }
    }

    /// Returns the item that has `rank` items before it.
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

    /// The items become one chunk, which is split only if it changes. Most are looked at just once.
    fn sort(&mut self) {
        if !self.unsorted.is_empty() {
            self.unsorted.sort_unstable();
            self.chunks.push(std::mem::take(&mut self.unsorted));
        }
    }

    /// Returns the first chunk that reaches up to the item, or else the last.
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
            let (mut random, mut ranked, mut sorted) = (Random::new(seed), Ranked::new(), Vec::new());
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
                    assert_eq!((ranked.len(), ranked.get(rank)), (sorted.len(), sorted.get(rank)), "seed {seed}, step {step}");
                }
            }
        }
    }
}
