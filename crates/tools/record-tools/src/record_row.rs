//! Shows a record on one line, for `ottla browse` and the console consumers' table and headings.

use ottla_cli::output::{Elide, MISSING, TableCell, Tone, cut};
use ottla_cli::time::TimeFormat;
use ottla_wire::common::clock::{Clock, SystemClock};

use crate::readable::{self, Layout, TokenKind};

pub const HEADINGS: [&str; 5] = ["TIME", "P", "OFFSET", "KEY", "VALUE"];

/// The width from which a row has both the date and the milliseconds.
const WIDE_SCREEN: usize = 110;

pub struct RecordRow<'a> {
    pub timestamp: i64,
    pub partition: i32,
    pub offset: i64,
    pub key: Option<&'a [u8]>,
    pub value: Option<&'a [u8]>,
}

impl RecordRow<'_> {
    /// Returns the cells below [`HEADINGS`]. `width` is the screen's. Without one, as in a pipe,
    /// the key is complete, and binary data is hex instead of a guess.
    pub fn cells(&self, width: Option<usize>) -> [TableCell; 5] {
        let cell = |bytes: Option<&[u8]>, absent: &str| match bytes {
            Some(bytes) => TableCell::from(one_line(bytes, width.is_some())),
            None => TableCell::with_tone(absent, Tone::Quiet),
        };

        let mut key = cell(self.key, MISSING);
        if let Some(width) = width {
            key.text = cut(&key.text, width / 5, Elide::Middle);
        }
        let is_wide = width.is_none_or(|width| width >= WIDE_SCREEN);

        [
            TableCell::with_tone(time_text(self.timestamp, is_wide), Tone::Quiet),
            self.partition.into(),
            self.offset.into(),
            key,
            cell(self.value, "null"),
        ]
    }
}

pub(crate) fn one_line(bytes: &[u8], guesses: bool) -> String {
    if !guesses {
        return readable::render(bytes, Layout::OneLine);
    }

    let mut text = String::new();
    let mut append = |_: TokenKind, token: &str| text.push_str(token);
    readable::render_with_guesses(bytes, Layout::OneLine, &mut append);
    text
}

/// Formats a local time. A narrow screen omits the date for today, and otherwise the milliseconds.
pub(crate) fn time_text(ms: i64, is_wide: bool) -> String {
    let is_today = |date: &str| {
        let now = TimeFormat::Local.text(SystemClock::new().now_ms());
        now.starts_with(date)
    };

    match TimeFormat::Local.text(ms).split_once('T') {
        None => MISSING.to_owned(),
        Some((date, time)) if is_wide => format!("{date} {time:.12}"),
        Some((date, time)) if is_today(date) => format!("{time:.12}"),
        Some((date, time)) => format!("{date} {time:.8}"),
    }
}
