//! Shows the consumer groups with their lag, and one group's partitions or members.

use std::collections::HashMap;

use ottla_admin_tools::group_tools::lag::Toned;
use ottla_cli::output::{Elide, TableCell, Tone, or_dash};
use ottla_operations::groups::status::{GroupStatus, Lag, Member, duration_text};
use ratatui::layout::Rect;
use tokio::sync::watch;

use super::canvas::{Canvas, Column, MUTED_STYLE, count, line, pluralize, rate, style};
use super::job::{Context, Job, NeededNames, set_needed_names};
use super::keys::{Hints, Key, PromptKind, ViewRequest};
use super::list::{FilteredList, Selection};
use super::reading::groups::{self, Report};

const GROUP_COLUMNS: [Column; 9] = [
    Column::text("GROUP", Elide::Middle, 30),
    Column::text("STATE", Elide::End, 6).optional(),
    Column::number("LAG", 9),
    Column::text("LAG SO FAR", Elide::Front, 0).optional(),
    Column::number("BEHIND", 7).optional(),
    Column::number("READ/S", 7).optional(),
    Column::number("ETA", 7).optional(),
    Column::number("MEMBERS", 0).optional(),
    Column::number("WRITTEN/S", 0).optional(),
];

const PARTITION_COLUMNS: [Column; 8] = [
    Column::text("TOPIC", Elide::Middle, 0),
    Column::number("PART", 0),
    Column::number("OFFSET", 0).optional(),
    Column::number("END", 0).optional(),
    Column::number("LAG", 9),
    Column::text("", Elide::End, LAG_BAR_WIDTH).optional(),
    Column::number("BEHIND", 0).optional(),
    Column::text("MEMBER", Elide::Front, 0).optional(),
];

const MEMBER_COLUMNS: [Column; 5] = [
    Column::text("MEMBER", Elide::Front, 0),
    Column::text("CLIENT", Elide::Middle, 0).optional(),
    Column::text("HOST", Elide::End, 0).optional(),
    Column::number("PARTS", 0),
    Column::number("LAG", 9),
];

/// The width of the bar for the partition with the largest lag.
const LAG_BAR_WIDTH: usize = 8;
/// A group's statistics are forgotten after it has been off the screen for this long.
const FORGET_AFTER_MS: i64 = 60_000;

struct Group(GroupStatus);

struct OpenedGroup {
    name: String,
    shows_members: bool,
    selection: Selection,
}

pub(super) struct Groups {
    pub(super) catalog: FilteredList,
    known: HashMap<String, Group>,
    is_by_lag: bool,
    opened: Option<OpenedGroup>,
    wanted: watch::Sender<NeededNames>,
    pub(super) job: Job<Report>,
}

impl Groups {
    pub(super) fn new(context: &Context) -> Groups {
        let (wanted, wants) = watch::channel(None);
        let job =
            context.start(|context, reporter| Box::pin(groups::watch(context, wants, reporter)));
        Groups {
            catalog: FilteredList::default(),
            known: HashMap::new(),
            is_by_lag: false,
            opened: None,
            wanted,
            job,
        }
    }

    pub(super) fn update(&mut self) {
        while let Some(report) = self.job.take() {
            match report {
                Report::Names(names) => self.arrange(Some(names)),
                Report::Groups(groups) => self.store_statuses(groups),
            }
        }
    }

    fn store_statuses(&mut self, groups: Vec<GroupStatus>) {
        let now_ms = groups.first().map_or(0, |group| group.sampled_ms);
        self.known
            .retain(|_, group| now_ms - group.0.sampled_ms < FORGET_AFTER_MS);
        self.known.extend(
            groups
                .into_iter()
                .map(|group| (group.name.clone(), Group(group))),
        );
        if self.is_by_lag {
            self.arrange(None);
        }
    }

    /// Tells the job which groups are visible. The list keeps refreshing behind an opened group, so
    /// that its charts have no gaps.
    pub(super) fn request(&mut self, is_shown: bool) {
        let mut names = if is_shown {
            self.catalog.needed(self.is_by_lag)
        } else {
            Vec::new()
        };
        if let Some(opened) = self
            .opened
            .as_ref()
            .filter(|opened| !names.contains(&opened.name))
        {
            names.push(opened.name.clone());
        }
        set_needed_names(&self.wanted, is_shown.then_some(names));
    }

    fn arrange(&mut self, names: Option<Vec<String>>) {
        let known = &self.known;
        let is_by_lag = self.is_by_lag;
        self.catalog.arrange(names, &|name| {
            known.get(name).filter(|_| is_by_lag)?.0.lag().worst()
        });
    }

