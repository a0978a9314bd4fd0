//! A task's uncommitted state: a write buffer on top of the committed store, plus registers.
//!
//! Every change is recorded in an undo log, so that a failed record can be rolled back.

use std::cell::Cell;
use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;

use crate::byte_store::{Blob, ByteStore, StoreWrites, bounds};
use crate::description::{Description, Register};
use crate::error::StreamsError;
use crate::record::RecordContext;

/// A cached change that is not yet written to the changelog or forwarded.
pub(crate) struct CachedChange {
    /// The value last forwarded downstream.
    pub old: Option<Blob>,
    pub new: Option<Blob>,
    pub record: RecordContext,
    order: u64,
}

struct Slot {
    key: Blob,
    value: Option<Blob>,
    /// Whether the key may exist in the committed store, so that a delete must be written.
    committed: bool,
    held: Option<CachedChange>,
}

impl Slot {
    /// False for a key created and deleted since the last commit, as sessions often are.
    fn needs_write(&self) -> bool {
        self.committed || self.value.is_some()
    }
}

#[derive(Default)]
struct Buffer {
    slots: Vec<Slot>,
    by_key: HashMap<Blob, usize>,
    /// A sorted key index, built lazily because most stores are never scanned.
    ordered: Option<BTreeMap<Blob, usize>>,
    /// The slots that may hold a change.
    holding: Vec<usize>,
    /// The most recently looked-up slot, cached because most writes follow a read of the key.
    found: Cell<usize>,
    /// The slot count at the last commit, used to presize lazily and avoid rehashing.
    expected: usize,
}

impl Buffer {
    fn find(&self, key: &[u8]) -> Option<usize> {
        let at = *self.by_key.get(key)?;
        self.found.set(at);
        Some(at)
    }

    /// Like `find`, but skips hashing if `key` is the most recently looked-up key.
    fn find_cached(&self, key: &[u8]) -> Option<usize> {
        let at = self.found.get();
        if self.slots.get(at).is_some_and(|slot| *slot.key == *key) {
            Some(at)
        } else {
            self.find(key)
        }
    }

    /// Sets the value of the slot `at`, keeps the ordered index in step, and returns the old value.
    fn replace(&mut self, at: usize, value: Option<Blob>) -> Option<Blob> {
        let slot = &mut self.slots[at];
        let needed_write = slot.needs_write();
        let previous = std::mem::replace(&mut slot.value, value);
        if let Some(ordered) = &mut self.ordered
            && needed_write != slot.needs_write()
        {
            if needed_write {
                ordered.remove(&slot.key)
            } else {
                ordered.insert(slot.key.clone(), at)
            };
        }
        previous
    }
}

enum Undo {
    Created {
        store: usize,
    },
    Replaced {
        store: usize,
        at: usize,
        value: Option<Blob>,
    },
    Held {
        store: usize,
        at: usize,
        held: Option<CachedChange>,
    },
    Register(Register, i64),
}

/// A range of keys: `from <= key < to`.
#[derive(Clone)]
pub(crate) struct KeyRange {
    pub from: Vec<u8>,
    pub to: Option<Vec<u8>>,
}

impl KeyRange {
    pub(crate) fn is_empty(&self) -> bool {
        self.to.as_ref().is_some_and(|to| *to <= self.from)
    }

    /// Advances the range's start past `key`.
    pub(crate) fn pass(&mut self, key: &[u8]) {
        self.from = [key, &[0]].concat();
    }
}

pub(crate) struct State {
    committed: Arc<dyn ByteStore>,
    buffers: Vec<Buffer>,
    registers: Vec<i64>,
    journal: Vec<Undo>,
    order: u64,
    /// Size estimates. Rollbacks do not adjust them, so 0 does not imply empty.
    pub written_bytes: usize,
    pub held_bytes: usize,
}

impl State {
    pub(crate) fn new(description: &Description, committed: Arc<dyn ByteStore>) -> State {
        State {
            committed,
            buffers: description
                .stores
                .iter()
                .map(|_| Buffer::default())
                .collect(),
            registers: description
                .registers
                .iter()
                .map(|register| register.initial)
                .collect(),
            journal: Vec::new(),
            order: 0,
            written_bytes: 0,
            held_bytes: 0,
        }
    }

