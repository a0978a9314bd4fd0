//! Writes a response, whose records may be regions of files.
//!
//! Invariants:
//! - Without TLS, the kernel sends a file region to the socket itself (`sendfile`), if the system
//!   supports it.
//! - With TLS, a response of any size passes through one small buffer.
//! - Pages that were evicted since the fetch read them are loaded on another thread.

use std::future::poll_fn;
use std::io::{self, IoSlice};
use std::pin::pin;
use std::task::Poll;
use std::time::Duration;

use bytes::{Buf, Bytes};
use ottla_log::storage::Call;
use ottla_log::storage::fs::page_cache::reload_evicted;
use ottla_security::transport::{BULK_BYTES, TlsStream};
use ottla_sys::files::{CacheError, PositionalIo, is_bad_block, read_cached};
use ottla_sys::sockets;
use ottla_wire::common::file_slice::FileSlice;
use ottla_wire::protocol::codec::Chunk;
use ottla_wire::protocol::frame::Frame;
use tokio::io::{AsyncWriteExt, Interest};
use tokio::net::TcpStream;
use tokio::time::timeout;

/// File regions up to this size are copied into the response buffer, which is cheaper than the two
/// extra system calls for `sendfile`.
const SMALL_REGION_BYTES: usize = 16 * 1024;
/// The maximum bytes of file regions copied for one response.
const COPIED_REGIONS_BYTES: usize = 128 * 1024;
const RELOAD_BYTES: u64 = 1 << 20;
const MAX_IO_SLICES: usize = 64;
/// Offsets the TLS plaintext buffer from the page boundary. rustls copies it to just after a 5-byte
/// header, and some AMD processors copy 25 times slower if the destination's page offset is
/// slightly above the source's. That doubled the cost of a fetch.
const TLS_BUFFER_OFFSET_BYTES: usize = 128;

/// Sends `frame` in full TLS records, however small its chunks are.
pub(super) async fn send_encrypted(
    stream: &mut TlsStream,
    frame: Frame,
    idle: Duration,
) -> io::Result<()> {
    let mut left = frame.len();
    let mut allocation = vec![0; TLS_BUFFER_OFFSET_BYTES + left.min(BULK_BYTES)];
    let buffer = &mut allocation[TLS_BUFFER_OFFSET_BYTES..];
    let mut filled = 0;
    for chunk in &frame.chunks {
        let mut copied = 0;
        while copied < chunk.len() {
            let len = (chunk.len() - copied).min(buffer.len() - filled);
            let room = &mut buffer[filled..filled + len];
            match chunk {
                Chunk::Bytes(bytes) => room.copy_from_slice(&bytes[copied..copied + len]),
                Chunk::File(slice) => {
                    read_into(room, slice, slice.position + copied as u64).await?
                }
            }

            copied += len;
            filled += len;
            left -= len;

            if filled == buffer.len() || left == 0 {
                write_within(idle, stream.write_all(&buffer[..filled])).await?;
                filled = 0;
            }
        }
    }

    write_within(idle, stream.flush()).await
}

/// Like [`timeout`], but creates no timer if the socket takes the bytes at once, as it mostly does.
async fn write_within(
    idle: Duration,
    write: impl Future<Output = io::Result<()>>,
) -> io::Result<()> {
    let mut write = pin!(write);
    match poll_fn(|context| Poll::Ready(write.as_mut().poll(context))).await {
        Poll::Ready(written) => written,
        Poll::Pending => timeout(idle, write).await?,
    }
}

pub(super) struct PlainSender<'a> {
    pub(super) stream: &'a TcpStream,
    pub(super) idle: Duration,
}

