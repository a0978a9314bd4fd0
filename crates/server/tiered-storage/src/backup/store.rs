//! Reads and writes backup objects. They have checksums, and are encrypted if segments are.

use std::collections::BTreeSet;
use std::fmt::Display;

use bytes::Bytes;
use futures_util::future::BoxFuture;
use futures_util::stream::{FuturesOrdered, StreamExt};
use ottla_object_storage::Condition;

use super::format::{self, BackupCodec, FrameError};
use super::superseded::ModifiedTimes;
use crate::{RemoteError, RemoteStorage};

const MAX_OBJECT_BYTES: u64 = 2 << 30;
/// The maximum number of retries after a running cluster has replaced an object.
pub(super) const MAX_READ_RETRIES: usize = 20;

#[derive(Debug, thiserror::Error)]
pub enum BackupError {
    #[error(transparent)]
    Remote(#[from] RemoteError),
    #[error("{0}")]
    Failed(String),
}

impl BackupError {
    pub(super) fn is_gone(&self) -> bool {
        matches!(self, BackupError::Remote(RemoteError::Missing { .. }))
    }

    pub(super) fn is_unavailable(&self) -> bool {
        matches!(self, BackupError::Remote(RemoteError::Unavailable(_)))
    }
}

impl From<ottla_object_storage::Error> for BackupError {
    fn from(error: ottla_object_storage::Error) -> BackupError {
        RemoteError::Unavailable(error.to_string()).into()
    }
}

pub(super) type Result<T> = std::result::Result<T, BackupError>;

pub(super) fn backup_error(reason: impl Display) -> BackupError {
    BackupError::Failed(reason.to_string())
}

pub(super) async fn run_blocking<T: Send + 'static>(
    work: impl FnOnce() -> Result<T> + Send + 'static,
) -> Result<T> {
    tokio::task::spawn_blocking(work)
        .await
        .map_err(backup_error)?
}

/// Retries a read if an object disappears, because a running cluster replaces backups and expires
/// segments. Fails if the same object is missing twice.
pub(super) async fn retry_if_replaced<T, F: Future<Output = Result<T>>>(
    mut read: impl FnMut() -> F,
) -> Result<T> {
    let mut missed = BTreeSet::new();
    loop {
        match read().await {
            Err(error)
                if error.is_gone()
                    && missed.len() < MAX_READ_RETRIES
                    && missed.insert(error.to_string()) => {}
            result => return result,
        }
    }
}

/// Runs up to `width` futures concurrently, and returns their results in order.
pub(super) async fn run_concurrently<T>(
    width: usize,
    parts: Vec<BoxFuture<'_, Result<T>>>,
) -> Result<Vec<T>> {
    let mut parts = parts.into_iter();
    let mut running = FuturesOrdered::new();
    let mut results = Vec::new();
    loop {
        let room = width - running.len();
        running.extend(parts.by_ref().take(room));
        let Some(result) = running.next().await else {
            return Ok(results);
        };
        results.push(result?);
    }
}

/// The newest intact version of an object.
pub(super) struct NewestVersion<T> {
    pub(super) sound: Option<(String, T)>,
    /// The errors of the newer, corrupt versions.
    damage: Vec<String>,
}

impl<T> NewestVersion<T> {
    /// Returns the value, but fails if all versions are corrupt instead of treating it as missing.
    pub(super) fn into_result(self, warnings: &mut Vec<String>) -> Result<Option<T>> {
        if let (None, Some(damage)) = (&self.sound, self.damage.first()) {
            return Err(backup_error(format!(
                "{damage}, and no older version is intact; restore the object, or delete it to \
                 continue without it"
            )));
        }
        warnings.extend(
            self.damage
                .iter()
                .map(|damage| format!("{damage}; an older version is used")),
        );
        Ok(self.sound.map(|(_, value)| value))
    }
}

/// The backups in one bucket.
#[derive(Clone)]
pub struct Store {
    pub(super) storage: RemoteStorage,
    /// How long any superseded version stays.
    pub(super) version_retention_ms: i64,
}

impl Store {
    pub fn new(storage: RemoteStorage) -> Store {
        Store {
            storage,
            version_retention_ms: super::superseded::DEFAULT_RETENTION_MS,
        }
    }

    /// Changes how long superseded versions stay, if `ms` is given.
    pub fn with_version_retention(mut self, ms: Option<u32>) -> Store {
        self.version_retention_ms = ms.map_or(self.version_retention_ms, i64::from);
        self
    }

    pub fn is_encrypted(&self) -> bool {
        self.storage.keys().is_some()
    }

    fn key(&self, name: &str) -> String {
        self.storage.auxiliary_object_key(&format!("backup/{name}"))
    }

    pub(super) fn url(&self, name: &str) -> String {
        self.storage.bucket().url_of(&self.key(name))
    }

    pub(super) fn damaged(&self, name: &str, reason: impl Display) -> BackupError {
        RemoteError::Damaged {
            object: self.url(name),
            reason: reason.to_string(),
        }
        .into()
    }

    /// Returns the sorted names that begin with `prefix`, without files such as `.DS_Store`.
    pub(super) async fn list(&self, prefix: &str) -> Result<Vec<String>> {
        Ok(self.list_with_times(prefix).await?.0)
    }

