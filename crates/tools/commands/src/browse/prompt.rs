//! A single-line text input with readline-style editing keys.

use crossterm::event::{KeyCode, KeyEvent, KeyModifiers};
use ottla_cli::output::{Elide, cut, printable};
use ratatui::layout::Rect;
use ratatui::style::Style;
use unicode_width::UnicodeWidthStr;

use super::canvas::{Canvas, SELECTED, STRONG_STYLE};
use super::keys::PromptKind;

/// The maximum input size in bytes, as a guard against accidental pastes.
const MAX_INPUT_BYTES: usize = 4096;

pub(super) struct Prompt {
    pub(super) question: PromptKind,
    pub(super) text: String,
    /// The position of the cursor in bytes.
    at: usize,
    /// Why the last input was rejected.
    pub(super) mistake: Option<String>,
}

impl Prompt {
    pub(super) fn new(question: PromptKind, text: String) -> Prompt {
        Prompt {
            question,
            at: text.len(),
            text,
            mistake: None,
        }
    }

    pub(super) fn insert(&mut self, text: &str) {
        let text = text
            .trim_end_matches(['\r', '\n'])
            .replace(['\r', '\n'], " ");
        if self.text.len() + text.len() > MAX_INPUT_BYTES {
            self.mistake = Some(format!(
                "an input may have {MAX_INPUT_BYTES} bytes, so that was not inserted"
            ));
            return;
        }
        self.text.insert_str(self.at, &text);
        self.at += text.len();
    }

    /// Applies an editing key. Returns false for any other key.
    pub(super) fn edit(&mut self, key: KeyEvent) -> bool {
        let (before, after) = self.text.split_at(self.at);
        let left = self.at - before.chars().next_back().map_or(0, char::len_utf8);
        let right = self.at + after.chars().next().map_or(0, char::len_utf8);
        let word_start = before
            .trim_end()
            .trim_end_matches(|letter: char| !letter.is_whitespace())
            .len();
        let at = self.at;
        let end = self.text.len();
        self.mistake = None;

        // The cursor moves to the start of the removed range, so an empty range only moves it.
        let removed = match (key.code, key.modifiers.contains(KeyModifiers::CONTROL)) {
            (KeyCode::Left, _) | (KeyCode::Char('b'), true) => left..left,
            (KeyCode::Right, _) | (KeyCode::Char('f'), true) => right..right,
            (KeyCode::Home, _) | (KeyCode::Char('a'), true) => 0..0,
            (KeyCode::End, _) | (KeyCode::Char('e'), true) => end..end,
            (KeyCode::Backspace, _) | (KeyCode::Char('h'), true) => left..at,
            (KeyCode::Delete, _) | (KeyCode::Char('d'), true) => at..right,
            (KeyCode::Char('w'), true) => word_start..at,
            (KeyCode::Char('u'), true) => 0..at,
            (KeyCode::Char('k'), true) => at..end,
            (KeyCode::Char(letter), false) => {
                self.insert(letter.encode_utf8(&mut [0; 4]));
                return true;
            }
            _ => return false,
        };
        self.at = removed.start;
        self.text.replace_range(removed, "");
        true
    }

    pub(super) fn draw(&self, canvas: &mut Canvas, line: Rect) {
        let (label, _) = self.question.texts();
        let rest = canvas.put(line, &format!("{label}: "), STRONG_STYLE);
        let (before, after) = self.text.split_at(self.at);
        let (under_cursor, after) = after.split_at(after.chars().next().map_or(0, char::len_utf8));
        // Keep room for the cursor and for up to ten columns after it.
        let room = usize::from(rest.width).saturating_sub(2 + after.width().min(10));
        let rest = canvas.put(
            rest,
            &cut(&printable(before), room, Elide::Front),
            Style::new(),
        );
        let rest = canvas.put(
            rest,
            if under_cursor.is_empty() {
                " "
            } else {
                under_cursor
            },
            SELECTED,
        );
        canvas.put(rest, after, Style::new());
    }
}
