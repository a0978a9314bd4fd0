//! Formats `--watch` output: a terminal screen, or one text block or JSON line per refresh.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::time::Duration;

use ottla_cli::output::{
    Elide, MISSING, Table, TableCell, Tone, cut, number, or_dash, paint, text,
};
use ottla_operations::groups::status::{GroupStatus, Lag, Rates, Status, duration_text};
use serde::Serialize;

use crate::consumer_groups::rows::{self, GroupOffsets};
use crate::group_tools::lag::{Toned, lag_cell};
use crate::rate_meter::Meter;

/// The state of the groups at the last refresh.
#[derive(Default)]
pub(super) struct View {
    time: String,
    groups: Vec<GroupStatus>,
    /// Whether partitions are ordered by member, as in Kafka's tool.
    pub(super) kafkas_order: bool,
    pub(super) verbose: bool,
    /// Measures the total produce rate. A topic consumed by several groups counts once.
    produced: Meter,
    /// Why the last refresh failed.
    pub(super) problem: Option<String>,
}

#[derive(Serialize)]
pub(super) struct RefreshJson<'a> {
    time: &'a str,
    groups: Vec<GroupJson<'a>>,
}

#[derive(Serialize)]
struct GroupJson<'a> {
    #[serde(flatten)]
    offsets: GroupOffsets<'a>,
    #[serde(flatten)]
    rates: Rates,
}

impl View {
    /// Stores the result of a refresh. `at_ms` is monotonic time.
    pub(super) fn update(&mut self, time: String, at_ms: u64, groups: Vec<GroupStatus>) {
        let end_offsets = groups
            .iter()
            .flat_map(|group| &group.partitions)
            .filter_map(|(partition, status)| Some((partition.clone(), status.position.log.end?)));
        self.produced
            .add(at_ms, end_offsets.collect::<BTreeMap<_, _>>());

        self.time = time;
        self.groups = groups;
        self.problem = None;
    }

    /// Returns true until the first refresh.
    pub(super) fn is_new(&self) -> bool {
        self.time.is_empty()
    }

