//! The sources, types and persistent queries created by the commands applied so far.

use std::collections::BTreeSet;
use std::sync::Arc;

use indexmap::IndexMap;

use crate::metastore::Metastore;
use crate::persistent::PersistentQuery;

#[derive(Clone, Default)]
pub(crate) struct Catalog {
    pub(crate) metastore: Metastore,
    pub(crate) queries: IndexMap<String, Arc<PersistentQuery>>,
    pub(crate) paused: BTreeSet<String>,
    /// The next query id suffix. Never reused, so a query cannot inherit stale state.
    pub(crate) next_number: u64,
}

impl Catalog {
    /// Looks up a query by id, ignoring case.
    pub(crate) fn query(&self, id: &str) -> Option<&Arc<PersistentQuery>> {
        self.queries
            .get(id)
            .or_else(|| self.queries.get(&id.to_uppercase()))
    }

    pub(crate) fn writers(&self, name: &str) -> impl Iterator<Item = &Arc<PersistentQuery>> {
        self.queries
            .values()
            .filter(move |query| query.sink.as_ref().is_some_and(|sink| &*sink.name == name))
    }

    /// Returns the query started by this source's CREATE statement, unless terminated.
    pub(crate) fn creating_query(&self, name: &str) -> Option<&Arc<PersistentQuery>> {
        self.queries.values().find(|query| {
            !query.is_insert && &*query.sink.as_ref().unwrap_or(&query.sources[0]).name == name
        })
    }
}
