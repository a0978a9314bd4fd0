//! Byte-level logic of each store kind: indexes, expiry, versions and restoration.

use std::collections::VecDeque;

use ottla_wire::protocol::batch::RecordHeader;

use crate::buffer::KeyRange;
use crate::byte_store::Blob;
use crate::context::{Cx, MAX_ROWS_PER_STEP};
use crate::description::StoreKind;
use crate::error::StreamsError;
use crate::layout::{
    FieldReader, INDEX, ROW, TimedKey, malformed, prepend_timestamp, put_sized, row_prefix,
    sortable_time, split_timestamp, time_range,
};
use crate::record::{RecordContext, headers};

type Result<T> = std::result::Result<T, StreamsError>;
type Page = Vec<(Blob, Blob)>;

/// Iterates over a key range with growing read-ahead, and allows writes meanwhile.
pub(crate) struct Cursor {
    store: usize,
    rest: Option<KeyRange>,
    reverse: bool,
    page: VecDeque<(Blob, Blob)>,
    page_size: usize,
}

impl Cursor {
    pub(crate) fn new(store: usize, span: KeyRange, reverse: bool) -> Cursor {
        Cursor {
            store,
            rest: Some(span),
            reverse,
            page: VecDeque::new(),
            page_size: 4,
        }
    }

    /// Returns the next key and value, reading pages of growing size.
    pub(crate) fn next(&mut self, cx: &mut Cx) -> Result<Option<(Blob, Blob)>> {
        if self.page.is_empty()
            && let Some(mut span) = self.rest.take()
        {
            self.page = cx
                .page(self.store, &span, self.reverse, self.page_size)?
                .into();
            if let Some((last, _)) = self.page.get(self.page_size - 1) {
                if self.reverse {
                    span.to = Some(last.to_vec());
                } else {
                    span.pass(last);
                }
                self.rest = Some(span);
                self.page_size = (self.page_size * 4).min(256);
            }
        }
        Ok(self.page.pop_front())
    }
}

/// Reads one bounded batch of entries. Also returns the remaining range, if there may be more.
pub(crate) fn read_batch(
    cx: &mut Cx,
    store: usize,
    mut span: KeyRange,
) -> Result<(Page, Option<KeyRange>)> {
    let page = cx.page(store, &span, false, MAX_ROWS_PER_STEP)?;
    let Some((last, _)) = page.get(MAX_ROWS_PER_STEP - 1) else {
        return Ok((page, None));
    };
    span.pass(last);
    Ok((page, Some(span)))
}

/// Returns the timestamp at or before which rows are expired, even if not yet deleted.
pub(crate) fn expiry_cutoff(cx: &Cx, store: usize) -> i64 {
    let description = &cx.description.stores[store];
    let is_kept = description.kind == StoreKind::Versioned
        || description.kind == StoreKind::Sessions && !cx.settings.compat_in_memory;
    let slack_ms = if cx.settings.compat && !is_kept {
        0
    } else {
        description.slack_ms
    };

    let mut time = cx.state.register(description.time);
    if cx.holds_time() {
        time = time.min(cx.state.register(description.expiry_time));
    }
    time.saturating_sub(description.retention_ms + slack_ms)
}

/// The live rows of one key, with a time from `first` to `last`.
pub(crate) fn timed_rows(cx: &Cx, store: usize, key: &[u8], first: i64, last: i64) -> KeyRange {
    time_range(
        &row_prefix(key),
        first.max(expiry_cutoff(cx, store).saturating_add(1)),
        last,
    )
}

/// Advances the store's time and updates its index. Returns false for an expired row.
fn index_if_live(
    cx: &mut Cx,
    store: usize,
    key: &TimedKey<&[u8]>,
    existed: Option<bool>,
    exists: bool,
) -> bool {
    cx.state.raise(cx.description.stores[store].time, key.time);
    let is_live = key.time > expiry_cutoff(cx, store);
    if is_live && existed != Some(exists) {
        index(cx, store, key, existed != Some(false), exists);
    }
    is_live
}

