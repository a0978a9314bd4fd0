//! Describes the differences between replicas.

use std::path::PathBuf;

use ottla_wire::common::topic_partition::TopicPartition;

use super::batches::ReplicaBatches;

/// A difference between the replicas of a partition.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Difference {
    /// Committed records are missing or differ. Other differences resolve once the nodes run.
    pub is_fault: bool,
    pub topic_partition: TopicPartition,
    /// The first offset at which the replicas differ.
    pub offset: i64,
    /// The nodes whose replicas differ from those of `others`.
    pub nodes: Vec<i32>,
    pub others: Vec<i32>,
    /// The segment file on the first of `nodes`, or the log directory if that log ends earlier.
    pub path: PathBuf,
    pub position: Option<u64>,
    pub problem: String,
}

impl Difference {
    /// Returns the difference between the current batches of `replicas` and those of `winners`.
    pub(super) fn from_differing_batches(
        replicas: &[&ReplicaBatches<'_>],
        winners: &[&ReplicaBatches<'_>],
    ) -> Difference {
        let (Some(batch), Some(winner)) = (replicas[0].header(), winners[0].header()) else {
            unreachable!("only replicas with a batch are compared")
        };

        let offset = batch.base_offset.min(winner.base_offset);
        let epoch = batch.partition_leader_epoch;
        let newest = winner.partition_leader_epoch;
        let was_committed = replicas
            .iter()
            .any(|replica| replica.log().high_watermark > offset);
        let winner_nodes = format_nodes(winners);

        let is_fault = epoch >= newest || was_committed;
        let what = if epoch >= newest {
            let offsets = format_offsets(offset, batch.last_offset());
            format!("differs from {winner_nodes} at {offsets}")
        } else if was_committed {
            format!(
                "differs from {winner_nodes} from offset {offset} on: its committed records of \
                 leader epoch {epoch} were replaced by others of epoch {newest}"
            )
        } else {
            let tail = format_offsets(offset, replicas[0].log().end_offset - 1);
            format!(
                "has records that {winner_nodes} replaced, {tail}, none known as committed: they \
                 are truncated when the nodes run"
            )
        };

        Difference::new(is_fault, offset, replicas, winners, &what)
    }

    /// Reports that `replica` lacks the batch that the others have at `offset`.
    pub(super) fn from_missing_batch(
        replica: &ReplicaBatches<'_>,
        offset: i64,
        others: &[&ReplicaBatches<'_>],
    ) -> Difference {
        let next = replica
            .header()
            .map_or(replica.log().high_watermark, |next| next.base_offset);
        let what = format!(
            "lacks {}, unlike {}",
            format_offsets(offset, next - 1),
            format_nodes(others)
        );
        Difference::new(true, offset, &[replica], others, &what)
    }

    /// Reports that `replica` ends before the others.
    pub(super) fn from_log_ends(
        replica: &ReplicaBatches<'_>,
        longest: &[&ReplicaBatches<'_>],
    ) -> Difference {
        let end = replica.log().end_offset;
        let longest_end = longest[0].log().end_offset;
        let was_committed = longest
            .iter()
            .any(|replica| replica.log().high_watermark > end);

        // After a crash, the checkpoints lag behind what was committed.
        let rest = if was_committed {
            "it fetches the rest when the nodes run"
        } else {
            "the next leader decides whether the rest stays"
        };
        let what = format!(
            "ends at offset {end}, and on {} at {longest_end}: {rest}",
            format_nodes(longest)
        );
        Difference::new(false, end, &[replica], longest, &what)
    }

    fn new(
        is_fault: bool,
        offset: i64,
        replicas: &[&ReplicaBatches<'_>],
        others: &[&ReplicaBatches<'_>],
        what: &str,
    ) -> Difference {
        let ids = |replicas: &[&ReplicaBatches<'_>]| {
            replicas.iter().map(|replica| replica.node_id()).collect()
        };
        let topic_partition = replicas[0].log().topic_partition.clone();
        let problem = format!("{topic_partition} on {} {what}", format_nodes(replicas));
        let (path, position) = replicas[0].location();
        Difference {
            is_fault,
            topic_partition,
            offset,
            nodes: ids(replicas),
            others: ids(others),
            path,
            position,
            problem,
        }
    }
}

/// Returns `node 1`, or `nodes 1, 2 and 3`.
fn format_nodes(replicas: &[&ReplicaBatches<'_>]) -> String {
    let ids: Vec<String> = replicas
        .iter()
        .map(|replica| replica.node_id().to_string())
        .collect();
    match ids.split_last() {
        Some((last, rest)) if !rest.is_empty() => format!("nodes {} and {last}", rest.join(", ")),
        _ => format!("node {}", ids.concat()),
    }
}

fn format_offsets(first: i64, last: i64) -> String {
    if last > first {
        format!("offsets {first} to {last}")
    } else {
        format!("offset {first}")
    }
}
