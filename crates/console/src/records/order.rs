//! Merges records from several partitions into one sequence, for a file or another topic.

use std::collections::HashMap;

use ottla_record_tools::record_json::ParsedRecord;

/// Merges partitions by timestamp, keeping the order within each, so that the newest value of a key
/// in several partitions is written last. `place` returns a record's partition and timestamp.
/// Does nothing if any record lacks either.
pub(crate) fn merge_by_timestamp<T>(
    records: &mut Vec<T>,
    place: impl Fn(&T) -> (Option<i32>, Option<i64>),
) {
    if records
        .iter()
        .any(|record| !matches!(place(record), (Some(_), Some(_))))
    {
        return;
    }

    // Sort by each partition's running maximum, so that the stable sort cannot reorder a partition.
    let mut latest = HashMap::new();
    let timed = |record| {
        let (partition, time) = place(&record);
        (
            *latest
                .entry(partition)
                .and_modify(|latest| *latest = time.max(*latest))
                .or_insert(time),
            record,
        )
    };
    let mut timed: Vec<_> = records.drain(..).map(timed).collect();
    timed.sort_by_key(|(time, _)| *time);
    records.extend(timed.into_iter().map(|(_, record)| record));
}

/// Reorders by timestamp the records of each key that spans partitions, since one future timestamp
/// delays its whole partition in the merge. Returns the number of such keys.
pub(crate) fn order_spread_keys(records: &mut [ParsedRecord]) -> usize {
    let mut places: HashMap<_, Vec<usize>> = HashMap::new();
    for (at, record) in records
        .iter()
        .enumerate()
        .filter(|(_, record)| record.key.is_some() && record.partition.is_some())
    {
        places.entry(record.key.clone()).or_default().push(at);
    }

    places.retain(|_, places| {
        places
            .iter()
            .any(|at| records[*at].partition != records[places[0]].partition)
    });

    for places in places.values() {
        let mut of_key: Vec<_> = places
            .iter()
            .map(|at| std::mem::take(&mut records[*at]))
            .collect();
        merge_by_timestamp(&mut of_key, |record| (record.partition, record.timestamp));
        places
            .iter()
            .zip(of_key)
            .for_each(|(at, record)| records[*at] = record);
    }

    places.len()
}
