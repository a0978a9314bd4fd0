//! Shows what a reset changes, and saves the old offsets so that it can be undone.

use std::collections::BTreeMap;
use std::io::Write;

use ottla_cli::args::Options;
use ottla_cli::output::{Elide, Format, Table, TableCell, number, or_dash, print_json, text};
use ottla_cli::session::Session;
use ottla_wire::common::escape::shell_word;

use super::behavior::Behavior;
use super::resets::{self, NewOffsets};
use super::target::CommittedOffsets;
use crate::counts::{pluralize, pluralize_with_commas};

type Offsets = BTreeMap<String, NewOffsets>;

/// Returns whether to print the summary and undo hint. The `kafka-*` tools omit them in scripts.
pub(crate) fn should_print_summary(
    session: &Session,
    behavior: Behavior,
    options: &Options,
) -> bool {
    let is_for_people = session.terminals.stdout || session.format() == Format::Table;
    behavior.summarizes_resets && (options.is_short() || is_for_people)
}

/// The offsets before a reset, by group. Recorded only if [`should_print_summary`] is true.
#[derive(Default)]
pub(crate) struct OldOffsets(Offsets);

impl OldOffsets {
    /// Records the committed offsets of the partitions that get a new one.
    pub(crate) fn record(&mut self, group: &str, committed: CommittedOffsets, new: &NewOffsets) {
        let old = committed
            .into_iter()
            .filter(|(partition, _)| new.contains_key(partition))
            .filter_map(|(partition, committed)| Some((partition, committed?.offset)));
        self.0
            .insert(group.to_owned(), old.collect::<BTreeMap<_, _>>());
    }

    /// Prints the new offsets. `plain` formats them like Kafka's tool.
    pub(crate) fn print(
        &self,
        session: &mut Session,
        behavior: Behavior,
        options: &Options,
        new: &Offsets,
        plain: fn(&Offsets) -> String,
    ) -> anyhow::Result<()> {
        match session.format() {
            _ if options.has("export") => {
                let is_single_group = options.values("group").len() == 1;
                let csv = resets::reset_csv(new, is_single_group, behavior.quotes_csv_like_kafka);
                session.out.write_all(csv.as_bytes())?;
            }
            Format::Json => print_json(session, &resets::reset_rows(new))?,
            Format::Table if !self.0.is_empty() => self.table(new).print(session)?,
            Format::Table => resets::reset_table(new).print(session)?,
            Format::Plain => session.out.write_all(plain(new).as_bytes())?,
        }
        Ok(session.out.flush()?)
    }

    fn table(&self, new: &Offsets) -> Table {
        let mut table = Table::new([
            text("GROUP").cut(Elide::Middle),
            text("TOPIC").cut(Elide::Middle),
            number("PARTITION").or("PART"),
            number("OLD-OFFSET").or("OLD"),
            number("NEW-OFFSET").or("NEW"),
            number("CHANGE").optional(),
        ]);

        for (group, offsets) in new {
            for (partition, offset) in offsets {
                let old = self.0.get(group).and_then(|old| old.get(partition));
                let change = old.map(|old| {
                    if old == offset {
                        "0".to_owned()
                    } else {
                        format!("{:+}", offset.saturating_sub(*old))
                    }
                });
                table.row([
                    TableCell::from(group),
                    (&partition.topic).into(),
                    partition.partition.into(),
                    or_dash(&old).into(),
                    offset.into(),
                    or_dash(&change).into(),
                ]);
            }
        }
        table
    }

    /// Prints how far the offsets move and, after an executed reset, how to undo it.
    pub(crate) fn explain(
        mut self,
        session: &mut Session,
        options: &Options,
        new: &Offsets,
        can_undo: bool,
    ) {
        self.0
            .retain(|group, old| !old.is_empty() && new.contains_key(group));

        let shifts = self.shifts(new);
        let effects = describe_effects(&shifts);
        if effects.is_empty() || session.quiet() {
            return;
        }
        session.warn(format_args!("this reset {}", effects.join(" and ")));

        if !can_undo {
            return;
        }

        let partitions: usize = new.values().map(BTreeMap::len).sum();
        let added = partitions - shifts.len();
        if added > 0 {
            session.warn(format_args!(
                "{} had no previous offset, so an undo keeps the new offset",
                pluralize(added, "partition")
            ));
        }

        match self.undo_command(session, options) {
            Ok(command) => session.warn(format_args!("to undo it, run: {command}")),
            Err(error) => session.warn(format_args!(
                "cannot save the old offsets for an undo: {error}"
            )),
        }
    }

    /// Returns how far the offset moves in each partition that had one.
    fn shifts(&self, new: &Offsets) -> Vec<i64> {
        let mut shifts = Vec::new();
        for (group, old_offsets) in &self.0 {
            for (partition, old) in old_offsets {
                if let Some(offset) = new.get(group).and_then(|offsets| offsets.get(partition)) {
                    shifts.push(offset.saturating_sub(*old));
                }
            }
        }
        shifts
    }

    /// Saves the old offsets in a temporary file, and returns the command that restores them.
    fn undo_command(&self, session: &Session, options: &Options) -> std::io::Result<String> {
        let is_for_all = options.has("all-groups");
        let csv = resets::reset_csv(&self.0, self.0.len() == 1 && !is_for_all, false);
        let mut file = tempfile::Builder::new()
            .prefix("ottla-offsets-")
            .suffix(".csv")
            .tempfile()?;
        file.write_all(csv.as_bytes())?;
        let (_, path) = file.keep()?;

        let flag = |name: &str, value: &str| format!("--{name}={}", shell_word(value));
        let mut words = vec![session.program().to_owned()];
        if !options.is_short() {
            words.push("--reset-offsets".to_owned());
        }
        if is_for_all {
            words.push("--all-groups".to_owned());
        } else {
            words.extend(self.0.keys().map(|group| flag("group", group)));
        }

        words.push(flag("from-file", &path.to_string_lossy()));
        Ok(words.join(" ") + &session.connection_flags() + " --execute")
    }
}

/// Returns phrases such as `skips up to 1,200 records`, one for each direction that offsets move.
fn describe_effects(shifts: &[i64]) -> Vec<String> {
    let mut effects = Vec::new();
    for (sign, verb) in [(1, "skips"), (-1, "replays")] {
        let records = shifts
            .iter()
            .filter(|shift| shift.signum() == sign)
            .map(|shift| shift.unsigned_abs())
            .fold(0, u64::saturating_add);
        if records > 0 {
            effects.push(format!(
                "{verb} up to {}",
                pluralize_with_commas(records, "record")
            ));
        }
    }
    effects
}
