//! Implements `--watch`, which follows moves until they end, and shows how much was copied and how
//! much time is left.

use std::collections::BTreeMap;
use std::time::Duration;

use indicatif::{HumanBytes, HumanDuration, ProgressBar, ProgressStyle};
use tokio::time::Instant;

use super::plan::{self, Plan};
use super::verify::{LogDirState, log_dir_states};
use crate::brokers::Registered;
use crate::client::ClientError;
use crate::client::admin::{Admin, PartitionReassignment, TopicPartitionReplica};
use crate::common::topic_partition::TopicPartition;
use crate::exit::Exit;
use crate::session::Session;
use crate::signals::Signals;

/// The size of a new replica in bytes: the part that was copied, and the total.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
struct Copied {
    done: u64,
    total: u64,
}

/// The progress of all copies.
#[derive(Debug, Default)]
struct Progress {
    copies: BTreeMap<TopicPartitionReplica, Copied>,
    partitions: usize,
    moving: usize,
    /// The recent speed in bytes per second.
    rate: f64,
}

impl Progress {
    fn sum(&self) -> Copied {
        self.copies.values().fold(Copied::default(), |sum, copy| Copied { done: sum.done + copy.done, total: sum.total + copy.total })
    }

    /// Stores the current state of the copies. A copy that is no longer listed is complete.
    fn update(&mut self, moving: usize, now: BTreeMap<TopicPartitionReplica, Copied>, elapsed: Duration) {
        let before = self.sum().done;
        for (replica, copy) in &mut self.copies {
            copy.done = now.get(replica).map_or(copy.total, |copy| copy.done);
        }
        self.copies.extend(now);
        self.moving = moving;
        let seconds = elapsed.as_secs_f64();
        if seconds > 0.0 {
            let latest = self.sum().done.saturating_sub(before) as f64 / seconds;
            self.rate = if self.rate > 0.0 { 0.7 * self.rate + 0.3 * latest } else { latest };
        }
    }

    fn text(&self) -> String {
        let Copied { done, total } = self.sum();
        let partitions = format!("{} of {} partitions", self.partitions.saturating_sub(self.moving), self.partitions);
        let bytes = format!("{} of {}", HumanBytes(done), HumanBytes(total));
        if self.rate < 1.0 || self.moving == 0 {
            return format!("{partitions}, {bytes}");
        }
        let left = Duration::from_secs_f64((total.saturating_sub(done) as f64 / self.rate).min(1e9));
        format!("{partitions}, {bytes}, {}/s, {:#} left", HumanBytes(self.rate as u64), HumanDuration(left))
    }
}

/// Waits until no partition of the plan is moving. Ctrl-C ends only the watching, and not the
/// moves.
pub(super) async fn follow(session: &mut Session, admin: &Admin, plan: &Plan, every: Duration) -> anyhow::Result<Exit> {
    let mut signals = Signals::listen()?;
    let exit = tokio::select! {
        exit = signals.next() => exit,
        done = until_done(session, admin, plan, every) => return done.map(|()| Exit::SUCCESS),
    };
    session.warn("the moves go on; --verify --watch follows them again, --cancel stops them");
    Ok(exit)
}

/// Shows the progress until no partition of the plan is moving.
pub(super) async fn until_done(session: &mut Session, admin: &Admin, plan: &Plan, every: Duration) -> anyhow::Result<()> {
    let bar = (session.terminals.stderr && !session.quiet()).then(|| ProgressBar::new(0));
    if let (Some(bar), Ok(style)) = (&bar, ProgressStyle::with_template("{spinner} {wide_bar} {percent}% {msg}")) {
        bar.set_style(style);
    }
    let mut progress = Progress { partitions: plan.partitions.len(), ..Progress::default() };
    let mut last = Instant::now();
    let mut told = String::new();
    loop {
        let (moving, copies) = look(admin, plan).await?;
        let elapsed = if progress.copies.is_empty() { Duration::ZERO } else { last.elapsed() };
        last = Instant::now();
        progress.update(moving, copies, elapsed);
        match &bar {
            Some(bar) => {
                let Copied { done, total } = progress.sum();
                bar.set_length(total);
                bar.set_position(done);
                bar.set_message(progress.text());
            }
            None if !session.quiet() && told != progress.text() => {
                told = progress.text();
                session.warn(&told);
            }
            None => {}
        }
        if moving == 0 {
            break;
        }
        tokio::time::sleep(every).await;
    }
    if let Some(bar) = &bar {
        bar.finish_and_clear();
    }
    Ok(())
}