    pub(super) fn filter(&mut self, filter: &str) {
        self.catalog.set_filter(filter);
        self.arrange(None);
    }

    pub(super) fn opened(&self) -> Option<&str> {
        self.opened.as_ref().map(|opened| opened.name.as_str())
    }

    pub(super) fn key(&mut self, key: Key) -> ViewRequest {
        let Some(opened) = &mut self.opened else {
            return self.key_in_list(key);
        };
        let group = self.known.get(&opened.name).map(|group| &group.0);
        match key {
            Key::Move(step) => {
                let rows = group.map_or(0, |group| {
                    if opened.shows_members {
                        group.members().len()
                    } else {
                        group.partitions.len()
                    }
                });
                opened.selection.step(step, rows);
            }
            Key::Letter('m') => {
                opened.shows_members = !opened.shows_members;
                opened.selection.at = 0;
            }
            Key::Open if !opened.shows_members => {
                if let Some((partition, row)) =
                    group.and_then(|group| group.partitions.get(opened.selection.at))
                {
                    return ViewRequest::Records(
                        partition.topic.clone(),
                        Some((
                            partition.partition,
                            row.position.first_unread().unwrap_or(0),
                        )),
                    );
                }
            }
            Key::Back => self.opened = None,
            _ => {}
        }

        ViewRequest::Nothing
    }

    fn key_in_list(&mut self, key: Key) -> ViewRequest {
        match key {
            Key::Move(step) => self.catalog.step(step),
            Key::Open => {
                let open = |name: &str| OpenedGroup {
                    name: name.to_owned(),
                    shows_members: false,
                    selection: Selection::default(),
                };
                self.opened = self.catalog.selected().map(open);
            }
            Key::Back if !self.catalog.filter.is_empty() => {
                self.catalog.filter.clear();
                self.arrange(None);
            }
            Key::Letter('/') => {
                return ViewRequest::Ask(PromptKind::Filter, self.catalog.filter.clone());
            }
            Key::Letter('s') => {
                self.is_by_lag = !self.is_by_lag;
                self.catalog.selection.at = 0;
                self.arrange(None);
            }
            _ => {}
        }

        ViewRequest::Nothing
    }

    pub(super) fn hints(&self) -> Hints {
        match &self.opened {
            None => &[
                ("Enter", "partitions"),
                ("/", "filter"),
                ("s", "sort"),
                ("Tab", "topics"),
            ],
            Some(OpenedGroup {
                shows_members: false,
                ..
            }) => &[
                ("Enter", "records at the offset"),
                ("m", "members"),
                ("Esc", "back"),
            ],
            Some(_) => &[("m", "partitions"), ("Esc", "back")],
        }
    }

    pub(super) fn status(&self) -> String {
        let Some(opened) = &self.opened else {
            return self.catalog.summary("group") + if self.is_by_lag { ", by lag" } else { "" };
        };
        let Some(Group(group)) = self.known.get(&opened.name) else {
            return "Describing the group…".to_owned();
        };
        let members = group.members().len() as i64;
        let partitions = group.partitions.len() as i64;
        let idle = group
            .idle_text()
            .map_or(String::new(), |text| format!(", {text}"));
        format!(
            "{}, {}, {}{idle}",
            group.label(),
            pluralize(members, "member"),
            pluralize(partitions, "partition")
        )
    }

    pub(super) fn draw(&mut self, canvas: &mut Canvas, area: Rect) {
        if let Some(opened) = &mut self.opened {
            return self
                .known
                .get(&opened.name)
                .map_or((), |group| group.draw(opened, canvas, area));
        }

        let names = self
            .catalog
            .visible(usize::from(area.height).saturating_sub(1));

        let chart_width = (usize::from(area.width) / 6).clamp(10, 30);
        let row = |name: &String| {
            let mut row = vec![TableCell::from(name)];
            row.extend(
                self.known
                    .get(name)
                    .map(|group| group.stat_cells(chart_width))
                    .unwrap_or_default(),
            );
            row.resize(GROUP_COLUMNS.len(), TableCell::default());
            row
        };

        canvas.table(
            area,
            &GROUP_COLUMNS,
            names.iter().map(row).collect(),
            self.catalog.selection.visible_index(),
        );
        if let Some(why) = self.catalog.empty_message("consumer group") {
            canvas.draw_placeholder(area, &why);
        }
    }
}

impl Group {
    fn lag(&self) -> TableCell {
        TableCell::with_tone(self.0.lag().range_text(count), self.0.tone())
    }

