//! The line that the user is typing, and the history. This file does no I/O.

use std::collections::VecDeque;
use std::mem::{replace, take};
use std::ops::Range;

use memchr::memmem;
use ottla_cli::output::{Elide, cut};
use ottla_cli::terminal::printable;
use unicode_segmentation::UnicodeSegmentation;
use unicode_width::UnicodeWidthStr;

use super::PromptInput;
use super::keys::{self, Key, Motion};

const HISTORY_LINES: usize = 100;
const UNDO_STEPS: usize = 100;
/// How many bytes around the cursor are scanned for a grapheme boundary.
const GRAPHEME_SCAN_BYTES: usize = 1024;

/// A keypress that the editor's caller must handle.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Event {
    Typed(PromptInput),
    ClearScreen,
    Suspend,
}

/// The previous key, where it changes the meaning of the next one.
#[derive(Clone, Copy, Default, PartialEq, Eq)]
enum PreviousKey {
    #[default]
    Other,
    CarriageReturn,
    /// Ctrl-D has deleted a character, so holding it down must not send the line.
    Deletion,
    /// Ctrl-D at the end of a line.
    EndOfInput,
}

#[derive(Default)]
pub(super) struct Editor {
    /// Bytes from the terminal, of which the first `consumed` are handled.
    input: Vec<u8>,
    consumed: usize,
    previous: PreviousKey,
    is_pasting: bool,
    line: Vec<u8>,
    cursor: usize,
    max_length: usize,
    /// Whether text was dropped because of `max_length`.
    is_too_long: bool,
    /// The text that [`Key::Yank`] inserts.
    deleted: Vec<u8>,
    /// The newest line first.
    history: VecDeque<Vec<u8>>,
    /// The index of the recalled history entry, and the draft line that it replaced.
    recalled: Option<(usize, Vec<u8>)>,
    /// The query of the active history search.
    search: Option<Vec<u8>>,
    /// The undo stack, newest last: the range that each edit wrote, and the text it replaced.
    edits: VecDeque<(Range<usize>, Vec<u8>)>,
}

impl Editor {
    pub(super) fn new(max_length: usize) -> Editor {
        Editor {
            max_length,
            ..Editor::default()
        }
    }

    pub(super) fn feed(&mut self, bytes: &[u8]) {
        self.input.drain(..take(&mut self.consumed));
        self.input.extend_from_slice(bytes);
    }

    /// Returns whether the terminal has more of a paste to send.
    pub(super) fn awaits_paste_end(&self) -> bool {
        let unread = &self.input[self.consumed..];
        let last = |marker| memmem::rfind(unread, marker);

        match last(keys::PASTE_END) {
            None if self.is_pasting => true,
            end => last(keys::PASTE_START) > end,
        }
    }

    /// Handles keys up to the next event. Returns `None` when it needs more input.
    pub(super) fn next(&mut self) -> Option<Event> {
        let input = take(&mut self.input);
        let mut event = None;
        while event.is_none()
            && let Some((key, length)) = self.decode(&input[self.consumed..])
        {
            let first_byte = input[self.consumed];
            self.consumed += length;
            event = self.press(key, first_byte);
        }

        self.input = input;
        event
    }

