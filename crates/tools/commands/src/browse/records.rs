//! Shows the records of a topic, and handles the keys that search, jump, follow and export.

use std::path::PathBuf;

use ottla_cli::exit::excerpt;
use ottla_cli::output::{Elide, TableCell, Tone, wrap_words};
use ottla_cli::time;
use ottla_record_tools::lens::Search;
use ottla_record_tools::readable::{self, Layout};
use ottla_record_tools::record_row::{HEADINGS, RecordRow};
use ottla_wire::common::clock::{Clock, SystemClock};
use ratatui::layout::Rect;

use super::canvas::{Canvas, Column, MUTED_STYLE, count, line, pluralize, rate};
use super::detail::{RecordDetail, style_of};
use super::job::Context;
use super::keys::{Hints, Key, PromptKind, ScrollStep, ViewRequest};
use super::reading::export::Export;
use super::reading::pages::Origin;
use super::reading::row::Row;
use super::reading::source::Scope;
use super::window::Window;

const COLUMNS: [Column; 5] = [
    Column::number(HEADINGS[0], 0).optional(),
    Column::number(HEADINGS[1], 0),
    Column::number(HEADINGS[2], 0),
    Column::text(HEADINGS[3], Elide::End, 0).optional(),
    Column::text(HEADINGS[4], Elide::End, 0),
];

/// The minimum terminal width for showing the selected record next to the list.
const SPLIT_VIEW_MIN_WIDTH: u16 = 150;

pub(super) struct Records {
    window: Window,
    /// The detail view of the selected record, if it is open or shown in the side pane.
    detail: Option<RecordDetail>,
    is_opened: bool,
    export: Option<Export>,
    /// The existing export file that the overwrite prompt refers to.
    existing: PathBuf,
}

impl Records {
    /// Opens a topic at its newest records, or only one partition if `at` gives a partition and
    /// offset.
    pub(super) fn new(context: &Context, topic: String, at: Option<(i32, i64)>) -> Records {
        let scope = Scope {
            topic,
            partition: at.map(|(partition, _)| partition),
            search: None,
        };
        let window = Window::open(
            context,
            scope,
            at.map_or(Origin::Newest, |(_, offset)| Origin::Offset(offset)),
        );
        Records {
            window,
            detail: None,
            is_opened: false,
            export: None,
            existing: PathBuf::new(),
        }
    }

    fn jump_to(&mut self, context: &Context, origin: Origin) {
        let is_following = self.window.is_following && matches!(origin, Origin::Newest);
        self.window = Window::open(context, self.window.scope.clone(), origin);
        self.window.is_following = is_following;
    }

    fn opened(&self) -> Option<&RecordDetail> {
        self.detail.as_ref().filter(|_| self.is_opened)
    }

    pub(super) fn is_exporting(&self) -> bool {
        self.export.is_some()
    }

    /// Applies the jobs' pending reports. Returns the result message of a finished export.
    pub(super) fn update(&mut self, context: &Context) -> Option<TableCell> {
        self.window.update(context);
        if self.is_opened {
            self.select_detail();
            self.detail
                .iter_mut()
                .for_each(|detail| detail.complete(context, &self.window.scope.topic));
        }

        let ended = self.export.as_mut()?.update()?;
        let Export { path, tally, .. } = &self.export.take()?;
        Some(match ended {
            Ok(()) => TableCell::with_tone(
                format!(
                    "Exported {} to {}",
                    pluralize(tally.written, "record"),
                    path.display()
                ),
                Tone::Good,
            ),
            Err(why) => TableCell::with_tone(
                format!("{} was not written: {why}", path.display()),
                Tone::Bad,
            ),
        })
    }

    fn select_detail(&mut self) {
        let place = |row: &Row| (row.partition, row.offset, row.timestamp);
        if self.window.selected().map(place)
            != self.detail.as_ref().map(|detail| place(&detail.row))
        {
            let is_hex = self.opened().is_some_and(RecordDetail::is_hex);
            self.detail = self
                .window
                .selected()
                .map(|row| RecordDetail::new(row.clone(), is_hex));
        }
    }

