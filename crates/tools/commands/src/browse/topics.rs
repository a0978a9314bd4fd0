//! Shows the list of topics.

use std::collections::HashMap;

use indicatif::HumanBytes;
use ottla_cli::output::{Elide, MISSING, TableCell, Tone};
use ratatui::layout::Rect;
use tokio::sync::watch;

use super::canvas::{Canvas, Column, count, rate};
use super::job::{Context, Job, NeededNames, set_needed_names};
use super::keys::{Hints, Key, PromptKind, ViewRequest};
use super::list::FilteredList;
use super::reading::topics::{self, Report, TopicStats};

pub(super) const HINTS: Hints = &[
    ("Enter", "records"),
    ("/", "filter"),
    ("s", "sort"),
    ("Tab", "groups"),
];

const COLUMNS: [Column; 6] = [
    Column::text("TOPIC", Elide::Middle, 40),
    Column::number("PARTS", 0).optional(),
    Column::number("RECORDS", 11),
    Column::number("SIZE", 10).optional(),
    Column::number("RECORDS/S", 0).optional(),
    Column::text("", Elide::End, 0),
];

type SortKey = fn(&TopicStats) -> Option<i64>;

/// The sort orders that `s` cycles through.
const SORT_ORDERS: [(&str, SortKey); 4] = [
    ("name", |_| None),
    ("records", |figures| figures.records),
    ("size", |figures| figures.size_bytes),
    ("rate", |figures| {
        figures.per_second.map(|rate| (rate * 10.0) as i64)
    }),
];

pub(super) struct Topics {
    pub(super) catalog: FilteredList,
    figures: HashMap<String, TopicStats>,
    order: usize,
    wanted: watch::Sender<NeededNames>,
    pub(super) job: Job<Report>,
}

impl Topics {
    pub(super) fn new(context: &Context) -> Topics {
        let (wanted, wants) = watch::channel(None);
        let job =
            context.start(|context, reporter| Box::pin(topics::watch(context, wants, reporter)));
        Topics {
            catalog: FilteredList::default(),
            figures: HashMap::new(),
            order: 0,
            wanted,
            job,
        }
    }

    pub(super) fn update(&mut self) {
        while let Some(report) = self.job.take() {
            match report {
                Report::Names(names) => self.arrange(Some(names)),
                Report::Figures(figures) => {
                    self.figures.extend(figures);
                    if self.order > 0 {
                        self.arrange(None);
                    }
                }
            }
        }
    }

    /// Tells the job which topics are visible.
    pub(super) fn request(&mut self, is_shown: bool) {
        set_needed_names(
            &self.wanted,
            is_shown.then(|| self.catalog.needed(self.order > 0)),
        );
    }

    fn arrange(&mut self, names: Option<Vec<String>>) {
        let (figures, (_, weight)) = (&self.figures, SORT_ORDERS[self.order]);
        self.catalog
            .arrange(names, &|name| figures.get(name).and_then(weight));
    }

    pub(super) fn filter(&mut self, filter: &str) {
        self.catalog.set_filter(filter);
        self.arrange(None);
    }

    pub(super) fn key(&mut self, key: Key) -> ViewRequest {
        match key {
            Key::Move(step) => self.catalog.step(step),
            Key::Open => {
                return self
                    .catalog
                    .selected()
                    .map_or(ViewRequest::Nothing, |name| {
                        ViewRequest::Records(name.to_owned(), None)
                    });
            }
            Key::Back if !self.catalog.filter.is_empty() => {
                self.catalog.filter.clear();
                self.arrange(None);
            }
            Key::Letter('/') => {
                return ViewRequest::Ask(PromptKind::Filter, self.catalog.filter.clone());
            }
            Key::Letter('s') => {
                self.order = (self.order + 1) % SORT_ORDERS.len();
                self.catalog.selection.at = 0;
                self.arrange(None);
            }
            _ => {}
        }

        ViewRequest::Nothing
    }

    pub(super) fn status(&self) -> String {
        let summary = self.catalog.summary("topic");
        if self.order == 0 {
            summary
        } else {
            format!("{summary}, by {}", SORT_ORDERS[self.order].0)
        }
    }

    pub(super) fn draw(&mut self, canvas: &mut Canvas, area: Rect) {
        let names = self
            .catalog
            .visible(usize::from(area.height).saturating_sub(1));
        let rows: Vec<Vec<TableCell>> = names.iter().map(|name| self.row(name)).collect();
        // The last column holds warnings, and is hidden if there are none.
        let warning_column: usize = 5;
        let has_warnings = rows.iter().any(|row| !row[warning_column].text.is_empty());
        canvas.table(
            area,
            &COLUMNS[..warning_column + usize::from(has_warnings)],
            rows,
            self.catalog.selection.visible_index(),
        );
        if let Some(why) = self.catalog.empty_message("topic") {
            canvas.draw_placeholder(area, &why);
        }
    }

    fn row(&self, name: &str) -> Vec<TableCell> {
        let mut row = vec![TableCell::with_tone(
            name,
            if topics::is_internal(name) {
                Tone::Quiet
            } else {
                Tone::Normal
            },
        )];

        if let Some(figures) = self.figures.get(name) {
            let cell = |number: Option<i64>, text: fn(i64) -> String| match number {
                None => TableCell::with_tone(MISSING, Tone::Quiet),
                Some(number) => TableCell::with_tone(
                    text(number),
                    if number == 0 {
                        Tone::Quiet
                    } else {
                        Tone::Normal
                    },
                ),
            };

            row.extend([
                figures.partitions.into(),
                cell(figures.records, count),
                cell(figures.size_bytes, |bytes| {
                    HumanBytes(bytes.unsigned_abs()).to_string()
                }),
                rate(figures.per_second),
                TableCell::with_tone(&figures.warning, Tone::Bad),
            ]);
        }

        row.resize(COLUMNS.len(), TableCell::default());
        row
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_warning_is_shown_at_80_columns() {
        let mut canvas = Canvas::new((80, 24), false);
        let row = [
            "__consumer_offsets",
            "50",
            "156",
            "10.41 KiB",
            "0",
            "50 not in sync",
        ]
        .map(TableCell::from);
        canvas.table(canvas.area(), &COLUMNS, vec![row.to_vec()], 0);
        assert!(
            String::from_utf8(canvas.diff_escape_codes(None).unwrap())
                .unwrap()
                .contains("50 not in sync")
        );
    }
}
