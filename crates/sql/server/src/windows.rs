//! Describes a query's open windows, to explain why a final result is still pending.

use std::collections::BTreeMap;

use ottla_sql::PersistentQuery;
use ottla_sql_functions::format_timestamp;
use ottla_streams_core::{RunningStreams, StreamsError};

const MAX_SCANNED_WINDOWS: usize = 200_000;

/// Describes the open windows in this server's partitions, if the query has windows. It blocks.
pub(crate) fn describe(query: &PersistentQuery, streams: &RunningStreams) -> Option<String> {
    let (store, delay) = query.windows()?;
    let count = || -> Result<String, StreamsError> {
        let mut read = 0;
        let mut open = 0;
        // The earliest closing time, with its partition and the stream time there.
        let mut next = None::<(i64, i32, i64)>;
        for owner in streams
            .owners(store.name())?
            .into_iter()
            .filter(|owner| owner.is_local)
        {
            // Windows have their own stream time, which filtered-out records do not advance.
            let mut stream_time = i64::MIN;
            let mut closings = BTreeMap::<i64, usize>::new();
            for entry in streams
                .store_in(store.clone(), &[owner.partition])?
                .all_windows(..)?
            {
                let entry = entry?;
                stream_time = stream_time.max(entry.timestamp);
                *closings
                    .entry(entry.key.end.saturating_add(delay))
                    .or_default() += 1;
                read += 1;
                if read > MAX_SCANNED_WINDOWS {
                    return Ok(format!("not counted among more than {MAX_SCANNED_WINDOWS}"));
                }
            }

            closings.retain(|closing, _| *closing > stream_time);
            open += closings.values().sum::<usize>();

            next = next
                .into_iter()
                .chain(
                    closings
                        .keys()
                        .next()
                        .map(|closing| (*closing, owner.partition, stream_time)),
                )
                .min();
        }

        let next = next.map(|(closing, partition, stream_time)| {
            let [closing, stream_time] = [closing, stream_time].map(format_timestamp);
            format!(
                ", next-close: when partition {partition} gets a row of {closing} or later (its \
                 newest is of {stream_time})"
            )
        });
        Ok(format!("{open}{}", next.unwrap_or_default()))
    };

    Some(format!(
        "open-windows: {}",
        count().unwrap_or_else(|error| format!("unknown, because {error}"))
    ))
}
