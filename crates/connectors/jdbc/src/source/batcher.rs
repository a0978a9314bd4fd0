//! Splits the rows of a query into batches.
//!
//! Invariant: a batch carries an offset only if it includes the last row with that offset, so
//! resuming neither loses nor duplicates rows.

use ottla_connect_api::Record;

use super::position::Position;

const MAX_BYTES: usize = 2 << 20;

pub(super) type RowBatch = (Vec<Record>, Option<Position>);

pub(super) struct Batcher {
    max_rows: usize,
    records: Vec<Record>,
    size_bytes: usize,
    last: Option<Position>,
    /// The count, size and position of the buffered rows, excluding those at the newest position.
    finished: Option<(usize, usize, Position)>,
}

impl Batcher {
    pub(super) fn new(max_rows: usize) -> Batcher {
        Batcher {
            max_rows,
            records: Vec::new(),
            size_bytes: 0,
            last: None,
            finished: None,
        }
    }

    /// Adds a row, and returns a batch of earlier rows if they fill one.
    pub(super) fn push(
        &mut self,
        record: Record,
        size_bytes: usize,
        position: Position,
    ) -> Option<RowBatch> {
        // A new position means that all rows with the previous one have been added.
        if let Some(last) = self.last.replace(position).filter(|last| *last != position) {
            self.finished = Some((self.records.len(), self.size_bytes, last));
        }
        let cut =
            (self.records.len() >= self.max_rows || self.size_bytes >= MAX_BYTES).then(|| {
                // Cut after the last finished position. Without one, send all rows with no offset.
                let all = (self.records.len(), self.size_bytes, None);
                let (count, size_bytes, position) = self
                    .finished
                    .take()
                    .map_or(all, |(count, size, position)| (count, size, Some(position)));
                let rest = self.records.split_off(count);
                self.size_bytes -= size_bytes;
                (std::mem::replace(&mut self.records, rest), position)
            });
        self.records.push(record);
        self.size_bytes += size_bytes;
        cut
    }

    pub(super) fn finish(self) -> Option<RowBatch> {
        self.last.map(|last| (self.records, Some(last)))
    }
}

#[cfg(test)]
mod tests {
    use ottla_connect_api::Data;
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn an_offset_never_splits_rows_with_the_same_position(mut ids in prop::collection::vec(0..12_i64, 1..60), max_rows in 1..8_usize) {
            ids.sort_unstable();
            let mut batcher = Batcher::new(max_rows);
            let row = |id: i64| Record::new("t", Data::default(), Data::schemaless(id));
            let mut cuts: Vec<RowBatch> = ids.iter().filter_map(|id| batcher.push(row(*id), 1, Position { timestamp: None, id: Some(*id) })).collect();
            cuts.extend(batcher.finish());
            let mut sent = Vec::new();
            for (records, position) in cuts {
                prop_assert!((1..=max_rows).contains(&records.len()));
                sent.extend(records.iter().filter_map(|record| record.value.value.as_i64()));
                if let Some(position) = position {
                    prop_assert_eq!(sent.len(), ids.iter().filter(|id| Some(**id) <= position.id).count());
                }
            }
            prop_assert_eq!(sent, ids);
        }
    }
}
