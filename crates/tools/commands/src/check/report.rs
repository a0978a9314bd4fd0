//! The findings of `ottla check`, as text and JSON.

use std::io::Write;
use std::path::PathBuf;

use ottla_cli::output::{Format, print_json};
use ottla_cli::session::Session;
use ottla_log::storage::check::replicas::Difference;
use ottla_log::storage::check::{CheckedLog, Counts, Finding, Repair};
use ottla_wire::common::errors::pluralize;
use serde_json::{Value, json};

use super::replicas::Comparison;

const MAX_NOTES: usize = 10;

#[derive(Default)]
pub(super) struct Report {
    pub(super) findings: Vec<Finding>,
    pub(super) counts: Counts,
    pub(super) logs: Vec<CheckedLog>,
    /// The directories of logs that have tiered storage enabled.
    pub(super) tiered: Vec<PathBuf>,
    /// The directories of logs that have other replicas.
    pub(super) replicated: Vec<PathBuf>,
    /// The cross-node replica comparison, or `None` for a single node.
    pub(super) comparison: Option<Comparison>,
}

impl Report {
    pub(super) fn count(&mut self, more: Counts) {
        let Counts {
            logs,
            segments,
            batches,
            records,
            bytes,
        } = &mut self.counts;
        *logs += more.logs;
        *segments += more.segments;
        *batches += more.batches;
        *records += more.records;
        *bytes += more.bytes;
    }

    pub(super) fn is_clean(&self) -> bool {
        self.findings.is_empty() && self.faults().next().is_none()
    }

    /// Returns the differences between replicas that count as errors.
    fn faults(&self) -> impl Iterator<Item = &Difference> {
        self.comparison
            .iter()
            .flat_map(|comparison| &comparison.differences)
            .filter(|difference| difference.is_fault)
    }

    /// Returns the differences between replicas that replication resolves by itself.
    fn notes(&self) -> impl Iterator<Item = &Difference> {
        self.comparison
            .iter()
            .flat_map(|comparison| &comparison.differences)
            .filter(|difference| !difference.is_fault)
    }
}

fn location(finding: &Finding) -> String {
    match finding.position {
        Some(position) => format!("{}:{position}", finding.path.display()),
        None => finding.path.display().to_string(),
    }
}

/// Describes the repair that log recovery would make, as a suffix for the finding.
fn describe_repair(repair: &Repair) -> String {
    match repair {
        Repair::Lossless(what) => format!("recovery: {what}, nothing is lost"),
        Repair::Cut {
            first_offset,
            last_offset,
            bytes,
        } => {
            let lost = match last_offset {
                Some(last) if last > first_offset => format!("offsets {first_offset} to {last}"),
                Some(_) => format!("offset {first_offset}"),
                None => format!("what follows offset {}", first_offset - 1),
            };
            format!("recovery: the log is cut here, {lost} ({bytes} bytes) would be lost")
        }
        Repair::SetAside => {
            "recovery: the directory is renamed to …-stray, nothing in it is lost".to_owned()
        }
        Repair::None => "recovery leaves it as it is".to_owned(),
    }
}

fn finding_json(finding: &Finding) -> Value {
    let (repair, lost) = match &finding.repair {
        Repair::Lossless(what) => (Value::from(*what), Value::Null),
        Repair::Cut {
            first_offset,
            last_offset,
            bytes,
        } => (
            "cut".into(),
            json!({"firstOffset": first_offset, "lastOffset": last_offset, "bytes": bytes}),
        ),
        Repair::SetAside => ("stray".into(), Value::Null),
        Repair::None => (Value::Null, Value::Null),
    };
    json!({
        "file": finding.path,
        "position": finding.position,
        "problem": finding.problem,
        "repair": repair,
        "lost": lost,
    })
}

/// Converts a replica difference to a finding. Recovery cannot fix it, as it sees only one node.
fn to_finding(difference: &Difference) -> Finding {
    let Difference {
        path,
        position,
        problem,
        ..
    } = difference.clone();
    Finding {
        path,
        position,
        problem,
        repair: Repair::None,
    }
}

