//! An in-memory store with fault injection, for tests.

use std::collections::BTreeMap;
use std::fmt;
use std::ops::Range;
use std::sync::{Arc, Weak};
use std::time::Duration;

use async_trait::async_trait;
use bytes::Bytes;
use parking_lot::Mutex;

use crate::bucket::Bucket;
use crate::error::{Error, ErrorKind, Result, conflict, not_found, too_large, unavailable};
use crate::store::{Condition, Object, Store, Tag, Version, Writer};

static NAMED_STORES: Mutex<BTreeMap<String, Weak<Mutex<State>>>> = Mutex::new(BTreeMap::new());

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Operation {
    Get,
    Head,
    Put,
    List,
    Delete,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Fault {
    /// The request fails without being applied.
    Fail(ErrorKind),
    /// The request is applied, but returns an error.
    LoseAnswer,
    Delay(Duration),
    /// Half of the bytes are returned or stored, or half of the keys are listed.
    CutShort,
    /// Flips this bit (modulo the size) in the returned or stored data.
    FlipBit(u64),
    /// A write or a deletion succeeds without effect.
    Ignore,
    IgnoreCondition,
}

/// An in-memory store. Clones share the same objects.
#[derive(Clone, Default)]
pub struct Memory(Arc<Mutex<State>>);

type FaultInjector = dyn FnMut(Operation, &str) -> Option<Fault> + Send;

#[derive(Default)]
struct State {
    name: String,
    /// The content of each object, and when it was written.
    objects: BTreeMap<String, (Bytes, i64)>,
    /// The fault injector. It has its own lock, so that it can read the objects.
    decide: Option<Arc<Mutex<Box<FaultInjector>>>>,
    clock: Option<Box<dyn Fn() -> i64 + Send>>,
    requests: [u64; 5],
}

impl State {
    fn insert(&mut self, key: &str, data: Bytes) {
        let now_ms = self
            .clock
            .as_ref()
            .map_or_else(crate::now_ms, |clock| clock());
        self.objects.insert(key.to_owned(), (data, now_ms));
    }

    fn content(&self, key: &str) -> Result<&Bytes> {
        self.objects
            .get(key)
            .map(|(data, _)| data)
            .ok_or_else(not_found)
    }
}

impl Memory {
    pub fn new() -> Memory {
        Memory::default()
    }

    /// Creates a store that is registered as `memory://NAME` until its last clone is dropped.
    pub fn named(name: &str) -> Memory {
        let memory = Memory(Arc::new(Mutex::new(State {
            name: name.to_owned(),
            ..State::default()
        })));
        NAMED_STORES
            .lock()
            .insert(name.to_owned(), Arc::downgrade(&memory.0));
        memory
    }

    pub(crate) fn find(name: &str) -> Option<Memory> {
        NAMED_STORES.lock().get(name)?.upgrade().map(Memory)
    }

    pub fn bucket(&self) -> Bucket {
        Bucket::from_store(self.clone())
    }

    /// Sets the fault injector, which gets each request's operation and full key.
    pub fn set_faults(
        &self,
        decide: impl FnMut(Operation, &str) -> Option<Fault> + Send + 'static,
    ) {
        let decide: Box<FaultInjector> = Box::new(decide);
        self.0.lock().decide = Some(Arc::new(Mutex::new(decide)));
    }

    pub fn clear_faults(&self) {
        self.0.lock().decide = None;
    }

    pub fn set_clock(&self, now_ms: impl Fn() -> i64 + Send + 'static) {
        self.0.lock().clock = Some(Box::new(now_ms));
    }

    pub fn objects(&self) -> BTreeMap<String, Bytes> {
        self.0
            .lock()
            .objects
            .iter()
            .map(|(key, (data, _))| (key.clone(), data.clone()))
            .collect()
    }

    pub fn insert(&self, key: &str, data: Bytes) {
        self.0.lock().insert(key, data);
    }

    pub fn remove(&self, key: &str) -> Option<Bytes> {
        self.0.lock().objects.remove(key).map(|(data, _)| data)
    }

    pub fn requests(&self, operation: Operation) -> u64 {
        self.0.lock().requests[operation as usize]
    }

    /// Counts a request and runs `work` for it, applying any injected fault.
    async fn serve<T>(
        &self,
        operation: Operation,
        key: &str,
        work: impl FnOnce(&mut State, Option<Fault>) -> Result<T>,
    ) -> Result<T> {
        self.0.lock().requests[operation as usize] += 1;
        let decide = self.0.lock().decide.clone();
        let fault = decide
            .as_ref()
            .and_then(|decide| (*decide.lock())(operation, key));
        match fault {
            Some(Fault::Fail(kind)) => return Err(Error::new(kind, "the store fails on purpose")),
            Some(Fault::Delay(time)) => tokio::time::sleep(time).await,
            _ => {}
        }
        let result = work(&mut self.0.lock(), fault);
        if fault == Some(Fault::LoseAnswer) {
            Err(unavailable("the answer is lost on purpose"))
        } else {
            result
        }
    }
}

fn apply_corruption(data: &Bytes, fault: Option<Fault>) -> Bytes {
    match fault {
        Some(Fault::CutShort) => data.slice(..data.len() / 2),
        Some(Fault::FlipBit(bit)) if !data.is_empty() => {
            let mut copy = data.to_vec();
            copy[(bit / 8) as usize % data.len()] ^= 1 << (bit % 8);
            copy.into()
        }
        _ => data.clone(),
    }
}

fn object((key, (data, modified_ms)): (&String, &(Bytes, i64))) -> Object {
    Object {
        key: key.clone(),
        size: data.len() as u64,
        modified_ms: *modified_ms,
    }
}

#[async_trait]
impl Store for Memory {
    fn url(&self) -> String {
        format!("memory://{}", self.0.lock().name)
    }

    async fn check(&self, prefix: &str) -> Result<()> {
        self.serve(Operation::List, prefix, |_, _| Ok(())).await
    }

    async fn get(&self, key: &str, max_bytes: u64) -> Result<(Bytes, Version)> {
        self.serve(Operation::Get, key, |state, fault| {
            match state.content(key)? {
                data if data.len() as u64 > max_bytes => Err(too_large(max_bytes)),
                data => Ok((
                    apply_corruption(data, fault),
                    Version(Tag::Content(data.clone())),
                )),
            }
        })
        .await
    }

    async fn get_range(&self, key: &str, range: Range<u64>) -> Result<Bytes> {
        self.serve(Operation::Get, key, |state, fault| {
            let data = state.content(key)?;
            let [start, end] =
                [range.start, range.end].map(|position| position.min(data.len() as u64) as usize);
            Ok(apply_corruption(&data.slice(start..end), fault))
        })
        .await
    }

    async fn head(&self, key: &str) -> Result<Object> {
        self.serve(Operation::Head, key, |state, _| {
            state
                .objects
                .get_key_value(key)
                .map(object)
                .ok_or_else(not_found)
        })
        .await
    }

    async fn put(&self, key: &str, data: Bytes, condition: Option<Condition>) -> Result<Version> {
        self.serve(Operation::Put, key, |state, fault| {
            if fault != Some(Fault::IgnoreCondition)
                && condition.is_some_and(|condition| !condition.holds(state.content(key).ok()))
            {
                return Err(conflict());
            }
            if fault != Some(Fault::Ignore) {
                state.insert(key, apply_corruption(&data, fault));
            }
            Ok(Version(Tag::Content(data)))
        })
        .await
    }

    fn writer(self: Arc<Self>, key: String) -> Box<dyn Writer> {
        Box::new(MemoryWriter {
            store: self,
            key,
            data: Vec::new(),
        })
    }

    async fn list(&self, prefix: &str) -> Result<Vec<Object>> {
        self.serve(Operation::List, prefix, |state, fault| {
            let found = state
                .objects
                .range(prefix.to_owned()..)
                .take_while(|(key, _)| key.starts_with(prefix));
            let mut objects: Vec<Object> = found.map(object).collect();
            if fault == Some(Fault::CutShort) {
                objects.truncate(objects.len() / 2);
            }
            Ok(objects)
        })
        .await
    }

    async fn folders(&self, prefix: &str) -> Result<Vec<String>> {
        let objects = self.list(prefix).await?;
        Ok(objects
            .iter()
            .filter_map(|object| {
                Some(format!(
                    "{prefix}{}",
                    object.key[prefix.len()..].split_once('/')?.0
                ))
            })
            .collect())
    }

    async fn delete(&self, key: &str) -> Result<()> {
        self.serve(Operation::Delete, key, |state, fault| {
            if fault != Some(Fault::Ignore) {
                state.objects.remove(key);
            }
            Ok(())
        })
        .await
    }
}

struct MemoryWriter {
    store: Arc<Memory>,
    key: String,
    data: Vec<u8>,
}

#[async_trait]
impl Writer for MemoryWriter {
    async fn write(&mut self, data: Bytes) -> Result<()> {
        self.data.extend_from_slice(&data);
        Ok(())
    }

    async fn finish(&mut self) -> Result<()> {
        self.store
            .put(&self.key, std::mem::take(&mut self.data).into(), None)
            .await
            .map(drop)
    }
}

impl fmt::Debug for Memory {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.url())
    }
}