    pub(super) fn json(&self) -> RefreshJson<'_> {
        let groups = self.groups.iter().map(|group| GroupJson {
            offsets: GroupOffsets::new(group, self.kafkas_order),
            rates: group.rates(),
        });
        RefreshJson {
            time: &self.time,
            groups: groups.collect(),
        }
    }

    /// Formats one refresh for piped output: rates as comment lines, then Kafka's columns.
    pub(super) fn block(&self) -> String {
        let mut block = format!("# {}\n", self.time);
        for group in &self.groups {
            let rates = group.rates();
            let time_to_catch_up = rates
                .seconds_to_catch_up
                .map(|seconds| duration_text((seconds * 1000.0) as i64));
            let idle = group
                .idle_text()
                .map_or(String::new(), |text| format!(", {text}"));
            block += &format!(
                "# {}: {}, lag {}, {} consumed/s, {} produced/s, caught up in {}{idle}\n",
                group.name,
                group.label(),
                group.lag().text(),
                rate_text(rates.consumed_per_second),
                rate_text(rates.produced_per_second),
                or_dash(&time_to_catch_up)
            );
        }

        for group in &self.groups {
            if !group.partitions.is_empty() {
                block += &rows::offsets_plain(
                    &GroupOffsets::new(group, self.kafkas_order),
                    self.verbose,
                );
            }
        }
        block + "\n"
    }

    /// Formats one `--status` refresh for piped output.
    pub(super) fn status_block(&self) -> String {
        let mut block = format!("# {}\n", self.time);
        for group in &self.groups {
            block += &rows::status_text(group, None, false);
        }
        block + "\n"
    }

    /// Formats one refresh as the tables of the screen, for piped output.
    pub(super) fn table_block(&self, color: bool) -> String {
        let tables = self.screen(Duration::ZERO, None, color);
        format!("# {}\n{}\n\n", self.time, tables[2..].join("\n"))
    }

    /// Returns the lines of the screen: first the totals of the groups, then their partitions, with
    /// the largest lag at the top. If there are several groups, those without lag are only counted.
    pub(super) fn screen(
        &self,
        interval: Duration,
        width: Option<usize>,
        color: bool,
    ) -> Vec<String> {
        let fitted = |line: &str| {
            width.map_or_else(|| line.to_owned(), |width| cut(line, width, Elide::End))
        };

        let title = format!("{}   every {} s, q ends", self.time, interval.as_secs_f64());
        let mut lines = vec![fitted(&title)];
        if let Some(problem) = &self.problem {
            lines.push(paint(&fitted(problem), Tone::Bad, color));
        }
        lines.push(String::new());

        let is_single = self.groups.len() == 1;
        let mut shown: Vec<&GroupStatus> = self
            .groups
            .iter()
            .filter(|group| is_single || group.status() != Status::CaughtUp || group.deleted() > 0)
            .collect();
        shown.sort_by_cached_key(|group| (Reverse(group.lag().worst()), &group.name));

        if !shown.is_empty() {
            let totals = self.totals(&shown).render(width, color);
            lines.extend(totals.lines().map(str::to_owned));
        }
        match self.groups.len() - shown.len() {
            0 => {}
            1 => lines.push(fitted("1 group has caught up")),
            caught_up => lines.push(fitted(&format!("{caught_up} groups have caught up"))),
        }

        for group in shown {
            let mut partitions = rows::partitions(group, self.kafkas_order);
            partitions
                .retain(|(_, status)| is_single || group.lag_in(&status.position).max != Some(0));
            partitions.sort_by_key(|(_, status)| Reverse(group.lag_in(&status.position).worst()));

            let table = rows::offsets_table(group, &partitions, self.verbose, width, color);
            lines.push(String::new());
            lines.extend(table.lines().map(str::to_owned));
        }

        lines
    }

    fn totals(&self, shown: &[&GroupStatus]) -> Table {
        let mut table = Table::new([
            text("GROUP").cut(Elide::Middle),
            text("STATE").optional(),
            number("LAG"),
            number("BEHIND").optional(),
            number("READ/S"),
            number("WRITTEN/S").or("WRIT/S"),
            text("ETA"),
            text("LAG SO FAR").cut(Elide::Front).optional(),
        ]);

        for group in shown {
            let rates = group.rates();
            table.row([
                TableCell::from(&group.name),
                group.label().into(),
                lag_cell(group.lag(), group.tone()),
                group.behind_text().into(),
                rate_text(rates.consumed_per_second).into(),
                rate_text(rates.produced_per_second).into(),
                group.eta_text().into(),
                group.lag_graph().into(),
            ]);
        }

        if self.groups.len() > 1 {
            table.row(self.total_row());
        }
        table
    }

    /// Returns the sums over all groups, including those that are not shown.
    fn total_row(&self) -> [TableCell; 8] {
        let lag = Lag::sum(self.groups.iter().map(GroupStatus::lag));

        let consumed: Vec<f64> = self
            .groups
            .iter()
            .filter_map(|group| group.rates().consumed_per_second)
            .collect();
        let consumed = (!consumed.is_empty()).then(|| consumed.iter().sum());

        [
            TableCell::with_tone("TOTAL", Tone::Quiet),
            "".into(),
            lag_cell(lag, Tone::Normal),
            "".into(),
            rate_text(consumed).into(),
            rate_text(self.produced.per_second()).into(),
            "".into(),
            "".into(),
        ]
    }
}

/// Formats a rate: `12.3`, or a dash if it is unknown.
fn rate_text(rate: Option<f64>) -> String {
    rate.map_or_else(|| MISSING.to_owned(), |rate| format!("{rate:.1}"))
}

#[cfg(test)]
mod tests {
    use super::*;
    use ottla_client_core::admin::GroupState;
    use ottla_operations::groups::status::samples;
    use ottla_operations::groups::status::samples::finish_sample;

    /// Returns a test group consuming topic `t`, whose partitions all have end offset `end`.
    fn group(name: &str, committed: &[Option<i64>], end: i64) -> GroupStatus {
        let mut group = samples::group(
            name,
            &committed
                .iter()
                .map(|committed| (*committed, end))
                .collect::<Vec<_>>(),
        );
        group.state = GroupState::Stable;
        group
    }

