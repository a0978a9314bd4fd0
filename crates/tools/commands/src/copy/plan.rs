//! The plan and the result of a copy, as text and as JSON.

use std::io::Write;
use std::ops::Range;

use indicatif::{HumanBytes, HumanCount};
use ottla_cli::args::join_names;
use ottla_cli::output::{Format, Tone, paint, printable, wrap_words};
use ottla_cli::session::Session;
use ottla_cli::time::local_text;
use ottla_operations::configs::values::Configs;
use ottla_record_tools::relay::{CopyProgress, GroupOffsets, Period};
use ottla_wire::common::errors::{pluralize, pluralize_with_commas};
use serde_json::{Value, json};

use super::groups::SkippedGroups;

const MAX_GROUPS_LISTED: usize = 10;
const LABEL_COLUMNS: usize = 10;

#[derive(Default)]
pub(super) struct Plan {
    /// The name of the source (and below, the target) as text and as JSON.
    source: (String, Value),
    pub(super) target: (String, Value),
    pub(super) resumes: bool,
    pub(super) period: Period,
    /// The number of offsets to read, including gaps, transaction markers and aborted records.
    pub(super) offsets: u64,
    pub(super) bytes: Option<u64>,
    pub(super) configs: Configs,
    /// The source configs that are not copied, each with the reason.
    pub(super) left_out: Configs,
    /// Config overrides applied to the target only during the copy.
    pub(super) temporary: Configs,
    /// The groups' source offsets, replaced by the translated ones after a copy into a topic.
    pub(super) groups: GroupOffsets,
    pub(super) skipped: SkippedGroups,
    pub(super) awaits_groups: bool,
    /// The (partition, offset range) pairs deleted from the source before they were copied.
    pub(super) gaps: Vec<(i32, Range<i64>)>,
    pub(super) warns_of_renumbering: bool,
    pub(super) warnings: Vec<String>,
}

fn format_configs(configs: &Configs) -> String {
    configs
        .iter()
        .map(|(name, value)| format!("{name}={value}"))
        .collect::<Vec<_>>()
        .join(", ")
}

fn records(count: u64) -> String {
    pluralize_with_commas(count, "record")
}

impl Plan {
    pub(super) fn new(source: String, for_programs: Value) -> Plan {
        Plan {
            source: (source, for_programs),
            bytes: Some(0),
            ..Plan::default()
        }
    }

    fn times(&self) -> String {
        match (
            self.period.from.map(local_text),
            self.period.to.map(local_text),
        ) {
            (None, None) => String::new(),
            (Some(from), None) => {
                format!("each partition from its first record at or after {from}")
            }
            (None, Some(to)) => format!("each partition until its first record at or after {to}"),
            (Some(from), Some(to)) => format!(
                "each partition from its first record at or after {from}, until its first at or \
                 after {to}"
            ),
        }
    }

    /// Returns the label and the text of each line of the plan.
    fn rows(&self) -> Vec<(&'static str, String)> {
        let size = self
            .bytes
            .map(|bytes| format!(", about {}", HumanBytes(bytes)))
            .unwrap_or_default();
        let amount = match (self.offsets, self.resumes) {
            (0, false) => "none".to_owned(),
            (0, true) => "none are new".to_owned(),
            (offsets, resumes) => format!(
                "up to {}{}{size}",
                HumanCount(offsets),
                if resumes { " more" } else { "" }
            ),
        };

        let mut groups: Vec<String> = self
            .groups
            .keys()
            .take(MAX_GROUPS_LISTED)
            .cloned()
            .collect();
        groups.extend(
            (self.groups.len() > MAX_GROUPS_LISTED)
                .then(|| format!("{} more", self.groups.len() - MAX_GROUPS_LISTED)),
        );

        let groups = if self.awaits_groups {
            "none; within a cluster only with --group or --all-groups".to_owned()
        } else {
            join_names(groups, "and")
        };
        let mut rows = vec![
            ("From", self.source.0.clone()),
            ("To", self.target.0.clone()),
            ("Time", self.times()),
            ("Records", amount),
        ];
        rows.extend([
            ("Configs", format_configs(&self.configs)),
            ("Meanwhile", format_configs(&self.temporary)),
            ("Groups", groups),
        ]);

        rows.extend(
            self.left_out
                .iter()
                .map(|(name, reason)| ("Left out", format!("{name}: {reason}"))),
        );
        rows.extend(
            self.skipped
                .iter()
                .map(|(group, reason)| ("Left out", format!("group '{group}': {reason}"))),
        );

        let lost = |(partition, offsets): &(i32, Range<i64>)| {
            format!(
                "offsets {} to {} of partition {partition}",
                offsets.start,
                offsets.end - 1
            )
        };
        rows.extend(self.gaps.iter().map(|gap| ("Lost", lost(gap))));
        rows.retain(|(_, text)| !text.is_empty());
        rows
    }

