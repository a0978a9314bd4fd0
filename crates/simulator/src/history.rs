//! A history is one simulation run: bootstrap a cluster, inject faults under load, and verify it.
//!
//! A routine operation comes first, while the cluster has seen no fault.
//!
//! Each round injects one pair of faults plus some random ones; consecutive seeds cover all ordered
//! pairs. The faults are then reverted in random order, and the cluster must converge.
//!
//! Some bugs need three events, or two in quick succession, so a history also repeats a few mild
//! background faults. In some histories clients have requests in flight whenever a fault starts,
//! and in some rounds the last fault outlasts every timeout.
//!
//! After some faults, injection pauses while the cluster's availability is checked. Every history
//! ends with the recovery phase.

use std::path::Path;

use anyhow::{Result, ensure};

use crate::absence;
use crate::chance::pick;
use crate::checker::segments::list_dir;
use crate::convergence::{
    LONG_OUTAGE_NS, RECOVERY_TIMEOUT_NS, check_invariants, recover_and_verify,
};
use crate::faults::{
    BACKGROUND_FAULTS, FAULTS, Fault, FaultRound, RevertAction, STOP_TIMEOUT_NS, TIER_FAULTS,
    active_machines, wait_random_time,
};
use crate::kernel::SECOND;
use crate::kernel::disk::{DiskImage, Health};
use crate::load::{INPUT_TOPIC, Role};
use crate::operator::TierMode;
use crate::recovery;
use crate::routine::{self, Operation};
use crate::violation::require;
use crate::world::{Client, World, topics};

pub(crate) const ROUNDS: u64 = 5;

pub(crate) fn runs_for_all_fault_pairs() -> u64 {
    (FAULTS.len() as u64).pow(2).div_ceil(ROUNDS)
}

pub(crate) fn run_simulation(
    world: &mut World<'_>,
    seed: u64,
    rounds: u64,
    focus: Option<Fault>,
    operation: Option<Operation>,
) -> Result<()> {
    bootstrap(world)?;
    if let Some(operation) = operation {
        routine::run(world, operation)?;
    }

    let mut old_disks = copy_disks(world)?;
    let background_faults: Vec<_> = (0..world.random.below(4))
        .map(|_| pick(&mut world.random, BACKGROUND_FAULTS))
        .collect();
    let answers_late = world.random.one_in(3);
    let absence_round = world.random.below(rounds);

    for number in 0..rounds {
        let mut round = FaultRound::new(world, old_disks.clone());
        if world.random.one_in(12) {
            round.replace_voter(world)?;
            recover_and_verify(world)?;
        }

        // A stride coprime to the number of fault pairs visits every pair, in a scattered order.
        let pair = ((seed % (1 << 32) * ROUNDS + number) * 2081) as usize % FAULTS.len().pow(2);
        let mut faults = vec![FAULTS[pair / FAULTS.len()], FAULTS[pair % FAULTS.len()]];
        let (count, more) = if world.plan.tiering.is_some() {
            (1 + world.random.below(3), TIER_FAULTS)
        } else {
            (world.random.below(4), FAULTS)
        };

        for _ in 0..count {
            faults.insert(
                world.random.below(faults.len() as u64 + 1) as usize,
                pick(&mut world.random, more),
            );
        }

        if let Some(fault) = focus.filter(|&fault| fault != Fault::LongAbsence) {
            faults.insert(world.random.below(faults.len() as u64 + 1) as usize, fault);
        }

        // An absence comes first, because the others can commit nothing amid many faults.
        let is_absence_due = number == absence_round || focus == Some(Fault::LongAbsence);
        if world.plan.has_absences() && is_absence_due {
            faults.insert(0, Fault::LongAbsence);
        }

        for fault in faults {
            if answers_late {
                round.inject(world, Fault::LateAnswers)?;
                world.run_for(SECOND)?;
            }

            round.inject(world, fault)?;
            wait_random_time(world)?;

            match fault {
                // Probe for longer, because threads pile up on a hung disk gradually until a
                // timeout fires.
                Fault::Disk(Health::Hung) => round.watch(world, 6 * SECOND)?,
                Fault::StoragePause => round.watch(world, 0)?,
                Fault::Damage(_) | Fault::BadBlock if !world.random.one_in(3) => {
                    round.watch(world, 0)?
                }
                _ if world.random.one_in(4) => round.watch(world, 0)?,
                _ => {}
            }

            for &background_fault in &background_faults {
                if world.random.one_in(2) {
                    round.inject(world, background_fault)?;
                    let pause_ns = world.random.below(SECOND);
                    world.run_for(pause_ns)?;
                }
            }

            if world.random.one_in(4) {
                round.revert_one(world)?;
            }
        }

        while !round.reverts.is_empty() {
            // Prefer long network partitions, because an isolated node serves stale data, and long
            // object store faults, which must outlast retention and grace periods.
            if let [last] = &round.reverts[..]
                && world.random.one_in(
                    if matches!(last, RevertAction::Connect(..) | RevertAction::Store(_)) {
                        2
                    } else {
                        10
                    },
                )
            {
                world.run_for(LONG_OUTAGE_NS)?;
            }

            round.revert_one(world)?;
            wait_random_time(world)?;
        }

        recover_and_verify(world)?;
        if let Some(broker) = round.absent_broker {
            absence::make_leader(world, broker)?;
            recovery::check_stable_offsets(world)?;
            recover_and_verify(world)?;
        }

        if world.random.one_in(2) {
            old_disks = copy_disks(world)?;
        }
    }

    drain_input(world)?;
    if world.random.one_in(3) {
        recovery::cut_all_power(world)?;
    }

    recovery::run(world)?;
    final_checks(world)
}