fn difference_json(difference: &Difference) -> Value {
    let mut json = finding_json(&to_finding(difference));
    json["topic"] = difference.topic_partition.topic.as_str().into();
    json["partition"] = difference.topic_partition.partition.into();
    json["offset"] = difference.offset.into();
    json["nodes"] = difference.nodes.clone().into();
    json["others"] = difference.others.clone().into();
    json
}

fn report_json(report: &Report, repaired: Option<&[Finding]>) -> Value {
    let Counts {
        logs,
        segments,
        batches,
        records,
        bytes,
    } = report.counts;

    let findings_json =
        |findings: &[Finding]| findings.iter().map(finding_json).collect::<Vec<_>>();
    let mut findings = findings_json(&report.findings);
    findings.extend(report.faults().map(difference_json));
    let mut document = json!({
        "logs": logs, "segments": segments, "batches": batches, "records": records, "bytes": bytes,
        "findings": findings,
    });
    if let Some(repaired) = repaired {
        document["repaired"] = findings_json(repaired).into();
    }

    if let Some(comparison) = &report.comparison {
        document["nodes"] = comparison.nodes.clone().into();
        document["comparedPartitions"] = comparison.partitions.into();
        document["notes"] = report.notes().map(difference_json).collect();
    }

    document
}

/// Prints the report. `before_repair` contains the initial findings if a repair was run.
pub(super) fn print(
    session: &mut Session,
    report: &Report,
    before_repair: Option<&[Finding]>,
) -> anyhow::Result<()> {
    if session.format() == Format::Json {
        return print_json(session, &report_json(report, before_repair));
    }

    let Counts {
        logs,
        segments,
        batches,
        records,
        ..
    } = report.counts;

    let out = &mut session.out;
    let findings = before_repair
        .unwrap_or(&report.findings)
        .iter()
        .cloned()
        .chain(report.faults().map(to_finding));

    for finding in findings {
        writeln!(
            out,
            "{}: {}; {}",
            location(&finding),
            finding.problem,
            describe_repair(&finding.repair)
        )?;
    }

    for note in report.notes().take(MAX_NOTES) {
        writeln!(out, "note: {}", note.problem)?;
    }

    if let more @ 1.. = report.notes().count().saturating_sub(MAX_NOTES) {
        writeln!(
            out,
            "note: {more} more such partitions; --output json has all"
        )?;
    }

    let totals = format!(
        "{}, {}, {}, {}",
        pluralize(logs, "log"),
        pluralize(segments, "segment"),
        pluralize(batches, "batch").replace("batchs", "batches"),
        pluralize(records, "record")
    );

    match before_repair {
        Some(_) if report.findings.is_empty() => {
            writeln!(out, "{totals}: nothing is wrong after the repair")?
        }
        Some(_) => {
            writeln!(out, "{totals}: after the repair there is still")?;
            for finding in &report.findings {
                writeln!(out, "{}: {}", location(finding), finding.problem)?;
            }
        }
        None if report.is_clean() => writeln!(
            out,
            "{totals}: nothing is wrong{}",
            consistency_summary(report)
        )?,
        None => writeln!(
            out,
            "{totals}: {}",
            pluralize(report.findings.len() + report.faults().count(), "finding")
        )?,
    }

    Ok(())
}

/// Returns the summary line's suffix on replica consistency, for a check without findings.
fn consistency_summary(report: &Report) -> String {
    let Some(Comparison {
        nodes, partitions, ..
    }) = &report.comparison
    else {
        return String::new();
    };

    let notes = if report.notes().next().is_some() {
        " but for the notes"
    } else {
        ""
    };

    match partitions {
        0 => format!(
            ", and the {} nodes have no partition in common",
            nodes.len()
        ),
        _ => format!(
            ", and the replicas on {} nodes are equal{notes} ({partitions} partitions)",
            nodes.len()
        ),
    }
}
