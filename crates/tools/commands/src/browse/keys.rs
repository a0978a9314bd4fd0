//! Key bindings, the actions that views return, and the help text.

use bytes::Bytes;
use crossterm::event::{KeyCode, KeyEvent, KeyModifiers};

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum ScrollStep {
    Rows(isize),
    HalfPages(isize),
    First,
    Last,
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Key {
    Move(ScrollStep),
    Open,
    Back,
    Tab,
    Redraw,
    Letter(char),
}

impl Key {
    pub(super) fn from_event(event: KeyEvent) -> Option<Key> {
        if event.modifiers.contains(KeyModifiers::CONTROL) {
            return match event.code {
                KeyCode::Char('n') => Some(Key::Move(ScrollStep::Rows(1))),
                KeyCode::Char('p') => Some(Key::Move(ScrollStep::Rows(-1))),
                KeyCode::Char('d') => Some(Key::Move(ScrollStep::HalfPages(1))),
                KeyCode::Char('u') => Some(Key::Move(ScrollStep::HalfPages(-1))),
                KeyCode::Char('f') => Some(Key::Move(ScrollStep::HalfPages(2))),
                KeyCode::Char('b') => Some(Key::Move(ScrollStep::HalfPages(-2))),
                KeyCode::Char('l') => Some(Key::Redraw),
                _ => None,
            };
        }

        Some(match event.code {
            KeyCode::Down | KeyCode::Char('j') => Key::Move(ScrollStep::Rows(1)),
            KeyCode::Up | KeyCode::Char('k') => Key::Move(ScrollStep::Rows(-1)),
            KeyCode::PageDown | KeyCode::Char(' ') => Key::Move(ScrollStep::HalfPages(2)),
            KeyCode::PageUp | KeyCode::Char('b') => Key::Move(ScrollStep::HalfPages(-2)),
            KeyCode::Home | KeyCode::Char('g') => Key::Move(ScrollStep::First),
            KeyCode::End | KeyCode::Char('G') => Key::Move(ScrollStep::Last),
            KeyCode::Enter | KeyCode::Right | KeyCode::Char('l') => Key::Open,
            KeyCode::Esc | KeyCode::Left | KeyCode::Backspace | KeyCode::Char('h') => Key::Back,
            KeyCode::Tab | KeyCode::BackTab => Key::Tab,
            KeyCode::F(1) => Key::Letter('?'),
            KeyCode::Char(letter) => Key::Letter(letter),
            _ => return None,
        })
    }
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum PromptKind {
    Filter,
    Text,
    Condition,
    Time,
    Offset,
    Partition,
    File,
    Replace,
}

impl PromptKind {
    /// Returns the prompt's label and the help line shown above it.
    pub(super) fn texts(self) -> (&'static str, &'static str) {
        match self {
            PromptKind::Filter => (
                "Filter",
                "Words in the name. Enter opens the selected row, Esc returns to the list",
            ),
            PromptKind::Text => (
                "Search",
                "Text in a key, value or header. Case matters if you type a capital",
            ),
            PromptKind::Condition => (
                "Where",
                "A condition in jq's language, such as .amount > 100",
            ),
            PromptKind::Time => (
                "Time",
                "Such as -15m, 08:30, 2026-01-31 or 2026-01-31T08:30+02:00. Times are local",
            ),
            PromptKind::Offset => (
                "Offset",
                "OFFSET in the partition of the selected record, or PARTITION:OFFSET",
            ),
            PromptKind::Partition => ("Partition", "The number of a partition, or nothing for all"),
            PromptKind::File => (
                "Export to",
                "Writes JSON lines that 'ottla console-producer --input json' reads back",
            ),
            PromptKind::Replace => ("Replace it? [y/N]", "A file of this name exists"),
        }
    }
}

/// An action that a view requests from the application after a key press.
pub(super) enum ViewRequest {
    Nothing,
    Leave,
    /// Shows a message until the next key.
    Say(&'static str),
    /// Opens a prompt with this initial input.
    Ask(PromptKind, String),
    /// Opens a topic's records, optionally at a (partition, offset).
    Records(String, Option<(i32, i64)>),
    Copy(Bytes),
}

/// Key hints, as (key, description) pairs.
pub(super) type Hints = &'static [(&'static str, &'static str)];

/// The help screen: two columns of titled key binding sections, sized for 80x24.
pub(super) const HELP: [&[(&str, Hints)]; 2] = [
    &[
        (
            "Everywhere",
            &[
                ("↑ ↓  k j", "move"),
                ("PgUp PgDn", "a page (also b, Space)"),
                ("Ctrl-U -D", "half a page"),
                ("Home End", "first, last (also g G)"),
                ("Enter → l", "open"),
                ("Esc ← h", "cancel, or go back"),
                ("Tab", "topics or groups"),
                ("Ctrl-L", "draw the screen again"),
                ("q", "quit"),
            ],
        ),
        (
            "Topics and groups",
            &[
                ("/", "filter as you type"),
                ("s", "sort by the next column"),
            ],
        ),
        (
            "One group",
            &[
                ("m", "members or partitions"),
                ("Enter", "records at its offset"),
            ],
        ),
    ],
    &[
        (
            "Records",
            &[
                ("/", "search for text"),
                ("w", "search by a jq condition"),
                ("f", "follow new records"),
                ("g G", "newest, oldest"),
                ("t", "jump to a time"),
                ("o", "jump to an offset"),
                ("p", "one partition, or all"),
                ("e", "export as JSON lines"),
                ("y", "copy the value"),
            ],
        ),
        (
            "One record",
            &[
                ("J K", "older, newer (also n N)"),
                ("x", "hex dump or text"),
                ("e", "export this record"),
                ("y", "copy the value"),
            ],
        ),
    ],
];
