//! A health report: its checks, their findings, and their JSON form.

use std::collections::BTreeSet;
use std::fmt::{self, Display};

use jiff::Timestamp;
use ottla_wire::common::errors::excerpt;
use serde_json::{Value, json};

use super::facts::{DataGap, Quorum, Snapshot};
use ottla_wire::common::errors::pluralize;

const MAX_ITEMS: usize = 100;

/// The name of the balance check, whose warnings never count as problems: leaders are skewed after
/// every restart, which must not block a rolling restart script.
pub const BALANCE_CHECK: &str = "balance";

/// This check's advice quotes a group name, which must never be offered as a command.
pub const SHARE_GROUPS_CHECK: &str = "share groups";

/// The status of a check, ordered from best to worst.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Status {
    /// There is nothing to check, such as certificates without TLS.
    NotApplicable,
    Ok,
    /// The cluster works, but needs attention.
    Warning,
    /// Something could not be checked.
    Unknown,
    Problem,
}

impl Status {
    pub fn name(self) -> &'static str {
        match self {
            Status::NotApplicable => "n/a",
            Status::Ok => "ok",
            Status::Warning => "warning",
            Status::Unknown => "unknown",
            Status::Problem => "problem",
        }
    }
}

pub struct Report {
    pub cluster_id: Option<String>,
    /// The node id given to `--can-stop`.
    pub node: Option<i32>,
    pub checks: Vec<Check>,
}

impl Report {
    pub fn status(&self) -> Status {
        self.checks
            .iter()
            .map(Check::status)
            .max()
            .unwrap_or(Status::Unknown)
    }

    pub fn count_warnings_as_problems(&mut self) {
        for finding in self
            .checks
            .iter_mut()
            .filter(|check| check.name != BALANCE_CHECK)
            .flat_map(|check| &mut check.findings)
        {
            if !finding.is_advisory {
                finding.severity = Status::Problem;
            }
        }
    }

    /// Lets `complete` rewrite every text that may suggest a command. It returns the new text and
    /// the commands in it.
    pub fn complete_advice(&mut self, complete: impl Fn(&str) -> (String, Vec<String>)) {
        for check in self
            .checks
            .iter_mut()
            .filter(|check| check.name != SHARE_GROUPS_CHECK)
        {
            check.summary = complete(&check.summary).0;
            for finding in &mut check.findings {
                (finding.advice, finding.commands) = complete(&finding.advice);
            }
        }
    }

    /// Returns the kind and message of the first issue that `--wait` is waiting on.
    pub fn obstacle(&self) -> Option<(&'static str, &str)> {
        let problem = self
            .checks
            .iter()
            .flat_map(|check| &check.findings)
            .find(|finding| finding.severity == Status::Problem);
        let gap = self
            .checks
            .iter()
            .flat_map(|check| &check.gaps)
            .find(|gap| gap.may_pass);
        problem
            .map(|finding| (finding.kind, finding.message.as_str()))
            .or(gap.map(|gap| ("notChecked", gap.reason.as_str())))
    }

    /// Returns whether there is a problem that waiting cannot fix.
    pub fn is_final(&self) -> bool {
        self.checks
            .iter()
            .flat_map(|check| &check.findings)
            .any(|finding| finding.is_lasting)
    }

    /// Removes the problems that waiting cannot fix.
    pub fn remove_lasting_problems(&mut self) {
        for check in &mut self.checks {
            check.findings.retain(|finding| !finding.is_lasting);
        }
    }

    pub fn to_json(&self) -> Value {
        let checks: Vec<Value> = self.checks.iter().map(Check::to_json).collect();
        let mut report =
            json!({"status": self.status().name(), "clusterId": self.cluster_id, "checks": checks});
        if let Some(node) = self.node {
            report["nodeId"] = json!(node);
            report["canStop"] = json!(self.status() == Status::Ok);
        }
        report
    }
}

/// The result of one health check, such as the disk check.
pub struct Check {
    pub name: &'static str,
    /// The summary to show if everything was checked and nothing was found.
    pub summary: String,
    pub applies: bool,
    /// The findings, most severe first.
    pub findings: Vec<Finding>,
    pub gaps: Vec<DataGap>,
    /// The gaps that are shown, but leave the exit code alone.
    pub excused: Vec<DataGap>,
}

