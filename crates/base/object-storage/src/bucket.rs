//! A key prefix in any object store, with the validation common to all stores.

use std::fmt;
use std::ops::Range;
use std::sync::Arc;

use bytes::Bytes;
use tokio::sync::OnceCell;

use crate::error::{AMBIGUOUS_CONFLICT_ERROR, Error, ErrorKind, Result, invalid};
use crate::store::{Condition, Object, Store, Version};
use crate::upload::Upload;

/// The key prefix of the objects that probe for conditional writes. Listings omit them.
const PROBE_KEY_PREFIX: &str = ".ottla-probe-";
/// Probe attempts. Some stores reject all conditional writes, but one rejection may be transient.
const PROBE_ATTEMPTS: usize = 3;
/// The age at which a probe object is stale. It exceeds a probe's request timeouts.
const PROBE_LIFE_MS: i64 = 3_600_000;

/// A handle to the objects under a prefix. Clones share connections, and requests are retried. Keys
/// are slash-separated segments, none of which is empty, `.` or `..`.
#[derive(Clone)]
pub struct Bucket {
    store: Arc<dyn Store>,
    prefix: Arc<str>,
    honours_conditions: Arc<OnceCell<bool>>,
}

impl Bucket {
    pub(crate) fn from_store(store: impl Store + 'static) -> Bucket {
        Bucket { store: Arc::new(store), prefix: "".into(), honours_conditions: Arc::default() }
    }

    /// Appends text to the prefix of all keys. It adds no slash.
    pub fn with_prefix(&self, prefix: &str) -> Bucket {
        Bucket { prefix: format!("{}{prefix}", self.prefix).into(), ..self.clone() }
    }

    /// Returns an object's URL, for messages.
    pub fn url_of(&self, key: &str) -> String {
        format!("{}/{}{key}", self.store.url(), self.prefix)
    }

    /// Initializes a directory store; a no-op in the cloud. Until then a missing or empty directory
    /// is treated as unmounted, so call this only for a store that is known to be new.
    pub async fn create(&self) -> Result<(), Error> {
        self.store.create().await.map_err(self.failed("create", ""))
    }

    /// Verifies the endpoint and credentials with one small read-only request.
    pub async fn check(&self) -> Result<(), Error> {
        self.store.check(&self.full_prefix("")?).await.map_err(self.failed("list", ""))
    }

    /// Reads a whole object. Fails with [`ErrorKind::Corrupt`] if it exceeds `max_bytes`.
    pub async fn get(&self, key: &str, max_bytes: u64) -> Result<Bytes, Error> {
        Ok(self.get_versioned(key, max_bytes).await?.0)
    }

    pub async fn get_versioned(&self, key: &str, max_bytes: u64) -> Result<(Bytes, Version), Error> {
        self.store.get(&self.whole(key)?, max_bytes).await.map_err(self.failed("read", key))
    }

    /// Reads a byte range. Fails with [`ErrorKind::Corrupt`] if the object is too short.
    pub async fn get_range(&self, key: &str, range: Range<u64>) -> Result<Bytes, Error> {
        let (start, wanted) = (range.start, range.end.saturating_sub(range.start));
        let data = self.get_partial_range(key, range).await?;
        if data.len() as u64 == wanted {
            return Ok(data);
        }
        let cause = format!("it has only {} of the {wanted} bytes from position {start}; restore it from a copy", data.len());
        Err(Error::new(ErrorKind::Corrupt, cause).about("read", &self.url_of(key)))
    }

    /// Reads a byte range, truncated to the object's size. An empty range sends no request.
    pub async fn get_partial_range(&self, key: &str, range: Range<u64>) -> Result<Bytes, Error> {
        if range.is_empty() {
            return Ok(Bytes::new());
        }
        self.store.get_range(&self.whole(key)?, range).await.map_err(self.failed("read", key))
    }

    pub async fn head(&self, key: &str) -> Result<Object, Error> {
        let object = self.store.head(&self.whole(key)?).await.map_err(self.failed("find", key))?;
        Ok(Object { key: key.to_owned(), ..object })
    }

    /// Creates or replaces an object, durably and atomically.
    pub async fn put(&self, key: &str, data: Bytes) -> Result<(), Error> {
        self.store.put(&self.whole(key)?, data, None).await.map(drop).map_err(self.failed("write", key))
    }

    /// Writes conditionally. Some stores ignore the condition; see [`Bucket::honours_conditions`].
    pub async fn put_if(&self, key: &str, data: Bytes, condition: Condition) -> Result<Version, Error> {
        self.store.put(&self.whole(key)?, data, Some(condition)).await.map_err(self.failed("write", key))
    }

    /// Writes conditionally, or unconditionally if the store rejects all conditions. So the caller
    /// must read the object back to learn who won a race.
    pub async fn try_put(&self, key: &str, data: Bytes, condition: Condition) -> Result<(), Error> {
        let Some(error) = self.put_if(key, data.clone(), condition).await.err().filter(|it| it.kind != ErrorKind::Conflict) else {
            return Ok(());
        };
        let is_refused = error.answer().is_some_and(|answer| answer.status == 501);
        let lacks_conditions = is_refused && matches!(self.honours_conditions().await, Ok(false));
        if lacks_conditions { self.put(key, data).await } else { Err(error) }
    }

