//! Uploads small objects in one request, and large objects as multipart uploads.
//!
//! Each upload may always buffer one part. It sends more parts concurrently while all of the
//! store's uploads fit in [`TOTAL_PART_MEMORY_BYTES`].

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use async_trait::async_trait;
use bytes::Bytes;
use object_store::multipart::PartId;
use tokio::task::{JoinError, JoinHandle, JoinSet};

use super::{Cloud, convert_error, path};
use crate::buffers::Buffer;
use crate::error::{Result, unavailable};
use crate::store::{Store, Writer};

/// The memory for all uploads' parts. One part at a time could not keep up with a producer.
const TOTAL_PART_MEMORY_BYTES: usize = 32 << 20;

pub(super) struct MultipartWriter {
    cloud: Arc<Cloud>,
    key: String,
    filling: Option<(Buffer, MemoryPermit)>,
    /// The id of the multipart upload in progress, if any.
    id: Option<String>,
    sending: JoinSet<Result<(usize, PartId)>>,
    sent: BTreeMap<usize, PartId>,
}

/// One part's reservation from [`TOTAL_PART_MEMORY_BYTES`].
struct MemoryPermit {
    held_bytes: Arc<AtomicUsize>,
    bytes: usize,
}

impl Drop for MemoryPermit {
    fn drop(&mut self) {
        self.held_bytes.fetch_sub(self.bytes, Ordering::Relaxed);
    }
}

impl MultipartWriter {
    pub(super) fn new(cloud: Arc<Cloud>, key: String) -> MultipartWriter {
        MultipartWriter {
            cloud,
            key,
            filling: None,
            id: None,
            sending: JoinSet::new(),
            sent: BTreeMap::new(),
        }
    }

    /// Allocates a part. It waits only for this upload's parts, so a hung upload blocks no other.
    async fn new_part(&mut self) -> Result<(Buffer, MemoryPermit)> {
        while let Some(ended) = self.sending.try_join_next() {
            self.note(ended)?;
        }
        let held_bytes = Arc::clone(&self.cloud.held_bytes);
        let bytes = self.cloud.part_bytes;
        while held_bytes.load(Ordering::Relaxed) + bytes > TOTAL_PART_MEMORY_BYTES
            && let Some(ended) = self.sending.join_next().await
        {
            self.note(ended)?;
        }
        held_bytes.fetch_add(bytes, Ordering::Relaxed);
        // Preallocate the whole part: untouched pages cost no memory, whereas growing would copy.
        Ok((
            Buffer::with_capacity(bytes),
            MemoryPermit { held_bytes, bytes },
        ))
    }

    /// Sends a part in the background. The first part creates the multipart upload.
    async fn begin_sending(&mut self, (part, permit): (Buffer, MemoryPermit)) -> Result<()> {
        let cloud = Arc::clone(&self.cloud);
        let path = path(&self.key)?;
        let id = match self.id.take() {
            Some(id) => id,
            None => cloud
                .api
                .create_multipart(&path)
                .await
                .map_err(convert_error)?,
        };

        let id = self.id.insert(id).clone();
        let number = self.sent.len() + self.sending.len();
        self.sending.spawn(async move {
            let sent = cloud
                .api
                .put_part(&path, &id, number, part.freeze().into())
                .await;
            drop(permit);
            Ok((number, sent.map_err(convert_error)?))
        });

        Ok(())
    }

    fn note(&mut self, ended: Result<Result<(usize, PartId)>, JoinError>) -> Result<()> {
        let (number, id) = ended.map_err(|error| unavailable(error.to_string()))??;
        self.sent.insert(number, id);
        Ok(())
    }

    /// Aborts the upload in a separate task, which outlives a cancelled caller.
    fn begin_abort(&mut self) -> Option<JoinHandle<()>> {
        let id = self.id.take()?;
        let cloud = Arc::clone(&self.cloud);
        let path = path(&self.key).ok()?;
        let mut sending = std::mem::take(&mut self.sending);
        Some(
            tokio::runtime::Handle::try_current()
                .ok()?
                .spawn(async move {
                    sending.shutdown().await;
                    if let Err(error) = cloud
                        .api
                        .abort_multipart(&path, &id)
                        .await
                        .map_err(convert_error)
                        && error
                            .answer()
                            .is_none_or(|answer| answer.code != "NoSuchUpload")
                    {
                        tracing::warn!(
                            "The parts of {}/{path} stay in the bucket until a lifecycle rule \
                             removes them: {error}",
                            cloud.url
                        );
                    }
                }),
        )
    }
}

#[async_trait]
impl Writer for MultipartWriter {
    async fn write(&mut self, mut data: Bytes) -> Result<()> {
        let part_bytes = self.cloud.part_bytes;
        while !data.is_empty() {
            if let Some(full) = self.filling.take_if(|(part, _)| part.len() == part_bytes) {
                self.begin_sending(full).await?;
            }
            let (mut part, permit) = match self.filling.take() {
                Some(filling) => filling,
                None => self.new_part().await?,
            };
            let room = part_bytes - part.len();
            part.extend_from_slice(&data.split_to(room.min(data.len())));
            self.filling = Some((part, permit));
        }
        Ok(())
    }

    async fn finish(&mut self) -> Result<()> {
        let last = self.filling.take();
        // Without an upload id, no part was sent yet, so one request writes the whole object.
        let Some(id) = self.id.clone() else {
            let (whole, _permit) = last.unzip();
            return self
                .cloud
                .put(&self.key, whole.unwrap_or_default().freeze(), None)
                .await
                .map(drop);
        };

        if let Some(last) = last {
            self.begin_sending(last).await?;
        }

        while let Some(ended) = self.sending.join_next().await {
            self.note(ended)?;
        }

        let parts = std::mem::take(&mut self.sent).into_values().collect();
        self.cloud
            .api
            .complete_multipart(&path(&self.key)?, &id, parts)
            .await
            .map_err(convert_error)?;
        self.id = None;
        self.cloud.recent_writes.record(&self.key, None);
        Ok(())
    }

    async fn abort(&mut self) {
        if let Some(task) = self.begin_abort() {
            let _ = task.await;
        }
    }
}

impl Drop for MultipartWriter {
    fn drop(&mut self) {
        self.begin_abort();
    }
}
