//! Compares the report of `ottla health` with what the clients of the recovery phase have found.

use anyhow::{Context, Result, bail};
use serde::Deserialize;

use crate::convergence::{RECOVERY_TIMEOUT_NS, why_not_converged};
use crate::kernel::SECOND;
use crate::violation::{Violation, require};
use crate::world::World;

/// The checks that warn of how the plan or the operator has laid out the cluster.
const LAYOUT_CHECKS: [&str; 3] = ["balance", "internal topics", "redundancy"];

/// The warnings of topics that the plan or the operator has left out of tiered storage.
const UNRESTORABLE_TOPICS: [&str; 2] = ["topicNotTiered", "topicBackupPending"];

#[derive(Deserialize)]
struct Report {
    status: String,
    checks: Vec<Check>,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct Check {
    name: String,
    findings: Vec<Finding>,
    not_checked: Vec<String>,
}

#[derive(Deserialize)]
struct Finding {
    kind: String,
    severity: String,
    message: String,
}

/// The events of a history of which `health` may still warn.
#[derive(Clone, Copy)]
struct PastEvents {
    /// Whether a replica was elected that was not known to be complete.
    may_have_lost: bool,
    has_damage: bool,
}

impl Report {
    /// Returns whether the command calls the cluster healthy, which it also does with warnings.
    fn says_healthy(&self) -> bool {
        !["problem", "unknown"].contains(&&*self.status)
    }

    /// Returns what the report should not say of a cluster in which everything works.
    fn find_false_alarm(&self, past: PastEvents) -> Option<String> {
        self.checks.iter().find_map(|check| {
            let is_justified = |finding: &&Finding| match &*finding.severity {
                "problem" => false,
                "warning" => match &*check.name {
                    name if LAYOUT_CHECKS.contains(&name) => true,
                    "bucket" => UNRESTORABLE_TOPICS.contains(&&*finding.kind),
                    "disks" => past.has_damage && finding.kind == "damageFound",
                    "partitions" | "quarantine" => past.may_have_lost,
                    _ => false,
                },
                _ => true,
            };

            let finding = check.findings.iter().find(|finding| !is_justified(finding));
            let alarm = finding
                .map(|finding| {
                    format!("{} {}: {}", finding.severity, finding.kind, finding.message)
                })
                .or_else(|| Some(format!("not checked: {}", check.not_checked.first()?)))?;
            Some(format!("{}: {alarm}", check.name))
        })
    }
}

fn run_health(world: &mut World<'_>) -> Result<Report> {
    let tool = world.ask("health", "--output json")?;
    world.wait_for_tool_error(tool)?;
    let (_, output) = &world.tools[&tool];
    serde_json::from_str(output).with_context(|| format!("the output of health: {output}"))
}

/// Adds a second violation to that of a client if `health` calls the cluster healthy meanwhile.
pub(super) fn add_verdict(world: &mut World<'_>, mut violation: Violation) -> Result<Violation> {
    let report = run_health(world)?;
    violation.detail += &if report.says_healthy() {
        "; health_sees_stuck_clients: health calls the cluster healthy".to_owned()
    } else {
        format!("; the status of health is {}", report.status)
    };
    Ok(violation)
}

/// Checks that `health` raises no false alarm, after all clients have worked.
pub(super) fn check_working_cluster(world: &mut World<'_>) -> Result<()> {
    let report = run_health_while_converged(world)?;
    let past = PastEvents {
        may_have_lost: world.checker.had_unclean_election(),
        has_damage: world.was_damaged,
    };
    let alarm = report.find_false_alarm(past);
    require!(
        alarm.is_none(),
        "health_raises_no_false_alarm",
        "{}",
        alarm.unwrap_or_default()
    );
    Ok(())
}

/// Returns a report during which the metadata has not changed, and no node has rejected a
/// connection. The balancer may still be at work, and a low limit of open files never heals.
fn run_health_while_converged(world: &mut World<'_>) -> Result<Report> {
    let deadline_ns = world.kernel.now_ns + RECOVERY_TIMEOUT_NS;
    while world.kernel.now_ns < deadline_ns {
        let before = world.checker.image();
        // This also lets every broker apply the last change.
        world.run_for(SECOND)?;
        if why_not_converged(world).is_some() {
            continue;
        }

        let rejected_before = world.rejected_connections;
        let report = run_health(world)?;
        let was_reachable = world.rejected_connections == rejected_before;
        if was_reachable && before.same_state(&world.checker.image()) {
            return Ok(report);
        }
    }

    bail!(Violation {
        invariant: "a_healed_cluster_serves",
        detail: why_not_converged(world).unwrap_or_else(|| {
            "the metadata keeps changing, or connections keep failing".to_owned()
        }),
    })
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn is_false_alarm(check: &str, severity: &str, may_have_lost: bool) -> bool {
        let finding = json!({ "kind": "some", "severity": severity, "message": "" });
        let check = json!({ "name": check, "findings": [finding], "notChecked": [] });
        let report: Report =
            serde_json::from_value(json!({ "status": severity, "checks": [check] }))
                .expect("a report");
        let past = PastEvents {
            may_have_lost,
            has_damage: false,
        };
        report.find_false_alarm(past).is_some()
    }

    #[test]
    fn a_loss_explains_only_warnings_about_it() {
        assert!(!is_false_alarm("quarantine", "warning", true));
        assert!(is_false_alarm("quarantine", "warning", false));
        assert!(is_false_alarm("partitions", "problem", true));
        assert!(is_false_alarm("transactions", "warning", true));
        assert!(!is_false_alarm("balance", "warning", false));
    }
}
