//! Renders a health report as text, reducing detail until it fits on one screen.

use ottla_cli::output::{Elide, Tone, cut, paint, printable, wrap_words};
use ottla_operations::health::report::{Check, Report, Status};

/// A 24-line terminal, minus one line for the shell prompt.
const MAX_LINES: usize = 23;
const NAME_COLUMNS: usize = 17;
const STATUS_COLUMNS: usize = 9;
/// Replaces the spaces of a command during wrapping, so that it can be copied from one line.
const UNBREAKABLE_SPACE: &str = "\0";

struct DetailLevel {
    /// The maximum number of findings and not-checked reasons.
    entries: usize,
    /// The maximum number of findings shown with advice.
    advised: usize,
    /// The maximum number of lines per message.
    lines: usize,
}

const UNLIMITED: usize = usize::MAX;
const FULL_DETAIL: DetailLevel = DetailLevel {
    entries: UNLIMITED,
    advised: UNLIMITED,
    lines: UNLIMITED,
};
/// Decreasing levels of detail. The last takes at most two lines per check.
const REDUCED_DETAIL: [DetailLevel; 4] = [
    DetailLevel {
        entries: UNLIMITED,
        advised: 1,
        lines: 2,
    },
    DetailLevel {
        entries: UNLIMITED,
        advised: 1,
        lines: 1,
    },
    DetailLevel {
        entries: 3,
        advised: 1,
        lines: 1,
    },
    DetailLevel {
        entries: 1,
        advised: 1,
        lines: 1,
    },
];

/// Returns the lines of the report. Without a `width`, no text is wrapped.
pub(super) fn lines(report: &Report, width: Option<usize>, color: bool) -> Vec<String> {
    let room = width.map_or(UNLIMITED, |width| {
        width.saturating_sub(NAME_COLUMNS + STATUS_COLUMNS).max(20)
    });
    let render = |detail: &DetailLevel| {
        let mut lines = vec![
            paint(&summary_line(report), tone(report.status()), color),
            String::new(),
        ];
        for check in &report.checks {
            add_check(&mut lines, check, detail, room, color);
        }
        lines
    };

    let mut lines = render(&FULL_DETAIL);
    for detail in &REDUCED_DETAIL {
        if lines.len() <= MAX_LINES {
            break;
        }
        lines = render(detail);
        lines.push("This is shortened to one screen; --output json has all findings.".to_owned());
    }

    lines
}

fn summary_line(report: &Report) -> String {
    let is_partial = report.checks.iter().any(|check| !check.excused.is_empty());
    match (report.node, report.status()) {
        (None, Status::Problem) => "The cluster has problems.".to_owned(),
        (None, Status::Unknown) => {
            "No problem was found, but not everything could be checked.".to_owned()
        }
        (None, Status::Warning) => "The cluster works, but needs attention.".to_owned(),
        (None, _) if is_partial => {
            "The cluster is healthy, as far as it can be checked.".to_owned()
        }
        (None, _) => "The cluster is healthy.".to_owned(),
        (Some(node), Status::Ok) => format!("Node {node} can be stopped."),
        (Some(node), Status::Unknown) => {
            format!("It is not known whether node {node} can be stopped.")
        }
        (Some(node), _) => format!("Do not stop node {node} now."),
    }
}

fn tone(status: Status) -> Tone {
    match status {
        Status::NotApplicable => Tone::Quiet,
        Status::Ok => Tone::Good,
        Status::Warning | Status::Unknown => Tone::Warning,
        Status::Problem => Tone::Bad,
    }
}

/// Appends the lines of one check, with its messages wrapped to `room` columns.
fn add_check(
    lines: &mut Vec<String>,
    check: &Check,
    detail: &DetailLevel,
    room: usize,
    color: bool,
) {
    // The status is `None` for advice lines.
    let mut texts: Vec<(Option<Status>, String)> = Vec::new();
    let causes = check.findings.iter().filter(|finding| !finding.is_effect);
    for (number, finding) in causes.enumerate().take(detail.entries) {
        texts.push((Some(finding.severity), finding.message.clone()));
        if number < detail.advised {
            texts.push((None, format!("→ {}", finding.advice)));
        }
    }

    if texts.is_empty() && !check.findings.is_empty() {
        texts.push((Some(check.status()), "see nodes".to_owned()));
    }

    let gaps = check.gaps.iter().map(|gap| (Status::Unknown, gap));
    let excused = check.excused.iter().map(|gap| (Status::NotApplicable, gap));
    for (status, gap) in gaps
        .chain(excused)
        .take(detail.entries.saturating_sub(check.findings.len()))
    {
        texts.push((Some(status), format!("not checked, because {}", gap.reason)));
    }

    if texts.is_empty() || check.status() == Status::Ok {
        texts.insert(0, (Some(check.status()), check.summary.clone()));
    }

    // Only the check's first line shows its name, and only a message's first line its status.
    let mut name = check.name;
    for (mut status, text) in texts {
        let mut text = printable(&text).to_string();
        // At full detail, keep each suggested command on one line, so that it can be copied.
        for command in check
            .findings
            .iter()
            .flat_map(|finding| &finding.commands)
            .filter(|_| detail.lines == UNLIMITED)
        {
            let quoted = format!("'{command}'");
            text = text.replace(&quoted, &quoted.replace(' ', UNBREAKABLE_SPACE));
        }

        let mut parts = wrap_words(&text, room);
        if parts.len() > detail.lines {
            let rest = parts.split_off(detail.lines - 1).join(" ");
            parts.push(rest);
        }

        for part in parts {
            let (label, tone) = status
                .take()
                .map_or(("", Tone::Normal), |status| (status.name(), tone(status)));
            let label = paint(&format!("{label:<STATUS_COLUMNS$}"), tone, color);
            let room = if part.contains(UNBREAKABLE_SPACE) {
                UNLIMITED
            } else {
                room
            };
            lines.push(format!(
                "{name:<NAME_COLUMNS$}{label}{}",
                cut(&part.replace(UNBREAKABLE_SPACE, " "), room, Elide::End)
            ));
            name = "";
        }
    }
}
