//! Recognizes input that `ottla produce` would cut into lines by mistake: a JSON document over
//! several lines, or a binary file.
//!
//! Invariant: a single line of a pipe or file is never rejected, so invalid JSON can be sent.

use ottla_cli::exit::Failure;
use serde::de::IgnoredAny;

use super::input::{BlockReader, LineSplitter};

fn multi_line_json() -> Failure {
    Failure::new("the input is multi-line JSON")
        .advise("add --input values to send whole documents, or --input lines to send each line")
}

/// Returns whether a line consists of the brackets with which indented JSON starts.
fn is_opening(line: &[u8]) -> bool {
    matches!(line.trim_ascii(), b"{" | b"[" | b"[{" | b"[ {")
}

/// Parses the first JSON value, and returns its length.
fn first_value(text: &[u8]) -> Option<serde_json::Result<usize>> {
    let mut values = serde_json::Deserializer::from_slice(text).into_iter::<IgnoredAny>();
    Some(values.next()?.map(|_| values.byte_offset()))
}

/// Checks the first block of a pipe or file. It reads on only if that is a lone opening bracket.
pub(super) async fn check_start(block: &[u8], blocks: &mut BlockReader) -> anyhow::Result<()> {
    if is_opening(block) && blocks.next().await?.is_some() {
        return Err(multi_line_json().into());
    }
    Ok(check_block(block)?)
}

fn check_block(block: &[u8]) -> Result<(), Failure> {
    let text = block.trim_ascii();
    let Some(end) = memchr::memchr2(b'\n', b'\r', text) else {
        return Ok(());
    };
    let first = text[..end].trim_ascii();

    // Records that begin with a schema id or a big-endian number have a NUL at each line's start.
    if block.contains(&0) {
        let (mut splitter, mut rest) = (LineSplitter::default(), text);
        let mut lines = std::iter::from_fn(|| splitter.next(&mut rest));
        if lines.any(|line| !line.starts_with(&[0])) {
            let advice = "add --file to send it as one record, --encoding if it is text such as \
                          utf-16le, or --input lines to send each line";
            return Err(Failure::new("the input looks binary").advise(advice));
        }
    }

    let is_document = match first_value(text) {
        _ if is_opening(first) => true,
        _ if !matches!(first, [b'{' | b'[', ..]) => false,
        Some(Ok(length)) => length > end,
        // The document may be larger than the block. Truncated records rarely end in this way.
        Some(Err(error)) => error.is_eof() && matches!(first, [.., b',' | b'{' | b'[']),
        None => false,
    };
    if is_document {
        return Err(multi_line_json());
    }
    Ok(())
}

/// Keeps the lines of a document that is pasted at the prompt from being sent. Ending the command
/// instead would pass the rest of them to the shell.
#[derive(Default)]
pub(super) struct PastedJson {
    /// The lines so far, while the document is incomplete.
    document: Vec<u8>,
}

impl PastedJson {
    /// Returns whether a line is a record. The first line of a document is an error.
    pub(super) fn is_record(&mut self, line: &[u8]) -> Result<bool, Failure> {
        if !self.document.is_empty() {
            self.document.extend_from_slice(line);
            self.document.push(b'\n');

            let parsed = first_value(&self.document);
            if matches!(&parsed, Some(Err(error)) if error.is_eof()) {
                return Ok(false);
            }
            self.document.clear();
            if matches!(parsed, Some(Ok(_))) {
                return Ok(false);
            }
        }

        if is_opening(line) {
            self.document = line.to_vec();
            return Err(multi_line_json());
        }
        Ok(true)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_documents_and_binary_files_are_rejected() {
        for (input, is_rejected) in [
            (&b"\n{\r\n  \"a\": 1\r\n}\r\n"[..], true),
            (b"[\n  1,\n", true),
            (b"{ \"a\": 1,\n  \"b\": 2 }\n", true),
            (b"[{\"a\":1}\n,{\"a\":2}]\n", true),
            (b"[{\"a\":1},\n{\"a\":2},\n", true),
            (b"\x89PNG\r\n\x1a\n\0\0\0\r", true),
            (b"{\n", false),
            (b"{\"a\":1}\n{\n", false),
            (b"{\"a\":\n{\"a\":2}\n", false),
            (b"{\"a\":1,\n{\"a\":2}\n", false),
            (b"[INFO] started,\n[INFO] ready\n", false),
            (b"[1] done\n[2] done\n", false),
            (b"\0\0\x01a\n\0\0\x01b\n", false),
        ] {
            let shown = input.escape_ascii();
            assert_eq!(check_block(input).is_err(), is_rejected, "{shown}");
        }
    }

    #[tokio::test]
    async fn a_bracket_that_arrives_alone_is_judged_by_what_follows() {
        for (rest, is_rejected) in [(&b"}\n"[..], true), (b"", false)] {
            let mut blocks = BlockReader::spawn(rest, 100).unwrap();
            assert_eq!(check_start(b"{\n", &mut blocks).await.is_err(), is_rejected);
        }
    }

    #[test]
    fn the_prompt_skips_a_document_and_nothing_else() {
        let mut pasted = PastedJson::default();
        let lines = ["a", "{", " \"b\": [", " ]", "}", "c", "[", "d"];
        let records = lines.map(|line| pasted.is_record(line.as_bytes()).ok());

        let (sent, skipped) = (Some(true), Some(false));
        assert_eq!(
            records,
            [sent, None, skipped, skipped, skipped, sent, None, sent]
        );
    }
}