    pub(super) fn key(&mut self, context: &Context, key: Key) -> ViewRequest {
        let Scope {
            topic,
            partition,
            search,
        } = &self.window.scope;

        let opened_record = self.detail.as_mut().filter(|_| self.is_opened);
        match (key, opened_record) {
            (Key::Back, _) if self.export.is_some() => {
                self.export = None;
                return ViewRequest::Say("The export was cancelled, and no file was written");
            }
            (Key::Letter('e'), _) if self.export.is_some() => {}
            (Key::Letter('e'), None) => {
                return ViewRequest::Ask(PromptKind::File, format!("{topic}.jsonl"));
            }
            (Key::Letter('e'), Some(RecordDetail { row, .. })) => {
                return ViewRequest::Ask(
                    PromptKind::File,
                    format!("{topic}-{}-{}.jsonl", row.partition, row.offset),
                );
            }
            (Key::Letter('y'), detail) => {
                return detail
                    .map(|detail| &detail.row)
                    .or(self.window.selected())
                    .map_or(ViewRequest::Nothing, copy);
            }
            (Key::Back, Some(_)) => (self.is_opened, self.detail) = (false, None),
            (Key::Move(step), Some(detail)) => detail.step(step),
            (Key::Letter('x'), Some(detail)) => detail.toggle_hex(),
            (Key::Letter('J' | 'n'), _) => self.window.step(ScrollStep::Rows(1)),
            (Key::Letter('K' | 'N'), _) => self.window.step(ScrollStep::Rows(-1)),
            // The remaining keys apply only to the list.
            (_, Some(_)) => {}
            (Key::Letter(letter @ ('/' | 'w')), None) => {
                let last = search
                    .as_ref()
                    .filter(|search| search.is_condition() == (letter == 'w'))
                    .map_or("", Search::as_str);
                return ViewRequest::Ask(
                    if letter == 'w' {
                        PromptKind::Condition
                    } else {
                        PromptKind::Text
                    },
                    last.to_owned(),
                );
            }
            (Key::Letter('p'), None) => {
                return ViewRequest::Ask(
                    PromptKind::Partition,
                    partition
                        .map(|number| number.to_string())
                        .unwrap_or_default(),
                );
            }
            (Key::Letter('t'), None) => return ViewRequest::Ask(PromptKind::Time, String::new()),
            (Key::Letter('o'), None) => return ViewRequest::Ask(PromptKind::Offset, String::new()),
            (Key::Back, None) if search.is_none() => return ViewRequest::Leave,
            (_, None) => self.key_in_list(context, key),
        }

        ViewRequest::Nothing
    }

    fn key_in_list(&mut self, context: &Context, key: Key) {
        let window = &mut self.window;
        match key {
            Key::Back if window.is_reading() && window.extent.is_some() => window.stop_reading(),
            Key::Back => {
                window.scope.search = None;
                self.jump_to(context, Origin::Newest);
            }
            Key::Move(ScrollStep::First) => self.jump_to(context, Origin::Newest),
            Key::Move(ScrollStep::Last) if !window.is_complete() => {
                self.jump_to(context, Origin::Oldest)
            }
            Key::Move(step) => window.step(step),
            Key::Open if window.selected().is_some() => {
                window.stop_following();
                self.is_opened = true;
            }
            Key::Letter('f') if window.is_following => window.stop_following(),
            Key::Letter('f') => {
                window.is_following = true;
                window.is_centred = false;
                window.selection.at = 0;
                if !window.reaches_newest() {
                    self.jump_to(context, Origin::Newest);
                }
            }
            _ => {}
        }
    }

    /// Applies the input of a prompt. Invalid input returns an error and changes nothing.
    pub(super) fn answer(
        &mut self,
        context: &Context,
        question: PromptKind,
        typed: &str,
    ) -> Result<ViewRequest, String> {
        let text = typed.trim();
        let origin = match question {
            PromptKind::Text | PromptKind::Condition => {
                let search = if question == PromptKind::Text {
                    Search::from_text
                } else {
                    Search::from_condition
                };
                self.window.scope.search = if text.is_empty() {
                    None
                } else {
                    Some(search(typed)?)
                };
                Origin::Newest
            }
            PromptKind::Partition => {
                self.window.scope.partition = if text.is_empty() {
                    None
                } else {
                    Some(self.partition(text)?)
                };
                Origin::Newest
            }
            _ if text.is_empty() => return Ok(ViewRequest::Nothing),
            PromptKind::Time => Origin::Time(time::parse_time(text, SystemClock::new().now_ms())?),
            PromptKind::Offset => {
                let selected = self
                    .window
                    .scope
                    .partition
                    .or(self.window.selected().map(|row| row.partition));
                let (partition, offset) = match text.split_once([':', '@']) {
                    Some((partition, offset)) => (self.partition(partition.trim())?, offset.trim()),
                    None => (
                        selected.ok_or("no record is selected; write PARTITION:OFFSET")?,
                        text,
                    ),
                };

                let offset = offset.parse::<i64>().ok().filter(|offset| *offset >= 0);
                let offset = offset.ok_or_else(|| {
                    format!("'{}' is not an offset; try 1500 or 0:1500", excerpt(text))
                })?;
                self.window.scope.partition = Some(partition);
                Origin::Offset(offset)
            }
            PromptKind::File => {
                let home = text.strip_prefix("~/").zip(std::env::home_dir());
                let path = home.map_or_else(|| PathBuf::from(text), |(rest, home)| home.join(rest));
                return match path.symlink_metadata() {
                    Ok(found) if found.is_file() => {
                        self.existing = path;
                        Ok(ViewRequest::Ask(PromptKind::Replace, String::new()))
                    }
                    Ok(_) => Err(format!(
                        "{text} exists and is not a plain file; choose another name"
                    )),
                    Err(_) if text.ends_with('/') => {
                        Err(format!("{text} names a folder; add the name of a file"))
                    }
                    Err(_) => self.start_export(context, path, false),
                };
            }
            PromptKind::Replace if ["y", "yes"].contains(&&*text.to_lowercase()) => {
                return self.start_export(context, self.existing.clone(), true);
            }
            PromptKind::Replace | PromptKind::Filter => return Ok(ViewRequest::Nothing),
        };
        self.jump_to(context, origin);
        Ok(ViewRequest::Nothing)
    }

