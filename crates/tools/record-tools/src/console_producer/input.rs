//! Reads standard input in blocks of whole lines.
//!
//! Reads from stdin cannot be cancelled, so a dedicated thread feeds a bounded queue.
//!
//! Invariant: every block except the last ends at the end of a line, or is a piece of a line that
//! is longer than the limit. Input from a terminal or a pipe is passed on immediately, without
//! waiting for a full block.

use std::io::{self, Read};
use std::ops::Deref;

use memchr::{memchr2, memrchr2};
use tokio::sync::mpsc;

const READ_SIZE_BYTES: usize = 256 * 1024;
/// The capacity of the queue of input blocks.
const QUEUE_CAPACITY: usize = 8;

/// Input bytes in a reusable buffer, which never shrinks so that it is zeroed only once.
#[derive(Default)]
pub(super) struct Block {
    buffer: Vec<u8>,
    length: usize,
}

impl Block {
    /// Returns the space for the next read.
    fn free_space(&mut self) -> &mut [u8] {
        let end = self.length + READ_SIZE_BYTES;
        if self.buffer.len() < end {
            self.buffer.resize(end, 0);
        }
        &mut self.buffer[self.length..end]
    }

    /// Replaces the contents with `bytes`, which are at most those of one read.
    fn set(&mut self, bytes: &[u8]) {
        self.length = 0;
        self.free_space()[..bytes.len()].copy_from_slice(bytes);
        self.length = bytes.len();
    }
}

impl Deref for Block {
    type Target = [u8];

    fn deref(&self) -> &[u8] {
        &self.buffer[..self.length]
    }
}

/// Receives blocks of input from the reader thread.
pub(super) struct BlockReader {
    blocks: mpsc::Receiver<io::Result<Block>>,
    recycled: std::sync::mpsc::Sender<Block>,
}

impl BlockReader {
    /// Spawns the reader thread. To bound memory, lines over `max_line_bytes` may be split.
    pub(super) fn spawn(
        input: impl Read + Send + 'static,
        max_line_bytes: usize,
    ) -> io::Result<BlockReader> {
        let (sender, blocks) = mpsc::channel(QUEUE_CAPACITY);
        let (recycled, reusable) = std::sync::mpsc::channel();

        std::thread::Builder::new()
            .name("stdin".to_owned())
            .spawn(move || read_blocks(input, &sender, &reusable, max_line_bytes))?;
        Ok(BlockReader { blocks, recycled })
    }

    /// Returns the next block, or `None` at the end of the input. Cancel-safe.
    pub(super) async fn next(&mut self) -> io::Result<Option<Block>> {
        self.blocks.recv().await.transpose()
    }

    /// Returns a block's buffer to the reader thread for reuse.
    pub(super) fn recycle(&self, block: Block) {
        // Ignore errors: the reader thread exits at EOF.
        let _ = self.recycled.send(block);
    }
}

/// Sends blocks that end at a line end, reusing the buffers from `reusable`. A line longer than
/// `max_line_bytes` may be split across blocks.
fn read_blocks(
    mut input: impl Read,
    blocks: &mpsc::Sender<io::Result<Block>>,
    reusable: &std::sync::mpsc::Receiver<Block>,
    max_line_bytes: usize,
) {
    let mut block = Block::default();
    loop {
        let start = block.length;
        let count = match input.read(block.free_space()) {
            Ok(count) => count,
            Err(error) if error.kind() == io::ErrorKind::Interrupted => continue,
            Err(error) => {
                let _ = blocks.blocking_send(Err(error));
                return;
            }
        };
        block.length += count;

        if count == 0 {
            if !block.is_empty() {
                let _ = blocks.blocking_send(Ok(block));
            }
            return;
        }

        let full = if let Some(last) = memrchr2(b'\n', b'\r', &block[start..]) {
            // The incomplete line after the last line end starts the next block.
            let end = start + last + 1;
            let mut next = reusable.try_recv().unwrap_or_default();
            next.set(&block[end..]);
            block.length = end;
            std::mem::replace(&mut block, next)
        } else if block.len() > max_line_bytes {
            std::mem::take(&mut block)
        } else {
            continue;
        };
        if blocks.blocking_send(Ok(full)).is_err() {
            return;
        }
    }
}