    /// Returns a group's statistics cells. The sparkline shows the last `width` lag samples.
    fn stat_cells(&self, width: usize) -> Vec<TableCell> {
        let rates = self.0.rates();
        let lag = self.lag();
        let graph: Vec<char> = self.0.lag_graph().chars().collect();
        let graph: String = graph[graph.len().saturating_sub(width)..].iter().collect();
        let eta = rates.seconds_to_catch_up.filter(|seconds| *seconds > 0.0);

        vec![
            TableCell::with_tone(
                self.0.label(),
                if self.0.members().is_empty() {
                    Tone::Quiet
                } else {
                    Tone::Normal
                },
            ),
            lag.clone(),
            TableCell::with_tone(format!("{graph:width$}"), lag.tone),
            self.0.behind_text().into(),
            rate(rates.consumed_per_second),
            TableCell::with_tone(
                self.0.eta_text(),
                if eta.is_none() {
                    Tone::Quiet
                } else {
                    Tone::Normal
                },
            ),
            self.0.members().len().into(),
            rate(rates.produced_per_second),
        ]
    }

    /// Draws the group's rates, lag graph and notes, above a table of its members or partitions.
    fn draw(&self, opened: &mut OpenedGroup, canvas: &mut Canvas, area: Rect) {
        let rates = self.0.rates();
        let lag = self.lag();
        let mut rest = line(area, 0);
        for (label, cell) in [
            ("lag ", lag.clone()),
            ("   read/s ", rate(rates.consumed_per_second)),
            ("   written/s ", rate(rates.produced_per_second)),
            ("   ETA ", self.0.eta_text().into()),
        ] {
            rest = canvas.put(rest, label, MUTED_STYLE);
            rest = canvas.put_elided(rest, &cell.text, style(cell.tone));
        }

        canvas.put(line(area, 1), &self.0.lag_graph(), style(lag.tone));
        let notes = self.0.notes();
        let header_height = area.height.min(3 + notes.len() as u16);
        for (row, note) in (2..header_height).zip(&notes) {
            canvas.put_elided(
                line(area, row.into()),
                &note.message,
                style(if note.severity == "info" {
                    Tone::Quiet
                } else {
                    Tone::Warning
                }),
            );
        }

        let area = Rect {
            y: area.y + header_height,
            height: area.height - header_height,
            ..area
        };
        let partitions = &self.0.partitions;
        let height = usize::from(area.height).saturating_sub(1);

        if opened.shows_members {
            let row = |member: &Member| -> Vec<TableCell> {
                let own = partitions
                    .iter()
                    .filter(|(partition, _)| member.assignment.contains(partition));
                let lag = Lag::sum(own.map(|(_, row)| self.0.lag_in(&row.position)));
                let lag = TableCell::with_tone(lag.range_text(count), lag.tone());
                vec![
                    (&member.id).into(),
                    (&member.client_id).into(),
                    (&member.host).into(),
                    member.assignment.len().into(),
                    lag,
                ]
            };

            let rows = self.0.members()[opened.selection.visible(self.0.members().len(), height)]
                .iter()
                .map(row)
                .collect();
            canvas.table(
                area,
                &MEMBER_COLUMNS,
                rows,
                opened.selection.visible_index(),
            );
            if self.0.members().is_empty() {
                canvas.draw_placeholder(area, "The group has no members.");
            }
            return;
        }

        let max_lag = partitions
            .iter()
            .filter_map(|(_, row)| self.0.lag_in(&row.position).total)
            .max()
            .unwrap_or(0)
            .max(1);

        let rows = partitions[opened.selection.visible(partitions.len(), height)]
            .iter()
            .map(|(partition, row)| -> Vec<TableCell> {
                let lag = self.0.lag_in(&row.position);
                let bar = (lag.min().max(0) as f64 / max_lag as f64 * LAG_BAR_WIDTH as f64).ceil()
                    as usize;
                vec![
                    (&partition.topic).into(),
                    partition.partition.into(),
                    or_dash(&row.position.committed).into(),
                    or_dash(&row.position.log.end).into(),
                    TableCell::with_tone(
                        match lag.total {
                            Some(negative @ ..0) => negative.to_string(),
                            _ => lag.range_text(count),
                        },
                        lag.tone(),
                    ),
                    TableCell::with_tone("▪".repeat(bar), lag.tone()),
                    or_dash(&row.position.lag_ms(self.0.sampled_ms).map(duration_text)).into(),
                    or_dash(&self.0.member_of(row).map(|member| &member.id)).into(),
                ]
            });

        canvas.table(
            area,
            &PARTITION_COLUMNS,
            rows.collect(),
            opened.selection.visible_index(),
        );
    }
}
