//! Uploads an object with one request if it is small, and otherwise part by part.

use std::sync::Arc;

use async_trait::async_trait;
use bytes::Bytes;
use object_store::multipart::PartId;

use super::{Cloud, failure, path};
use crate::error::Result;
use crate::lock;
use crate::store::{Store, Writer};

pub(super) struct Parts {
    cloud: Arc<Cloud>,
    key: String,
    part: Vec<u8>,
    /// The id of the upload, while the server has one that is unfinished.
    id: Option<String>,
    sent: Vec<PartId>,
}

impl Parts {
    pub(super) fn new(cloud: Arc<Cloud>, key: String) -> Parts {
        let part = std::mem::take(&mut *lock(&cloud.spare_part));
        Parts { cloud, key, part, id: None, sent: Vec::new() }
    }

    async fn send_part(&mut self) -> Result<()> {
        let (api, path) = (&self.cloud.api, path(&self.key)?);
        let id = match self.id.take() {
            Some(id) => id,
            None => api.create_multipart(&path).await.map_err(failure)?,
        };
        let (id, part) = (self.id.insert(id), Bytes::from(std::mem::take(&mut self.part)));
        let sent = api.put_part(&path, id, self.sent.len(), part.clone().into()).await.map_err(failure)?;
        self.sent.push(sent);
        self.reuse(part);
        Ok(())
    }

    fn reuse(&mut self, part: Bytes) {
        self.part = part.try_into_mut().map(Vec::from).unwrap_or_default();
        self.part.clear();
    }

    /// The request runs in a task of its own, so that it outlives a caller who gives up.
    fn begin_abort(&mut self) -> Option<tokio::task::JoinHandle<()>> {
        let (id, cloud, path) = (self.id.take()?, Arc::clone(&self.cloud), path(&self.key).ok()?);
        Some(tokio::runtime::Handle::try_current().ok()?.spawn(async move {
            if let Err(error) = cloud.api.abort_multipart(&path, &id).await.map_err(failure)
                && error.answer().is_none_or(|answer| answer.code != "NoSuchUpload")
            {
                tracing::warn!("The parts of {}/{path} stay in the bucket until a lifecycle rule removes them: {error}", cloud.url);
            }
        }))
    }
}

#[async_trait]
impl Writer for Parts {
    async fn write(&mut self, mut data: Bytes) -> Result<()> {
        while !data.is_empty() {
            if self.part.len() == self.cloud.part_bytes {
                self.send_part().await?;
            }
            // Pages that stay unused take no memory, and a vector that grows would be copied.
            let room = self.cloud.part_bytes - self.part.len();
            self.part.reserve_exact(room);
            self.part.extend_from_slice(&data.split_to(room.min(data.len())));
        }
        Ok(())
    }

    async fn finish(&mut self) -> Result<()> {
        if let Some(id) = self.id.clone() {
            self.send_part().await?;
            self.cloud.api.complete_multipart(&path(&self.key)?, &id, std::mem::take(&mut self.sent)).await.map_err(failure)?;
            self.id = None;
        } else {
            let whole = Bytes::from(std::mem::take(&mut self.part));
            self.cloud.put(&self.key, whole.clone(), None).await?;
            self.reuse(whole);
        }
        *lock(&self.cloud.spare_part) = std::mem::take(&mut self.part);
        Ok(())
    }

    async fn abort(&mut self) {
        if let Some(task) = self.begin_abort() {
            let _ = task.await;
        }
    }
}

impl Drop for Parts {
    fn drop(&mut self) {
        self.begin_abort();
    }
}