fn copy_disks(world: &World<'_>) -> Result<Vec<DiskImage>> {
    world
        .kernel
        .disks
        .iter()
        .map(|disk| Ok(disk.image()?))
        .collect()
}

/// Starts the planned cluster and its clients, and waits until it has converged.
fn bootstrap(world: &mut World<'_>) -> Result<()> {
    world.log_event("plan", &format!("{:?}", world.plan));
    let mut hosts = [world.plan.brokers.clone(), world.plan.controllers.clone()].concat();
    hosts.sort_unstable();
    hosts.dedup();
    for host in hosts {
        world.add_machine(host, host)?;
    }

    recover_and_verify(world)?;
    recovery::configure_share_groups(world)?;

    if world.plan.first_offset > 0 {
        for index in active_machines(world) {
            world.kill(index);
            for disk in world.machines[index].disks.clone() {
                let log_dir = world.kernel.disks[disk].root.join("data");
                for (topic, partitions) in topics() {
                    (0..partitions).try_for_each(|partition| {
                        set_log_start(
                            &log_dir.join(format!("{topic}-{partition}")),
                            world.plan.first_offset,
                        )
                    })?;
                }
                let image = world.kernel.disks[disk].image()?;
                world.kernel.disks[disk].restore(&image)?;
            }
        }
    }

    let roles = world.plan.clients.clone();
    let starts_at_ns = Some(world.kernel.now_ns);
    world
        .clients
        .extend((101..).zip(roles).map(|(host, role)| Client {
            role,
            host,
            process: None,
            starts_at_ns,
        }));

    recover_and_verify(world)?;
    world.run_for(3 * SECOND)?;

    for topic in world
        .plan
        .tiering
        .clone()
        .filter(|tiering| tiering.has_backlog)
        .into_iter()
        .flat_map(|tiering| tiering.topics)
    {
        let tool = world.tier(topic, TierMode::On)?;
        let failure = world.wait_for_tool_error(tool)?;
        ensure!(failure.is_none(), "{topic} cannot be tiered: {failure:?}");
    }

    Ok(())
}

/// Sets an empty log's start offset, as if earlier records had been deleted.
fn set_log_start(directory: &Path, offset: i64) -> Result<()> {
    if directory.exists() {
        let is_segment = |path: &std::path::PathBuf| {
            path.file_name()
                .is_some_and(|name| name.to_string_lossy().starts_with('0'))
        };
        list_dir(directory)
            .into_iter()
            .filter(is_segment)
            .try_for_each(std::fs::remove_file)?;
        std::fs::write(directory.join(format!("{offset:020}.log")), "")?;
    }
    Ok(())
}

