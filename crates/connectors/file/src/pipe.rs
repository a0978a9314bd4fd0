//! The file sink task for named pipes.
//!
//! It uses non-blocking I/O, so tasks waiting for a reader hold no thread and can be stopped.

use std::io;
use std::time::Duration;

use ottla_connect_api::{
    ConnectError, Context, Rejection, Result, SinkRecord, SinkTask, async_trait,
};
use ottla_sys::files::{PipeWriter, open_named_pipe};
use tokio::io::AsyncWriteExt;

const RETRY_INTERVAL: Duration = Duration::from_millis(100);

pub(crate) struct Task {
    path: String,
    pipe: PipeWriter,
}

impl Task {
    /// Waits until the pipe has a reader.
    pub(crate) async fn open(path: &str, context: &Context) -> io::Result<Task> {
        let mut has_warned = false;
        loop {
            if let Some(pipe) = open_named_pipe(path.as_ref())? {
                let path = path.to_owned();
                return Ok(Task { path, pipe });
            }
            if !std::mem::replace(&mut has_warned, true) {
                context.warn(&format!(
                    "the named pipe {path} has no reader; the task waits for one"
                ));
            }
            tokio::time::sleep(RETRY_INTERVAL).await;
        }
    }
}

#[async_trait]
impl SinkTask for Task {
    async fn put(&mut self, records: &[SinkRecord]) -> Result<Vec<Rejection>> {
        let text: String = records
            .iter()
            .map(|record| format!("{}\n", record.record.value.value))
            .collect();
        let written = self.pipe.write_all(text.as_bytes()).await;
        written.map(|()| Vec::new()).map_err(|error| {
            ConnectError::failed(format!("cannot write to {}: {error}", self.path))
        })
    }

    fn keeps_earlier_puts(&self) -> bool {
        true
    }
}
