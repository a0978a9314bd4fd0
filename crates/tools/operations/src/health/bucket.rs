//! Checks how far tiered storage uploads and backups are behind, and why.

use std::collections::BTreeSet;

use indicatif::HumanBytes;
use ottla_tiered_storage::report::{PartitionReport, Unrestorable};
use ottla_wire::protocol::notices::USERS_NOT_BACKED_UP;

use super::facts::{Broker, Snapshot, Upload};
use super::report::{AffectedItems, Check, Status};
use ottla_wire::common::errors::{pluralize, pluralize_with_commas};

/// The delay after which a pending segment upload or a due backup counts as late.
const MAX_UPLOAD_DELAY_MS: u64 = 300_000;
/// The normal number of pending segments for a leader that reports only offsets: the active one,
/// one being uploaded, and one waiting for the next round.
const MAX_PENDING_SEGMENTS: i64 = 3;

pub(super) fn evaluate(facts: &Snapshot) -> Check {
    let mut check = Check::new("bucket");
    let mut refusing = AffectedItems::new("broker");
    for (id, report) in facts.tiers.iter().filter(|(_, report)| report.refused > 0) {
        refusing.add(format_args!(
            "{id} ({})",
            pluralize_with_commas(report.refused, "partition")
        ));
    }

    let advice = "restart each with the other brokers' settings for tiered storage, or move those \
                  replicas away";
    check.list(
        Status::Problem,
        "tieredPartitionRefused",
        refusing,
        "refusing tiered partitions",
        advice,
    );

    let advice = "their consumers wait; bring the store or the object back, or give up all \
                  records up to its end; see 'ottla delete-records --help'";
    with_cause(
        &mut check,
        facts,
        |report| report.unreadable.as_ref(),
        Status::Problem,
        ["remoteReadFailing", "unreadable", advice],
    );

    let advice = "the disks keep what is not uploaded, and may fill; the broker's log has more";
    for (id, problem) in facts
        .tiers
        .iter()
        .filter_map(|(id, report)| Some((id, report.problem.as_ref()?)))
    {
        check.fail("bucketUnusable", format!("broker {id}: {problem}"), advice);
    }

    with_cause(
        &mut check,
        facts,
        |report| report.problem.as_ref(),
        Status::Warning,
        [
            "tieringFailing",
            "failing to upload or delete segments",
            advice,
        ],
    );

    let advice = "look for an open transaction, a slow store, or a low \
                  remote.log.manager.copy.max.bytes.per.second";
    check.list(
        Status::Warning,
        "uploadsBehind",
        late_uploads(facts),
        "behind with uploads",
        advice,
    );

    let backup = check_backups(&mut check, facts);
    list_unrestorable_topics(&mut check, facts);
    check.add_notices(facts, USERS_NOT_BACKED_UP, Status::Warning, true);

    // The tier reports arrive with the disks, so without those a broker is unchecked.
    for broker in facts.brokers.values() {
        if let Broker::Running { disks, .. } = broker {
            check.skip(disks.as_ref().err());
        }
    }

    check.skip(facts.unlisted_topics.as_ref());
    check.skip(facts.unlisted_uploads.as_ref());
    let pending = facts
        .uploads
        .iter()
        .map(|upload| upload.pending.unsigned_abs())
        .fold(0, u64::saturating_add);
    check.summary = format!(
        "{} of {} not uploaded yet{backup}",
        pluralize_with_commas(pending, "record"),
        pluralize(facts.uploads.len(), "partition")
    );
    check
}