    pub(crate) fn register(&self, register: Register) -> i64 {
        self.registers[register.0]
    }

    pub(crate) fn set(&mut self, register: Register, value: i64) {
        let previous = std::mem::replace(&mut self.registers[register.0], value);
        if previous != value {
            self.journal.push(Undo::Register(register, previous));
        }
    }

    /// Sets the register to the maximum of itself and `value`, and returns the result.
    pub(crate) fn raise(&mut self, register: Register, value: i64) -> i64 {
        let value = value.max(self.register(register));
        self.set(register, value);
        value
    }

    pub(crate) fn lower(&mut self, register: Register, value: i64) {
        self.set(register, value.min(self.register(register)));
    }

    pub(crate) fn get(&self, store: usize, key: &[u8]) -> Result<Option<Blob>, StreamsError> {
        let buffer = &self.buffers[store];
        match buffer.find(key) {
            Some(at) => Ok(buffer.slots[at].value.clone()),
            None => self.committed.get(store, key),
        }
    }

    /// Writes or deletes. `may_exist` is false if the caller knows that the key has no value.
    /// Returns the key's slot.
    pub(crate) fn put(
        &mut self,
        store: usize,
        key: &[u8],
        value: Option<Blob>,
        may_exist: bool,
    ) -> usize {
        let buffer = &mut self.buffers[store];
        let size = |value: &Option<Blob>| value.as_ref().map_or(0, |value| value.len());
        self.written_bytes += size(&value);

        if let Some(at) = buffer.find_cached(key) {
            let value = buffer.replace(at, value);
            self.written_bytes = self.written_bytes.saturating_sub(size(&value));
            self.journal.push(Undo::Replaced { store, at, value });
            return at;
        }

        if buffer.slots.is_empty() {
            buffer.slots.reserve(buffer.expected);
            buffer.by_key.reserve(buffer.expected);
        }

        let at = buffer.slots.len();
        let slot = Slot {
            key: key.into(),
            value,
            committed: may_exist,
            held: None,
        };
        self.written_bytes += key.len() + size_of::<Slot>() + 64;
        buffer.by_key.insert(slot.key.clone(), at);
        if let Some(ordered) = buffer.ordered.as_mut().filter(|_| slot.needs_write()) {
            ordered.insert(slot.key.clone(), at);
        }

        buffer.slots.push(slot);
        self.journal.push(Undo::Created { store });
        at
    }

    /// Marks a slot as dirty in the cache: not yet written to the changelog or forwarded.
    pub(crate) fn hold(
        &mut self,
        store: usize,
        at: usize,
        old: Option<Blob>,
        record: RecordContext,
    ) {
        let buffer = &mut self.buffers[store];
        let slot = &mut buffer.slots[at];
        let held = slot.held.take();
        let size = |value: &Option<Blob>| value.as_ref().map_or(0, |value| value.len());
        self.held_bytes += size(&slot.value);

        let old = match &held {
            Some(held) => {
                self.held_bytes = self.held_bytes.saturating_sub(size(&held.new));
                held.old.clone()
            }
            None => {
                buffer.holding.push(at);
                self.held_bytes += slot.key.len() + size_of::<CachedChange>();
                old
            }
        };

        self.order += 1;
        slot.held = Some(CachedChange {
            old,
            new: slot.value.clone(),
            record,
            order: self.order,
        });
        self.journal.push(Undo::Held { store, at, held });
    }

    pub(crate) fn has_cached_changes(&self) -> bool {
        self.buffers.iter().any(|buffer| !buffer.holding.is_empty())
    }

    /// Drains one store's cached changes, in the order of their last writes.
    pub(crate) fn release(&mut self, store: usize) -> Vec<(Blob, CachedChange)> {
        let Buffer { slots, holding, .. } = &mut self.buffers[store];
        let take = |at: usize| {
            slots
                .get_mut(at)
                .and_then(|slot| Some((slot.key.clone(), slot.held.take()?)))
        };
        let mut all: Vec<_> = holding.drain(..).filter_map(take).collect();
        all.sort_unstable_by_key(|(_, held)| held.order);
        all
    }

