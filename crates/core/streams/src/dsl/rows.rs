//! Typed access to a store through its key and value formats.

use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;

use ottla_wire::common::escape;

use crate::byte_store::Blob;
use crate::codec::Data;
use crate::context::{Flow, error_of_panic};
use crate::description::StoreKind;
use crate::error::{StreamsError, Unavailable};
use crate::format::Format;
use crate::layout::{malformed, split_timestamp};
use crate::topic::Store;
use crate::topology::Builder;

/// Returns the given or default format. With neither, sets `problem` and returns a placeholder.
pub(crate) fn resolve_format<T: Data>(
    given: Option<Format<T>>,
    problem: &mut Option<String>,
    place: &str,
) -> Format<T> {
    given.or_else(T::format).unwrap_or_else(|| {
        let name = std::any::type_name::<T>();
        let suggested_fix = if name.contains("Windowed<") {
            "use Topic::windowed, Topic::sessions or key_format"
        } else {
            "use key_format or value_format"
        };
        problem
            .get_or_insert_with(|| format!("{place} needs a format for {name}; {suggested_fix}"));
        Format::new(
            |_, _, _| Err("no format".into()),
            |_, _| Err("no format".into()),
        )
    })
}

/// Like `resolve_format`, but a missing format is always a topology error.
pub(crate) fn require_format<T: Data>(
    builder: &mut Builder,
    given: Option<Format<T>>,
    place: &str,
) -> Format<T> {
    let mut problem = None;
    let format = resolve_format(given, &mut problem, place);
    problem
        .into_iter()
        .for_each(|problem| builder.refuse(problem));
    format
}

/// Detects a `HashMap` or `HashSet` inside `AsJson`, based on the type name.
fn has_json_in_random_order(type_name: &str) -> bool {
    type_name.match_indices("::AsJson<").any(|(at, opening)| {
        let inside = &type_name[at + opening.len()..];
        let mut depth = 1;
        let is_end = |letter: char| {
            depth += i32::from(letter == '<') - i32::from(letter == '>');
            depth == 0
        };
        let wrapped = inside.split(is_end).next().unwrap_or(inside);
        wrapped.contains("::HashMap<") || wrapped.contains("::HashSet<")
    })
}

#[derive(Clone)]
pub(crate) struct TypedStore<K, V> {
    pub store: usize,
    name: Arc<str>,
    pub topic: Arc<str>,
    pub key: Format<K>,
    pub value: Format<V>,
}

impl<K: Data, V: Data> TypedStore<K, V> {
    /// Adds a store. `min_retention_ms` is the retention that its operator needs.
    pub(crate) fn new(
        builder: &mut Builder,
        node: usize,
        store: Store<K, V>,
        kind: StoreKind,
        min_retention_ms: i64,
    ) -> TypedStore<K, V> {
        let Store {
            name,
            key,
            value,
            options,
        } = store;
        let has_windows = matches!(kind, StoreKind::Windows { .. } | StoreKind::Sessions);
        let retention_ms = options.retention_ms.unwrap_or(min_retention_ms);

        if retention_ms < min_retention_ms {
            builder.refuse(format!(
                "the retention of {name} is {retention_ms} ms, but its windows and their grace \
                 need {min_retention_ms} ms"
            ));
        } else if options.retention_ms.is_some() && !has_windows {
            builder.refuse(format!(
                "{name} has no windows, so it cannot have a retention"
            ));
        } else if options.history_ms.is_some() && kind != StoreKind::Versioned {
            builder.refuse(format!(
                "{name} cannot be versioned: only table_in, to_table and materialize keep versions"
            ));
        } else if options.source_as_changelog {
            builder.refuse(format!(
                "only the store of table_in can use its source as its changelog, and {name} is not \
                 such a store"
            ));
        } else if options.if_needed {
            builder.refuse(format!(
                "{name} is always needed, so it cannot have the option if_needed"
            ));
        }

        let at = builder.store(node, &name, kind, retention_ms);
        let spec = &mut builder.stores[at];
        let place = format!("the store {name}");
        spec.description.cached = !options.uncached && (has_windows || kind == StoreKind::KeyValue);
        let key = resolve_format(key, &mut spec.problem, &place);
        let value = resolve_format(value, &mut spec.problem, &place);

        if has_json_in_random_order(std::any::type_name::<K>()) {
            let suggested_fix =
                "so that equal keys get different bytes; use a BTreeMap or a BTreeSet there";
            spec.problem.get_or_insert(format!(
                "the keys of {place} have a hash table in AsJson, whose order is random, \
                 {suggested_fix}"
            ));
        }

        TypedStore {
            store: at,
            name: spec.description.name.as_str().into(),
            topic: spec.description.format_topic.as_str().into(),
            key,
            value,
        }
    }