    pub fn upload(&self, key: &str) -> Upload {
        Upload::new(self.url_of(key), self.whole(key).map(|key| Arc::clone(&self.store).writer(key)))
    }

    /// Returns all objects whose keys begin with this text, sorted by key.
    pub async fn list(&self, prefix: &str) -> Result<Vec<Object>, Error> {
        let found = self.store.list(&self.full_prefix(prefix)?).await.map_err(self.failed("list", prefix))?;
        let listed = |object: Object| Some(Object { key: self.listed(&object.key, prefix)?, ..object });
        let mut objects: Vec<Object> = found.into_iter().filter_map(listed).collect();
        objects.sort_unstable_by(|a, b| a.key.cmp(&b.key));
        objects.dedup_by(|a, b| a.key == b.key);
        Ok(objects)
    }

    /// Returns the sorted, distinct common prefixes up to the first slash after `prefix`.
    pub async fn folders(&self, prefix: &str) -> Result<Vec<String>, Error> {
        let found = self.store.folders(&self.full_prefix(prefix)?).await.map_err(self.failed("list", prefix))?;
        let mut folders: Vec<String> = found.iter().filter_map(|folder| self.listed(folder, prefix)).collect();
        folders.sort_unstable();
        folders.dedup();
        Ok(folders)
    }

    /// Deletes an object. Succeeds if it does not exist.
    pub async fn delete(&self, key: &str) -> Result<(), Error> {
        match self.store.delete(&self.whole(key)?).await {
            Err(error) if !error.is_not_found() => Err(error.about("delete", &self.url_of(key))),
            _ => Ok(()),
        }
    }

    /// Returns whether [`Bucket::put_if`] works. The first call writes and deletes an object.
    pub async fn honours_conditions(&self) -> Result<bool, Error> {
        self.honours_conditions.get_or_try_init(|| self.verdict()).await.copied()
    }

    async fn verdict(&self) -> Result<bool> {
        for _ in 0..PROBE_ATTEMPTS {
            let key = format!("{PROBE_KEY_PREFIX}{}", crate::unique_suffix());
            let verdict = self.probe(&key).await;
            if let (Err(error), Ok(_)) = (self.remove_probes(&key).await, &verdict) {
                tracing::warn!("{error}");
            }
            match verdict {
                Err(error) if error.kind == ErrorKind::Conflict => {}
                Err(error) if error.answer().is_some_and(|answer| answer.status == 501) => break,
                Ok(false) => break,
                verdict => return verdict,
            }
        }
        tracing::warn!("{self} does not honour conditional writes, so two clusters could claim it at once; give each its own prefix");
        Ok(false)
    }

    /// Deletes this probe's object, and stale ones left by a crash or a delayed write.
    async fn remove_probes(&self, own: &str) -> Result<()> {
        let all = self.store.list(&self.full_prefix(PROBE_KEY_PREFIX)?).await.unwrap_or_default();
        self.delete(own).await?;
        let newest_ms = all.iter().map(|object| object.modified_ms).max().unwrap_or_default();
        for object in &all {
            let key = object.key.strip_prefix(&*self.prefix).unwrap_or_default();
            if key.starts_with(PROBE_KEY_PREFIX) && newest_ms.saturating_sub(object.modified_ms) > PROBE_LIFE_MS {
                self.delete(key).await?;
            }
        }
        Ok(())
    }

    async fn probe(&self, key: &str) -> Result<bool> {
        let first = Condition::Unchanged(self.put_if(key, "1".into(), Condition::Absent).await?);
        self.put_if(key, "2".into(), first.clone()).await?;
        for outdated in [Condition::Absent, first] {
            match self.put_if(key, "3".into(), outdated).await {
                // Accept an ambiguous conflict: the store would have rejected both attempts.
                Err(error) if error.kind == ErrorKind::Conflict || error.reason() == AMBIGUOUS_CONFLICT_ERROR => {}
                other => return other.map(|_| false),
            }
        }
        Ok(true)
    }

    fn whole(&self, key: &str) -> Result<String> {
        let whole = format!("{}{key}", self.prefix);
        check_key(&whole).map_err(self.failed("use", key))?;
        Ok(whole)
    }

    /// Returns the full key prefix, after checking that a valid key could start with it.
    pub(crate) fn full_prefix(&self, prefix: &str) -> Result<String> {
        let whole = format!("{}{prefix}", self.prefix);
        check_key(&format!("{whole}x")).map_err(self.failed("use", prefix))?;
        Ok(whole)
    }

    fn listed(&self, whole: &str, prefix: &str) -> Option<String> {
        whole.strip_prefix(&*self.prefix).filter(|key| key.starts_with(prefix) && !key.starts_with(PROBE_KEY_PREFIX)).map(str::to_owned)
    }

    fn failed<'a>(&'a self, verb: &'a str, key: &'a str) -> impl Fn(Error) -> Error + 'a {
        move |error| error.about(verb, &self.url_of(key))
    }
}

fn check_key(key: &str) -> Result<()> {
    match key.split('/').any(|part| matches!(part, "" | "." | "..")) || key.bytes().any(|byte| byte.is_ascii_control()) {
        true => Err(invalid("a key cannot have a control character, or a part that is empty, . or ..; check the slashes of the prefix")),
        false => Ok(()),
    }
}

impl fmt::Display for Bucket {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.url_of("").trim_end_matches('/'))
    }
}

impl fmt::Debug for Bucket {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Bucket({self})")
    }
}
