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
    /// The number in the next query's id. It never goes back, so no query finds the state of an
    /// earlier one.
    pub(crate) next_number: u64,
}

impl Catalog {
    /// Looks up a query by id, ignoring case.
    pub(crate) fn query(&self, id: &str) -> Option<&Arc<PersistentQuery>> {
        self.queries.get(id).or_else(|| self.queries.get(&id.to_uppercase()))
    }

    pub(crate) fn writers(&self, name: &str) -> impl Iterator<Item = &Arc<PersistentQuery>> {
        self.queries.values().filter(move |query| query.sink.as_ref().is_some_and(|sink| &*sink.name == name))
    }

    /// The query that came with the CREATE of this source, unless it was terminated.
    pub(crate) fn creating_query(&self, name: &str) -> Option<&Arc<PersistentQuery>> {
        self.queries.values().find(|query| !query.is_insert && &*query.sink.as_ref().unwrap_or(&query.sources[0]).name == name)
    }
}