    /// Adds an uncached store for an operator's internal use.
    pub(crate) fn internal(
        builder: &mut Builder,
        node: usize,
        name: &str,
        kind: StoreKind,
        formats: Formats<K, V>,
    ) -> TypedStore<K, V> {
        TypedStore::new(
            builder,
            node,
            Store {
                key: formats.0,
                value: formats.1,
                ..Store::named(name).uncached()
            },
            kind,
            0,
        )
    }

    /// Serializes a key. Returns `None` for null.
    pub(crate) fn key_bytes(&self, key: &K) -> Flow<Option<Vec<u8>>> {
        if key.is_null() {
            Ok(None)
        } else {
            self.key.encode(&self.topic, key)
        }
    }

    pub(crate) fn value_bytes(&self, value: Option<&V>) -> Flow<Option<Vec<u8>>> {
        value
            .filter(|value| !value.is_null())
            .map_or(Ok(None), |value| self.value.encode(&self.topic, value))
    }

    pub(crate) fn read_key(&self, bytes: &[u8]) -> Flow<K> {
        Ok(self.decode(&self.key, bytes)?.ok_or_else(malformed)?)
    }

    pub(crate) fn read_value(&self, bytes: Option<&[u8]>) -> Flow<Option<V>> {
        bytes.map_or(Ok(None), |bytes| self.decode(&self.value, bytes))
    }

    /// Deserializes stored bytes. A failure is the store's, so that no handler can skip it.
    fn decode<T: Data>(&self, format: &Format<T>, bytes: &[u8]) -> Flow<Option<T>> {
        let decoded = catch_unwind(AssertUnwindSafe(|| format.decode(&self.topic, Some(bytes))));
        match decoded.unwrap_or_else(|payload| Err(error_of_panic(payload))) {
            Err(error) if !error.is::<Unavailable>() => Err(StreamsError::State(format!(
                "cannot read a row of the store {}: {}; use a type that can read the stored rows, \
                 or reset the application",
                self.name,
                escape::line(&error.to_string())
            ))
            .into()),
            decoded => decoded,
        }
    }

    /// Serializes a value and timestamp for the store. Returns `None` for null.
    pub(crate) fn stored(&self, timestamp: i64, value: Option<&V>) -> Flow<Option<Blob>> {
        let Some(value) = value.filter(|value| !value.is_null()) else {
            return Ok(None);
        };
        // Start with an empty buffer, in case the format writes at absolute positions.
        let mut out = Vec::with_capacity(64);
        if !self.value.append(&self.topic, value, &mut out)? {
            return Ok(None);
        }
        out.splice(..0, timestamp.to_be_bytes());
        Ok(Some(out.into()))
    }

    pub(crate) fn read(&self, stored: Option<&[u8]>) -> Flow<Option<(V, i64)>> {
        let Some((timestamp, bytes)) = stored.map(split_timestamp).transpose()? else {
            return Ok(None);
        };
        Ok(self
            .read_value(Some(bytes))?
            .map(|value| (value, timestamp)))
    }
}

pub(crate) type Formats<K, V> = (Option<Format<K>>, Option<Format<V>>);