    fn screen(ticks: &[Vec<GroupStatus>]) -> String {
        let mut view = View::default();
        for (second, groups) in (0..).zip(ticks) {
            let groups = groups
                .iter()
                .enumerate()
                .map(|(at, group)| finish_sample(group.clone(), view.groups.get(at), second))
                .collect();
            view.update("NOW".to_owned(), second as u64 * 1000, groups);
        }
        view.screen(Duration::from_secs(2), None, false).join("\n")
    }

    #[test]
    fn sorts_by_lag_and_only_counts_caught_up_groups() {
        let groups = |end| {
            vec![
                group("a", &[Some(end)], end),
                group("b", &[Some(6)], end),
                group("c", &[Some(end), Some(2)], end),
            ]
        };
        assert_eq!(
            screen(&[groups(10), groups(14)]),
            "NOW   every 2 s, q ends\n\
             \n\
             GROUP  STATE   LAG  BEHIND  READ/S  WRITTEN/S  ETA  LAG SO FAR\n\
             c      Stable   12       -     4.0        8.0  -    ▆█\n\
             b      Stable    8       -     0.0        4.0  -    ▅█\n\
             TOTAL           20             8.0        8.0\n\
             1 group has caught up\n\
             \n\
             c: Stable, lag 12\n\
             TOPIC  PARTITION  CURRENT-OFFSET  LOG-END-OFFSET  LAG  HOST  CLIENT  MEMBER\n\
             t              1               2              14   12  -     -       -\n\
             \n\
             b: Stable, lag 8\n\
             TOPIC  PARTITION  CURRENT-OFFSET  LOG-END-OFFSET  LAG  HOST  CLIENT  MEMBER\n\
             t              0               6              14    8  -     -       -"
        );
    }

    #[test]
    fn a_group_watched_alone_keeps_all_its_partitions() {
        let shown = screen(&[vec![group("a", &[Some(5), Some(3), Some(5)], 5)]]);
        let partitions: Vec<&str> = shown
            .lines()
            .filter(|line| line.starts_with("t "))
            .collect();
        assert_eq!(partitions.len(), 3, "{shown}");
        assert!(partitions[0].starts_with("t              1 "), "{shown}");
    }

    #[test]
    fn a_group_that_committed_nothing_has_not_caught_up() {
        let groups = vec![group("a", &[None], 5063), group("b", &[Some(5)], 5)];

        // The screen always inspects its groups, and plain output does not.
        let mut inspected = groups.clone();
        inspected[0].is_inspected = true;
        let shown = screen(&[inspected]);
        let has_range = |line: &str| line.starts_with("a  ") && line.contains(" 0..5063 ");
        assert!(shown.lines().any(has_range), "{shown}");
        assert!(
            !shown.contains("caught up in 0s") && shown.contains("\n1 group has caught up"),
            "{shown}"
        );

        let mut view = View::default();
        view.update("NOW".to_owned(), 0, groups);
        assert!(
            view.block()
                .contains("# a: Stable, lag -, - consumed/s, - produced/s, caught up in -\n")
        );

        let tick = serde_json::to_value(view.json()).unwrap();
        assert_eq!(
            (
                &tick["groups"][0]["totalLag"],
                &tick["groups"][1]["totalLag"]
            ),
            (&serde_json::Value::Null, &0.into())
        );
    }

    #[test]
    fn every_line_fits_the_terminal() {
        let name = "a-group-id-with-forty-characters-in-it-01";
        let mut view = View::default();
        view.update(
            "2026-12-18T09:00:00Z".to_owned(),
            0,
            vec![
                group(name, &[Some(123_456)], 987_654_321),
                group("b", &[None], 5),
            ],
        );
        view.problem =
            Some("localhost:9092 cannot be reached: connection refused; trying again".to_owned());
        for width in 50..120 {
            for line in view.screen(Duration::from_secs(2), Some(width), false) {
                assert!(line.chars().count() <= width, "{width}: {line}");
            }
        }
    }
}
