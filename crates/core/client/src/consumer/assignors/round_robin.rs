//! `roundrobin`: assigns partitions to members in rotation, skipping those not subscribed.
//!
//! Source: `RoundRobinAssignor`.

use ottla_wire::common::topic_partition::TopicPartition;

use super::{Assignment, Member, TopicRacks, empty_assignment};

pub(super) fn assign(topics: &TopicRacks, members: &[Member]) -> Assignment {
    let mut assignment = empty_assignment(members);
    let mut order: Vec<&Member> = members.iter().collect();
    order.sort_by_key(|member| member.order());

    let mut next = 0;
    for (topic, racks) in topics {
        // The caller has removed topics without subscribers, so this never happens.
        if !order.iter().any(|member| member.topics.contains(topic)) {
            continue;
        }

        for partition in 0..racks.len() {
            while !order[next].topics.contains(topic) {
                next = (next + 1) % order.len();
            }
            if let Some(list) = assignment.get_mut(&order[next].id) {
                list.push(TopicPartition::new(topic.as_str(), partition as i32));
            }
            next = (next + 1) % order.len();
        }
    }
    assignment
}
