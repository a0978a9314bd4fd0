//! A key prefix in any object store, with the validation common to all stores.

use std::fmt;
use std::ops::Range;
use std::sync::Arc;

use bytes::Bytes;
use tokio::sync::OnceCell;
use tokio::time::{Instant, sleep};

use crate::error::{Error, ErrorKind, Result, invalid};
use crate::store::{Condition, MAX_LAG, Object, Store, Version};
use crate::upload::Upload;

/// The key prefix of the objects that probe for conditional writes. Listings omit them.
const PROBE_KEY_PREFIX: &str = ".ottla-probe-";
/// Probe attempts. Some stores reject all conditional writes, but one rejection may be transient.
const PROBE_ATTEMPTS: usize = 3;
/// The age at which a probe object is stale. It exceeds a probe's request timeouts.
const PROBE_LIFE_MS: i64 = 3_600_000;
/// The size limit of an object that is read to compare its version.
const MAX_VERSIONED_BYTES: u64 = 64 << 20;

/// How a store treats conditional writes.
#[derive(Clone, Copy, PartialEq)]
enum ConditionSupport {
    Standard,
    /// `If-Match` works only without the quotes around the ETag, as on Ceph.
    UnquotedEtags,
    /// Some or all conditions are ignored or rejected.
    Missing,
}

/// A handle to the objects under a prefix. Clones share connections, and requests are retried. Keys
/// are slash-separated segments, none of which is empty, `.` or `..`.
#[derive(Clone)]
pub struct Bucket {
    store: Arc<dyn Store>,
    prefix: Arc<str>,
    conditions: Arc<OnceCell<ConditionSupport>>,
}

impl Bucket {
    pub(crate) fn from_store(store: impl Store + 'static) -> Bucket {
        Bucket {
            store: Arc::new(store),
            prefix: "".into(),
            conditions: Arc::default(),
        }
    }

    /// Appends text to the prefix of all keys. It adds no slash.
    pub fn with_prefix(&self, prefix: &str) -> Bucket {
        Bucket {
            prefix: format!("{}{prefix}", self.prefix).into(),
            ..self.clone()
        }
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
        self.store
            .check(&self.full_prefix("")?)
            .await
            .map_err(self.failed("list", ""))
    }

    /// Reads a whole object. Fails with [`ErrorKind::Corrupt`] if it exceeds `max_bytes`.
    pub async fn get(&self, key: &str, max_bytes: u64) -> Result<Bytes, Error> {
        Ok(self.get_versioned(key, max_bytes).await?.0)
    }

    pub async fn get_versioned(
        &self,
        key: &str,
        max_bytes: u64,
    ) -> Result<(Bytes, Version), Error> {
        self.store
            .get(&self.whole(key)?, max_bytes)
            .await
            .map_err(self.failed("read", key))
    }

    /// Reads a byte range. Fails with [`ErrorKind::Corrupt`] if the object is too short.
    pub async fn get_range(&self, key: &str, range: Range<u64>) -> Result<Bytes, Error> {
        let start = range.start;
        let wanted = range.end.saturating_sub(range.start);
        let data = self.get_partial_range(key, range).await?;
        if data.len() as u64 == wanted {
            return Ok(data);
        }
        let cause = format!(
            "it has only {} of the {wanted} bytes from position {start}; restore it from a copy",
            data.len()
        );
        Err(Error::new(ErrorKind::Corrupt, cause).about("read", &self.url_of(key)))
    }

    /// Reads a byte range, truncated to the object's size. An empty range sends no request.
    pub async fn get_partial_range(&self, key: &str, range: Range<u64>) -> Result<Bytes, Error> {
        if range.is_empty() {
            return Ok(Bytes::new());
        }
        self.store
            .get_range(&self.whole(key)?, range)
            .await
            .map_err(self.failed("read", key))
    }

    pub async fn head(&self, key: &str) -> Result<Object, Error> {
        let object = self
            .store
            .head(&self.whole(key)?)
            .await
            .map_err(self.failed("find", key))?;
        Ok(Object {
            key: key.to_owned(),
            ..object
        })
    }

