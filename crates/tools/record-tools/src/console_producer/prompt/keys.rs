//! Decodes terminal input into text and readline-style key bindings.

const ESCAPE: u8 = 0x1b;
const DELETE: u8 = 0x7f;
pub(super) const CTRL_D: u8 = 0x04;
pub(super) const CTRL_C: u8 = 0x03;
const CTRL_U: u8 = 0x15;

/// A terminal in bracketed paste mode puts pasted text between these.
pub(super) const PASTE_START: &[u8] = b"\x1b[200~";
pub(super) const PASTE_END: &[u8] = b"\x1b[201~";

/// The maximum number of bytes between `ESC [` and the last byte of a key's sequence.
const MAX_PARAMETERS: usize = 16;

/// A cursor motion, also used as the extent of a deletion.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Motion {
    Left,
    Right,
    WordLeft,
    WordRight,
    /// To the start of the previous whitespace-delimited word.
    FieldLeft,
    Start,
    End,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Key<'a> {
    /// Typed bytes, which may split a character and need not be UTF-8.
    Text(&'a [u8]),
    Enter,
    Move(Motion),
    Delete(Motion),
    /// Inserts the words that were deleted last.
    Yank,
    Older,
    Newer,
    /// Starts an incremental search of the history, or goes to the next older match.
    Search,
    /// Cancels the search.
    Cancel,
    /// Swaps the two characters around the cursor.
    Transpose,
    Undo,
    ClearScreen,
    EndOfInput,
    Interrupt,
    Suspend,
    PasteStart,
    PasteEnd,
    Unknown,
}

/// Returns the first key and its length, or `None` if more bytes are needed.
pub(super) fn decode(input: &[u8]) -> Option<(Key<'_>, usize)> {
    // A tab is text, because it often separates a record's key from its value.
    let text_length = input
        .iter()
        .take_while(|byte| **byte == b'\t' || !byte.is_ascii_control())
        .count();
    if text_length > 0 {
        return Some((Key::Text(&input[..text_length]), text_length));
    }

    let key = match *input.first()? {
        ESCAPE => return escape_sequence(input),
        DELETE => Key::Delete(Motion::Left),
        // Setting this bit gives the letter of a control character: 0x01 is Ctrl-A.
        control => match control | 0x40 {
            b'A' => Key::Move(Motion::Start),
            b'B' => Key::Move(Motion::Left),
            b'C' | b'\\' => Key::Interrupt,
            b'D' => Key::EndOfInput,
            b'E' => Key::Move(Motion::End),
            b'F' => Key::Move(Motion::Right),
            b'G' => Key::Cancel,
            b'H' => Key::Delete(Motion::Left),
            b'J' | b'M' => Key::Enter,
            b'K' => Key::Delete(Motion::End),
            b'L' => Key::ClearScreen,
            b'N' => Key::Newer,
            b'P' => Key::Older,
            b'R' => Key::Search,
            b'T' => Key::Transpose,
            b'U' => Key::Delete(Motion::Start),
            // Ctrl-V inserts the next byte literally.
            b'V' => return Some((Key::Text(input.get(1..2)?), 2)),
            b'W' => Key::Delete(Motion::FieldLeft),
            b'X' if *input.get(1)? == CTRL_U => return Some((Key::Undo, 2)),
            b'Y' => Key::Yank,
            b'Z' => Key::Suspend,
            b'_' => Key::Undo,
            _ => Key::Unknown,
        },
    };
    Some((key, 1))
}

/// Like [`decode`], but within a paste, where everything but a line end is text.
pub(super) fn decode_pasted(input: &[u8]) -> Option<(Key<'_>, usize)> {
    if input.starts_with(PASTE_END) || matches!(input.first()?, b'\r' | b'\n') {
        return decode(input);
    }
    if PASTE_END.starts_with(input) {
        return None;
    }

    let length =
        memchr::memchr3(ESCAPE, b'\r', b'\n', &input[1..]).map_or(input.len(), |at| at + 1);
    Some((Key::Text(&input[..length]), length))
}

/// Decodes input that starts with Escape, which is also how a terminal sends Alt with a key.
fn escape_sequence(input: &[u8]) -> Option<(Key<'_>, usize)> {
    let key = match *input.get(1)? {
        b'[' | b'O' => return control_sequence(input),
        b'b' => Key::Move(Motion::WordLeft),
        b'f' => Key::Move(Motion::WordRight),
        b'd' => Key::Delete(Motion::WordRight),
        DELETE => Key::Delete(Motion::WordLeft),
        // Ignore a lone Escape without consuming the next key.
        _ => return Some((Key::Unknown, 1)),
    };
    Some((key, 2))
}

/// Decodes `ESC [` or `ESC O` with optional parameters and a final byte, such as an arrow key.
fn control_sequence(input: &[u8]) -> Option<(Key<'_>, usize)> {
    let parameter_bytes = input[2..]
        .iter()
        .take(MAX_PARAMETERS)
        .take_while(|byte| (b' '..=b'?').contains(*byte))
        .count();
    let end = 2 + parameter_bytes;

    let key = match (&input[2..end], *input.get(end)?) {
        (_, b'A') => Key::Older,
        (_, b'B') => Key::Newer,
        (b"", b'C') => Key::Move(Motion::Right),
        (b"", b'D') => Key::Move(Motion::Left),
        // Parameters mean a modifier key, such as Ctrl.
        (_, b'C') => Key::Move(Motion::WordRight),
        (_, b'D') => Key::Move(Motion::WordLeft),
        (_, b'H') | (b"1" | b"7", b'~') => Key::Move(Motion::Start),
        (_, b'F') | (b"4" | b"8", b'~') => Key::Move(Motion::End),
        (b"3", b'~') => Key::Delete(Motion::Right),
        (b"200", b'~') => Key::PasteStart,
        (b"201", b'~') => Key::PasteEnd,
        (_, b'@'..=b'~') => Key::Unknown,
        _ => return Some((Key::Unknown, end)),
    };
    Some((key, end + 1))
}