fn index(cx: &mut Cx, store: usize, key: &TimedKey<&[u8]>, may_exist: bool, exists: bool) {
    cx.state
        .put(store, &key.index(), exists.then(Blob::default), may_exist);
    cx.state
        .lower(cx.description.stores[store].oldest, key.time);
}

/// Parses a changelog key of an expiring store. Returns `None` if the row has expired.
///
/// A changelog ahead of the committed offsets must not advance the store's time, or the windows of
/// reprocessed records would already have expired.
pub(crate) fn restored_key<'a>(
    cx: &mut Cx,
    store: usize,
    logged: &'a [u8],
) -> Result<Option<TimedKey<&'a [u8]>>> {
    let key = TimedKey::from_changelog_key(cx.description.stores[store].kind, logged)?;
    if cx.settings.is_log_exact {
        cx.state.raise(cx.description.stores[store].time, key.time);
    }
    Ok(Some(key).filter(|key| key.time > expiry_cutoff(cx, store)))
}

/// Like `Cx::write`, for time-indexed stores. Like in Java, a row that is too old to store is still
/// written to the changelog and forwarded.
pub(crate) fn write_timed(
    cx: &mut Cx,
    store: usize,
    key: &TimedKey<&[u8]>,
    old: Option<Blob>,
    new: Option<Blob>,
) -> Result<bool> {
    if index_if_live(cx, store, key, Some(old.is_some()), new.is_some()) {
        cx.write(store, &key.row(), old, new)
    } else {
        cx.log(store, &key.row(), new.as_deref()).map(|()| true)
    }
}

/// Deletes expired rows. No tombstones are written: changelog retention removes them.
pub(crate) fn expire(cx: &mut Cx, store: usize) -> Result<()> {
    let oldest = cx.description.stores[store].oldest;
    let last = expiry_cutoff(cx, store);
    let first = cx.state.register(oldest);
    if first > last {
        return Ok(());
    }
    cx.state.set(oldest, last.saturating_add(1));
    expire_span(cx, store, time_range(&[INDEX], first, last))
}

/// Deletes one batch of the index entries in `span` with their rows, and defers the rest.
fn expire_span(cx: &mut Cx, store: usize, span: KeyRange) -> Result<()> {
    // Postpone expiry while pending final results still need their rows.
    let (page, rest) = if cx.deferred.iter().any(|work| work.blocks_commit) {
        (Vec::new(), Some(span))
    } else {
        read_batch(cx, store, span)?
    };

    for (index, _) in page {
        let key = TimedKey::parse(&index)?;
        cx.state.put(store, &index, None, true);

        if cx.description.stores[store].kind == StoreKind::Versioned {
            // This is the oldest version that lookups can need. At most one older version remains.
            let older = time_range(&row_prefix(&key.key), 0, key.time - 1);
            if let Some((row, _)) = cx.page(store, &older, true, 1)?.pop() {
                cx.state.put(store, &row, None, true);
            }
            if cx
                .get(store, &key.row())?
                .is_some_and(|version| !version.is_empty())
            {
                continue;
            }
        }
        cx.state.put(store, &key.row(), None, true);
    }

    if let Some(rest) = rest {
        cx.defer(false, move |cx| Ok(expire_span(cx, store, rest)?));
    }

    Ok(())
}

/// The latest version of a key at `time`, with its timestamp. A tombstone's value is empty.
fn last_version(cx: &mut Cx, store: usize, key: &[u8], time: i64) -> Result<Option<(i64, Blob)>> {
    let last = cx
        .page(store, &time_range(&row_prefix(key), 0, time), true, 1)?
        .pop();
    last.map(|(row, stored)| Ok((TimedKey::parse(&row)?.time, stored)))
        .transpose()
}

/// Reads a versioned row as of `time`. Beyond the history, only the latest version can match.
pub(crate) fn version_as_of(
    cx: &mut Cx,
    store: usize,
    key: &[u8],
    time: i64,
) -> Result<Option<Blob>> {
    let up_to = if time <= expiry_cutoff(cx, store) {
        i64::MAX
    } else {
        time
    };
    Ok(last_version(cx, store, key, up_to)?
        .filter(|(since, stored)| *since <= time && !stored.is_empty())
        .map(|(_, stored)| stored))
}

