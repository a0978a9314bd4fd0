//! Streaming uploads, which buffer only a few parts.

use bytes::Bytes;

use crate::error::{Error, Result, unavailable};
use crate::store::Writer;

/// Nothing is visible before [`Upload::finish`]. An error or a drop aborts the upload.
pub struct Upload {
    url: String,
    /// The writer, or its first error, so that an upload with missing data cannot be finished.
    writer: Result<Box<dyn Writer>>,
    size: u64,
}

impl Upload {
    pub(crate) fn new(url: String, writer: Result<Box<dyn Writer>>) -> Upload {
        Upload {
            url,
            writer,
            size: 0,
        }
    }

    /// Appends data. An upload error may only be reported by a later call.
    pub async fn write(&mut self, data: Bytes) -> Result<(), Error> {
        self.size += data.len() as u64;
        self.step(Some(data)).await
    }

    /// Completes the upload durably, and returns the object's size.
    pub async fn finish(mut self) -> Result<u64, Error> {
        self.step(None).await?;
        Ok(self.size)
    }

    pub async fn abort(self) {
        if let Ok(mut writer) = self.writer {
            writer.abort().await;
        }
    }

    /// Writes `data`, or finishes the upload for `None`. After a failure or a cancellation, all
    /// later calls fail.
    async fn step(&mut self, data: Option<Bytes>) -> Result<()> {
        let writer = std::mem::replace(
            &mut self.writer,
            Err(unavailable("an earlier write of this upload failed")),
        );
        let mut writer = writer.map_err(|error| error.about("write", &self.url))?;
        let result = match data {
            Some(data) => writer.write(data).await,
            None => writer.finish().await,
        };
        match result {
            Ok(()) => self.writer = Ok(writer),
            Err(_) => writer.abort().await,
        }
        result.map_err(|error| error.about("write", &self.url))
    }
}