/// One kind of problem, with the affected items.
pub struct Finding {
    pub severity: Status,
    /// A machine-readable identifier.
    pub kind: &'static str,
    pub message: String,
    pub advice: String,
    /// The commands that `advice` quotes.
    pub commands: Vec<String>,
    pub items: AffectedItems,
    /// Whether brokers that are down explain it, so that only JSON lists it separately.
    pub is_effect: bool,
    /// Whether the problem would persist with all nodes up and all replicas in sync.
    is_lasting: bool,
    /// Whether the finding leaves the exit code alone, even with `--fail-on-warning`.
    is_advisory: bool,
}

impl Check {
    /// Records a problem or a not-checked reason if no quorum leader responded.
    pub fn require_leader(&mut self, quorum: &Quorum) {
        match quorum {
            Quorum::Led(_) => {}
            Quorum::Leaderless(reason) => {
                let advice = "start controllers until a majority runs; until then no partition \
                              gets a new leader";
                self.fail("noQuorumLeader", format!("no leader: {reason}"), advice);
            }
            Quorum::Unknown(gap) => self.skip(Some(gap)),
        }
    }

    pub fn new(name: &'static str) -> Check {
        Check {
            name,
            summary: String::new(),
            applies: true,
            findings: Vec::new(),
            gaps: Vec::new(),
            excused: Vec::new(),
        }
    }

    pub fn status(&self) -> Status {
        let of_gaps = (!self.gaps.is_empty()).then_some(Status::Unknown);
        let worst = self
            .findings
            .iter()
            .map(|finding| finding.severity)
            .max()
            .max(of_gaps);
        worst.unwrap_or(if self.applies {
            Status::Ok
        } else {
            Status::NotApplicable
        })
    }

    /// Adds a problem that has no list of affected items.
    pub fn fail(&mut self, kind: &'static str, message: String, advice: &str) {
        self.findings
            .push(Finding::new(Status::Problem, kind, message, advice));
    }

    pub fn warn(&mut self, kind: &'static str, message: String, advice: &str) {
        self.findings
            .push(Finding::new(Status::Warning, kind, message, advice));
    }

    /// Adds a finding such as "2 partitions offline: a-0, a-1", unless there are no items.
    pub fn list(
        &mut self,
        severity: Status,
        kind: &'static str,
        items: AffectedItems,
        state: &str,
        advice: &str,
    ) {
        if items.count > 0 {
            let message = format!("{} {state}: {items}", items.counted());
            self.findings.push(Finding {
                items,
                ..Finding::new(severity, kind, message, advice)
            });
        }
    }

    /// Adds a problem such as "brokers 1, 2 are down", unless there are no brokers.
    pub fn name_brokers(
        &mut self,
        kind: &'static str,
        items: AffectedItems,
        state: &str,
        advice: &str,
    ) {
        let message = match items.count {
            0 => return,
            1 => format!("broker {items} is {state}"),
            _ => format!("brokers {items} are {state}"),
        };
        self.findings.push(Finding {
            items,
            ..Finding::new(Status::Problem, kind, message, advice)
        });
    }

    /// Adds the brokers' own findings of this kind.
    pub fn add_notices(
        &mut self,
        facts: &Snapshot,
        kind: &'static str,
        severity: Status,
        is_advisory: bool,
    ) {
        for [_, message, advice] in facts.notices.iter().filter(|notice| notice[0] == kind) {
            self.findings.push(Finding {
                is_advisory,
                ..Finding::new(severity, kind, message.clone(), advice)
            });
        }
    }

    pub fn mark_effect(&mut self, kind: &str, is_effect: bool) {
        for finding in self
            .findings
            .iter_mut()
            .filter(|finding| finding.kind == kind)
        {
            finding.is_effect = is_effect;
        }
    }

    /// Adds a finding about the configs of `topics`, if there are any. Its items are complete.
    pub fn advise(
        &mut self,
        severity: Status,
        kind: &'static str,
        topics: Vec<String>,
        state: &str,
        advice: &str,
    ) {
        let count = topics.len();
        let shown = topics.len().min(MAX_ITEMS);
        if count > 0 {
            let more = if count > shown {
                format!(" and {} more", count - shown)
            } else {
                String::new()
            };
            let message = format!(
                "{} {state}: {}{more}",
                pluralize(count, "topic"),
                topics[..shown].join(", ")
            );
            let items = AffectedItems {
                noun: "topic",
                count,
                first: topics,
            };
            self.findings.push(Finding {
                items,
                is_advisory: true,
                ..Finding::new(severity, kind, message, advice)
            });
        }
    }

