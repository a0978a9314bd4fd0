//! Keeps the metadata log working when another program has filled its disk. Records alone leave
//! enough space; see `dir_health::space` in `ottla-log`.

use std::fs::File;
use std::path::Path;
use std::time::Duration;

use ottla_data_plane::context::{Broker, Node};
use ottla_log::storage::{fs, has_room, reserved_bytes};
use tokio::time::timeout;

use super::hand_over::Successors;

/// Enough for a hand-over of thousands of partitions, or two hours of an idle metadata log.
const MAX_HELD_BYTES: u64 = 1 << 20;
/// How long the Raft thread may take to respond, and a live voter to fetch.
const QUORUM_TIMEOUT: Duration = Duration::from_secs(2);

/// Returns a file without a name, which occupies space in `dir` until it is dropped. Blocks.
pub(super) fn hold_space(dir: &Path) -> Option<File> {
    let (total_bytes, _) = fs::space(dir).ok().filter(|&space| has_room(space))?;
    let path = dir.join(".reserved");
    let file = fs::open_or_create(&path).ok()?;
    let held_bytes = MAX_HELD_BYTES.min(reserved_bytes(total_bytes) / 2);
    let written = fs::write_at(&file, &path, &vec![1; held_bytes as usize], 0);
    fs::remove_file(&path).ok()?;
    written.is_ok().then_some(file)
}

/// Returns whether a node that cannot store metadata must exit. A broker does so only as the active
/// controller, which blocks every change in the cluster, and only if the others can replace it.
pub(super) async fn must_exit_for_metadata(node: &Node, broker: Option<&Broker>) -> bool {
    let Ok(Some(quorum)) = timeout(QUORUM_TIMEOUT, node.controller.describe_quorum()).await else {
        return false;
    };
    let mut others: Vec<i32> = quorum.voters.iter().map(|voter| voter.key.id).collect();
    let voters = others.len();
    others.retain(|&id| id != node.node_id());

    let Some(broker) = broker else {
        let is_observer = others.len() == voters;
        return is_observer || 2 * others.len() > voters;
    };
    if node.controller.leader().borrow().id != node.node_id() {
        return false;
    }

    let since_ms = quorum.now_ms - QUORUM_TIMEOUT.as_millis() as i64;
    others.retain(|&id| {
        quorum
            .voter_states
            .iter()
            .any(|state| state.key.id == id && state.last_fetch_ms >= since_ms)
    });

    let successors = Successors::ask(broker, others.iter().copied().collect()).await;
    others.retain(|&id| !successors.is_troubled(id));
    2 * others.len() > voters
}
