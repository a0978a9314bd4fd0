//! The cursor for resuming a scan: the topic id, and `PARTITION:START:EDGE:END` per partition.

use std::collections::BTreeMap;
use std::fmt;

#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Cursor {
    pub(crate) topic_id: String,
    /// Each partition's start offset, resume position and end offset, in non-decreasing order.
    pub(crate) places: BTreeMap<i32, [i64; 3]>,
}

impl Cursor {
    /// Returns `None` if the text is malformed, repeats a partition, or has offsets out of order.
    pub(crate) fn parse(text: &str) -> Option<Cursor> {
        let (topic_id, parts) = text.split_once(',')?;
        let mut places = BTreeMap::new();
        for part in parts.split(',') {
            let numbers = part
                .splitn(4, ':')
                .map(|number| number.parse().ok().filter(|number| *number >= 0));
            let [partition, offsets @ ..]: [i64; 4] =
                numbers.collect::<Option<Vec<i64>>>()?.try_into().ok()?;
            if !offsets.is_sorted()
                || places
                    .insert(i32::try_from(partition).ok()?, offsets)
                    .is_some()
            {
                return None;
            }
        }

        Some(Cursor {
            topic_id: topic_id.to_owned(),
            places,
        })
    }
}

impl fmt::Display for Cursor {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        out.write_str(&self.topic_id)?;
        self.places
            .iter()
            .try_for_each(|(partition, [start, edge, end])| {
                write!(out, ",{partition}:{start}:{edge}:{end}")
            })
    }
}
