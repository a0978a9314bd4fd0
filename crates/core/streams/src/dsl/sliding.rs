//! Sliding window aggregation, following Java's `KStreamSlidingWindowAggregate`.
//!
//! A record has a left window, which ends at its timestamp, and a right window, which starts just
//! after it and exists once another record falls into it. The timestamp of a window's row is that
//! of its newest record. Records before the first `size` milliseconds share `[0, size]`.

use super::table::Change;
use super::window_store::{InputRecord, Windows};
use crate::byte_store::Blob;
use crate::codec::Data;
use crate::context::{Cx, Flow};
use crate::layout::{TimedKey, split_timestamp};
use crate::stores::{self, Cursor};

/// The state of scanning a key's windows for one input record.
struct WindowScan<'a, K, V, A> {
    windows: &'a Windows<K, V, A>,
    record: &'a InputRecord<'a, K, V>,
    size: i64,
    starts: Vec<i64>,
    /// The latest existing window that contains the record's timestamp.
    right: Option<Blob>,
    /// The timestamp of the record before this one.
    previous: Option<i64>,
}

impl<K: Data, V: Data, A: Data> Windows<K, V, A> {
    pub(super) fn add_to_sliding(
        &self,
        cx: &mut Cx,
        record: &InputRecord<'_, K, V>,
        size: i64,
    ) -> Flow {
        let store = self.rows.store;
        let time = record.timestamp;
        let span = stores::timed_rows(
            cx,
            store,
            record.bytes,
            time - 2 * size,
            time.saturating_add(1),
        );

        let pass = WindowScan {
            windows: self,
            record,
            size,
            starts: Vec::new(),
            right: None,
            previous: None,
        };

        if time < size {
            pass.process_early_record(cx, Cursor::new(store, span, false))
        } else {
            pass.process_in_reverse(cx, Cursor::new(store, span, true))
        }
    }
}

impl<K: Data, V: Data, A: Data> WindowScan<'_, K, V, A> {
    /// The next window's start, the timestamp of its newest record, and its row.
    fn next(&mut self, cx: &mut Cx, cursor: &mut Cursor) -> Flow<Option<(i64, i64, Blob)>> {
        let Some((row, stored)) = cursor.next(cx)? else {
            return Ok(None);
        };
        let start = TimedKey::parse(&row)?.time;
        self.starts.push(start);
        Ok(Some((start, split_timestamp(&stored)?.0, stored)))
    }

    /// Adds the record to the existing windows that contain it, newest first, and creates the
    /// missing ones.
    fn process_in_reverse(mut self, cx: &mut Cx, mut cursor: Cursor) -> Flow {
        let time = self.record.timestamp;
        let left_start = self.record.timestamp - self.size;
        let mut before = None;
        while let Some((start, newest, stored)) = self.next(cx, &mut cursor)? {
            if start > time {
                continue;
            } else if start < left_start {
                before = Some(stored);
                self.previous = Some(newest);
                break;
            } else if start > left_start {
                self.right.get_or_insert_with(|| stored.clone());
            }

            self.add(cx, start, Some(stored.clone()), Some(&stored))?;
            if start == left_start {
                if newest >= time {
                    // An earlier record with this timestamp already created all the windows.
                    return Ok(());
                }
                self.previous = Some(newest);
            }
        }

        // Create the previous record's right window, if it contains this record.
        if let Some(previous) = self
            .previous
            .filter(|previous| previous + 1 >= left_start && !self.starts.contains(&(previous + 1)))
        {
            self.add(cx, previous + 1, None, None)?;
            // Unlike Java, avoid creating this window twice when it is also the left window.
            if !cx.settings.compat {
                self.starts.push(previous + 1);
            }
        }

        if !self.starts.contains(&left_start) {
            let before =
                before.filter(|_| self.previous.is_some_and(|previous| previous >= left_start));
            let was = cx.get(
                self.windows.rows.store,
                &TimedKey {
                    key: self.record.bytes,
                    time: left_start,
                    extra: 0,
                }
                .row(),
            )?;
            self.add(cx, left_start, was, before.as_deref())?;
        }

        self.create_right_window(cx)
    }

    /// Handles a record earlier than the window size, whose left window is the one that starts at
    /// 0.
    fn process_early_record(mut self, cx: &mut Cx, mut cursor: Cursor) -> Flow {
        let time = self.record.timestamp;
        let mut first = None;
        while let Some((start, newest, stored)) = self.next(cx, &mut cursor)? {
            if start == 0 {
                first = Some(stored);
                self.previous = Some(newest).filter(|newest| *newest < time);
            } else if start <= time {
                self.right = Some(stored.clone());
                self.add(cx, start, Some(stored.clone()), Some(&stored))?;
            }
        }

        self.right = self.right.or(first.clone());
        self.create_right_window(cx)?;

        if let Some(previous) = self
            .previous
            .filter(|previous| !self.starts.contains(&(previous + 1)))
        {
            self.add(cx, previous + 1, None, None)?;
        }

        self.add(cx, 0, first.clone(), first.as_deref())
    }

    /// Adds the record to a window that is open.
    fn add(&self, cx: &mut Cx, start: i64, was: Option<Blob>, base: Option<&[u8]>) -> Flow {
        if start.saturating_add(self.size) < self.record.close {
            return Ok(());
        }
        self.windows
            .add(cx, self.record, start, was, self.windows.rows.read(base)?)
    }

    /// Creates the window that starts just after the record, if it is missing and has later
    /// records.
    fn create_right_window(&self, cx: &mut Cx) -> Flow {
        let start = self.record.timestamp.saturating_add(1);
        match self.windows.rows.read(self.right.as_deref())? {
            Some((sum, newest))
                if newest > self.record.timestamp && !self.starts.contains(&start) =>
            {
                let row = TimedKey {
                    key: self.record.bytes,
                    time: start,
                    extra: 0,
                };

                self.windows.put(
                    cx,
                    self.record.key,
                    row,
                    None,
                    Change {
                        new: Some(sum),
                        old: None,
                        latest: true,
                    },
                    newest,
                )
            }
            _ => Ok(()),
        }
    }
}