    fn decode<'a>(&self, input: &'a [u8]) -> Option<(Key<'a>, usize)> {
        if self.is_pasting {
            keys::decode_pasted(input)
        } else {
            keys::decode(input)
        }
    }

    /// Applies a key press. `first_byte` is its first input byte, which tells CR from LF.
    fn press(&mut self, key: Key<'_>, first_byte: u8) -> Option<Event> {
        // These are not keys, so they neither end a search nor count as the previous key.
        if matches!(key, Key::PasteStart | Key::PasteEnd) {
            self.is_pasting = key == Key::PasteStart;
            return None;
        }

        let previous = take(&mut self.previous);
        if let Some(query) = self.search.take()
            && self.continue_search(query, key)
        {
            return None;
        }

        match key {
            Key::Text(text) => self.insert(text),
            // CR LF ends only one line.
            Key::Enter if first_byte == b'\n' && previous == PreviousKey::CarriageReturn => {}
            Key::Enter => {
                if first_byte == b'\r' {
                    self.previous = PreviousKey::CarriageReturn;
                }
                return Some(Event::Typed(self.finish_line()));
            }
            Key::Move(motion) => self.cursor = self.target(motion),
            Key::Delete(motion) => self.delete(motion),
            Key::Yank => self.insert(&self.deleted.clone()),
            Key::Transpose => self.transpose(),
            Key::Undo => self.undo(),
            Key::Older => self.recall(self.older_history_index(), b""),
            Key::Search => self.search = Some(Vec::new()),
            Key::Newer => self.recall_newer(),
            Key::EndOfInput if self.line.is_empty() => return Some(Event::Typed(PromptInput::End)),
            Key::EndOfInput
                if self.cursor < self.line.len() || previous == PreviousKey::Deletion =>
            {
                self.delete(Motion::Right);
                self.previous = PreviousKey::Deletion;
            }
            // As with Kafka's tool, a second Ctrl-D sends an unfinished line and ends the input.
            Key::EndOfInput if previous == PreviousKey::EndOfInput => {
                // Read this Ctrl-D again: on the empty line, it ends the input.
                self.consumed -= 1;
                return Some(Event::Typed(self.finish_line()));
            }
            Key::EndOfInput => self.previous = PreviousKey::EndOfInput,
            Key::Interrupt => return Some(Event::Typed(PromptInput::Interrupted)),
            Key::ClearScreen => return Some(Event::ClearScreen),
            Key::Suspend => return Some(Event::Suspend),
            Key::Cancel | Key::PasteStart | Key::PasteEnd | Key::Unknown => {}
        }
        None
    }

    fn insert(&mut self, text: &[u8]) {
        if self.is_too_long || self.line.len() + text.len() > self.max_length {
            self.is_too_long = true;
            return;
        }
        self.edit(self.cursor..self.cursor, text);
    }

    /// Replaces `range` with `text` and moves the cursor after it. Returns the old text.
    fn edit(&mut self, range: Range<usize>, text: &[u8]) -> Vec<u8> {
        let written = range.start..range.start + text.len();
        let old: Vec<u8> = self.line.splice(range, text.iter().copied()).collect();
        self.cursor = written.end;

        match self.edits.back_mut() {
            _ if old.is_empty() && text.is_empty() => {}
            // Merge consecutive insertions into one undo step.
            Some((last, replaced))
                if replaced.is_empty() && old.is_empty() && last.end == written.start =>
            {
                last.end = written.end
            }
            _ => {
                let excess = self.edits.len().saturating_sub(UNDO_STEPS - 1);
                self.edits.drain(..excess);
                self.edits.push_back((written, old.clone()));
            }
        }
        old
    }

    fn undo(&mut self) {
        let Some((written, old)) = self.edits.pop_back() else {
            return;
        };

        self.cursor = written.start + old.len();
        self.line.splice(written, old);
    }

    fn transpose(&mut self) {
        let middle = if self.cursor == self.line.len() {
            self.character_before(self.cursor)
        } else {
            self.cursor
        };

        let start = self.character_before(middle);
        let end = self.character_after(middle);
        if start < middle {
            let swapped = [&self.line[middle..end], &self.line[start..middle]].concat();
            self.edit(start..end, &swapped);
        }
    }

    /// Returns the start of the grapheme ending at `position`. An invalid byte counts as one.
    fn character_before(&self, position: usize) -> usize {
        let start = position.saturating_sub(GRAPHEME_SCAN_BYTES);
        let text = self.line[start..position].utf8_chunks().last();
        let character = text
            .filter(|text| text.invalid().is_empty())
            .and_then(|text| text.valid().graphemes(true).next_back());
        position.saturating_sub(character.map_or(1, str::len))
    }

    /// Returns the end of the character that starts at `position`.
    fn character_after(&self, position: usize) -> usize {
        let end = self.line.len().min(position + GRAPHEME_SCAN_BYTES);
        let Some(text) = self.line[position..end].utf8_chunks().next() else {
            return position;
        };
        position + text.valid().graphemes(true).next().map_or(1, str::len)
    }

    fn delete(&mut self, motion: Motion) {
        let target = self.target(motion);
        let range = target.min(self.cursor)..target.max(self.cursor);
        let deleted = self.edit(range, b"");

        if !matches!(motion, Motion::Left | Motion::Right) {
            self.deleted = deleted;
        }

        if self.line.is_empty() && take(&mut self.is_too_long) {
            // Clear the undo stack, which could otherwise restore a truncated line.
            self.edits.clear();
        }
    }

    /// Returns the cursor position after applying `motion`.
    fn target(&self, motion: Motion) -> usize {
        let (before, after) = self.line.split_at(self.cursor);
        let is_in_word = |byte: &u8| match motion {
            Motion::FieldLeft => !byte.is_ascii_whitespace(),
            _ => byte.is_ascii_alphanumeric() || !byte.is_ascii(),
        };

        match motion {
            Motion::Start => 0,
            Motion::End => self.line.len(),
            Motion::Left => self.character_before(self.cursor),
            Motion::Right => self.character_after(self.cursor),
            // The number of bytes before the previous word is its position.
            Motion::WordLeft | Motion::FieldLeft => before
                .iter()
                .rev()
                .skip_while(|byte| !is_in_word(byte))
                .skip_while(|byte| is_in_word(byte))
                .count(),
            Motion::WordRight => {
                let remaining = after
                    .iter()
                    .skip_while(|byte| !is_in_word(byte))
                    .skip_while(|byte| is_in_word(byte))
                    .count();
                self.line.len() - remaining
            }
        }
    }

    fn finish_line(&mut self) -> PromptInput {
        let is_too_long = self.is_too_long;
        let line = self.replace_line(Vec::new());
        self.recalled = None;
        if is_too_long {
            return PromptInput::TooLong;
        }

        if !line.is_empty() && self.history.front() != Some(&line) {
            self.history.truncate(HISTORY_LINES - 1);
            self.history.push_front(line.clone());
        }
        PromptInput::Line(line)
    }

    /// Handles a key during history search. Returns false if it needs normal handling.
    fn continue_search(&mut self, mut query: Vec<u8>, key: Key<'_>) -> bool {
        let mut start = self.older_history_index().saturating_sub(1);
        match key {
            Key::Text(text) => {
                let room = self.max_length.saturating_sub(query.len());
                query.extend(text.iter().take(room));
            }
            Key::Delete(Motion::Left) => {
                // The last character starts at the last byte that is not a UTF-8 continuation byte.
                let last = query.iter().rposition(|byte| !(0x80..0xc0).contains(byte));
                query.truncate(last.unwrap_or(0));
            }
            Key::Search => start = self.older_history_index(),
            Key::Cancel => {
                if let Some((_, draft)) = self.recalled.take() {
                    self.replace_line(draft);
                }
                return true;
            }
            _ => return false,
        }

        self.recall(start, &query);
        self.search = Some(query);
        true
    }

    fn older_history_index(&self) -> usize {
        self.recalled.as_ref().map_or(0, |(index, _)| index + 1)
    }

    /// Recalls the first history entry containing `text`, searching from index `start`.
    fn recall(&mut self, start: usize, text: &[u8]) {
        let found = (start..self.history.len())
            .find(|index| memmem::find(&self.history[*index], text).is_some());
        // A truncated line must not be restored later as if it were complete.
        let Some(index) = found.filter(|_| !self.is_too_long) else {
            return;
        };

        let shown = self.replace_line(self.history[index].clone());
        let draft = self.recalled.take().map_or(shown, |(_, draft)| draft);
        self.recalled = Some((index, draft));
    }

    fn recall_newer(&mut self) {
        let Some((index, draft)) = self.recalled.take() else {
            return;
        };
        if index == 0 {
            self.replace_line(draft);
        } else {
            self.replace_line(self.history[index - 1].clone());
            self.recalled = Some((index - 1, draft));
        }
    }

    fn replace_line(&mut self, line: Vec<u8>) -> Vec<u8> {
        self.cursor = line.len();
        self.is_too_long = false;
        self.edits.clear();
        replace(&mut self.line, line)
    }

    /// Returns the text before and after the cursor, cut to `columns` in all. Except in a search,
    /// the cost does not depend on the length of the line.
    pub(super) fn visible(&self, columns: usize) -> (String, String) {
        let searching = self.search.as_ref().map(|query| {
            let label = if memmem::find(&self.line, query).is_some() {
                "(search: "
            } else {
                "(not found: "
            };
            (
                [label.as_bytes(), query.as_slice()].concat(),
                [b") ".as_slice(), &self.line].concat(),
            )
        });
        let (before, after) = match &searching {
            Some((before, after)) => (&before[..], &after[..]),
            None => self.line.split_at(self.cursor),
        };

        // A character has at most four bytes, so this fills the row.
        let bytes = 4 * (columns + 2);
        let before = escape_for_terminal(&before[before.len().saturating_sub(bytes)..]);
        let after = escape_for_terminal(&after[..after.len().min(bytes)]);

        // Keep up to a third of the row for the text after the cursor.
        let reserved = after.width().min(columns / 3);
        let before = cut(&before, columns - reserved, Elide::Front);
        let after = cut(&after, columns.saturating_sub(before.width()), Elide::End);
        (before, after)
    }
}