impl PlainSender<'_> {
    /// Writes all of `frame`.
    pub(super) async fn send(&self, frame: Frame) -> io::Result<()> {
        let mut chunks = frame.chunks;
        // Copy small file regions into memory, so that they share a write with their neighbours.
        let mut copy_budget = COPIED_REGIONS_BYTES;
        for chunk in &mut chunks {
            if let Chunk::File(slice) = chunk
                && slice.len <= SMALL_REGION_BYTES.min(copy_budget)
            {
                copy_budget -= slice.len;
                *chunk = Chunk::Bytes(read_region(slice, slice.position, slice.len).await?);
            }
        }

        let mut at = 0;
        while at < chunks.len() {
            match &mut chunks[at] {
                Chunk::Bytes(_) => {
                    let end = chunks[at..]
                        .iter()
                        .position(|chunk| matches!(chunk, Chunk::File(_)))
                        .map_or(chunks.len(), |n| at + n);
                    let more = end < chunks.len();
                    self.write_bytes(&mut chunks[at..end], more).await?;
                    at = end;
                }
                Chunk::File(slice) => {
                    self.write_file(slice).await?;
                    at += 1;
                }
            }
        }

        Ok(())
    }

    /// Writes chunks of bytes. `more` tells the kernel to wait for the file region that follows, so
    /// that both can share a packet.
    async fn write_bytes(&self, chunks: &mut [Chunk], more: bool) -> io::Result<()> {
        let mut first = 0;
        loop {
            while first < chunks.len()
                && matches!(&chunks[first], Chunk::Bytes(bytes) if bytes.is_empty())
            {
                first += 1;
            }

            if first == chunks.len() {
                return Ok(());
            }

            let mut written = self
                .write_when_ready(|stream| {
                    let slices: Vec<IoSlice<'_>> = chunks[first..]
                        .iter()
                        .take(MAX_IO_SLICES)
                        .filter_map(|chunk| match chunk {
                            Chunk::Bytes(bytes) => Some(IoSlice::new(bytes)),
                            Chunk::File(_) => None,
                        })
                        .collect();
                    sockets::send(
                        stream,
                        &slices,
                        more || chunks.len() - first > MAX_IO_SLICES,
                    )
                })
                .await?;

            for chunk in &mut chunks[first..] {
                let Chunk::Bytes(bytes) = chunk else { continue };
                let n = written.min(bytes.len());
                bytes.advance(n);
                written -= n;
                if written == 0 {
                    break;
                }
            }
        }
    }

    /// Sends a file region with `sendfile`, first reloading any part that has left the page cache.
    async fn write_file(&self, slice: &FileSlice) -> io::Result<()> {
        let mut position = slice.position;
        let mut left = slice.len;

        // The bytes before this position are sent without another check, which guarantees progress.
        let mut reloaded_to = 0_u64;
        while left > 0 {
            let send = |stream: &TcpStream| {
                let _call = Call::begin_read(&slice.file);
                match reloaded_to.saturating_sub(position) {
                    // Probe one byte. `ResourceBusy` stands for "not in the page cache".
                    0 if read_cached(&slice.file, &mut [0], position)
                        == Err(CacheError::Missing) =>
                    {
                        Err(io::ErrorKind::ResourceBusy.into())
                    }
                    0 => send_file(stream, slice, position, left),
                    reloaded => send_file(stream, slice, position, reloaded as usize),
                }
            };

            let written = match self.write_when_ready(send).await {
                Err(error)
                    if error.kind() == io::ErrorKind::ResourceBusy && position >= reloaded_to =>
                {
                    reloaded_to = Box::pin(reload(slice, position)).await;
                    continue;
                }
                Err(error) if error.kind() == io::ErrorKind::Unsupported => {
                    return self.copy_file(slice, position, left).await;
                }
                result => result?,
            };
            if written == 0 {
                return Err(short_segment_error());
            }

            position += written as u64;
            left -= written;
        }

        Ok(())
    }

    /// Copies a file region to the socket in chunks, on systems without `sendfile`.
    async fn copy_file(
        &self,
        slice: &FileSlice,
        mut position: u64,
        mut left: usize,
    ) -> io::Result<()> {
        while left > 0 {
            let piece = left.min(BULK_BYTES);
            self.write_bytes(
                &mut [Chunk::Bytes(read_region(slice, position, piece).await?)],
                left > piece,
            )
            .await?;
            position += piece as u64;
            left -= piece;
        }
        Ok(())
    }

    /// Retries `write` until the socket takes it. Fails if it stays unwritable for the idle
    /// timeout.
    async fn write_when_ready(
        &self,
        mut write: impl FnMut(&TcpStream) -> io::Result<usize>,
    ) -> io::Result<usize> {
        loop {
            match self
                .stream
                .try_io(Interest::WRITABLE, || write(self.stream))
            {
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => {}
                Err(error) if error.kind() == io::ErrorKind::Interrupted => continue,
                result => return result,
            }
            timeout(self.idle, self.stream.writable()).await??;
        }
    }
}