/// Returns how many partitions of the plan are moving, and how much of each new replica was copied.
async fn look(admin: &Admin, plan: &Plan) -> anyhow::Result<(usize, BTreeMap<TopicPartitionReplica, Copied>)> {
    let partitions: Vec<TopicPartition> = plan.partitions.iter().map(|(partition, _)| partition.clone()).collect();
    let moving = admin.list_partition_reassignments(Some(&partitions)).await?;
    let directories = log_dir_states(admin, &plan.log_dirs).await?;
    let active: Vec<&TopicPartitionReplica> =
        directories.iter().filter(|(_, state)| matches!(state, LogDirState::Active { .. })).map(|(replica, _)| replica).collect();
    let mut copies = sizes(admin, &moving).await?;
    copies.extend(between_directories(admin, &active).await);
    let others = active.iter().filter(|replica| !moving.contains_key(&replica.topic_partition)).count();
    Ok((moving.len() + others, copies))
}

/// Returns how much of each partition is on the brokers to which it moves.
async fn sizes(
    admin: &Admin,
    moving: &BTreeMap<TopicPartition, PartitionReassignment>,
) -> Result<BTreeMap<TopicPartitionReplica, Copied>, ClientError> {
    let partitions: Vec<TopicPartition> = moving.keys().cloned().collect();
    if partitions.is_empty() {
        return Ok(BTreeMap::new());
    }
    // To ask a broker that is down would hold up each look until the call times out.
    let running = Registered::of(admin).await?.running();
    let brokers: Vec<i32> = running.into_iter().filter(|id| moving.values().any(|it| it.replicas.contains(id))).collect();
    let mut sizes: BTreeMap<TopicPartitionReplica, u64> = BTreeMap::new();
    for (broker, directories) in admin.describe_log_dirs(&brokers, Some(&partitions)).await {
        for directory in directories.unwrap_or_default().into_values() {
            let whole = directory.replicas.into_iter().filter(|(_, replica)| !replica.is_future);
            sizes.extend(whole.map(|(partition, replica)| (plan::replica(&partition, broker), replica.size.max(0).unsigned_abs())));
        }
    }
    let size = |partition: &TopicPartition, broker: i32| sizes.get(&plan::replica(partition, broker)).copied().unwrap_or_default();
    let mut copies = BTreeMap::new();
    for (partition, it) in moving {
        let sources = it.replicas.iter().filter(|broker| !it.adding_replicas.contains(broker));
        let total = sources.map(|broker| size(partition, *broker)).max().unwrap_or_default();
        let copy = |broker: &i32| (plan::replica(partition, *broker), Copied { done: size(partition, *broker).min(total), total });
        copies.extend(it.adding_replicas.iter().map(copy));
    }
    Ok(copies)
}

/// Returns how much of each replica is in the directory to which it moves.
async fn between_directories(admin: &Admin, replicas: &[&TopicPartitionReplica]) -> BTreeMap<TopicPartitionReplica, Copied> {
    let mut copies: BTreeMap<TopicPartitionReplica, Copied> = BTreeMap::new();
    let mut brokers: Vec<i32> = replicas.iter().map(|replica| replica.broker_id).collect();
    brokers.sort_unstable();
    brokers.dedup();
    if brokers.is_empty() {
        return copies;
    }
    let partitions: Vec<TopicPartition> = replicas.iter().map(|replica| replica.topic_partition.clone()).collect();
    for (broker, directories) in admin.describe_log_dirs(&brokers, Some(&partitions)).await {
        for (partition, replica) in directories.unwrap_or_default().into_values().flat_map(|directory| directory.replicas) {
            let name = plan::replica(&partition, broker);
            if replicas.contains(&&name) {
                let copy = copies.entry(name).or_default();
                let size = replica.size.max(0).unsigned_abs();
                if replica.is_future { copy.done = size } else { copy.total = size }
            }
        }
    }
    copies
}

#[cfg(test)]
mod tests {
    use super::*;

    const MIB: u64 = 1 << 20;

    fn copies(all: &[(i32, u64, u64)]) -> BTreeMap<TopicPartitionReplica, Copied> {
        let copy = |(partition, done, total): &(i32, u64, u64)| {
            (plan::replica(&TopicPartition::new("t", *partition), 2), Copied { done: done * MIB, total: total * MIB })
        };
        all.iter().map(copy).collect()
    }

    #[test]
    fn bytes_and_time_left_follow_the_copies() {
        let mut progress = Progress { partitions: 2, ..Progress::default() };
        progress.update(2, copies(&[(0, 0, 100), (1, 0, 20)]), Duration::ZERO);
        assert_eq!(progress.text(), "0 of 2 partitions, 0 B of 120.00 MiB");
        progress.update(2, copies(&[(0, 10, 100), (1, 10, 20)]), Duration::from_secs(2));
        assert_eq!(progress.text(), "0 of 2 partitions, 20.00 MiB of 120.00 MiB, 10.00 MiB/s, 10s left");
        // The second copy is complete, and no longer listed.
        progress.update(1, copies(&[(0, 20, 100)]), Duration::from_secs(2));
        assert_eq!(progress.text(), "1 of 2 partitions, 40.00 MiB of 120.00 MiB, 10.00 MiB/s, 8s left");
        progress.update(0, copies(&[]), Duration::from_secs(8));
        assert_eq!(progress.text(), "2 of 2 partitions, 120.00 MiB of 120.00 MiB");
    }
}
