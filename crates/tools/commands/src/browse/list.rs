//! List widgets: row selection, scrolling, filtering and sorting.

use std::cmp::Reverse;
use std::ops::Range;

use super::canvas::{count, pluralize};
use super::keys::ScrollStep;

/// A list's selected row and scroll position.
#[derive(Clone, Copy, Default)]
pub(super) struct Selection {
    pub(super) at: usize,
    pub(super) top: usize,
    /// The number of rows that fit in the last frame.
    pub(super) height: usize,
}

impl Selection {
    pub(super) fn step(&mut self, step: ScrollStep, len: usize) {
        self.at = match step {
            ScrollStep::Rows(rows) => self.at.saturating_add_signed(rows),
            ScrollStep::HalfPages(halves) => {
                let rows = halves * self.height.max(2) as isize / 2;
                self.top = self.top.saturating_add_signed(rows);
                self.at.saturating_add_signed(rows)
            }
            ScrollStep::First => 0,
            ScrollStep::Last => len,
        }
        .min(len.saturating_sub(1));
    }

    /// Scrolls as little as necessary to show the selected row, and returns the rows to draw.
    pub(super) fn visible(&mut self, len: usize, height: usize) -> Range<usize> {
        self.height = height;
        self.at = self.at.min(len.saturating_sub(1));
        self.top = self
            .top
            .min(len.saturating_sub(height))
            .max((self.at + 1).saturating_sub(height))
            .min(self.at);
        self.top..len.min(self.top + height)
    }

    pub(super) fn visible_index(&self) -> usize {
        self.at.saturating_sub(self.top)
    }
}

#[derive(Default)]
pub(super) struct FilteredList {
    /// `None` until the first listing arrives.
    names: Option<Vec<String>>,
    pub(super) filter: String,
    /// The indexes of the names that match the filter, in display order.
    shown: Vec<usize>,
    pub(super) selection: Selection,
}

/// Returns a name's sort key. The sort is descending and stable.
pub(super) type SortKeyFn<'a> = &'a dyn Fn(&str) -> Option<i64>;

impl FilteredList {
    fn name(&self, row: usize) -> Option<&str> {
        Some(self.names.as_ref()?.get(*self.shown.get(row)?)?)
    }

    pub(super) fn selected(&self) -> Option<&str> {
        self.name(self.selection.at)
    }

    pub(super) fn step(&mut self, step: ScrollStep) {
        self.selection.step(step, self.shown.len());
    }

    pub(super) fn set_filter(&mut self, filter: &str) {
        filter.clone_into(&mut self.filter);
        self.selection.at = 0;
    }

    /// Reapplies the filter and sort, optionally with new names. The selection follows the selected
    /// name, unless the first row is selected.
    pub(super) fn arrange(&mut self, names: Option<Vec<String>>, sort_key: SortKeyFn<'_>) {
        let selected = self
            .selected()
            .filter(|_| self.selection.at > 0)
            .map(str::to_owned);
        if names.is_some() {
            self.names = names;
        }

        let names = self.names.as_deref().unwrap_or_default();
        let filter = self.filter.to_lowercase();
        let passes = |at: &usize| {
            filter
                .split_whitespace()
                .all(|word| names[*at].to_lowercase().contains(word))
        };
        let mut keyed: Vec<_> = (0..names.len())
            .filter(passes)
            .map(|at| (Reverse(sort_key(&names[at])), at))
            .collect();
        keyed.sort_unstable();
        self.shown = keyed.into_iter().map(|(_, at)| at).collect();

        if let Some(row) =
            selected.and_then(|name| self.shown.iter().position(|&at| names[at] == name))
        {
            self.selection.at = row;
        }
    }

    pub(super) fn visible(&mut self, height: usize) -> Vec<String> {
        self.selection
            .visible(self.shown.len(), height)
            .filter_map(|row| self.name(row))
            .map(str::to_owned)
            .collect()
    }

    /// Returns the names whose statistics are needed: the visible ones, or all matches if sorting.
    pub(super) fn needed(&mut self, is_sorted: bool) -> Vec<String> {
        if !is_sorted {
            return self.visible(self.selection.height);
        }
        let mut shown = self.shown.clone();
        shown.sort_unstable();
        shown
            .into_iter()
            .filter_map(|at| self.names.as_ref()?.get(at).cloned())
            .collect()
    }

    /// Returns `12 topics`, or how many of them pass the filter.
    pub(super) fn summary(&self, noun: &str) -> String {
        let Some(names) = &self.names else {
            return format!("Listing the {noun}s…");
        };
        let all = pluralize(names.len() as i64, noun);
        if self.filter.is_empty() {
            all
        } else {
            format!(
                "{} of {all} with '{}'",
                count(self.shown.len() as i64),
                self.filter
            )
        }
    }

    /// Returns the placeholder message for an empty list, or `None` while loading.
    pub(super) fn empty_message(&self, noun: &str) -> Option<String> {
        match self.names.as_ref().filter(|_| self.shown.is_empty())?.len() {
            0 => Some(format!("The cluster has no {noun}s that you may see.")),
            _ => Some(format!("No {noun} passes the filter. Esc clears it.")),
        }
    }
}
