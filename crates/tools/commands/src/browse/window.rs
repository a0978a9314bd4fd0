//! A sliding in-memory window of a topic's records, which moves as the user scrolls or follows.
//!
//! Invariant: the window holds every matching record between its two edges, and at most
//! [`MAX_ROWS`] rows.

use std::collections::VecDeque;

use ottla_operations::scan::Direction;
use ottla_wire::common::uuid::Uuid;

use super::job::{Context, Job};
use super::keys::ScrollStep;
use super::list::Selection;
use super::reading::pages::{self, Extent, NewRows, Origin, Progress};
use super::reading::row::Row;
use super::reading::source::{Offsets, Scope};

const MAX_ROWS: usize = 2000;

/// The older or newer boundary of the loaded rows.
#[derive(Default)]
struct WindowEdge {
    edge: Offsets,
    /// The number of offsets beyond this boundary, if known.
    left: Option<i64>,
}

impl WindowEdge {
    fn has_more(&self) -> bool {
        self.left != Some(0)
    }
}

pub(super) struct Window {
    pub(super) scope: Scope,
    /// The loaded rows, newest first.
    pub(super) rows: VecDeque<Row>,
    pub(super) selection: Selection,
    newer: WindowEdge,
    older: WindowEdge,
    /// `None` until the first page has resolved its start offsets.
    pub(super) extent: Option<Extent>,
    paging: Option<(Direction, Job<Progress>)>,
    /// Whether the user has cancelled a search, which then continues only on request.
    pub(super) is_stopped: bool,
    /// Whether the selected row stays in the middle, as it does after a jump.
    pub(super) is_centred: bool,
    /// The target offset of the last jump.
    sought: Option<i64>,
    pub(super) is_following: bool,
    following: Option<Job<NewRows>>,
    pub(super) per_second: Option<f64>,
    /// Says which records cannot be read or decoded.
    incomplete_reason: Option<String>,
    /// Hints on why a search condition matched nothing.
    pub(super) remarks: Vec<String>,
}

impl Window {
    pub(super) fn open(context: &Context, scope: Scope, origin: Origin) -> Window {
        let is_newest = matches!(origin, Origin::Newest);
        let mut window = Window {
            scope,
            rows: VecDeque::new(),
            selection: Selection::default(),
            newer: WindowEdge {
                left: is_newest.then_some(0),
                ..WindowEdge::default()
            },
            older: WindowEdge::default(),
            extent: None,
            paging: None,
            is_stopped: false,
            is_centred: !is_newest,
            sought: if let Origin::Offset(offset) = &origin {
                Some(*offset)
            } else {
                None
            },
            is_following: false,
            following: None,
            per_second: None,
            incomplete_reason: None,
            remarks: Vec::new(),
        };

        window.read(
            context,
            origin,
            if is_newest {
                Direction::Older
            } else {
                Direction::Newer
            },
        );

        window
    }

    fn read(&mut self, context: &Context, origin: Origin, direction: Direction) {
        let scope = self.scope.clone();
        let job = context.start(move |context, reporter| {
            Box::pin(pages::page(context, scope, origin, direction, reporter))
        });
        self.paging = Some((direction, job));
    }

    pub(super) fn selected(&self) -> Option<&Row> {
        self.rows.get(self.selection.at)
    }

    /// Returns the requested offset if a jump landed on another record, until the user moves.
    pub(super) fn missed(&self) -> Option<i64> {
        self.sought.filter(|sought| {
            self.is_centred && self.selected().is_some_and(|row| row.offset != *sought)
        })
    }

    pub(super) fn is_reading(&self) -> bool {
        self.paging.is_some()
    }

    /// Returns whether the window extends to the last known end of the log.
    pub(super) fn reaches_newest(&self) -> bool {
        !self.newer.has_more()
    }

    pub(super) fn is_complete(&self) -> bool {
        !self.newer.has_more() && !self.older.has_more()
    }

    /// Returns the number of offsets that the window covers.
    pub(super) fn scanned(&self) -> i64 {
        self.newer
            .edge
            .iter()
            .map(|(partition, edge)| edge - self.older.edge.get(partition).unwrap_or(edge))
            .sum()
    }

    pub(super) fn problem(&self) -> Option<&String> {
        let paging = self
            .paging
            .as_ref()
            .and_then(|(_, job)| job.problem.as_ref());
        paging
            .or(self.following.as_ref().and_then(|job| job.problem.as_ref()))
            .or(self.incomplete_reason.as_ref())
    }

    pub(super) fn stop_reading(&mut self) {
        self.paging = None;
        self.is_stopped = true;
    }

    pub(super) fn stop_following(&mut self) {
        self.is_following = false;
        self.following = None;
        self.per_second = None;
    }