    /// Parses a partition number. Its range is checked only while all partitions are shown, because
    /// their count is unknown otherwise.
    fn partition(&self, text: &str) -> Result<i32, String> {
        let number = text
            .parse::<u32>()
            .ok()
            .and_then(|number| i32::try_from(number).ok());
        let number = number
            .ok_or_else(|| format!("'{}' is not the number of a partition", excerpt(text)))?;
        match self
            .window
            .extent
            .filter(|_| self.window.scope.partition.is_none())
        {
            Some(all) if number as usize >= all.partitions => {
                Err(format!("the last partition is {}", all.partitions - 1))
            }
            _ => Ok(number),
        }
    }

    fn start_export(
        &mut self,
        context: &Context,
        path: PathBuf,
        may_replace: bool,
    ) -> Result<ViewRequest, String> {
        let only = self
            .opened()
            .map(|detail| (detail.row.partition, detail.row.offset));
        let started = Export::start(context, self.window.scope.clone(), only, path, may_replace);
        self.export = Some(started.map_err(|error| format!("cannot write there: {error}"))?);
        Ok(ViewRequest::Nothing)
    }

    /// Returns this view's breadcrumbs for the title bar.
    pub(super) fn path(&self) -> Vec<String> {
        let Scope {
            topic, partition, ..
        } = &self.window.scope;
        let below = match self.opened() {
            Some(RecordDetail { row, .. }) => Some(format!("{}:{}", row.partition, row.offset)),
            None => partition.map(|partition| format!("partition {partition}")),
        };
        std::iter::once(topic.clone()).chain(below).collect()
    }

    pub(super) fn hints(&self) -> Hints {
        match &self.window.scope.search {
            _ if self.export.is_some() => &[("Esc", "cancel the export")],
            _ if self.is_opened => &[
                ("J K", "older, newer"),
                ("x", "hex"),
                ("y", "copy"),
                ("e", "export"),
                ("Esc", "back"),
            ],
            Some(_) if self.window.is_reading() => &[
                ("Esc", "stop"),
                ("Enter", "open"),
                ("f", "follow"),
                ("e", "export the matches"),
            ],
            Some(_) => &[
                ("Esc", "end the search"),
                ("Enter", "open"),
                ("f", "follow"),
                ("e", "export the matches"),
            ],
            None => &[
                ("/", "search"),
                ("w", "where"),
                ("f", "follow"),
                ("t", "time"),
                ("o", "offset"),
                ("e", "export"),
                ("p", "partition"),
                ("Esc", "back"),
            ],
        }
    }

    pub(super) fn problem(&self) -> Option<&String> {
        let of_detail = self
            .opened()
            .and_then(|detail| detail.job.as_ref()?.problem.as_ref());
        self.export
            .as_ref()
            .and_then(|export| export.job.problem.as_ref())
            .or(of_detail)
            .or(self.window.problem())
    }

