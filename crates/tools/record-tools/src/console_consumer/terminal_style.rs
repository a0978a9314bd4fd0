//! Terminal styling for keys, values and headers.

use ottla_cli::output::{Tone, paint};
use ottla_cli::terminal::mark_trusted_bytes;

use crate::readable::{self, Layout, TokenKind};

#[derive(Clone, Debug, Default)]
pub(crate) struct TerminalStyle {
    /// The ANSI escape code for each kind of text. Empty if colours are off.
    codes: Vec<(TokenKind, Vec<u8>)>,
    reset: Vec<u8>,
    /// Whether binary data may be shown as what it seems to be. A pipe always gets hex.
    guesses: bool,
}

impl TerminalStyle {
    pub(super) fn new(has_color: bool, guesses: bool) -> TerminalStyle {
        let code = |kind: TokenKind| {
            // In an SGR sequence, 1 is bold and 30 to 37 are the foreground colors.
            let parameter = kind.color().map_or(1, |color| 30 + color);
            mark_trusted_bytes(format!("\x1b[{parameter}m").as_bytes())
        };
        let kinds = [
            TokenKind::Name,
            TokenKind::String,
            TokenKind::Number,
            TokenKind::Literal,
            TokenKind::Hex,
            TokenKind::Escape,
        ];

        TerminalStyle {
            codes: kinds
                .into_iter()
                .filter(|_| has_color)
                .map(|kind| (kind, code(kind)))
                .collect(),
            reset: mark_trusted_bytes(b"\x1b[0m"),
            guesses,
        }
    }

    /// Appends text that is not part of a record.
    pub(super) fn label(&self, text: &str, out: &mut Vec<u8>) {
        self.paint(text, Tone::Quiet, out);
    }

    pub(super) fn paint(&self, text: &str, tone: Tone, out: &mut Vec<u8>) {
        out.extend_from_slice(paint(text, tone, !self.codes.is_empty()).as_bytes());
    }

    pub(super) fn write(&self, bytes: &[u8], layout: Layout, out: &mut Vec<u8>) {
        let render = if self.guesses {
            readable::render_with_guesses
        } else {
            readable::render_tokens
        };
        render(bytes, layout, &mut |kind, text| self.token(kind, text, out));
    }

    /// Appends a header's value. A pipe gets it on one line, so that `grep` finds all of it.
    pub(super) fn write_header(&self, bytes: &[u8], out: &mut Vec<u8>) {
        if self.guesses && readable::has_several_lines(bytes) {
            readable::render_lines(bytes, &mut |kind, text| self.token(kind, text, out));
        } else {
            self.write(bytes, Layout::OneLine, out);
        }
    }

    fn token(&self, kind: TokenKind, text: &str, out: &mut Vec<u8>) {
        match self.codes.iter().find(|(colored, _)| *colored == kind) {
            Some((_, code)) => {
                out.extend_from_slice(code);
                out.extend_from_slice(text.as_bytes());
                out.extend_from_slice(&self.reset);
            }
            None => out.extend_from_slice(text.as_bytes()),
        }
    }
}
