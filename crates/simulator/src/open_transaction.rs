//! A transaction that is open when all machines lose their power. Its commit may fail, but it must
//! not succeed if one of its records is gone.

use anyhow::Result;

use crate::checker::Node;
use crate::kernel::{ProcessId, SECOND};
use crate::load::{OUTPUT_TOPIC, Report, Role};
use crate::world::{World, topics};

/// Other faults may keep the client from writing.
const WRITE_TIMEOUT_NS: u64 = 3 * SECOND;

/// Cuts the power of all `machines`, usually while a transaction is open.
pub(crate) fn cut_power(world: &mut World<'_>, machines: &[usize]) -> Result<()> {
    // Opening one takes time, and some bugs need the cut right after another fault.
    let client = if world.random.one_in(4) {
        None
    } else {
        begin(world)?
    };

    for &index in machines {
        world.cut_power(index)?;
    }
    if let Some(client) = client {
        note_lost_records(world, client);
    }
    Ok(())
}

/// Starts a client, and returns it once its records are acknowledged. It commits a moment later.
fn begin(world: &mut World<'_>) -> Result<Option<ProcessId>> {
    let mut topics = topics();
    topics.retain(|(topic, _)| topic == OUTPUT_TOPIC);
    let id = format!("committer-{}", world.tools.len());
    let client = world.run_once_as(Role::Committer, &id, topics)?;

    let has_written = world.run_until(WRITE_TIMEOUT_NS, |world| {
        world.reports(client).next().is_some()
    })?;
    if !has_written {
        world.kernel.kill(client);
    }
    Ok(has_written.then_some(client))
}

/// Forbids the client's commit if no disk has one of its records after the power cut.
fn note_lost_records(world: &mut World<'_>, client: ProcessId) {
    // A disk that the node does not use now may have the record.
    let mut disks: Vec<Node> = Vec::new();
    for machine in &world.machines {
        let uses_all = (1..machine.disks.len()).all(|place| machine.data_disks.contains(&place));
        if !uses_all || !machine.missing_disks.is_empty() {
            return;
        }
        disks.push(machine.files());
    }

    let lost = world.reports(client).find_map(|report| match report {
        Report::Acknowledged { place, value } => {
            let is_kept = |node| world.checker.has_value(node, &place, &value);
            (!disks.iter().any(is_kept)).then(|| format!("{value} at {place:?}"))
        }
        _ => None,
    });

    if let Some(record) = lost {
        world
            .checker
            .record_coverage("open transactions that lost records");
        world.forbidden_commits.insert(client, record);
    }
}