    pub(super) fn status(&self) -> String {
        if let Some(Export { tally, path, .. }) = &self.export {
            return format!(
                "{}  {} to {}",
                progress(tally.read, tally.total),
                pluralize(tally.written, "record"),
                path.display()
            );
        }

        if let Some(detail) = self.opened() {
            return detail.status();
        }

        let window = &self.window;
        let Some(extent) = window.extent else {
            return "Reading…".to_owned();
        };

        let note = match window.missed() {
            Some(offset) => format!(
                "No {} at offset {offset} · ",
                if window.scope.search.is_some() {
                    "match"
                } else {
                    "record"
                }
            ),
            None if window.is_following => {
                format!("Following, {}/s · ", rate(window.per_second).text)
            }
            None if extent.has_open_transaction => {
                "An open transaction hides newer records · ".to_owned()
            }
            None => String::new(),
        };

        let Some(search) = &window.scope.search else {
            let reading = if window.is_reading() && !window.is_following {
                " · Reading…"
            } else {
                ""
            };
            return format!(
                "{note}{} in {}{reading}",
                pluralize(extent.records, "record"),
                pluralize(extent.partitions as i64, "partition")
            );
        };

        let found = format!("{} found", count(window.rows.len() as i64));
        let state = match (window.is_complete(), window.is_reading()) {
            (true, _) => format!("{found} in {}", pluralize(extent.records, "record")),
            (false, true) => format!("{}  {found}", progress(window.scanned(), extent.records)),
            (false, false) if window.is_stopped => {
                format!("Stopped, {found}; ↓ at the end goes on")
            }
            (false, false) => format!("{found} so far; more as you scroll"),
        };

        format!(
            "{note}{state} · {} {}",
            if search.is_condition() {
                "where"
            } else {
                "with"
            },
            search.as_str()
        )
    }

    pub(super) fn draw(&mut self, canvas: &mut Canvas, area: Rect) {
        let mut list_area = area;
        let mut detail_area = area;
        if !self.is_opened && area.width >= SPLIT_VIEW_MIN_WIDTH {
            list_area.width = area.width * 3 / 5;
            detail_area.x = list_area.right() + 3;
            detail_area.width = area.width - list_area.width - 3;

            for row in 0..usize::from(area.height) {
                canvas.put(
                    line(
                        Rect {
                            x: list_area.right() + 1,
                            width: 1,
                            ..area
                        },
                        row,
                    ),
                    "│",
                    MUTED_STYLE,
                );
            }
        }

        if !self.is_opened {
            self.draw_list(canvas, list_area);
        }

        if self.is_opened || area.width >= SPLIT_VIEW_MIN_WIDTH {
            self.select_detail();
            self.detail
                .iter_mut()
                .for_each(|detail| detail.draw(canvas, detail_area));
        }
    }

    fn draw_list(&mut self, canvas: &mut Canvas, area: Rect) {
        let window = &mut self.window;
        let height = usize::from(area.height).saturating_sub(1);
        if window.is_centred {
            window.selection.top = window.selection.at.saturating_sub(height / 2);
        }

        let rows: Vec<&Row> = window
            .rows
            .range(window.selection.visible(window.rows.len(), height))
            .collect();

        let cells = |row: &&Row| -> Vec<TableCell> {
            let shown = RecordRow {
                timestamp: row.timestamp,
                partition: row.partition,
                offset: row.offset,
                key: row.key.as_ref().map(|key| &key.shown()[..]),
                value: row.value.as_ref().map(|value| &value.shown()[..]),
            };
            shown.cells(Some(area.width.into())).into()
        };

        let selected = window.selection.visible_index();
        let values = canvas.table(area, &COLUMNS, rows.iter().map(cells).collect(), selected);

        // Apply syntax highlighting over the drawn rows, keeping the table's trailing ellipsis.
        for (number, row) in rows
            .iter()
            .enumerate()
            .filter(|(number, _)| *number != selected)
        {
            let mut rest = line(values, number + 1);
            let bytes = row
                .value
                .as_ref()
                .map_or(&[][..], |value| &value.shown()[..]);
            readable::render_with_guesses(bytes, Layout::OneLine, &mut |kind, text| {
                rest = canvas.restyle_prefix(rest, text, style_of(kind))
            });
        }

        if rows.is_empty() && window.is_complete() {
            let why = if window.scope.search.is_some() {
                "Nothing was found."
            } else {
                "There are no records. f waits for new ones."
            };

            canvas.draw_placeholder(
                area,
                if window.is_following {
                    "Waiting for records…"
                } else {
                    why
                },
            );

            for (number, text) in window
                .remarks
                .iter()
                .flat_map(|remark| wrap_words(remark, area.width.into()))
                .enumerate()
            {
                canvas.put_elided(line(area, 4 + number), &text, MUTED_STYLE);
            }
        }
    }
}

fn progress(done: i64, total: i64) -> String {
    let percent = (100.0 * done as f64 / total.max(1) as f64).clamp(0.0, 100.0) as usize;
    format!("{:░<10} {percent}%", "█".repeat(percent / 10))
}

fn copy(row: &Row) -> ViewRequest {
    match &row.value {
        None => ViewRequest::Say("The record has no value"),
        Some(_) if row.is_truncated => ViewRequest::Say("Open the record to copy all of its value"),
        Some(value) if readable::as_text(value.shown()).is_none() => {
            ViewRequest::Say("The value is not text; e exports it")
        }
        Some(value) => ViewRequest::Copy(value.shown().clone()),
    }
}
