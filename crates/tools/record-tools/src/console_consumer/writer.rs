//! A thread that writes to standard output. The tool can fetch and format records in the meantime,
//! and can still react to signals if the reader of standard output stalls.

use std::io::{self, Write};
use std::sync::mpsc as std_mpsc;
use std::thread::Thread;

use ottla_sys::streams::OutputPipe;
use tokio::sync::{mpsc, oneshot, watch};

use super::pipe::{Output, PipeWriter};

/// The writer queue's capacity. Two lets one buffer be filled while another is written.
const QUEUE_CAPACITY: usize = 2;

pub(crate) struct Writer {
    /// `None` after [`Writer::close`].
    buffers: Option<mpsc::Sender<Output>>,
    thread: Thread,
    /// Whether bytes count as taken only when they have left a pipe, and not once they are written.
    pub(super) follows_pipe: bool,
    taken_bytes: watch::Receiver<u64>,
    pub(super) sent_bytes: u64,
    /// Where the records begin in the buffer that is sent next.
    pub(super) record_starts: Vec<usize>,
    /// Buffers returned by the writer thread for reuse.
    empty: std_mpsc::Receiver<Vec<u8>>,
    done: oneshot::Receiver<(Box<dyn Write + Send>, io::Result<()>)>,
}

/// The thread has ended with an error, which [`Writer::finish`] returns.
#[derive(Debug)]
pub(crate) struct WriterFailed;

impl Writer {
    pub(super) fn start(mut out: Box<dyn Write + Send>, pipe: Option<OutputPipe>) -> Writer {
        let (buffers, mut filled) = mpsc::channel::<Output>(QUEUE_CAPACITY);
        let (taken_sender, taken_bytes) = watch::channel(0u64);
        let (empty_sender, empty) = std_mpsc::channel();
        let (done_sender, done) = oneshot::channel();
        let follows_pipe = pipe.is_some();

        let writing = std::thread::spawn(move || {
            let mut pipe = pipe.map(|pipe| PipeWriter::new(pipe, taken_sender.clone()));
            let mut result = Ok(());
            while let Some(mut output) = filled.blocking_recv() {
                let length = output.bytes.len() as u64;
                result = match &mut pipe {
                    Some(pipe) => pipe.write(&mut out, &output, &filled),
                    None => out
                        .write_all(&output.bytes)
                        .and_then(|()| out.flush())
                        .map(|()| taken_sender.send_modify(|taken| *taken += length)),
                };
                if result.is_err() {
                    break;
                }

                output.bytes.clear();
                // Ignore errors: the receiver is only dropped on shutdown.
                let _ = empty_sender.send(output.bytes);
            }

            // Closing these channels makes `send` and `drain` fail.
            drop((filled, taken_sender, pipe));
            let _ = done_sender.send((out, result));
        });

        Writer {
            buffers: Some(buffers),
            thread: writing.thread().clone(),
            follows_pipe,
            taken_bytes,
            sent_bytes: 0,
            record_starts: Vec::new(),
            empty,
            done,
        }
    }

    /// Queues `buffer` for writing and replaces it with an empty one. Cancel safe.
    pub(crate) async fn send(&mut self, buffer: &mut Vec<u8>) -> Result<(), WriterFailed> {
        if buffer.is_empty() {
            return Ok(());
        }

        let buffers = self.buffers.as_ref().ok_or(WriterFailed)?;
        let permit = buffers.reserve().await.map_err(|_| WriterFailed)?;
        let next = self.empty.try_recv().unwrap_or_default();
        self.sent_bytes += buffer.len() as u64;
        permit.send(Output {
            bytes: std::mem::replace(buffer, next),
            record_starts: std::mem::take(&mut self.record_starts),
        });
        self.thread.unpark();
        Ok(())
    }

    pub(super) fn taken_bytes(&self) -> u64 {
        *self.taken_bytes.borrow()
    }

    /// Waits until everything that was sent is taken.
    pub(crate) async fn drain(&mut self) -> Result<(), WriterFailed> {
        let sent = self.sent_bytes;
        self.taken_bytes
            .wait_for(|taken| *taken == sent)
            .await
            .map(|_| ())
            .map_err(|_| WriterFailed)
    }

    /// Accepts no more output. A writer that follows a pipe also discards what it has not written.
    pub(super) fn close(&mut self) {
        self.buffers = None;
        self.thread.unpark();
    }

    /// Joins the writer thread. Returns the output handle and any write error.
    pub(crate) async fn finish(mut self) -> (Box<dyn Write + Send>, io::Result<()>) {
        self.close();
        match self.done.await {
            Ok(result) => result,
            Err(_) => (
                Box::new(io::sink()),
                Err(io::Error::other("the output thread exited unexpectedly")),
            ),
        }
    }
}
