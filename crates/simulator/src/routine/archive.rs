//! A topic of old records, which shows what an operation makes the replicas copy and store.

use anyhow::{Context, Result, ensure};

use super::machine_of;
use crate::checker::PartitionKey;
use crate::convergence::RECOVERY_TIMEOUT_NS;
use crate::kernel::network::Host;
use crate::load::{ARCHIVE_BATCH_BYTES, ARCHIVE_TOPIC, Role};
use crate::meter::{ArchiveUsage, archive_bytes};
use crate::violation::require;
use crate::world::World;

/// The most that a follower gets in one response, whatever its throttle.
pub(super) const MAX_FETCH_BYTES: u64 = 1 << 20;

/// Kafka's default, which some histories shorten for all other topics.
pub(super) const DEFAULT_DELETE_RETENTION_MS: u64 = 86_400_000;

pub(super) struct Archive {
    key: PartitionKey,
    leader: usize,
    is_compacted: bool,
    batches: usize,
    /// What had been fetched at the end of the last fill.
    fetched_by_fills: u64,
}

impl Archive {
    /// Creates the topic. It is compacted if it has a `delete_retention_ms`.
    pub(super) fn create(
        world: &mut World<'_>,
        replicas: Vec<Host>,
        delete_retention_ms: Option<u64>,
    ) -> Result<Archive> {
        let leader = machine_of(world, replicas[0]);
        let mut configs = vec![format!("segment.bytes={MAX_FETCH_BYTES}")];
        if let Some(retention_ms) = delete_retention_ms {
            configs.push("cleanup.policy=compact".to_owned());
            configs.push(format!("delete.retention.ms={retention_ms}"));
        }
        world.create_on(ARCHIVE_TOPIC, &[replicas], &configs)?;

        let image = world.checker.image();
        let topic = image.topics.topic(ARCHIVE_TOPIC).context("no archive")?;
        Ok(Archive {
            key: (topic.id, 0),
            leader,
            is_compacted: delete_retention_ms.is_some(),
            batches: 0,
            fetched_by_fills: 0,
        })
    }

    /// Appends batches of [`ARCHIVE_BATCH_BYTES`].
    pub(super) fn fill(&mut self, world: &mut World<'_>, batches: usize) -> Result<()> {
        let topics = vec![(ARCHIVE_TOPIC.to_owned(), 1)];
        let client = world.run_once_as(Role::Archiver { batches }, "", topics)?;
        world.finish_tool(client)?;

        self.batches += batches;
        self.fetched_by_fills = world.checker.fetched_bytes(self.key);
        Ok(())
    }

    /// Waits until the leader has removed a record of this batch, which must be in a full segment.
    pub(super) fn await_compaction(&self, world: &mut World<'_>, batch: i64) -> Result<()> {
        let counter_offset = 2 * batch + 1;
        let is_done = !self.is_compacted
            || world.run_until(RECOVERY_TIMEOUT_NS, |world| {
                let leader = world.machines[self.leader].files();
                !world.checker.has_offset(&leader, self.key, counter_offset)
            })?;
        ensure!(is_done, "{ARCHIVE_TOPIC} is not compacted");
        Ok(())
    }

    /// Returns the size of a complete replica, with room for the headers.
    pub(super) fn max_bytes(&self) -> u64 {
        (self.batches * (ARCHIVE_BATCH_BYTES + 1000)) as u64
    }

    /// Returns what the replicas have fetched since the last fill.
    pub(super) fn copied_bytes(&self, world: &World<'_>) -> u64 {
        world.checker.fetched_bytes(self.key) - self.fetched_by_fills
    }

    pub(super) fn bytes_on(world: &World<'_>, broker: Host) -> u64 {
        archive_bytes(&world.machines[machine_of(world, broker)])
    }

    fn usage(world: &World<'_>, broker: Host) -> ArchiveUsage {
        let meter = world.meter.as_ref();
        let usage = meter.and_then(|meter| meter.archive.get(&broker));
        usage.copied().unwrap_or_default()
    }

    pub(super) fn check_kept(world: &World<'_>, broker: Host) -> Result<()> {
        require!(
            !Archive::usage(world, broker).was_emptied,
            "routine_keeps_replicas",
            "node {broker} has emptied its replica of {ARCHIVE_TOPIC}"
        );
        Ok(())
    }

    /// Checks that no machine had more than one copy, and that at most `max_copied` was fetched.
    pub(super) fn check_cost(&self, world: &World<'_>, max_copied: u64) -> Result<()> {
        for &broker in &world.plan.brokers {
            let peak_bytes = Archive::usage(world, broker).peak_bytes;
            require!(
                peak_bytes <= self.max_bytes(),
                "routine_needs_no_extra_space",
                "node {broker} needs {peak_bytes} bytes for a log of {}",
                self.max_bytes()
            );
        }

        let copied = self.copied_bytes(world);
        require!(
            copied <= max_copied,
            "routine_copies_nothing_twice",
            "the replicas fetch {copied} bytes of {ARCHIVE_TOPIC}, and need at most {max_copied}"
        );
        Ok(())
    }
}