/// Waits until the bucket has all closed segments, and nothing else.
fn verify_bucket(world: &mut World<'_>) -> Result<()> {
    let deadline_ns = world.kernel.now_ns + RECOVERY_TIMEOUT_NS;
    loop {
        world.reclaim_bucket()?;
        let nodes: Vec<_> = world
            .machines
            .iter()
            .filter_map(|machine| machine.node())
            .collect();
        match world.checker.unfinished_tiering(&nodes) {
            None => return check_invariants(world),
            Some(violation) if world.kernel.now_ns > deadline_ns => return Err(violation.into()),
            Some(_) => world.run_for(SECOND)?,
        }
    }
}

/// Stops the writer, and waits until the copiers and the share group have processed all records.
fn drain_input(world: &mut World<'_>) -> Result<()> {
    // Client 0 is the writer.
    world.kill_client(0);
    world.run_for(SECOND)?;

    if world.plan.clients.contains(&Role::Copier(1)) {
        world.run_until(RECOVERY_TIMEOUT_NS, |world| {
            world.checker.not_copied().is_none()
        })?;
        let left = world.checker.not_copied();
        require!(
            left.is_none(),
            "exactly_once",
            "the copiers never copy {left:?}"
        );
        world.run_for(SECOND)?;
    }

    world.run_until(RECOVERY_TIMEOUT_NS, |world| {
        world.checker.find_undelivered_share_record().is_none()
    })?;
    let left = world.checker.find_undelivered_share_record();
    require!(
        left.is_none(),
        "share_groups_skip_nothing",
        "the share group never gets {left:?} of {INPUT_TOPIC}"
    );
    Ok(())
}

/// Reads every topic, stops the cluster and compares its disks.
fn final_checks(world: &mut World<'_>) -> Result<()> {
    world.clients = vec![Client {
        role: Role::Auditor,
        host: 110,
        process: None,
        starts_at_ns: Some(world.kernel.now_ns),
    }];

    let has_read = world.run_until(RECOVERY_TIMEOUT_NS, |world| {
        world.clients[0].process.is_none() && world.clients[0].starts_at_ns.is_none()
    })?;
    require!(
        has_read,
        "a_healed_cluster_serves",
        "the auditor cannot read all topics"
    );
    check_invariants(world)?;
    world.checker.run_final_checks(&topics())?;
    if world.plan.tiering.is_some() {
        verify_bucket(world)?;
    }

    let mut directories = Vec::new();
    let mut killed = Vec::new();
    for index in active_machines(world) {
        let deadline_ns = world.kernel.now_ns + STOP_TIMEOUT_NS;
        world.stop(index, STOP_TIMEOUT_NS)?;
        let machine = &world.machines[index];
        killed
            .extend((world.kernel.now_ns >= deadline_ns).then(|| format!("host{}/", machine.host)));
        directories.extend(
            (0..machine.disks.len()).map(|place| format!("host{}/disk{place}/data", machine.host)),
        );
    }

    let tool = world.tool(
        world.root.clone(),
        &format!("check {}", directories.join(" ")),
    )?;
    let output = world.wait_for_tool_error(tool)?.unwrap_or_default();

    // Tolerate offset gaps: nothing on disk shows that a topic was compacted before replication.
    let is_old_gap = |line: &str| {
        line.contains("not compacted")
            && world
                .checker
                .ever_compacted()
                .any(|topic| line.contains(&format!("/{topic}-")))
    };

    // A node that was killed while it waited for a controller may list a replica on its former
    // disk.
    let is_old_entry = |line: &str| {
        line.contains("has no directory") && killed.iter().any(|host| line.starts_with(host))
    };
    let losses = world.checker.permitted_losses();
    let is_of_loss = |line: &str| {
        line.split(['/', ':', ' '])
            .any(|word| losses.iter().any(|name| name == word))
    };
    let is_harmless = |line: &&str| {
        is_old_gap(line) || is_old_entry(line) || is_of_loss(line) || line.starts_with("note: ")
    };
    let lines: Vec<&str> = output.lines().collect();

    // Skip the last line, which is only a summary count.
    let are_harmless = lines.len() > 1 && lines[..lines.len() - 1].iter().all(is_harmless);
    require!(
        output.is_empty() || are_harmless,
        "replicas_are_equal",
        "{output}"
    );
    ensure!(
        world.checker.committed_records() > 0,
        "the witness has seen no record"
    );
    Ok(())
}
