//! Caches values derived from a schema, keyed by the schema's pointer.

use std::collections::HashMap;
use std::collections::hash_map::Entry;
use std::sync::Arc;

use ottla_connect_api::{Result, SchemaRef};

/// Each entry holds its schema, so no other schema can get that address.
pub struct SchemaCache<T> {
    entries: HashMap<usize, (SchemaRef, T)>,
    capacity: usize,
}

impl<T> Default for SchemaCache<T> {
    fn default() -> Self {
        SchemaCache::new(1000)
    }
}

impl<T> SchemaCache<T> {
    pub fn new(capacity: usize) -> Self {
        SchemaCache {
            entries: HashMap::new(),
            capacity,
        }
    }

    pub fn get(&mut self, schema: &SchemaRef, derive: impl FnOnce() -> Result<T>) -> Result<&T> {
        let address = Arc::as_ptr(schema).addr();
        if self.entries.len() >= self.capacity && !self.entries.contains_key(&address) {
            // A schema referenced only by the cache can never be looked up again.
            self.entries
                .retain(|_, (schema, _)| Arc::strong_count(schema) > 1);
            if self.entries.len() * 2 >= self.capacity {
                self.entries.clear();
            }
        }
        Ok(match self.entries.entry(address) {
            Entry::Occupied(entry) => &entry.into_mut().1,
            Entry::Vacant(entry) => &entry.insert((schema.clone(), derive()?)).1,
        })
    }
}

#[cfg(test)]
mod tests {
    use ottla_connect_api::Schema;

    use super::*;

    #[test]
    fn cache_is_bounded_and_safe_against_pointer_reuse() {
        let mut cache = SchemaCache::new(4);
        for scale in 0..100 {
            let schema = Arc::new(Schema::decimal(scale));
            assert_eq!(cache.get(&schema, || Ok(scale)), Ok(&scale));
            assert_eq!(cache.get(&schema, || Ok(-1)), Ok(&scale));
            assert!(cache.entries.len() <= 4);
        }
    }
}