/// Adds a finding for replicas with a `cause`. Only the first cause is shown; most are alike.
fn with_cause(
    check: &mut Check,
    facts: &Snapshot,
    cause: fn(&PartitionReport) -> Option<&String>,
    severity: Status,
    texts: [&'static str; 3],
) {
    let [kind, state, advice] = texts;
    let mut items = AffectedItems::new("replica");
    let mut first = None;
    for (id, report) in &facts.tiers {
        for (name, partition) in report
            .partitions
            .iter()
            .filter(|(_, partition)| cause(partition).is_some())
        {
            let pending = partition
                .sizes
                .filter(|_| partition.stalled_ms > 0)
                .map(|sizes| format!(" ({} not uploaded)", HumanBytes(sizes.pending_bytes)));
            items.add(format_args!(
                "{name} on broker {id}{}",
                pending.unwrap_or_default()
            ));
            first = first.or(cause(partition));
        }
    }

    check.list(severity, kind, items, state, advice);
    if let (Some(first), Some(finding)) = (first, check.findings.last_mut()) {
        finding.message = format!("{}; {first}", finding.message);
    }
}

fn late_uploads(facts: &Snapshot) -> AffectedItems {
    let mut items = AffectedItems::new("partition");
    for (name, state) in facts
        .tiers
        .values()
        .flat_map(|report| &report.partitions)
        .filter(|(_, state)| state.stalled_ms >= MAX_UPLOAD_DELAY_MS)
    {
        items.add(format_args!(
            "{name} ({}, for {} min)",
            HumanBytes(state.sizes.unwrap_or_default().pending_bytes),
            state.stalled_ms / 60_000
        ));
    }

    // For leaders without a report, estimate the pending bytes from the share of pending offsets.
    for upload in facts
        .uploads
        .iter()
        .filter(|upload| !facts.tiers.contains_key(&upload.leader))
    {
        let Upload {
            partition,
            local_bytes,
            local,
            pending,
            segment_bytes,
            ..
        } = upload;

        let bytes = (*local_bytes as f64 * *pending as f64 / (*local).max(1) as f64) as i64;
        if bytes > segment_bytes.saturating_mul(MAX_PENDING_SEGMENTS) {
            items.add(format_args!(
                "{partition} (about {})",
                HumanBytes(bytes.unsigned_abs())
            ));
        }
    }

    items
}

/// Adds findings about backups, and returns the suffix for the check's summary.
fn check_backups(check: &mut Check, facts: &Snapshot) -> String {
    let mut oldest_s = None;
    for (id, backup) in facts
        .tiers
        .iter()
        .filter_map(|(id, report)| Some((id, report.backup.as_ref()?)))
    {
        let behind_s = backup.behind_ms / 1000;
        oldest_s = oldest_s.max(Some(behind_s));

        if backup.problem.is_some()
            || backup.behind_ms > backup.interval_ms.saturating_add(MAX_UPLOAD_DELAY_MS)
        {
            let cause = backup.problem.as_deref().unwrap_or(
                "its round has not ended, or an open transaction holds a partition back",
            );
            let advice = "a restore would lack the changes since then; the broker's log has more";
            check.warn(
                "backupBehind",
                format!("the backup of broker {id} is {behind_s} s behind: {cause}"),
                advice,
            );
        }
    }

    let mut without = AffectedItems::new("broker");
    let has_any_backup = oldest_s.is_some();
    for (id, broker) in facts.brokers.iter().filter(|_| has_any_backup) {
        if matches!(broker, Broker::Running { disks: Ok(_), .. })
            && facts
                .tiers
                .get(id)
                .is_none_or(|report| report.backup.is_none())
        {
            without.add(format_args!("{id}"));
        }
    }

    let advice = "a restore would lack the groups and compacted partitions that they lead; run \
                  ottla there with remote.backup.enable=true";
    check.list(
        Status::Warning,
        "backupMissing",
        without,
        "without backups",
        advice,
    );

    oldest_s
        .map(|seconds| format!("; the backup is {seconds} s old"))
        .unwrap_or_default()
}

/// Names the topics whose records a restore would not bring back.
fn list_unrestorable_topics(check: &mut Check, facts: &Snapshot) {
    for reason in Unrestorable::ALL {
        let (severity, cause, advice) = match reason {
            Unrestorable::NotTiered => (
                Status::Warning,
                "neither tiered nor compacted",
                "set remote.storage.enable=true on each, or false to accept the loss",
            ),
            Unrestorable::Secret => (
                Status::Warning,
                "treated as secret",
                "encrypt the bucket (rsm.config.encryption.*), or list only topics with secrets in \
                 remote.backup.secret.topics",
            ),
            Unrestorable::Draining => (
                Status::Warning,
                "leaving tiered storage",
                "the backup begins once the leader's disk has the records",
            ),
            Unrestorable::Excluded => (
                Status::Ok,
                "excluded by topic config",
                "to include one, set remote.storage.enable=true and remote.log.copy.disable=false",
            ),
        };

        let reported = facts.tiers.values().flat_map(|report| &report.unrestorable);
        let topics: BTreeSet<String> = reported
            .filter(|(_, cause)| **cause == reason)
            .map(|(topic, _)| topic.clone())
            .collect();
        check.advise(
            severity,
            reason.name(),
            Vec::from_iter(topics),
            &format!("that a restore would not bring back ({cause})"),
            advice,
        );
    }
}
