//! Computes a group's total lag, and formats the heading of its table.

use ottla_cli::output::{Tone, or_dash, paint, printable, split_by_width, wrap_words};
use unicode_width::UnicodeWidthStr;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Lag {
    /// `None` if no lag is known.
    pub total: Option<i64>,
    /// Whether some partitions have unknown lag, which makes `total` a lower bound.
    pub is_partial: bool,
}

impl Lag {
    /// Adds up the lags of partitions. A lag is `None` if it is unknown.
    pub fn sum(lags: impl IntoIterator<Item = Option<i64>>) -> Lag {
        let lags: Vec<Option<i64>> = lags.into_iter().collect();

        // After a topic is recreated, the lag may be negative. That must not reduce the sum.
        let known: i64 = lags.iter().flatten().map(|lag| lag.max(&0)).sum();
        let is_partial = lags.is_empty() || lags.iter().any(Option::is_none);

        Lag {
            total: (known > 0 || !is_partial).then_some(known),
            is_partial,
        }
    }

    /// Formats the total: `12`, `12+` for a lower bound, or a dash if unknown.
    pub(crate) fn text(self) -> String {
        let more = if self.is_partial && self.total.is_some() {
            "+"
        } else {
            ""
        };
        or_dash(&self.total) + more
    }
}

/// Returns the color style of a lag: good for zero, otherwise a warning.
pub fn lag_tone(lag: Option<i64>) -> Tone {
    match lag {
        Some(0) => Tone::Good,
        Some(_) => Tone::Warning,
        None => Tone::Quiet,
    }
}

/// Returns a line such as `orders-readers: Stable, lag 12`, or several if it does not fit. The name
/// is never truncated, because it appears only here.
pub(crate) fn heading(group: &str, summary: &str, width: Option<usize>, color: bool) -> String {
    let width = width.unwrap_or(usize::MAX);
    let name = split_by_width(&printable(group), width.saturating_sub(1));

    let last_line_width = name.last().map_or(0, |last| last.width());
    let gap = if last_line_width + ": ".len() + summary.width() > width {
        "\n  "
    } else {
        " "
    };

    let name: Vec<String> = name
        .iter()
        .map(|piece| paint(piece, Tone::Strong, color))
        .collect();
    let summary = wrap_words(summary, width.saturating_sub(2)).join("\n  ");
    format!("{}:{gap}{summary}", name.join("\n"))
}