    pub(super) fn step(&mut self, step: ScrollStep) {
        self.stop_following();
        self.is_centred = false;
        let before = self.selection.at;
        self.selection.step(step, self.rows.len());
        // Moving past the first or last row loads more.
        if self.selection.at == before {
            self.is_stopped = false;
            if matches!(step, ScrollStep::Rows(..0) | ScrollStep::HalfPages(..0)) {
                self.newer.left = None;
            }
        }
    }

    /// Applies the jobs' results, and starts new jobs as needed.
    pub(super) fn update(&mut self, context: &Context) {
        while let Some((direction, progress)) = self
            .paging
            .as_mut()
            .and_then(|(direction, job)| Some((*direction, job.take()?)))
        {
            if self.is_topic_recreated(progress.extent.topic_id) {
                return self.reload_window(context);
            }
            self.add_page(direction, progress);
        }

        while let Some(fresh) = self.following.as_mut().and_then(Job::take) {
            if self.is_topic_recreated(fresh.topic_id) {
                return self.reload_window(context);
            }
            self.add_new_rows(fresh);
        }

        if self.extent.is_none() {
            return;
        }

        if self.is_following && self.following.is_none() {
            let scope = self.scope.clone();
            let seen = self.newer.edge.clone();
            self.following = Some(context.start(|context, reporter| {
                Box::pin(pages::follow(context, scope, seen, reporter))
            }));
        }

        if self.paging.is_some() || self.is_stopped {
            return;
        }

        let margin = 2 * self.selection.height.max(1);
        if self.newer.has_more() && self.selection.at < margin && !self.is_following {
            self.read(
                context,
                Origin::Edge(self.newer.edge.clone()),
                Direction::Newer,
            );
        } else if self.older.has_more() && self.rows.len() <= self.selection.at + margin {
            self.read(
                context,
                Origin::Edge(self.older.edge.clone()),
                Direction::Older,
            );
        }
    }

    /// Returns whether the topic was recreated, which invalidates the window's offsets.
    fn is_topic_recreated(&self, topic_id: Uuid) -> bool {
        self.extent
            .is_some_and(|extent| extent.topic_id != topic_id)
    }

    fn reload_window(&mut self, context: &Context) {
        *self = Window {
            is_following: self.is_following,
            ..Window::open(context, self.scope.clone(), Origin::Newest)
        };
    }

    fn add_page(&mut self, direction: Direction, progress: Progress) {
        let Progress {
            rows,
            boundary_offsets: edge,
            extent,
            left,
            is_last,
            incomplete_reason,
            remarks,
        } = progress;
        self.remarks = remarks;

        let is_first_page = self.extent.is_none();
        self.extent = Some(extent);
        if is_first_page {
            self.newer.edge = edge.clone();
            self.older.edge = edge.clone();
        }

        self.incomplete_reason = incomplete_reason.or(self.incomplete_reason.take());
        if is_last {
            self.paging = None;
        }

        if direction == Direction::Older {
            self.older = WindowEdge {
                edge,
                left: Some(left),
            };
            self.rows.extend(rows);
            return self.drop_newest();
        }

        self.newer = WindowEdge {
            edge,
            left: Some(left),
        };

        // Keep the same record selected, or select the first record after a jump.
        let added = rows.len().saturating_sub(usize::from(self.rows.is_empty()));
        self.selection.at += added;
        self.selection.top += added;
        rows.into_iter().for_each(|row| self.rows.push_front(row));
        self.drop_oldest();
    }

    fn add_new_rows(&mut self, fresh: NewRows) {
        // The window must have no holes, so a gap discards the rows before it.
        if let Some(edge) = fresh.gap {
            self.rows.clear();
            self.older = WindowEdge { edge, left: None };
            self.paging = None;
        }
        self.newer = WindowEdge {
            edge: fresh.ends,
            left: Some(0),
        };
        self.extent = fresh.extent.or(self.extent);
        self.per_second = fresh.per_second;
        self.incomplete_reason = fresh.incomplete_reason.or(self.incomplete_reason.take());
        fresh
            .rows
            .into_iter()
            .rev()
            .for_each(|row| self.rows.push_front(row));
        self.drop_oldest();
    }

    fn drop_oldest(&mut self) {
        while self.rows.len() > MAX_ROWS
            && let Some(row) = self.rows.pop_back()
        {
            self.older.edge.insert(row.partition, row.offset + 1);
            self.older.left = None;
            // Cancel any in-flight page of older rows, which would no longer be contiguous.
            self.paging
                .take_if(|(direction, _)| *direction == Direction::Older);
        }
    }

    /// Trims the window to `MAX_ROWS` by dropping the newest rows, or the oldest while following.
    fn drop_newest(&mut self) {
        if self.is_following {
            return self.drop_oldest();
        }
        while self.rows.len() > MAX_ROWS
            && let Some(row) = self.rows.pop_front()
        {
            self.newer.edge.insert(row.partition, row.offset);
            self.newer.left = None;
            self.selection.at = self.selection.at.saturating_sub(1);
            self.selection.top = self.selection.top.saturating_sub(1);
        }
    }
}
