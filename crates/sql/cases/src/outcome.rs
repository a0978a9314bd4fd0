//! Per-case test results and the overall summary.

use std::fmt::{self, Display};

use ottla_wire::common::escape;
use serde_json::json;

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum CaseStatus {
    Passed,
    Failed(String),
    Skipped(String),
}

/// Prints `PASS NAME`, `FAIL NAME: reason` or `SKIP NAME: reason` as one escaped line.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Outcome {
    pub name: String,
    pub verdict: CaseStatus,
}

impl Outcome {
    pub fn to_json(&self) -> serde_json::Value {
        match &self.verdict {
            CaseStatus::Passed => json!({"name": self.name, "result": "passed"}),
            CaseStatus::Failed(reason) => {
                json!({"name": self.name, "result": "failed", "reason": reason})
            }
            CaseStatus::Skipped(reason) => {
                json!({"name": self.name, "result": "skipped", "reason": reason})
            }
        }
    }
}

impl Display for Outcome {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let name = escape::line(&self.name);
        match &self.verdict {
            CaseStatus::Passed => write!(f, "PASS {name}"),
            CaseStatus::Failed(reason) => write!(f, "FAIL {name}: {}", escape::line(reason)),
            CaseStatus::Skipped(reason) => write!(f, "SKIP {name}: {}", escape::line(reason)),
        }
    }
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Summary {
    pub passed: usize,
    pub failed: usize,
    pub skipped: usize,
}

impl Summary {
    pub fn to_json(&self) -> serde_json::Value {
        json!({"passed": self.passed, "failed": self.failed, "skipped": self.skipped})
    }

    pub(crate) fn count(&mut self, verdict: &CaseStatus) {
        match verdict {
            CaseStatus::Passed => self.passed += 1,
            CaseStatus::Failed(_) => self.failed += 1,
            CaseStatus::Skipped(_) => self.skipped += 1,
        }
    }
}

impl Display for Summary {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            f,
            "{} passed, {} failed, {} skipped",
            self.passed, self.failed, self.skipped
        )
    }
}
