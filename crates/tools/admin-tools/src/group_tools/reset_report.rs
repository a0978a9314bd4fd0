//! Shows what a reset changes, and saves the old offsets so that it can be undone.

use std::collections::BTreeMap;
use std::io::Write;

use ottla_cli::args::Options;
use ottla_cli::output::{Elide, Format, Table, TableCell, number, or_dash, print_json, text};
use ottla_cli::session::Session;
use ottla_wire::common::escape::shell_word;
use ottla_wire::internal::Collect;

use super::resets::{self, NewOffsets};
use super::target::CommittedOffsets;
use crate::counts::{pluralize, pluralize_with_commas};

/// The connection flags to copy into the suggested undo command.
const CONNECTION_FLAGS: [&str; 5] = [
    "bootstrap-server",
    "command-config",
    "command-property",
    "connect-to",
    "profile",
];

type Offsets = BTreeMap<String, NewOffsets>;

/// Returns whether to print the summary and undo hint. The `kafka-*` tools omit them in scripts.
pub(crate) fn should_print_summary(session: &Session, options: &Options) -> bool {
    !session.compat() && (options.is_short() || session.terminals.stdout)
}

/// The offsets before a reset, by group. Recorded only if [`should_print_summary`] is true.
#[derive(Default)]
pub(crate) struct OldOffsets(Offsets);

impl OldOffsets {
    pub(crate) fn record(&mut self, group: &str, committed: CommittedOffsets, new: &NewOffsets) {
        let old = committed
            .into_iter()
            .filter(|(partition, _)| new.contains_key(partition));
        self.0.insert(
            group.to_owned(),
            old.filter_map(|(partition, it)| Some((partition, it?.offset)))
                .collect_map(),
        );
    }

    /// Prints the new offsets. `plain` formats them like Kafka's tool.
    pub(crate) fn print(
        &self,
        session: &mut Session,
        options: &Options,
        new: &Offsets,
        plain: fn(&Offsets) -> String,
    ) -> anyhow::Result<()> {
        match session.format() {
            _ if options.has("export") => {
                let csv =
                    resets::reset_csv(new, options.values("group").len() == 1, session.compat());
                session.out.write_all(csv.as_bytes())?;
            }
            Format::Json => print_json(session, &resets::reset_rows(new))?,
            Format::Table if session.terminals.stdout && !self.0.is_empty() => {
                self.table(new).print(session)?
            }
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
            for (it, offset) in offsets {
                let old = self.0.get(group).and_then(|old| old.get(it));
                let change = old.map(|old| {
                    if old == offset {
                        "0".to_owned()
                    } else {
                        format!("{:+}", offset.saturating_sub(*old))
                    }
                });
                let (old, change) = (or_dash(&old).into(), or_dash(&change).into());
                table.row([
                    TableCell::from(group),
                    (&it.topic).into(),
                    it.partition.into(),
                    old,
                    offset.into(),
                    change,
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
        let moves = |(group, old): (&String, &NewOffsets)| -> Vec<i64> {
            old.iter()
                .filter_map(|(partition, old)| {
                    Some(new.get(group)?.get(partition)?.saturating_sub(*old))
                })
                .collect()
        };
        let moves: Vec<i64> = self.0.iter().flat_map(moves).collect();
        let total = |sign: i64| {
            moves
                .iter()
                .filter(|by| by.signum() == sign)
                .map(|by| by.unsigned_abs())
                .fold(0, u64::saturating_add)
        };
        let effects = [(total(1), "skips"), (total(-1), "replays")]
            .into_iter()
            .filter(|(count, _)| *count > 0);
        let effects: Vec<String> = effects
            .map(|(count, verb)| format!("{verb} up to {}", pluralize_with_commas(count, "record")))
            .collect();
        if effects.is_empty() || session.quiet() {
            return;
        }
        session.warn(format_args!("this reset {}", effects.join(" and ")));
        if !can_undo {
            return;
        }
        if let added @ 1.. = new.values().map(BTreeMap::len).sum::<usize>() - moves.len() {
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

    fn undo_command(&self, session: &Session, options: &Options) -> std::io::Result<String> {
        let mut file = tempfile::Builder::new()
            .prefix("ottla-offsets-")
            .suffix(".csv")
            .tempfile()?;
        let is_for_all = options.has("all-groups");
        file.write_all(
            resets::reset_csv(&self.0, self.0.len() == 1 && !is_for_all, false).as_bytes(),
        )?;
        let path = file.keep()?.1;
        let mut words = vec![session.program().to_owned()];
        words.extend((!options.is_short()).then(|| "--reset-offsets".to_owned()));
        words.extend(is_for_all.then(|| "--all-groups".to_owned()));
        let groups = self
            .0
            .keys()
            .filter(|_| !is_for_all)
            .map(|group| ("group", group.as_str()));
        let path = path.to_string_lossy();
        let flags = groups
            .chain([("from-file", &*path)])
            .chain(options.occurrences(&CONNECTION_FLAGS));
        words.extend(flags.map(|(flag, value)| format!("--{flag}={}", shell_word(value))));
        Ok(words.join(" ") + " --execute")
    }
}