    /// Marks all current findings as permanent, meaning that waiting cannot fix them.
    pub fn mark_permanent(&mut self) {
        for finding in &mut self.findings {
            finding.is_lasting = true;
        }
    }

    /// Records why a part was not checked. Keeps only the first reasons, since most are alike.
    pub fn skip(&mut self, gap: Option<&DataGap>) {
        if let Some(gap) = gap.filter(|gap| self.gaps.len() < 3 && !self.gaps.contains(gap)) {
            self.gaps.push(gap.clone());
        }
    }

    /// Excuses what the cluster tells to nobody, or such a cluster could never be healthy.
    pub fn excuse_unserved(&mut self) {
        self.excused = self.gaps.extract_if(.., |gap| gap.is_unserved).collect();
        // The running brokers and those with replicas are known on every cluster.
        if !self.excused.is_empty() && self.name != "nodes" {
            self.applies = false;
            self.summary = "not checked".to_owned();
        }
    }

    fn to_json(&self) -> Value {
        let findings: Vec<Value> = self.findings.iter().map(Finding::to_json).collect();
        let reasons: Vec<&str> = self
            .gaps
            .iter()
            .chain(&self.excused)
            .map(|gap| gap.reason.as_str())
            .collect();
        let summary = (self.status() <= Status::Ok).then_some(&self.summary);
        json!({
            "name": self.name,
            "status": self.status().name(),
            "summary": summary,
            "findings": findings,
            "notChecked": reasons,
        })
    }
}

impl Finding {
    fn new(severity: Status, kind: &'static str, message: String, advice: &str) -> Finding {
        let advice = advice.to_owned();
        let items = AffectedItems::new("");
        Finding {
            severity,
            kind,
            message,
            advice,
            commands: Vec::new(),
            items,
            is_effect: false,
            is_lasting: false,
            is_advisory: false,
        }
    }

    fn to_json(&self) -> Value {
        json!({
            "kind": self.kind,
            "severity": self.severity.name(),
            "message": self.message,
            "advice": self.advice,
            "isEffect": self.is_effect,
            "endsWait": self.is_lasting,
            "count": self.items.count,
            "items": self.items.first,
            "commands": self.commands,
        })
    }
}

/// The number of affected items, and the names of the first few.
pub struct AffectedItems {
    noun: &'static str,
    pub count: usize,
    first: Vec<String>,
}

impl AffectedItems {
    pub fn new(noun: &'static str) -> AffectedItems {
        AffectedItems {
            noun,
            count: 0,
            first: Vec::new(),
        }
    }

    /// Returns a text such as "2 partitions".
    pub fn counted(&self) -> String {
        pluralize(self.count, self.noun)
    }

    pub fn add(&mut self, name: fmt::Arguments<'_>) {
        self.count += 1;
        if self.first.len() < MAX_ITEMS {
            self.first.push(name.to_string());
        }
    }
}

impl Display for AffectedItems {
    /// Writes the first name, and up to two more if they are short.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        // The names are short if they have at most 72 bytes in total.
        let shown = (2..=3)
            .take_while(|count| {
                self.first
                    .iter()
                    .take(*count)
                    .map(String::len)
                    .sum::<usize>()
                    <= 72
            })
            .last()
            .unwrap_or(1);
        let names: Vec<String> = self.first.iter().take(shown).map(excerpt).collect();
        f.write_str(&names.join(", "))?;
        if self.count > shown {
            write!(f, " and {} more", self.count - shown)
        } else {
            Ok(())
        }
    }
}

/// Returns "broker 1" or "brokers 1, 2, 3 and 4 more".
pub fn format_brokers(ids: &BTreeSet<i32>) -> String {
    let mut items = AffectedItems::new("broker");
    for id in ids {
        items.add(format_args!("{id}"));
    }
    match ids.len() {
        0 => "their leaders".to_owned(),
        1 => format!("broker {items}"),
        _ => format!("brokers {items}"),
    }
}

/// Formats a time in UTC, to the second.
pub(super) fn utc_text(ms: i64) -> String {
    Timestamp::from_millisecond(ms).map_or_else(|_| ms.to_string(), |time| format!("{time:.0}"))
}