    /// Creates or replaces an object, durably and atomically.
    pub async fn put(&self, key: &str, data: Bytes) -> Result<(), Error> {
        self.store
            .put(&self.whole(key)?, data, None)
            .await
            .map(drop)
            .map_err(self.failed("write", key))
    }

    /// Writes conditionally. Some stores ignore the condition; see [`Bucket::honours_conditions`].
    pub async fn put_if(
        &self,
        key: &str,
        data: Bytes,
        condition: Condition,
    ) -> Result<Version, Error> {
        let is_unquoted = self.conditions.get() == Some(&ConditionSupport::UnquotedEtags);
        let condition = if is_unquoted {
            condition.with_unquoted_etag()
        } else {
            condition
        };
        self.store
            .put(&self.whole(key)?, data, Some(condition))
            .await
            .map_err(self.failed("write", key))
    }

    /// Writes conditionally. If the store rejects conditions, checks with a read instead, which is
    /// not atomic. A conflict is no error: read the object back to learn who won.
    pub async fn try_put(&self, key: &str, data: Bytes, condition: Condition) -> Result<(), Error> {
        // The second attempt uses the result of the probe.
        for is_probed in [self.conditions.initialized(), true] {
            let error = match self.put_if(key, data.clone(), condition.clone()).await {
                Err(error) if error.may_reject_condition() => error,
                written => return written.map(drop),
            };
            if !self.holds(key, &condition).await? {
                break;
            }
            match self.honours_conditions().await? {
                _ if !is_probed => {}
                false => return self.put_and_await(key, data).await,
                true if error.kind == ErrorKind::Conflict => break,
                true => return Err(error),
            }
        }
        Ok(())
    }

    /// Replaces an object, and waits for a lagging store to return it. Another writer may win.
    async fn put_and_await(&self, key: &str, data: Bytes) -> Result<()> {
        self.put(key, data.clone()).await?;
        let deadline = Instant::now() + MAX_LAG;
        while self.get(key, MAX_VERSIONED_BYTES).await? != data && Instant::now() < deadline {
            sleep(MAX_LAG / 20).await;
        }
        Ok(())
    }

    /// Checks with a read whether `condition` currently holds for `key`.
    async fn holds(&self, key: &str, condition: &Condition) -> Result<bool> {
        let holds = match condition {
            Condition::Absent => self.head(key).await.map(|_| false),
            Condition::Unchanged(version) => self
                .get_versioned(key, MAX_VERSIONED_BYTES)
                .await
                .map(|found| found.1 == *version),
        };
        holds.or_else(|error| {
            if error.is_not_found() {
                Ok(matches!(condition, Condition::Absent))
            } else {
                Err(error)
            }
        })
    }

    pub fn upload(&self, key: &str) -> Upload {
        Upload::new(
            self.url_of(key),
            self.whole(key)
                .map(|key| Arc::clone(&self.store).writer(key)),
        )
    }

    /// Returns all objects whose keys begin with this text, sorted by key.
    pub async fn list(&self, prefix: &str) -> Result<Vec<Object>, Error> {
        let found = self
            .store
            .list(&self.full_prefix(prefix)?)
            .await
            .map_err(self.failed("list", prefix))?;
        let listed = |object: Object| {
            Some(Object {
                key: self.listed(&object.key, prefix)?,
                ..object
            })
        };
        let mut objects: Vec<Object> = found.into_iter().filter_map(listed).collect();
        objects.sort_unstable_by(|a, b| a.key.cmp(&b.key));
        objects.dedup_by(|a, b| a.key == b.key);
        Ok(objects)
    }

    /// Returns the sorted, distinct common prefixes up to the first slash after `prefix`.
    pub async fn folders(&self, prefix: &str) -> Result<Vec<String>, Error> {
        let found = self
            .store
            .folders(&self.full_prefix(prefix)?)
            .await
            .map_err(self.failed("list", prefix))?;
        let mut folders: Vec<String> = found
            .iter()
            .filter_map(|folder| self.listed(folder, prefix))
            .collect();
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
        Ok(*self.conditions.get_or_try_init(|| self.verdict()).await? != ConditionSupport::Missing)
    }

