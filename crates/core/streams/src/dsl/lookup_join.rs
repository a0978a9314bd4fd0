//! Stream-table and stream-global-table joins.

use std::sync::Arc;

use super::rows::TypedStore;
use super::stream::Stream;
use super::table::Table;
use crate::codec::Data;
use crate::context::{Cx, Flow};
use crate::topic::{Store, Topic};
use crate::topology::Topology;

/// A table that is fully replicated to every process, so streams join it by any key without
/// repartitioning. It is loaded before tasks start, and is not time-synchronized with them.
#[doc(alias = "GlobalKTable")]
#[derive(Clone)]
pub struct GlobalTable<K, V>(Arc<TypedStore<K, V>>);

impl Topology {
    /// Reads all partitions of a topic into a store.
    #[doc(alias = "globalTable")]
    pub fn global_table<K: Data, V: Data>(
        &self,
        topic: Topic<K, V>,
        store: impl Into<Store<K, V>>,
    ) -> GlobalTable<K, V> {
        let store = store.into();
        if store.options.history_ms.is_some() || store.options.if_needed {
            self.builder().refuse(format!(
                "the store {} of a global table cannot be versioned or left out",
                store.name
            ));
        }
        GlobalTable(Arc::new(self.read_table(topic, store, true).1))
    }
}

impl<K: Data, V: Data> GlobalTable<K, V> {
    fn get(&self, cx: &mut Cx, key: &K) -> Flow<Option<V>> {
        let (Some(key), Some(global)) = (self.0.key_bytes(key)?, &cx.global) else {
            return Ok(None);
        };
        let stored = global
            .get(self.0.store, &key)
            .map_err(|error| cx.stop(error))?;
        Ok(self.0.read(stored.as_deref())?.map(|row| row.0))
    }
}

impl<K: Data, V: Data> Stream<K, V> {
    /// Joins each record with the table's row for its key, and drops it if there is none. If the
    /// key has changed, the stream goes through `APP-NAME-repartition` first.
    pub fn join<W: Data, R: Clone + 'static>(
        &self,
        name: &str,
        table: &Table<K, W>,
        join: impl Fn(&V, &W) -> R + Send + Sync + 'static,
    ) -> Stream<K, R> {
        self.join_table(name, table, false, move |value, row| {
            row.map(|row| join(value, row))
        })
    }

    /// Like [`join`](Self::join), but keeps unmatched and null-key records.
    #[doc(alias = "leftJoin")]
    pub fn left_join<W: Data, R: Clone + 'static>(
        &self,
        name: &str,
        table: &Table<K, W>,
        join: impl Fn(&V, Option<&W>) -> R + Send + Sync + 'static,
    ) -> Stream<K, R> {
        self.join_table(name, table, true, move |value, row| Some(join(value, row)))
    }

    fn join_table<W: Data, R: Clone + 'static>(
        &self,
        name: &str,
        table: &Table<K, W>,
        is_left_join: bool,
        join: impl Fn(&V, Option<&W>) -> Option<R> + Send + Sync + 'static,
    ) -> Stream<K, R> {
        let input = Stream {
            key: self.key.clone().or(table.changes.key.clone()),
            ..self.clone()
        }
        .repartition_if_needed(name);
        let lookup = table.enable_lookup();
        self.app
            .builder()
            .copartition(input.node, table.changes.node);
        if is_left_join {
            self.app.builder().keep_null_keys(input.node);
        }

        input.feed_any_key(input.keyed_child(), move |cx, key, value, out| {
            let row = match &key {
                _ if value.is_null() => return cx.drop_null(),
                Some(key) if !key.is_null() => lookup(cx, key, cx.record.timestamp)?,
                _ if is_left_join => None,
                Some(_) => return cx.drop_null(),
                None => return cx.drop_keyless(),
            };
            join(&value, row.as_ref().map(|(right, _)| right))
                .map_or(Ok(()), |result| out.pass(cx, key, result))
        })
    }
}

impl<K: Clone + 'static, V: Data> Stream<K, V> {
    /// Joins each record with the global table row that `key` selects. Drops unmatched records.
    pub fn join_global<G: Data, W: Data, R: Clone + 'static>(
        &self,
        table: &GlobalTable<G, W>,
        key: impl Fn(&K, &V) -> Option<G> + Send + Sync + 'static,
        join: impl Fn(&V, &W) -> R + Send + Sync + 'static,
    ) -> Stream<K, R> {
        self.global(table.clone(), key, move |value, row| {
            row.map(|row| join(value, row))
        })
    }

    /// Like [`join_global`](Self::join_global), but keeps unmatched records.
    pub fn left_join_global<G: Data, W: Data, R: Clone + 'static>(
        &self,
        table: &GlobalTable<G, W>,
        key: impl Fn(&K, &V) -> Option<G> + Send + Sync + 'static,
        join: impl Fn(&V, Option<&W>) -> R + Send + Sync + 'static,
    ) -> Stream<K, R> {
        self.app.builder().keep_null_keys(self.node);
        self.global(table.clone(), key, move |value, row| Some(join(value, row)))
    }

    fn global<G: Data, W: Data, R: Clone + 'static>(
        &self,
        table: GlobalTable<G, W>,
        foreign_key: impl Fn(&K, &V) -> Option<G> + Send + Sync + 'static,
        join: impl Fn(&V, Option<&W>) -> Option<R> + Send + Sync + 'static,
    ) -> Stream<K, R> {
        self.feed(self.keyed_child(), move |cx, key, value, out| {
            if value.is_null() {
                return cx.drop_null();
            }
            let row = foreign_key(&key, &value).map_or(Ok(None), |key| table.get(cx, &key))?;
            join(&value, row.as_ref()).map_or(Ok(()), |result| out.emit(cx, key, result))
        })
    }
}
