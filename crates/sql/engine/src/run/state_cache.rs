//! Caches large aggregation states in decoded form.
//!
//! A store holds bytes, and decoding a long array costs far more than adding a row to it.
//!
//! Invariant: the cache key is the whole serialized state, so a restore or rollback can only cause
//! a miss.

use std::collections::HashMap;
use std::sync::Arc;

use ottla_sql_functions::row_bytes;
use ottla_sql_language::Column;
use ottla_streams_core::{BoxError, Format};
use parking_lot::Mutex;

use super::data::Values;

/// Smaller states are not cached: decoding them is as fast as a lookup.
const MIN_BYTES: usize = 1 << 10;
/// The cache size per query. The cache is cleared when it is exceeded.
const MEMORY_BYTES: usize = 16 << 20;

struct Entry {
    bytes: Vec<u8>,
    state: Values,
    memory_bytes: usize,
}

#[derive(Default)]
struct StateCache {
    /// States written but not yet read back, keyed by fingerprint.
    written: HashMap<u64, Entry>,
    memory_bytes: usize,
    /// The state read last. Its bytes are reused if it is written back unchanged.
    last_read: Option<Entry>,
}

struct CachingFormat {
    plain: Format<Values>,
    columns: Vec<Column>,
    memory: Mutex<StateCache>,
}

/// Wraps `plain` in a cache for the rows of one store.
pub(super) fn with_cache(plain: Format<Values>, columns: Vec<Column>) -> Format<Values> {
    let reader = Arc::new(CachingFormat {
        plain,
        columns,
        memory: Mutex::default(),
    });
    let writer = Arc::clone(&reader);
    Format::with_nulls(
        move |topic, state, out| writer.write(topic, state, out),
        move |topic, bytes| reader.read(topic, bytes),
    )
}

impl CachingFormat {
    fn read(&self, topic: &str, bytes: Option<&[u8]>) -> Result<Option<Values>, BoxError> {
        let Some(large) = bytes.filter(|bytes| bytes.len() >= MIN_BYTES) else {
            return self.plain.decode(topic, bytes);
        };
        let fingerprint = fingerprint(large);
        let found = self
            .memory
            .lock()
            .take(fingerprint)
            .filter(|entry| entry.bytes == large);
        let Some(entry) = found else {
            return self.plain.decode(topic, bytes);
        };
        let state = entry.state.clone();
        self.memory.lock().last_read = Some(entry);
        Ok(Some(state))
    }

    /// Appends the encoded state, and caches it if it is large. Returns false if it encodes to
    /// null.
    fn write(&self, topic: &str, state: &Values, out: &mut Vec<u8>) -> Result<bool, BoxError> {
        let last_read = self.memory.lock().last_read.take();
        if let Some(unchanged) = last_read.filter(|entry| entry.state == *state) {
            out.extend_from_slice(&unchanged.bytes);
            self.keep(unchanged);
            return Ok(true);
        }
        let Some(bytes) = self.plain.encode(topic, state)? else {
            return Ok(false);
        };
        out.extend_from_slice(&bytes);
        if bytes.len() >= MIN_BYTES {
            // `row_bytes` counts only half of an element's actual memory, so double it.
            let memory_bytes = bytes.capacity() + 2 * row_bytes(&state.0, &self.columns);
            self.keep(Entry {
                bytes,
                state: state.clone(),
                memory_bytes,
            });
        }
        Ok(true)
    }

    fn keep(&self, entry: Entry) {
        let fingerprint = fingerprint(&entry.bytes);
        let mut memory = self.memory.lock();
        memory.take(fingerprint);
        if memory.memory_bytes + entry.memory_bytes > MEMORY_BYTES {
            *memory = StateCache::default();
        }
        memory.memory_bytes += entry.memory_bytes;
        memory.written.insert(fingerprint, entry);
    }
}

impl StateCache {
    fn take(&mut self, fingerprint: u64) -> Option<Entry> {
        let entry = self.written.remove(&fingerprint)?;
        self.memory_bytes -= entry.memory_bytes;
        Some(entry)
    }
}

/// A fast hash. A collision only causes an eviction.
fn fingerprint(bytes: &[u8]) -> u64 {
    let mix =
        |hash: u64, word: u64| (hash.rotate_left(5) ^ word).wrapping_mul(0x517c_c1b7_2722_0a95);
    let (words, rest) = bytes.as_chunks();
    let of_words = words
        .iter()
        .fold(0, |hash, word| mix(hash, u64::from_le_bytes(*word)));
    rest.iter()
        .fold(of_words, |hash, byte| mix(hash, u64::from(*byte)))
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::{AtomicUsize, Ordering};

    use ottla_sql_language::SqlType;

    use super::*;

    #[test]
    fn a_large_state_is_not_decoded_again_and_encoded_only_if_it_has_changed() {
        static ENCODED: AtomicUsize = AtomicUsize::new(0);
        static DECODED: AtomicUsize = AtomicUsize::new(0);

        let plain = Format::new(
            |_, state: &Values, out: &mut Vec<u8>| {
                ENCODED.fetch_add(1, Ordering::Relaxed);
                out.extend(state.0[0].as_str().unwrap().bytes());
                Ok(())
            },
            |_, bytes| {
                DECODED.fetch_add(1, Ordering::Relaxed);
                Ok(Values(vec![str::from_utf8(bytes)?.into()]))
            },
        );

        let format = with_cache(plain, vec![Column::value("A", SqlType::String)]);
        let counts = || {
            (
                ENCODED.load(Ordering::Relaxed),
                DECODED.load(Ordering::Relaxed),
            )
        };
        let texts = ["a", "b"].map(|letter| letter.repeat(MIN_BYTES));
        let states = texts
            .each_ref()
            .map(|text| Values(vec![text.as_str().into()]));
        for state in &states {
            format.encode("t", state).unwrap();
        }

        for (text, state) in texts.iter().zip(&states).cycle().take(6) {
            assert_eq!(
                format.decode("t", Some(text.as_bytes())).unwrap().as_ref(),
                Some(state)
            );
            assert_eq!(format.encode("t", state).unwrap().unwrap(), text.as_bytes());
        }

        assert_eq!(counts(), (2, 0));

        // After a rollback the store still has the old bytes.
        format.decode("t", Some(texts[0].as_bytes())).unwrap();
        assert_eq!(
            format.encode("t", &states[1]).unwrap().unwrap(),
            texts[1].as_bytes()
        );
        assert_eq!(
            format
                .decode("t", Some(texts[0].as_bytes()))
                .unwrap()
                .as_ref(),
            Some(&states[0])
        );
        assert_eq!(counts(), (3, 1));
    }
}