pub(super) fn escape_for_terminal(text: &[u8]) -> String {
    printable(&String::from_utf8_lossy(text).replace('\t', "    "))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the lines submitted by `keys`, asserting that input chunking does not matter.
    fn lines(keys: &str) -> Vec<String> {
        let in_chunks_of = |size: usize| {
            let mut editor = Editor::new(20);
            let mut lines = Vec::new();
            for chunk in keys.as_bytes().chunks(size) {
                editor.feed(chunk);
                while let Some(event) = editor.next() {
                    lines.push(match event {
                        Event::Typed(PromptInput::Line(line)) => String::from_utf8(line).unwrap(),
                        Event::Typed(other) => format!("<{other:?}>"),
                        other => format!("<{other:?}>"),
                    });
                }
            }
            lines
        };
        let whole = in_chunks_of(keys.len());
        (1..keys.len())
            .for_each(|size| assert_eq!(in_chunks_of(size), whole, "in chunks of {size}"));
        whole
    }

    #[test]
    fn each_kind_of_line_end_sends_one_line() {
        assert_eq!(
            lines("a\rk\tv\nOlá 😀\r\n\r\n\rrest"),
            ["a", "k\tv", "Olá 😀", "", ""]
        );
        assert_eq!(lines("\x1b[200~a\rb\x1b[201~c\r"), ["a", "bc"]);
    }

    #[test]
    fn pasted_control_characters_are_text() {
        for text in [
            "8=FIX\x019=12\x01",
            "k\x1fv\x7f\x15\0",
            "\x03\x04\x1a\x1c\x16",
            "\x1b[A\x1b[20\x1b[200~\x1b",
        ] {
            let keys = format!("\x1b[200~{text}\r\n{text}\x1b[201~\x01!\r");
            assert_eq!(lines(&keys), [text, &format!("!{text}")], "{text:?}");
        }
        assert_eq!(lines("ab\rc\r\x12\x1b[200~b\x1b[201~\r")[2], "ab");
    }

    #[test]
    fn a_paste_is_open_until_its_end_has_been_read() {
        for (input, is_open) in [
            ("a\rb", false),
            ("a\r\x1b[200~b", true),
            ("\x1b[200~a\rb", true),
            ("\x1b[200~a\rb\x1b[201~", false),
            ("\x1b[200~a\r\x1b[201~\x1b[200~", true),
        ] {
            let mut editor = Editor::new(20);
            editor.feed(input.as_bytes());
            editor.next();
            assert_eq!(editor.awaits_paste_end(), is_open, "{input:?}");
        }
    }

    #[test]
    fn ctrl_d_ends_the_input_or_deletes() {
        assert_eq!(lines("a\r\x04"), ["a", "<End>"]);
        assert_eq!(lines("a\x04b\x04\r"), ["ab"]);
        assert_eq!(lines("a\rb\x04\x04"), ["a", "b", "<End>"]);
        assert_eq!(lines("abc\x02\x04\x04\x04\x04\r"), ["ab"]);
    }

    #[test]
    fn keys_edit_the_line() {
        for (keys, line) in [
            ("a😀é\x7f\x1b[D\x1b[Db\x1b[C\x1bOCc\r", "ba😀c"),
            ("é😀b\x1b[H\x1b[3~\x06\x08\x1b[Fc\r", "bc"),
            ("one two-2 \x17\x01\x19\r", "two-2 one "),
            ("one two six\x1bb\x1b[1;5D\x1bd\x1bf!\r", "one  six!"),
            ("a.b\x1b\x7fcd\x02\x0b\r", "a.c"),
            ("ab\x02\x15\x05\x16\x03\r", "b\x03"),
            ("a👍🏽\x7f❤️\x7f🇩🇪\x7fe\u{301}\x02\x06\x7f\r", "a"),
            ("aéb\x14\x01\x14\x06\x14\r", "baé"),
            ("one two\x17six\x1f\x1f!\r", "one two!"),
            ("one two\x17\x18\x15\x18!\r", "one two!"),
            ("a\x1b[15~\x1bx\x1b[\r", "ax"),
        ] {
            assert_eq!(lines(keys), [line], "{keys:?}");
        }
    }

    #[test]
    fn earlier_lines_can_be_recalled() {
        assert_eq!(lines("a\rb\r\x1b[A\x1b[A\x1b[A!\r")[2], "a!");
        assert_eq!(lines("a\rb\rnew\x10\x10\x0e\x0e\x0e\r")[2], "new");
    }

    #[test]
    fn ctrl_r_searches_the_history_incrementally() {
        for (keys, line) in [
            ("\x12hel\r", "help"),
            ("\x12hel\x12\r", "hello"),
            ("\x12hell\r", "hello"),
            ("\x12z\x7fhel\x05!\r", "help!"),
            ("new\x12hel\x07\r", "new"),
        ] {
            assert_eq!(
                lines(&format!("hello\rhelp\rsecond\r{keys}"))[3..],
                [line],
                "{keys:?}"
            );
        }
    }

    #[test]
    fn no_part_of_a_line_that_is_too_long_is_sent() {
        let long = "x".repeat(21);
        assert_eq!(
            lines(&format!("a\r{long}\x10\x0e\r{long}\x15b\r")),
            ["a", "<TooLong>", "b"]
        );
        assert_eq!(lines(&format!("{long}\x15\x1fb\r")), ["b"]);
    }

    #[test]
    fn a_long_line_scrolls_with_the_cursor() {
        let mut editor = Editor::new(100);
        let mut after = |keys: &str| {
            editor.feed(keys.as_bytes());
            assert_eq!(editor.next(), None);
            editor.visible(9)
        };
        assert_eq!(
            after("0123456789日本"),
            ("…6789日本".to_owned(), String::new())
        );
        assert_eq!(after("\x01\x06"), ("0".to_owned(), "1234567…".to_owned()));
    }
}