    /// Probes whether the store honours conditional writes, retrying an inconclusive probe.
    async fn verdict(&self) -> Result<ConditionSupport> {
        for _ in 0..PROBE_ATTEMPTS {
            let key = format!("{PROBE_KEY_PREFIX}{}", crate::unique_suffix());
            let verdict = match self.probe(&key).await {
                // The condition is the cause only if a plain write succeeds.
                Err(error) if error.may_reject_condition() => {
                    self.put(&key, Bytes::new()).await.map(|()| None)
                }
                verdict => verdict.map(Some),
            };

            if let (Err(error), Ok(_)) = (self.remove_probes(&key).await, &verdict) {
                tracing::warn!("{error}");
            }

            match verdict? {
                None => {}
                Some(ConditionSupport::Missing) => break,
                Some(support) => return Ok(support),
            }
        }

        tracing::warn!(
            "{self} does not honour conditional writes, so two clusters could claim it at once; \
             give each its own prefix"
        );
        Ok(ConditionSupport::Missing)
    }

    /// Deletes this probe's object, and stale ones left by a crash or a delayed write.
    async fn remove_probes(&self, own: &str) -> Result<()> {
        let all = self
            .store
            .list(&self.full_prefix(PROBE_KEY_PREFIX)?)
            .await
            .unwrap_or_default();
        self.delete(own).await?;

        let newest_ms = all
            .iter()
            .map(|object| object.modified_ms)
            .max()
            .unwrap_or_default();

        for object in &all {
            let key = object.key.strip_prefix(&*self.prefix).unwrap_or_default();
            if key.starts_with(PROBE_KEY_PREFIX)
                && newest_ms.saturating_sub(object.modified_ms) > PROBE_LIFE_MS
            {
                self.delete(key).await?;
            }
        }

        Ok(())
    }

    /// Tests conditional writes on the new object `key`: those whose condition holds must succeed,
    /// and outdated ones must fail.
    async fn probe(&self, key: &str) -> Result<ConditionSupport> {
        self.put_if(key, "1".into(), Condition::Absent).await?;
        // Callers get their versions from reads, whose ETag a proxy may change or drop.
        let first_version =
            Condition::Unchanged(self.get_versioned(key, MAX_VERSIONED_BYTES).await?.1);
        let (support, first_version) =
            match self.put_if(key, "2".into(), first_version.clone()).await {
                Err(error) if error.may_reject_condition() => {
                    let unquoted = first_version.with_unquoted_etag();
                    self.put_if(key, "2".into(), unquoted.clone()).await?;
                    (ConditionSupport::UnquotedEtags, unquoted)
                }
                written => written.map(|_| (ConditionSupport::Standard, first_version))?,
            };
        for outdated in [Condition::Absent, first_version] {
            match self.put_if(key, "3".into(), outdated).await {
                Err(error) if error.may_reject_condition() => {}
                other => return other.map(|_| ConditionSupport::Missing),
            }
        }
        Ok(support)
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
        whole
            .strip_prefix(&*self.prefix)
            .filter(|key| key.starts_with(prefix) && !key.starts_with(PROBE_KEY_PREFIX))
            .map(str::to_owned)
    }

    fn failed<'a>(&'a self, verb: &'a str, key: &'a str) -> impl Fn(Error) -> Error + 'a {
        move |error| error.about(verb, &self.url_of(key))
    }
}

fn check_key(key: &str) -> Result<()> {
    match key.split('/').any(|part| matches!(part, "" | "." | ".."))
        || key.bytes().any(|byte| byte.is_ascii_control())
    {
        true => Err(invalid(
            "a key cannot have a control character, or a part that is empty, . or ..; check the \
             slashes of the prefix",
        )),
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