    /// Like [`Store::list`], and also returns when each object was written.
    pub(super) async fn list_with_times(
        &self,
        prefix: &str,
    ) -> Result<(Vec<String>, ModifiedTimes)> {
        let objects = self.storage.bucket().list(&self.key(prefix)).await?;
        let root = self.key("");
        let is_backup_name = |name: &&str| {
            name.rsplit('/')
                .next()
                .unwrap_or_default()
                .bytes()
                .all(|byte| byte.is_ascii_alphanumeric() || byte == b'-')
        };
        let times = ModifiedTimes::from_iter(objects.iter().filter_map(|object| {
            let name = object.key.strip_prefix(&root).filter(is_backup_name)?;
            Some((name.to_owned(), object.modified_ms))
        }));

        Ok((times.keys().cloned().collect(), times))
    }

    /// Downloads, verifies, decrypts and decodes an object.
    pub(super) async fn get<T: BackupCodec>(&self, name: &str) -> Result<T> {
        let bytes = match self
            .storage
            .bucket()
            .get(&self.key(name), MAX_OBJECT_BYTES)
            .await
        {
            Err(error) if error.is_not_found() => {
                return Err(RemoteError::Missing {
                    object: self.url(name),
                }
                .into());
            }
            bytes => bytes?,
        };

        // The flag from `unframe` says whether the body is encrypted.
        let body = match (
            format::unframe(name, &bytes),
            self.storage.decryption_keys(),
        ) {
            (Ok((false, body)), _) => body,
            (Ok((true, body)), Some(keys)) => {
                let name = name.to_owned();
                run_blocking(move || Ok(Bytes::from(keys.open(&name, &body)?))).await?
            }
            (Ok((true, _)), None) => {
                return Err(backup_error(format!(
                    "{} is encrypted; set the cluster's rsm.config.encryption.* (for a tool, with \
                     --remote-config)",
                    self.url(name)
                )));
            }
            (Err(FrameError::Damaged), _) => {
                return Err(self.damaged(name, "its checksum is wrong"));
            }
            (Err(FrameError::Version(version)), _) => {
                return Err(backup_error(format!(
                    "{} has version {version} of the format; use a newer ottla",
                    self.url(name)
                )));
            }
        };

        format::decode(body).map_err(|error| self.damaged(name, error))
    }

    /// Returns whether an object exists and is encrypted.
    pub(super) async fn is_sealed(&self, name: &str) -> Result<bool> {
        match self
            .storage
            .bucket()
            .get(&self.key(name), MAX_OBJECT_BYTES)
            .await
        {
            Err(error) if error.is_not_found() => Ok(false),
            bytes => Ok(matches!(format::unframe(name, &bytes?), Ok((true, _)))),
        }
    }

    /// Returns whether the object is not encrypted with this store's active key.
    pub(super) async fn uses_old_encryption_key(&self, name: &str) -> Result<bool> {
        let Some(keys) = self.storage.keys() else {
            return Ok(false);
        };
        let bytes = self
            .storage
            .bucket()
            .get(&self.key(name), MAX_OBJECT_BYTES)
            .await?;
        Ok(!format::unframe(name, &bytes).is_ok_and(|(_, body)| keys.uses_active_key(&body)))
    }

    /// Reads the newest intact version. `versions` must be sorted oldest first.
    pub(super) async fn newest<T: BackupCodec>(
        &self,
        versions: &[String],
    ) -> Result<NewestVersion<T>> {
        let mut damage = Vec::new();
        for name in versions.iter().rev() {
            match self.get(name).await {
                Ok(value) => {
                    return Ok(NewestVersion {
                        sound: Some((name.clone(), value)),
                        damage,
                    });
                }
                Err(BackupError::Remote(error @ RemoteError::Damaged { .. })) => {
                    damage.push(error.to_string())
                }
                Err(error) => return Err(error),
            }
        }
        Ok(NewestVersion {
            sound: None,
            damage,
        })
    }

    async fn encode_object(&self, name: &str, value: &impl BackupCodec) -> Result<Bytes> {
        let body = format::encode(value).map_err(backup_error)?;
        let name = name.to_owned();
        match self.storage.keys().cloned() {
            Some(keys) => {
                run_blocking(move || Ok(format::frame(&name, true, &keys.seal(&name, &body)?)))
                    .await
            }
            None => Ok(format::frame(&name, false, &body)),
        }
    }

    /// Writes an object and reads it back, because the caller may go on to delete an older one.
    pub(super) async fn put(&self, name: &str, value: &impl BackupCodec) -> Result<()> {
        let bucket = self.storage.bucket();
        let key = self.key(name);
        bucket
            .put(&key, self.encode_object(name, value).await?)
            .await?;
        let stored = bucket.get(&key, MAX_OBJECT_BYTES).await?;
        format::unframe(name, &stored)
            .map(drop)
            .map_err(|_| self.damaged(name, "the object read back differs from what was written"))
    }

    /// Writes an object unless it exists, and returns the stored value.
    pub(super) async fn put_if_absent<T: BackupCodec>(&self, name: &str, value: &T) -> Result<T> {
        self.storage
            .bucket()
            .try_put(
                &self.key(name),
                self.encode_object(name, value).await?,
                Condition::Absent,
            )
            .await?;
        self.get(name).await
    }

    pub(super) async fn delete(&self, names: &[String]) -> Result<()> {
        for name in names {
            self.storage.bucket().delete(&self.key(name)).await?;
        }
        Ok(())
    }
}

/// Returns the numeric suffix of the last version's name, or -1 if there is none.
pub(super) fn last_version_number(versions: &[String]) -> i64 {
    versions
        .iter()
        .rev()
        .find_map(|name| name.rsplit(['/', '-']).next()?.parse().ok())
        .unwrap_or(-1)
}

/// Returns the next version number. It is time-based, to exceed versions that a listing missed.
pub(super) fn next_version_number(versions: &[String], now_ms: i64) -> i64 {
    last_version_number(versions).saturating_add(1).max(now_ms)
}