/// Loads the next part of `slice` into the page cache, and returns where that part ends.
async fn reload(slice: &FileSlice, position: u64) -> u64 {
    let end = (position + RELOAD_BYTES).min(slice.position + slice.len as u64);
    reload_evicted(slice.file.clone(), position..end).await;
    end
}

async fn read_region(slice: &FileSlice, position: u64, len: usize) -> io::Result<Bytes> {
    let mut bytes = vec![0; len];
    read_into(&mut bytes, slice, position).await?;
    Ok(bytes.into())
}

/// Fills `bytes` from the slice's file at `position`, awaiting a reload if they are not cached.
async fn read_into(bytes: &mut [u8], slice: &FileSlice, position: u64) -> io::Result<()> {
    let cached = {
        let _call = Call::begin_read(&slice.file);
        read_cached(&slice.file, bytes, position)
    };
    match cached {
        Ok(()) => return Ok(()),
        Err(CacheError::Missing) => _ = Box::pin(reload(slice, position)).await,
        Err(_) => {}
    }
    let _call = Call::begin_read(&slice.file);
    slice
        .file
        .read_exact_at(bytes, position)
        .map_err(|error| match error.kind() {
            io::ErrorKind::UnexpectedEof => short_segment_error(),
            _ => handle_read_error(error),
        })
}

/// Propagates a read error. An I/O error makes the next fetch verify its data, to find bad blocks.
fn handle_read_error(error: io::Error) -> io::Error {
    if is_bad_block(&error) {
        ottla_log::storage::damage::start_verifying_recent_writes();
    }
    error
}

/// Returns the error for a file that is too short. The frame's length already includes the region,
/// so the connection must be closed. The reader's next fetch is verified, which finds the damage.
fn short_segment_error() -> io::Error {
    ottla_log::storage::damage::start_verifying_recent_writes();
    io::Error::new(
        io::ErrorKind::UnexpectedEof,
        "log segment file ended before the region being sent",
    )
}

fn send_file(
    stream: &TcpStream,
    slice: &FileSlice,
    position: u64,
    len: usize,
) -> io::Result<usize> {
    sockets::send_file(stream, &slice.file, position, len).map_err(handle_read_error)
}

#[cfg(test)]
mod tests {
    use std::io::Write;

    use tokio::io::AsyncReadExt;
    use tokio::net::TcpListener;

    use super::*;

    #[tokio::test]
    async fn a_region_arrives_whole_without_sendfile() {
        send_evicted_region(async |sender, slice| {
            sender.copy_file(slice, slice.position, slice.len).await
        })
        .await;
    }

    #[tokio::test]
    async fn an_evicted_region_arrives_whole() {
        send_evicted_region(async |sender, slice| sender.write_file(slice).await).await;
    }

    async fn send_evicted_region(
        send: impl AsyncFn(&PlainSender<'_>, &FileSlice) -> io::Result<()>,
    ) {
        let content: Vec<u8> = (0..3 * RELOAD_BYTES + 100)
            .map(|at| (at % 251) as u8)
            .collect();
        let mut file = tempfile::tempfile().expect("a file");
        file.write_all(&content).expect("written");
        file.sync_data().expect("synced");
        #[cfg(target_os = "linux")]
        rustix::fs::fadvise(&file, 0, None, rustix::fs::Advice::DontNeed).expect("evicted");

        let slice = FileSlice {
            file: file.into(),
            position: 7,
            len: content.len() - 20,
        };
        let listener = TcpListener::bind("127.0.0.1:0").await.expect("a port");
        let mut client = TcpStream::connect(listener.local_addr().expect("its address"))
            .await
            .expect("connected");
        let (stream, _) = listener.accept().await.expect("accepted");
        let sender = PlainSender {
            stream: &stream,
            idle: Duration::from_secs(60),
        };
        let mut received = vec![0; slice.len];
        let both =
            async { tokio::try_join!(send(&sender, &slice), client.read_exact(&mut received)) };
        timeout(sender.idle, both)
            .await
            .expect("it ends")
            .expect("sent");
        assert!(received == content[7..][..slice.len]);
    }
}