/// Splits blocks into lines as Java's `BufferedReader` does: `\n`, `\r` and `\r\n` end a line.
#[derive(Debug, Default)]
pub(super) struct LineSplitter {
    /// Whether the previous line ended with `\r`. A `\n` that follows belongs to the same line end.
    after_return: bool,
}

impl LineSplitter {
    /// Consumes the next line from `rest`. Only the final block may end without a newline.
    pub(super) fn next<'a>(&mut self, rest: &mut &'a [u8]) -> Option<&'a [u8]> {
        // A `\r\n` may be split across two blocks.
        if !rest.is_empty()
            && std::mem::take(&mut self.after_return)
            && let Some(after) = rest.strip_prefix(b"\n")
        {
            *rest = after;
        }

        if rest.is_empty() {
            return None;
        }
        let Some(end) = memchr2(b'\n', b'\r', rest) else {
            return Some(std::mem::take(rest));
        };
        let (line, after) = rest.split_at(end);
        self.after_return = after[0] == b'\r';
        *rest = &after[1..];
        Some(line)
    }
}

/// Rejects text with a NUL, which is binary, or UTF-16 without a byte order mark.
pub(super) fn reject_nul(text: &[u8], line: u64) -> anyhow::Result<()> {
    anyhow::ensure!(
        !text.contains(&0),
        "line {line} contains a NUL byte, so it is not text; save the file as UTF-8, or name its \
         encoding with --encoding"
    );
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A test reader that returns one chunk per `read` call.
    struct ChunkedReader(Vec<&'static [u8]>);

    impl Read for ChunkedReader {
        fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
            if self.0.is_empty() {
                return Ok(0);
            }
            let piece = self.0.remove(0);
            if piece.is_empty() {
                return Err(io::ErrorKind::Interrupted.into());
            }
            buffer[..piece.len()].copy_from_slice(piece);
            Ok(piece.len())
        }
    }

    async fn lines(pieces: &[&'static [u8]]) -> Vec<String> {
        let mut blocks =
            BlockReader::spawn(ChunkedReader(pieces.to_vec()), READ_SIZE_BYTES).unwrap();
        let mut lines = LineSplitter::default();
        let mut found = Vec::new();
        while let Some(block) = blocks.next().await.unwrap() {
            let mut rest = &block[..];
            while let Some(line) = lines.next(&mut rest) {
                found.push(String::from_utf8(line.to_vec()).unwrap());
            }
            blocks.recycle(block);
        }
        found
    }

    #[tokio::test]
    async fn lines_end_as_in_java() {
        assert_eq!(
            lines(&[b"a\nb\r\nc\rd\n\n\re"]).await,
            ["a", "b", "c", "d", "", "", "e"]
        );
        assert_eq!(lines(&[b"a\n"]).await, ["a"]);
        assert_eq!(lines(&[b"\n"]).await, [""]);
        assert_eq!(lines(&[b"\r\n"]).await, [""]);
        assert!(lines(&[]).await.is_empty());
    }

    #[tokio::test]
    async fn a_line_may_come_in_pieces() {
        assert_eq!(
            lines(&[b"on", b"e\ntw", b"o", b"", b"\r", b"\nthree\r", b"four"]).await,
            ["one", "two", "three", "four"]
        );
    }

    #[test]
    fn a_reused_block_shows_nothing_of_its_former_contents() {
        let mut block = Block::default();
        block.set(b"a longer line\n");
        block.set(b"rest");

        assert_eq!(&block[..], b"rest");
        assert_eq!(block.free_space().len(), READ_SIZE_BYTES);
    }

    #[tokio::test]
    async fn input_without_line_ends_comes_in_pieces() {
        let (sender, mut receiver) = mpsc::channel(4);
        let (_used, reusable) = std::sync::mpsc::channel();
        std::thread::spawn(move || {
            read_blocks(
                ChunkedReader(vec![b"short\n", b"0123456789", b"0"]),
                &sender,
                &reusable,
                10,
            )
        });
        assert_eq!(&receiver.recv().await.unwrap().unwrap()[..], b"short\n");
        assert_eq!(&receiver.recv().await.unwrap().unwrap()[..], b"01234567890");
        assert!(receiver.recv().await.is_none());
    }
}
