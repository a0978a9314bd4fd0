//! Balances disk usage between the volumes of each broker.

use std::cmp::Reverse;

use ottla_wire::internal::SharedSort;

use crate::band::{Gate, TINY};
use crate::layout::Layout;
use crate::reasons::{Measure, Reason};

/// The usage differences between two volumes at which balancing starts and stops, in per mille.
const BEGIN: i64 = 200;
const END: i64 = 50;

pub(crate) fn even(layout: &mut Layout<'_>, gate: Gate) {
    for node in layout.peers().filter(|node| layout.nodes[*node].volumes.len() > 1).collect::<Vec<_>>() {
        while even_two(layout, node, gate) {}
    }
}

/// Moves replicas from the fullest possible volume to the emptiest. Returns whether any moved.
fn even_two(layout: &mut Layout<'_>, node: usize, gate: Gate) -> bool {
    let mut volumes = layout.nodes[node].volumes.clone();
    // A cordoned directory is drained only on an operator's request.
    volumes.retain(|volume| layout.spaces[*volume].is_open);
    volumes.shared_sort_by_key(|volume| Reverse(layout.spaces[*volume].fullness()));
    let Some(to) = volumes.pop() else { return false };
    let (begin, least_gain) = if gate == Gate::Open { (END, 1) } else { (BEGIN, BEGIN / 2) };
    for from in volumes {
        let (mut source, mut target) = (layout.spaces[from].clone(), layout.spaces[to].clone());
        let gap = source.fullness() - target.fullness();
        if gap <= begin {
            break;
        }
        let is_free =
            |at: &usize| layout.parts[*at].size > TINY && layout.parts[*at].spared.is_none() && layout.bars_shifting(*at).is_none();
        let mut chosen: Vec<usize> = (0..layout.parts.len()).filter(|at| layout.places(*at).contains(&from)).filter(is_free).collect();
        chosen.shared_sort_by_key(|at| Reverse(layout.parts[*at].size));
        chosen.retain(|at| {
            let (size, was_uneven) = (layout.parts[*at].size, source.fullness() - target.fullness() > END);
            (source.free, target.free) = (source.free + size, target.free - size);
            let is_taken = was_uneven && target.fullness() - source.fullness() <= END / 2 && target.room(layout.disk_limit.relieved()) >= 0;
            if !is_taken {
                (source.free, target.free) = (source.free - size, target.free + size);
            }
            is_taken
        });
        if gap - (source.fullness() - target.fullness()).abs() >= least_gain {
            chosen.into_iter().for_each(|at| layout.relocate(at, node, to, Reason::Skew(Measure::Directories)));
            return true;
        }
    }
    false
}
