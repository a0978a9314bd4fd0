//! A thread that writes to standard output. The tool can fetch and format records in the meantime,
//! and can still react to signals if the reader of standard output stalls.

use std::io::{self, Write};
use std::sync::mpsc as std_mpsc;

use tokio::sync::{mpsc, oneshot, watch};

/// The writer queue's capacity. Two lets one buffer be filled while another is written.
const QUEUE_CAPACITY: usize = 2;

pub(crate) struct Writer {
    buffers: mpsc::Sender<Vec<u8>>,
    /// How many buffers were written completely.
    written: watch::Receiver<u64>,
    sent: u64,
    /// Buffers returned by the writer thread for reuse.
    empty: std_mpsc::Receiver<Vec<u8>>,
    done: oneshot::Receiver<(Box<dyn Write + Send>, io::Result<()>)>,
}

/// The thread has ended with an error, which [`Writer::finish`] returns.
#[derive(Debug)]
pub(crate) struct WriterFailed;

impl Writer {
    pub(crate) fn start(mut out: Box<dyn Write + Send>) -> Writer {
        let (buffers, mut filled) = mpsc::channel::<Vec<u8>>(QUEUE_CAPACITY);
        let (written_sender, written) = watch::channel(0u64);
        let (empty_sender, empty) = std_mpsc::channel();
        let (done_sender, done) = oneshot::channel();

        std::thread::spawn(move || {
            let mut result = Ok(());
            while let Some(mut buffer) = filled.blocking_recv() {
                result = out.write_all(&buffer).and_then(|()| out.flush());
                if result.is_err() {
                    break;
                }

                written_sender.send_modify(|written| *written += 1);
                buffer.clear();
                // Ignore errors: the receiver is only dropped on shutdown.
                let _ = empty_sender.send(buffer);
            }

            // Closing these channels makes `send` and `drain` fail.
            drop(filled);
            drop(written_sender);
            let _ = done_sender.send((out, result));
        });

        Writer {
            buffers,
            written,
            sent: 0,
            empty,
            done,
        }
    }

    /// Queues `buffer` for writing and replaces it with an empty one. Cancel safe.
    pub(crate) async fn send(&mut self, buffer: &mut Vec<u8>) -> Result<(), WriterFailed> {
        if buffer.is_empty() {
            return Ok(());
        }

        let permit = self.buffers.reserve().await.map_err(|_| WriterFailed)?;
        let next = self.empty.try_recv().unwrap_or_default();
        permit.send(std::mem::replace(buffer, next));
        self.sent += 1;
        Ok(())
    }

    /// Waits until everything that was sent is written.
    pub(crate) async fn drain(&mut self) -> Result<(), WriterFailed> {
        let sent = self.sent;
        self.written
            .wait_for(|written| *written == sent)
            .await
            .map(|_| ())
            .map_err(|_| WriterFailed)
    }

    /// Joins the writer thread. Returns the output handle and any write error.
    pub(crate) async fn finish(self) -> (Box<dyn Write + Send>, io::Result<()>) {
        drop(self.buffers);
        match self.done.await {
            Ok(result) => result,
            Err(_) => (
                Box::new(io::sink()),
                Err(io::Error::other("the output thread exited unexpectedly")),
            ),
        }
    }
}