/// Adds a version. Returns whether it is the latest, or `None` if it is older than the history.
pub(crate) fn put_version(
    cx: &mut Cx,
    store: usize,
    key: &[u8],
    time: i64,
    stored: Option<Blob>,
) -> Result<Option<bool>> {
    let row = TimedKey {
        key,
        time,
        extra: 0,
    };
    if !index_if_live(cx, store, &row, None, true) {
        return Ok(None);
    }
    let latest = last_version(cx, store, key, i64::MAX)?.is_none_or(|(since, _)| since <= time);
    cx.state
        .put(store, &row.row(), Some(stored.unwrap_or_default()), true);
    expire(cx, store)?;
    Ok(Some(latest))
}

/// A suppressed change: Java's `BufferValue`, plus the time at which its wait started.
pub(crate) struct BufferedChange<'a> {
    pub record: RecordContext,
    /// The value that was forwarded last.
    pub prior: Option<&'a [u8]>,
    pub old: Option<&'a [u8]>,
    pub new: Option<&'a [u8]>,
    pub time: i64,
}

const OLD_IS_PRIOR: i32 = -2;
/// The store key that holds a suppression buffer's row count and byte size.
const TOTALS_KEY: [u8; 1] = [2];

impl<'a> BufferedChange<'a> {
    pub(crate) fn parse(stored: &'a [u8]) -> Result<BufferedChange<'a>> {
        let mut fields = FieldReader(split_timestamp(stored)?.1);
        let timestamp = fields.i64()?;
        let offset = fields.i64()?;
        let topic = String::from_utf8_lossy(fields.sized()?.ok_or_else(malformed)?).into();
        let partition = fields.i32()?;

        let mut list = Vec::new();
        for _ in 0..fields.i32()? {
            let key = fields.sized()?.ok_or_else(malformed)?.to_vec().into();
            list.push(RecordHeader {
                key,
                value: fields.sized()?.map(|value| value.to_vec().into()),
            });
        }

        let prior = fields.sized()?;
        let old = if fields.0.starts_with(&OLD_IS_PRIOR.to_be_bytes()) {
            fields.sized().map(|_| prior)?
        } else {
            fields.sized()?
        };
        let record = RecordContext {
            topic,
            partition,
            offset,
            timestamp,
            headers: headers(list),
        };

        Ok(BufferedChange {
            record,
            prior,
            old,
            new: fields.sized()?,
            time: fields.i64()?,
        })
    }

    /// Serializes the row. The timestamp appears twice: as the stored value's prefix, and in the
    /// record's context.
    pub(crate) fn stored(&self) -> Blob {
        let RecordContext {
            topic,
            partition,
            offset,
            timestamp,
            ..
        } = &self.record;

        let mut out = [*timestamp, *timestamp, *offset]
            .map(i64::to_be_bytes)
            .concat();
        put_sized(&mut out, Some(topic.as_bytes()));
        out.extend(partition.to_be_bytes());
        out.extend((self.record.headers().len() as i32).to_be_bytes());

        for header in self.record.headers() {
            put_sized(&mut out, Some(&header.key));
            put_sized(&mut out, header.value.as_deref());
        }

        put_sized(&mut out, self.prior);
        if self.old.is_some() && self.old == self.prior {
            out.extend(OLD_IS_PRIOR.to_be_bytes());
        } else {
            put_sized(&mut out, self.old);
        }

        put_sized(&mut out, self.new);
        out.extend(self.time.to_be_bytes());
        out.into()
    }

    /// Uses Java's size estimate, so that byte limits behave identically.
    fn size_bytes(&self, key: &[u8]) -> i64 {
        let values = [
            self.prior,
            self.old.filter(|_| self.old != self.prior),
            self.new,
        ]
        .into_iter()
        .flatten()
        .map(<[u8]>::len);
        let headers =
            self.record.headers().iter().map(|header| {
                header.key.len() + header.value.as_ref().map_or(0, |value| value.len())
            });
        (28 + key.len() + self.record.topic.len() + values.chain(headers).sum::<usize>()) as i64
    }
}

pub(crate) fn buffered_key(key: &[u8]) -> Vec<u8> {
    [&[ROW], key].concat()
}

/// Returns a suppression buffer's row count and byte size.
pub(crate) fn buffered_totals(cx: &mut Cx, store: usize) -> Result<(i64, i64)> {
    let Some(totals) = cx.get(store, &TOTALS_KEY)? else {
        return Ok((0, 0));
    };
    let mut fields = FieldReader(&totals);
    Ok((fields.i64()?, fields.i64()?))
}

/// Updates a suppression buffer's index and totals when a row changes from `old` to `new`.
pub(crate) fn update_buffer_totals(
    cx: &mut Cx,
    store: usize,
    key: &[u8],
    old: Option<&BufferedChange<'_>>,
    new: Option<&BufferedChange<'_>>,
) -> Result<()> {
    let (mut rows, mut bytes) = buffered_totals(cx, store)?;
    let moves_in_index = old.map(|row| row.time) != new.map(|row| row.time);
    for (row, sign) in [(old, -1), (new, 1)] {
        let Some(row) = row else { continue };
        rows += sign;
        bytes += sign * row.size_bytes(key);
        if moves_in_index {
            cx.state.put(
                store,
                &[&[INDEX], &sortable_time(row.time)[..], key].concat(),
                (sign > 0).then(Blob::default),
                sign < 0,
            );
            cx.state
                .lower(cx.description.stores[store].oldest, row.time);
        }
    }

    cx.state.put(
        store,
        &TOTALS_KEY,
        Some([rows, bytes].map(i64::to_be_bytes).concat().into()),
        true,
    );
    Ok(())
}

pub(crate) fn unmatched_key(left: bool, timestamp: i64, key: &[u8]) -> Vec<u8> {
    [&[u8::from(left)], &sortable_time(timestamp)[..], key].concat()
}

/// Applies one changelog record to a store. A `value` of `None` is a deletion.
pub(crate) fn restore(
    cx: &mut Cx,
    store: usize,
    key: &[u8],
    value: Option<&[u8]>,
    timestamp: i64,
) -> Result<()> {
    let kind = cx.description.stores[store].kind;
    let stored = value.map(|value| prepend_timestamp(timestamp, value));
    match kind {
        StoreKind::KeyValue => drop(cx.state.put(store, key, stored, true)),
        StoreKind::Versioned => drop(put_version(cx, store, key, timestamp, stored)?),
        StoreKind::Windows { .. } | StoreKind::Sessions | StoreKind::JoinWindows => {
            if let Some(key) = restored_key(cx, store, key)? {
                index(cx, store, &key, true, stored.is_some());
                cx.state.put(store, &key.row(), stored, true);
            }
            expire(cx, store)?;
        }
        StoreKind::Unmatched => {
            let mut fields = FieldReader(key);
            let timestamp = fields.i64()?;
            let [left] = fields.array()?;
            cx.state.put(
                store,
                &unmatched_key(left == 1, timestamp, fields.0),
                stored,
                true,
            );
        }
        StoreKind::Suppression => {
            let old = cx.get(store, &buffered_key(key))?;
            let before = old.as_deref().map(BufferedChange::parse).transpose()?;
            let after = stored.as_deref().map(BufferedChange::parse).transpose()?;
            update_buffer_totals(cx, store, key, before.as_ref(), after.as_ref())?;
            cx.state
                .put(store, &buffered_key(key), stored.clone(), old.is_some());
        }
    }

    // During a restore, only expiry defers work.
    cx.deferred
        .pop_front()
        .map_or(Ok(()), |deferred| (deferred.work)(cx))
        .map_err(|error| StreamsError::State(error.to_string()))
}
