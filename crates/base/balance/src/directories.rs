//! Balances disk usage between the volumes of each broker.

use std::cmp::Reverse;

use crate::band::{TINY_BYTES, Threshold};
use crate::layout::Layout;
use crate::reasons::{LoadMetric, Reason};

/// The usage differences between two volumes at which balancing starts and stops, in per mille.
const START_GAP_PER_MILLE: i64 = 200;
const STOP_GAP_PER_MILLE: i64 = 50;

pub(crate) fn balance_volumes(layout: &mut Layout<'_>, gate: Threshold) {
    for node in layout
        .peers()
        .filter(|node| layout.nodes[*node].volumes.len() > 1)
        .collect::<Vec<_>>()
    {
        while balance_volume_pair(layout, node, gate) {}
    }
}

/// Moves replicas from the fullest possible volume to the emptiest. Returns whether any moved.
fn balance_volume_pair(layout: &mut Layout<'_>, node: usize, gate: Threshold) -> bool {
    let mut volumes = layout.nodes[node].volumes.clone();

    // A cordoned directory is drained only on an operator's request.
    volumes.retain(|volume| layout.spaces[*volume].is_open);
    volumes.sort_by_key(|volume| Reverse(layout.spaces[*volume].fullness()));
    let Some(to) = volumes.pop() else {
        return false;
    };

    let (min_gap, least_gain) = if gate == Threshold::Active {
        (STOP_GAP_PER_MILLE, 1)
    } else {
        (START_GAP_PER_MILLE, START_GAP_PER_MILLE / 2)
    };

    for from in volumes {
        let mut source = layout.spaces[from].clone();
        let mut target = layout.spaces[to].clone();
        let gap = source.fullness() - target.fullness();
        if gap <= min_gap {
            break;
        }

        let is_movable = |at: &usize| {
            layout.parts[*at].size > TINY_BYTES
                && layout.parts[*at].exemption.is_none()
                && layout.dir_move_blocker(*at).is_none()
        };
        let mut chosen: Vec<usize> = (0..layout.parts.len())
            .filter(|at| layout.places(*at).contains(&from))
            .filter(is_movable)
            .collect();
        chosen.sort_by_key(|at| Reverse(layout.parts[*at].size));

        // Simulate the moves, largest first. Keep those that are still needed, do not overshoot,
        // and fit on the target.
        chosen.retain(|at| {
            let size = layout.parts[*at].size;
            let was_uneven = source.fullness() - target.fullness() > STOP_GAP_PER_MILLE;
            source.free += size;
            target.free -= size;
            let is_taken = was_uneven
                && target.fullness() - source.fullness() <= STOP_GAP_PER_MILLE / 2
                && target.room(layout.disk_limit.target_percent()) >= 0;
            if !is_taken {
                source.free -= size;
                target.free += size;
            }
            is_taken
        });

        if gap - (source.fullness() - target.fullness()).abs() >= least_gain {
            chosen.into_iter().for_each(|at| {
                layout.relocate(at, node, to, Reason::Skew(LoadMetric::Directories))
            });
            return true;
        }
    }

    false
}