    /// Reads up to `limit` entries of the range, starting from its end if `reverse`.
    pub(crate) fn page(
        &mut self,
        store: usize,
        span: &KeyRange,
        reverse: bool,
        limit: usize,
    ) -> Result<Vec<(Blob, Blob)>, StreamsError> {
        let mut page = Vec::new();
        if span.is_empty() {
            return Ok(page);
        }

        let Buffer { slots, ordered, .. } = &mut self.buffers[store];
        let ordered = ordered.get_or_insert_with(|| {
            slots
                .iter()
                .enumerate()
                .filter(|(_, slot)| slot.needs_write())
                .map(|(at, slot)| (slot.key.clone(), at))
                .collect()
        });

        let mut range = ordered.range::<[u8], _>(bounds(&span.from, span.to.as_deref()));
        let mut written = std::iter::from_fn(|| {
            if reverse {
                range.next_back()
            } else {
                range.next()
            }
        })
        .map(|(_, at)| &slots[*at])
        .peekable();

        // Merge the buffered writes into the committed rows. A write replaces the row of its key,
        // and a write without a value deletes it.
        let entry = |slot: &Slot| Some((slot.key.clone(), slot.value.clone()?));
        self.committed.scan(
            store,
            &span.from,
            span.to.as_deref(),
            reverse,
            &mut |key, value| {
                let mut replaced = false;
                while page.len() < limit
                    && let Some(slot) = written.next_if(|slot| {
                        if reverse {
                            *slot.key >= *key
                        } else {
                            *slot.key <= *key
                        }
                    })
                {
                    replaced = *slot.key == *key;
                    page.extend(entry(slot));
                }

                if !replaced && page.len() < limit {
                    page.push((key.into(), value.into()));
                }

                page.len() < limit
            },
        )?;

        let room = limit - page.len();
        page.extend(written.filter_map(entry).take(room));
        Ok(page)
    }

    /// Returns a savepoint for `undo`, valid until the next `keep`.
    pub(crate) fn mark(&self) -> usize {
        self.journal.len()
    }

    /// Rolls back every change made since `mark`.
    pub(crate) fn undo(&mut self, mark: usize) {
        for undo in self.journal.drain(mark..).rev() {
            match undo {
                Undo::Created { store } => {
                    let buffer = &mut self.buffers[store];
                    if let Some(slot) = buffer.slots.pop() {
                        buffer.by_key.remove(&slot.key);
                        buffer
                            .ordered
                            .as_mut()
                            .map(|ordered| ordered.remove(&slot.key));
                    }
                }
                Undo::Replaced { store, at, value } => drop(self.buffers[store].replace(at, value)),
                Undo::Held { store, at, held } => self.buffers[store].slots[at].held = held,
                Undo::Register(register, value) => self.registers[register.0] = value,
            }
        }
    }

    /// Clears the undo log, making all changes final. Returns whether there were any.
    pub(crate) fn keep(&mut self) -> bool {
        let changed = !self.journal.is_empty();
        self.journal.clear();
        changed
    }

    /// Empties the buffers and the undo log, and returns each store's writes sorted by key.
    pub(crate) fn take_writes(&mut self) -> Vec<StoreWrites> {
        self.journal.clear();
        self.written_bytes = 0;
        let written = self
            .buffers
            .iter_mut()
            .enumerate()
            .filter(|(_, buffer)| !buffer.slots.is_empty());
        let take = |(store, buffer): (usize, &mut Buffer)| {
            let slots = std::mem::take(buffer).slots;
            buffer.expected = slots.len();
            let mut writes: Vec<_> = slots
                .into_iter()
                .filter(Slot::needs_write)
                .map(|slot| (slot.key, slot.value))
                .collect();
            writes.sort_unstable_by(|a, b| a.0.cmp(&b.0));
            StoreWrites { store, writes }
        };
        written.map(take).collect()
    }
}