    /// Prints the plan and its warnings. `has_others` adds a separator and the topic to warnings.
    pub(super) fn present(&self, session: &mut Session, has_others: bool) {
        let mut text = String::new();
        let width = session
            .width()
            .map_or(usize::MAX, |width| width.saturating_sub(LABEL_COLUMNS));
        for (mut label, row) in self
            .rows()
            .into_iter()
            .filter(|_| session.format() != Format::Json)
        {
            for line in wrap_words(&printable(&row), width) {
                let label = format!("{:<LABEL_COLUMNS$}", std::mem::take(&mut label));
                text.extend([&paint(&label, Tone::Strong, session.color()), &line, "\n"]);
            }
        }

        if has_others && !text.is_empty() {
            text.push('\n');
        }

        // Ignore a closed stdout, which would otherwise exit with success before copying.
        let _ = session
            .out
            .write_all(text.as_bytes())
            .and_then(|()| session.out.flush());
        let (_, source_json) = &self.source;
        let subject = source_json["topic"]
            .as_str()
            .filter(|_| has_others)
            .map(|topic| format!("{topic}: "))
            .unwrap_or_default();
        self.warnings
            .iter()
            .for_each(|warning| session.warn(format_args!("{subject}{warning}")));
    }

    /// Returns a phrase describing what was copied, for the summary line.
    pub(super) fn result(&self, tally: CopyProgress) -> String {
        let groups = match self.groups.len() {
            0 => String::new(),
            groups => format!(" and the offsets of {}", pluralize(groups, "group")),
        };
        format!(
            "{} ({}){groups}",
            records(tally.records),
            HumanBytes(tally.bytes)
        )
    }

    /// Returns the plan and its result as JSON. `copied` is `None` for a dry run.
    pub(super) fn json(&self, copied: Option<CopyProgress>) -> Value {
        let gap = |(partition, offsets): &(i32, Range<i64>)| {
            json!({
                "partition": partition,
                "start": offsets.start,
                "end": offsets.end,
            })
        };
        let (_, source_json) = &self.source;
        let (_, target_json) = &self.target;
        let mut document = json!({
            "dryRun": copied.is_none(),
            "source": source_json,
            "target": target_json,
            "resumed": self.resumes,
            "planned": {"maxRecords": self.offsets, "bytes": self.bytes},
            "copied": copied.map(|tally| json!({"records": tally.records, "bytes": tally.bytes})),
            "configs": self.configs,
            "configsLeftOut": self.left_out,
            "temporaryConfigs": self.temporary,
            "groups": self.groups.keys().collect::<Vec<_>>(),
            "groupsLeftOut": self.skipped,
            "gaps": self.gaps.iter().map(gap).collect::<Vec<_>>(),
            "warnings": self.warnings,
        });

        if self.period != Period::default() {
            document["time"] = json!({"from": self.period.from, "to": self.period.to});
        }

        document
    }
}
