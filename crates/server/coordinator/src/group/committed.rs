//! Lists and describes the groups that exist at the high watermark.
//!
//! As in Kafka, classic groups are reported from the latest in-memory state. A rebalance writes no
//! record until it completes, so the committed state could list members that left long ago.

use ottla_wire::protocol::messages::describe_groups_response::DescribedGroup;
use ottla_wire::protocol::messages::list_groups_response::ListedGroup;

use super::admin::list_matching_groups;
use super::{Group, GroupShard};
use crate::runtime::reads::View;

/// Returns the latest shard state for a classic group, and the committed state for others.
fn select_shard_state<'a>(view: &View<'a, GroupShard>, group_id: &str) -> &'a GroupShard {
    let is_classic = |shard: &GroupShard| matches!(shard.group(group_id), Some(Group::Classic(_)));
    if is_classic(view.committed) && is_classic(view.latest) {
        view.latest
    } else {
        view.committed
    }
}

/// See [`GroupShard::describe_group`].
pub fn describe_group(
    view: &View<'_, GroupShard>,
    group_id: &str,
    api_version: i16,
) -> DescribedGroup {
    select_shard_state(view, group_id).describe_group(group_id, api_version)
}

/// See [`GroupShard::list_groups`].
pub fn list_groups(
    view: &View<'_, GroupShard>,
    states_filter: &[String],
    types_filter: &[String],
) -> Vec<ListedGroup> {
    if std::ptr::eq(view.committed, view.latest) {
        return view.latest.list_groups(states_filter, types_filter);
    }
    let groups = view
        .committed
        .groups()
        .filter_map(|group| select_shard_state(view, group.group_id()).group(group.group_id()));
    list_matching_groups(groups, states_filter, types_filter)
}
