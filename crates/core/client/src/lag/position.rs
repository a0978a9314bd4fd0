//! A group's committed offset in one partition, and the lag derived from it.
//!
//! Brokers do not know a group's isolation level. A group counts as `read_committed` unless it has
//! committed an offset beyond the last stable one.

use crate::consumer::ConsumerRecord;

/// Spring Kafka's retry topics have this header. Their consumers pause until the time in it.
const RETRY_TIME_HEADER: &str = "retry_topic-backoff-timestamp";

/// The offsets of a partition. Each is `None` if its leader has not reported it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct LogOffsets {
    pub start: Option<i64>,
    /// The last stable offset. Request it after `end`, or new records look uncommitted.
    pub stable: Option<i64>,
    /// The high watermark.
    pub end: Option<i64>,
}

impl LogOffsets {
    /// Returns whether the partition is known to have no records.
    pub fn is_empty(&self) -> bool {
        self.end.is_some_and(|end| end <= self.start.unwrap_or(0))
    }
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct UnreadRecord {
    pub offset: i64,
    pub timestamp: Option<i64>,
    pub producer_id: Option<i64>,
    /// The retry time, before which the consumer deliberately leaves the record unprocessed.
    pub retry_at_ms: Option<i64>,
}

impl UnreadRecord {
    pub(super) fn new(record: &ConsumerRecord, producer_id: Option<i64>) -> UnreadRecord {
        let retry_time = record
            .headers
            .iter()
            .rfind(|header| header.key == RETRY_TIME_HEADER)
            .and_then(|header| header.value.as_deref());
        // The value is a Java BigInteger, which is big-endian without leading zeros.
        let retry_at_ms = retry_time
            .filter(|bytes| bytes.len() < 8)
            .map(|bytes| bytes.iter().fold(0, |ms, byte| ms << 8 | i64::from(*byte)));
        UnreadRecord {
            offset: record.offset,
            timestamp: (record.timestamp >= 0).then_some(record.timestamp),
            producer_id,
            retry_at_ms,
        }
    }
}

/// What a group would get from its next fetch.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum NextRecord {
    #[default]
    Unknown,
    /// The log has nothing more, or only transaction markers and aborted records.
    Nothing,
    Readable(UnreadRecord),
    /// The group is blocked by an open transaction. Holds its first record, if known.
    Blocked(Option<UnreadRecord>),
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Position {
    /// For a share group, this is the start offset.
    pub committed: Option<i64>,
    /// The lag that the broker reports for a share group, whose members acknowledge out of order.
    pub share_lag: Option<i64>,
    pub log: LogOffsets,
    pub next: NextRecord,
}

impl Position {
    /// Sets the offsets of the log. The next record of `previous` is reused if it is still valid.
    pub fn set_log(&mut self, log: LogOffsets, previous: Option<&Position>) {
        self.log = log;
        let unmoved = previous.filter(|position| position.first_unread() == self.first_unread());
        self.next = match (
            self.first_unread().zip(self.readable_end()),
            unmoved.map(|position| (position.next, position.readable_end())),
        ) {
            (None, _) => NextRecord::Unknown,
            (Some((_, end)), Some((NextRecord::Readable(record), _))) if record.offset < end => {
                NextRecord::Readable(record)
            }
            (Some((_, end)), Some((NextRecord::Blocked(record), Some(old_end))))
                if end == old_end =>
            {
                self.at_readable_end(record)
            }
            (Some((_, end)), Some((NextRecord::Nothing, Some(old_end)))) if end == old_end => {
                self.at_readable_end(None)
            }
            (Some((first, end)), _) if first >= end => self.at_readable_end(None),
            _ => NextRecord::Unknown,
        };
    }

    /// Returns the next record for a group that has reached [`Position::readable_end`].
    pub(super) fn at_readable_end(&self, record: Option<UnreadRecord>) -> NextRecord {
        if self.readable_end() < self.log.end {
            NextRecord::Blocked(record)
        } else {
            NextRecord::Nothing
        }
    }

    /// Returns the committed offset, clamped to the log start offset.
    pub fn first_unread(&self) -> Option<i64> {
        // A share group's stored start offset lags, so later records may be acknowledged.
        let acknowledged = self
            .log
            .end
            .zip(self.share_lag)
            .map_or(0, |(end, lag)| end.saturating_sub(lag));
        Some(
            self.committed?
                .max(self.log.start.unwrap_or(0))
                .max(acknowledged),
        )
    }

    pub(super) fn is_read_committed(&self) -> bool {
        self.log.stable.is_some() && self.first_unread() <= self.log.stable
    }

    /// Returns the offset up to which the group can read now.
    pub fn readable_end(&self) -> Option<i64> {
        if self.is_read_committed() {
            self.log.stable.min(self.log.end)
        } else {
            self.log.end
        }
    }

    /// Returns the lag as Kafka's tools print it. It is negative if the log has been truncated.
    pub fn offset_lag(&self) -> Option<i64> {
        self.share_lag
            .or_else(|| Some(self.log.end?.saturating_sub(self.committed?)))
    }

    /// Returns the number of offsets from the next record to the end of the log. Without a
    /// committed offset it is unknown, because only the consumer knows where it will start.
    pub fn unread(&self) -> Option<i64> {
        let from = match self.next {
            _ if self.log.is_empty() => return Some(0),
            NextRecord::Nothing => return Some(0),
            NextRecord::Readable(record) => record.offset,
            NextRecord::Blocked(_) => self.readable_end()?,
            NextRecord::Unknown => self.first_unread()?,
        };
        Some(self.log.end?.saturating_sub(from).max(0))
    }

    /// Returns the number of offsets that were deleted before the group had read them.
    pub fn deleted(&self) -> i64 {
        let known = self
            .log
            .start
            .zip(self.committed)
            .filter(|_| self.share_lag.is_none());
        known.map_or(0, |(start, committed)| {
            start.saturating_sub(committed).max(0)
        })
    }

    /// Returns the age of the next record, which is 0 if there is none.
    pub fn lag_ms(&self, now_ms: i64) -> Option<i64> {
        match self.next {
            NextRecord::Readable(record) | NextRecord::Blocked(Some(record)) => {
                Some(now_ms.saturating_sub(record.timestamp?).max(0))
            }
            _ => self.unread().filter(|unread| *unread == 0),
        }
    }

    /// Returns the largest known [`Position::lag_ms`]; 0 only if every position's lag is 0.
    pub fn max_lag_ms<'a>(
        positions: impl Iterator<Item = &'a Position> + Clone,
        now_ms: i64,
    ) -> Option<i64> {
        let mut ages = positions.map(|position| position.lag_ms(now_ms));
        ages.clone()
            .max()?
            .filter(|ms| *ms > 0 || ages.all(|age| age.is_some()))
    }

    pub fn blocking_producer_id(&self) -> Option<i64> {
        if let NextRecord::Blocked(record) = self.next {
            record?.producer_id
        } else {
            None
        }
    }

    pub fn is_blocked(&self) -> bool {
        matches!(self.next, NextRecord::Blocked(_))
    }
}
