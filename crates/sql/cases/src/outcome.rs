//! The result of a case, and of all cases.

use std::fmt::{self, Display};

use ottla_wire::common::inert;
use serde_json::json;

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Verdict {
    Passed,
    Failed(String),
    Skipped(String),
}

/// Prints `PASS NAME`, `FAIL NAME: reason` or `SKIP NAME: reason` as one escaped line.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Outcome {
    pub name: String,
    pub verdict: Verdict,
}

impl Outcome {
    pub fn to_json(&self) -> serde_json::Value {
        match &self.verdict {
            Verdict::Passed => json!({"name": self.name, "result": "passed"}),
            Verdict::Failed(reason) => json!({"name": self.name, "result": "failed", "reason": reason}),
            Verdict::Skipped(reason) => json!({"name": self.name, "result": "skipped", "reason": reason}),
        }
    }
}

impl Display for Outcome {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let name = inert::line(&self.name);
        match &self.verdict {
            Verdict::Passed => write!(f, "PASS {name}"),
            Verdict::Failed(reason) => write!(f, "FAIL {name}: {}", inert::line(reason)),
            Verdict::Skipped(reason) => write!(f, "SKIP {name}: {}", inert::line(reason)),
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

    pub(crate) fn count(&mut self, verdict: &Verdict) {
        match verdict {
            Verdict::Passed => self.passed += 1,
            Verdict::Failed(_) => self.failed += 1,
            Verdict::Skipped(_) => self.skipped += 1,
        }
    }
}

impl Display for Summary {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} passed, {} failed, {} skipped", self.passed, self.failed, self.skipped)
    }
}
