//! Ends all faults, and waits until the cluster has converged: all nodes in service, all replicas
//! in sync, and all topics written to.

use anyhow::Result;

use crate::checker::balancer::find_throttle;
use crate::damage::FileKind;
use crate::faults::{STOP_TIMEOUT_NS, active_machines};
use crate::kernel::{MILLISECOND, SECOND};
use crate::load::{Role, is_written_by_writer};
use crate::plan::{TOPICS, WIDE_TOPIC};
use crate::service;
use crate::violation::Violation;
use crate::world::{World, find_registered_machine};

/// The time limit for recovery after the last fault: several of the longest timeouts in a row.
pub(crate) const RECOVERY_TIMEOUT_NS: u64 = 60 * SECOND;

/// An outage long enough for the cluster and its clients to fail over.
pub(crate) const LONG_OUTAGE_NS: u64 = 20 * SECOND;

/// Runs an operator's recovery steps, waits for convergence, and checks the invariants.
pub(crate) fn recover_and_verify(world: &mut World<'_>) -> Result<()> {
    if !world.triggers.is_empty() {
        world.run_until(4 * SECOND, |world| world.triggers.is_empty())?;
        world.triggers.clear();
    }

    world.run_until(LONG_OUTAGE_NS, |world| {
        world
            .machines
            .iter()
            .flat_map(|machine| &machine.life)
            .all(|life| life.wakes_at_ns.is_none())
    })?;

    for index in 0..world.machines.len() {
        (0..world.machines[index].disks.len()).for_each(|place| world.repair_disk(index, place));
    }

    retire_duplicate_nodes(world);
    world.undo_damage(|_, _, damage| damage.part == FileKind::Metadata)?;

    for index in active_machines(world) {
        // A log directory that has failed comes back only with a restart, as in Kafka. One that
        // was hung or full must recover by itself.
        if world.machines[index]
            .life
            .as_ref()
            .is_some_and(|life| !life.failed_disks.is_empty() || life.had_damaged_metadata())
        {
            world.stop(index, STOP_TIMEOUT_NS)?;
        }
        start_with_readable_logs(world, index)?;
    }

    world.log_event("cure", "all faults have ended");
    world.checker.reset_client_progress();

    let deadline_ns = world.kernel.now_ns + RECOVERY_TIMEOUT_NS;
    while let Some((invariant, detail)) = pending_violation(world)? {
        if world.kernel.now_ns > deadline_ns {
            world.checker.check_suspected_violations()?;
            return Err(Violation { invariant, detail }.into());
        }

        let have_tools_ended = world.tools.values().all(|(end, _)| end.is_some());
        let image = world.checker.image();
        if let Some(topic) = TOPICS
            .iter()
            .find(|topic| image.topics.topic(topic.name).is_none())
            && have_tools_ended
            && active_machines(world)
                .iter()
                .all(|&index| world.machines[index].is_ready())
        {
            world.create(topic)?;
        }

        if have_tools_ended
            && active_machines(world)
                .iter()
                .all(|&index| world.machines[index].is_ready())
        {
            world.reclaim_bucket()?;
        }
        world.run_for(100 * MILLISECOND)?;
    }

    // Before the clients begin, the logs must stay empty for `set_log_start`.
    if !world.clients.is_empty() {
        service::probe_availability(world, &[], 0)?;
    }

    world.log_event("cure", "the cluster is calm");
    check_invariants(world)?;
    world.undo_damage(|_, _, _| true)?;
    let image = world.checker.image();
    world
        .machines
        .iter_mut()
        .filter_map(|machine| machine.life.as_mut())
        .for_each(|life| life.converged_image = Some(image.clone()));

    // Delete the large topic, whose many partitions would slow down the rest of the run.
    if image.topics.topic(WIDE_TOPIC).is_some() {
        let tool = world.delete(WIDE_TOPIC)?;
        world.wait_for_tool_error(tool)?;
    }

    Ok(())
}

/// Starts a node that is down, after restoring the ends of logs that would fail its recovery.
fn start_with_readable_logs(world: &mut World<'_>, index: usize) -> Result<()> {
    if world.machines[index].life.is_none() {
        world.undo_damage(|_, of, damage| of == index && damage.is_unreadable_log_end())?;
    }
    world.start(index)
}

