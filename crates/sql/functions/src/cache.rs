//! A per-call cache of compiled regexes, time patterns, time zones and JSON paths.

use std::collections::HashMap;
use std::sync::{Arc, OnceLock};

use parking_lot::Mutex;

use crate::failure::Outcome;

/// The number of cached entries for an argument that varies by row.
const CAPACITY: usize = 32;

type Compile<T> = Box<dyn Fn(&str) -> Outcome<T> + Send + Sync>;

pub(crate) struct Cache<T> {
    compile: Compile<T>,
    /// The first entry, which serves a constant argument without a lock.
    first: OnceLock<(String, Outcome<T>)>,
    others: Mutex<HashMap<String, Arc<Outcome<T>>>>,
}

impl<T> Cache<T> {
    pub(crate) fn new(compile: impl Fn(&str) -> Outcome<T> + Send + Sync + 'static) -> Cache<T> {
        Cache {
            compile: Box::new(compile),
            first: OnceLock::new(),
            others: Mutex::default(),
        }
    }

    pub(crate) fn with<R>(&self, text: &str, action: impl FnOnce(&T) -> Outcome<R>) -> Outcome<R> {
        let (first, compiled) = self
            .first
            .get_or_init(|| (text.to_owned(), (self.compile)(text)));
        let other;
        let compiled = if first == text {
            compiled
        } else {
            other = self.other(text);
            &other
        };
        action(compiled.as_ref().map_err(Clone::clone)?)
    }

    fn other(&self, text: &str) -> Arc<Outcome<T>> {
        let mut others = self.others.lock();
        if let Some(known) = others.get(text) {
            return known.clone();
        }
        if others.len() == CAPACITY {
            others.clear();
        }
        others
            .entry(text.to_owned())
            .or_insert(Arc::new((self.compile)(text)))
            .clone()
    }
}
