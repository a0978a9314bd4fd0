//! Shows a lag in its color, and formats the heading of a group's table.

use ottla_cli::output::{Table, TableCell, Tone, paint, printable, split_by_width, wrap_words};
use ottla_operations::groups::status::{GroupStatus, Lag, Status};
use unicode_width::UnicodeWidthStr;

/// A lag or a group, whose color says whether records are waiting.
pub trait Toned {
    fn tone(&self) -> Tone;
}

impl Toned for Lag {
    fn tone(&self) -> Tone {
        lag_tone(self.exact().or(self.total.filter(|total| *total > 0)))
    }
}

impl Toned for GroupStatus {
    fn tone(&self) -> Tone {
        match self.status() {
            Status::CaughtUp => Tone::Good,
            Status::Active if self.rates().seconds_to_catch_up == Some(0.0) => Tone::Good,
            _ if self.unread().unwrap_or(0) == 0 => Tone::Quiet,
            _ => Tone::Warning,
        }
    }
}

pub(crate) fn lag_cell(lag: Lag, tone: Tone) -> TableCell {
    TableCell::with_tone(lag.range_text(|lag| lag.to_string()), tone)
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

/// Formats a share or streams group as a heading with its lag, and `table`, which has a row for
/// each of the `lags` and ends with their column. `columns` is the number of its columns.
pub(crate) fn with_total(
    group: &str,
    state: &str,
    lags: Vec<Option<i64>>,
    mut table: Table,
    columns: usize,
    width: Option<usize>,
    color: bool,
) -> String {
    let partitions = lags.len();
    let lag = Lag::sum(lags);
    let summary = match lag.total {
        _ if partitions == 0 => format!("{state}, nothing read yet"),
        None => format!("{state}, lag unknown"),
        Some(_) => format!("{state}, lag {}", lag.text()),
    };
    let heading = heading(group, &summary, width, color) + "\n";
    if partitions == 0 {
        return heading;
    }

    if partitions > 1 {
        let mut total = vec![TableCell::with_tone("TOTAL", Tone::Quiet)];
        total.resize_with(columns - 1, TableCell::default);
        total.push(TableCell::with_tone(lag.text(), lag_tone(lag.total)));
        table.row(total);
    }
    heading + &table.render(width, color)
}

#[cfg(test)]
mod tests {
    use ottla_operations::groups::status::samples::{record, sample_every_second};

    use super::*;

    #[test]
    fn a_lack_of_progress_is_a_warning_and_not_an_error() {
        let member = sample_every_second(true, 240, |_| (10, 12, record(10, 0)));
        let job = sample_every_second(false, 250, |second| (second.min(10), 100, record(50, 0)));
        let mut left = member[0].clone();
        left.members = Some(Vec::new());

        for (group, status) in [
            (&member[240], Status::Stalled),
            (&job[250], Status::Stopped),
            (&left, Status::Inactive),
        ] {
            assert_eq!((group.status(), group.tone()), (status, Tone::Warning));
        }
    }
}
