//! Checks the cluster's availability *while* faults are active.
//!
//! `guarantees` derives from the true state of machines, disks and links which operations must be
//! available, and `probes` retries each until it succeeds or exceeds its time limit.

mod guarantees;
mod probes;

use std::collections::{BTreeMap, BTreeSet};

use anyhow::Result;

use self::guarantees::{ClusterHealth, Guarantee};
use self::probes::Probes;
use crate::chance::random_in;
use crate::kernel::network::Host;
use crate::kernel::{MILLISECOND, SECOND};
use crate::violation::Violation;
use crate::world::World;

/// Allows for a delayed response, a controller election and an ISR shrink in a row (about 30 s).
const AVAILABILITY_TIMEOUT_NS: u64 = 45 * SECOND;

/// How quickly a node must respond. Any slower, and it would lose its session or controller role.
const RESPONSE_TIMEOUT_NS: u64 = 2 * SECOND;

/// The number of offsets per partition that a probe reads from remote storage.
const REMOTE_READ_OFFSETS: i64 = 8;

/// Probes all required operations each second for `duration_ns`. `suspects` have network faults.
pub(crate) fn probe_availability(
    world: &mut World<'_>,
    suspects: &[Host],
    duration_ns: u64,
) -> Result<()> {
    let end_ns = world.kernel.now_ns + duration_ns;
    world.log_event("service", "is checked");
    let mut probes = Probes::default();

    let mut remote_reads = world.checker.offloaded();
    for offsets in remote_reads.values_mut() {
        let first = random_in(&mut world.random, offsets.clone());
        *offsets = first..offsets.end.min(first + REMOTE_READ_OFFSETS);
    }

    // When each operation last succeeded, and since when it has been required.
    let mut done: BTreeMap<Guarantee, u64> = BTreeMap::new();
    let mut owed_since: BTreeMap<Guarantee, u64> = BTreeMap::new();
    loop {
        let now_ns = world.kernel.now_ns;
        let is_due = |duty: &Guarantee| {
            done.get(duty)
                .is_none_or(|&at_ns| at_ns + SECOND <= now_ns.min(end_ns))
        };
        let due_probe_targets =
            ClusterHealth::new(world, suspects).due_probe_targets(&remote_reads, is_due);
        let owed: BTreeSet<&Guarantee> = due_probe_targets
            .iter()
            .filter(|target| target.must_succeed)
            .map(|target| &target.duty)
            .collect();
        owed_since.retain(|duty, _| owed.contains(duty));

        for duty in owed {
            let waited_ns = now_ns - *owed_since.entry(duty.clone()).or_insert(now_ns);
            let timeout_ns = if matches!(duty, Guarantee::Answer(..)) {
                RESPONSE_TIMEOUT_NS
            } else {
                AVAILABILITY_TIMEOUT_NS
            };
            if waited_ns > timeout_ns {
                // Report data loss first, since it is the likelier root cause.
                world.checker.check_suspected_violations()?;
                let detail = format!(
                    "{} for {} s; {}",
                    duty.describe(&world.checker.image()),
                    waited_ns / SECOND,
                    probes.last_answer(duty)
                );
                return Err(Violation {
                    invariant: duty.invariant(),
                    detail,
                }
                .into());
            }
        }

        if due_probe_targets.is_empty() && now_ns >= end_ns {
            probes.hang_up(world);
            world.log_event("service", "is as it should be");
            return Ok(());
        }

        probes.send(world, &due_probe_targets)?;
        world.run_for(100 * MILLISECOND)?;

        // An operation that may fail is done after one attempt.
        let tried = due_probe_targets
            .iter()
            .filter(|target| !target.must_succeed && probes.has_failed(&target.duty))
            .map(|target| target.duty.clone());
        for duty in tried
            .collect::<Vec<_>>()
            .into_iter()
            .chain(probes.collect(world)?)
        {
            owed_since.remove(&duty);
            done.insert(duty, world.kernel.now_ns);
        }
    }
}