/// Restores unrepairable segments. Returns the invariant that does not hold yet, and why.
fn pending_violation(world: &mut World<'_>) -> Result<Option<(&'static str, String)>> {
    let are_all_running = active_machines(world)
        .iter()
        .all(|&index| world.machines[index].life.is_some());
    world.undo_damage(|world, index, damage| {
        damage.part.is_segment() && are_all_running && !world.can_repair(index, damage, |_| true)
    })?;

    for index in active_machines(world) {
        if world.machines[index]
            .life
            .as_ref()
            .is_some_and(|life| life.needs_restart)
        {
            world.stop(index, STOP_TIMEOUT_NS)?;
            start_with_readable_logs(world, index)?;
        }
    }

    let mut damage = world.machines.iter().flat_map(|machine| &machine.damage);
    let remaining_damage = damage
        .find(|damage| damage.part.is_segment() && damage.is_still_on_disk())
        .map(|damage| format!("{} is still damaged", damage.path.display()));
    Ok(why_not_converged(world)
        .map(|detail| ("a_healed_cluster_serves", detail))
        .or(remaining_damage.map(|detail| ("damage_is_mended", detail))))
}

pub(crate) fn check_invariants(world: &mut World<'_>) -> Result<()> {
    let nodes: Vec<_> = world
        .machines
        .iter()
        .filter_map(|machine| machine.node())
        .collect();
    world.checker.calm(&nodes)
}

/// Shuts down the unregistered machine of each pair that shares a node ID.
fn retire_duplicate_nodes(world: &mut World<'_>) {
    let image = world.checker.image();
    for index in active_machines(world) {
        if find_registered_machine(&world.machines, &image, world.machines[index].id())
            .is_some_and(|registered| registered != index && !world.machines[registered].is_retired)
        {
            world.kill(index);
            world.machines[index].is_retired = true;
        }
    }
}

/// Returns a node that is not in service, or a partition that is not in sync.
pub(crate) fn why_not_in_sync(world: &World<'_>) -> Option<String> {
    let image = world.checker.image();
    for machine in world.machines.iter().filter(|machine| !machine.is_retired) {
        let is_broker = world.plan.brokers.contains(&machine.node_id);
        if !machine.is_ready() || (is_broker && !image.cluster.is_active(machine.id())) {
            return Some(format!("node {} is not in service", machine.host));
        }
        if machine
            .node()
            .is_some_and(|node| !world.checker.follows_the_quorum(&node))
        {
            return Some(format!(
                "node {} does not follow the active controller",
                machine.host
            ));
        }
    }

    if world
        .checker
        .voters()
        .is_some_and(|voters| voters.len() < world.plan.controllers.len())
    {
        return Some("a voter is missing".to_owned());
    }

    for topic in image.topics.iter() {
        for (index, partition) in &topic.partitions {
            if !partition.has_leader()
                || partition.isr.len() < partition.replicas.len()
                || partition.is_reassigning()
            {
                return Some(format!("{}-{index} is {partition:?}", topic.name));
            }
        }
    }

    None
}

/// Returns the first reason why the cluster has not converged, or `None` if it has.
pub(crate) fn why_not_converged(world: &World<'_>) -> Option<String> {
    if let Some(reason) = why_not_in_sync(world) {
        return Some(reason);
    }

    let image = world.checker.image();
    if let Some(throttle) = find_throttle(&image) {
        return Some(format!("the balancer keeps {throttle}"));
    }
    if let Some((_, (_, output))) = world.tools.iter().find(|(_, (end, _))| end.is_none()) {
        return Some(format!("a tool has not ended: {output}"));
    }

    let has_writer = world
        .clients
        .iter()
        .any(|client| client.role == Role::Writer);
    for topic in &TOPICS {
        if image.topics.topic(topic.name).is_none() {
            return Some(format!("the topic {} cannot be created", topic.name));
        }
        if has_writer
            && is_written_by_writer(topic.name)
            && !world.checker.has_acknowledged(topic.name)
        {
            return Some(format!("{} acknowledges nothing", topic.name));
        }
    }

    let has_sharer = world
        .clients
        .iter()
        .any(|client| client.role == Role::Sharer);
    (has_sharer && !world.checker.has_share_progress())
        .then(|| "the share group accepts nothing".to_owned())
}
