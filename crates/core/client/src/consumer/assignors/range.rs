//! `range`: each member gets a contiguous range of each topic's partitions. If they do not divide
//! evenly, the first members get one more.
//!
//! Source: `RangeAssignor`.

use std::collections::{BTreeMap, BTreeSet};

use ottla_wire::common::topic_partition::TopicPartition;

use super::{Assignment, Member, TopicRacks, empty_assignment, is_rack_aware};

struct Topic<'a> {
    name: &'a str,
    racks: &'a [BTreeSet<String>],
    /// In the order of the assignment.
    members: Vec<&'a Member>,
    has_racks: bool,
    is_rack_aware: bool,
    unassigned: BTreeSet<usize>,
    assigned: BTreeMap<&'a str, usize>,
    /// The number of partitions that every member gets.
    per_member: usize,
    /// The number of members that can still get an extra partition.
    extras: usize,
}

impl<'a> Topic<'a> {
    fn new(name: &'a str, racks: &'a [BTreeSet<String>], members: &'a [Member]) -> Topic<'a> {
        let mut members: Vec<&Member> = members
            .iter()
            .filter(|member| member.topics.iter().any(|topic| topic == name))
            .collect();
        members.sort_by_key(|member| member.order());
        let member_racks: BTreeSet<&str> = members
            .iter()
            .filter_map(|member| member.rack.as_deref())
            .collect();

        Topic {
            name,
            racks,
            has_racks: !member_racks.is_empty(),
            is_rack_aware: is_rack_aware(&member_racks, racks.iter()),
            unassigned: (0..racks.len()).collect(),
            assigned: BTreeMap::new(),
            per_member: racks.len().checked_div(members.len()).unwrap_or(0),
            extras: racks.len().checked_rem(members.len()).unwrap_or(0),
            members,
        }
    }

    fn racks_match(&self, member: &Member, partition: usize) -> bool {
        let Some(rack) = &member.rack else {
            return true;
        };
        self.has_racks
            && self
                .racks
                .get(partition)
                .is_some_and(|racks| racks.contains(rack))
    }

    /// Returns how many more partitions of the topic the member may get.
    fn room(&self, member: &Member) -> usize {
        let assigned = self.assigned.get(member.id.as_str()).copied().unwrap_or(0);
        (self.per_member + usize::from(self.extras > 0)).saturating_sub(assigned)
    }

    fn take(&mut self, member: &'a Member, partitions: &[usize], assignment: &mut Assignment) {
        let assigned = self.assigned.entry(&member.id).or_default();
        *assigned += partitions.len();
        if *assigned > self.per_member {
            self.extras = self.extras.saturating_sub(1);
        }

        let list = assignment.entry(member.id.clone()).or_default();
        for partition in partitions {
            self.unassigned.remove(partition);
            list.push(TopicPartition::new(self.name, *partition as i32));
        }
    }

    /// Fills each member's quota with unassigned partitions, only from its rack if `match_racks`.
    fn take_ranges(&mut self, match_racks: bool, assignment: &mut Assignment) {
        for member in self.members.clone() {
            let fits = |partition: &usize| !match_racks || self.racks_match(member, *partition);
            let run: Vec<usize> = self
                .unassigned
                .iter()
                .copied()
                .filter(fits)
                .take(self.room(member))
                .collect();
            if !run.is_empty() {
                self.take(member, &run, assignment);
            }
        }
    }
}

pub(super) fn assign(topics: &TopicRacks, members: &[Member]) -> Assignment {
    let mut assignment = empty_assignment(members);
    let mut states: Vec<Topic<'_>> = topics
        .iter()
        .map(|(name, racks)| Topic::new(name, racks, members))
        .collect();

    let rack_aware = states.iter().any(|topic| topic.is_rack_aware);
    if rack_aware {
        // Topics with the same members and the same number of partitions are assigned together, so
        // that partitions with the same number go to the same member.
        let mut together: BTreeMap<(Vec<&str>, usize), Vec<&mut Topic<'_>>> = BTreeMap::new();
        for topic in &mut states {
            let ids = topic
                .members
                .iter()
                .map(|member| member.id.as_str())
                .collect();
            // If no member has a rack, a count of zero leaves the topic to the final pass.
            let count = if topic.has_racks {
                topic.racks.len()
            } else {
                0
            };
            together.entry((ids, count)).or_default().push(topic);
        }

        for ((_, count), mut topics) in together {
            match topics.as_mut_slice() {
                [topic] if topic.is_rack_aware => topic.take_ranges(true, &mut assignment),
                [_] => {}
                topics => assign_copartitioned(count, topics, &mut assignment),
            }
        }
    }

    // Assign what is left, regardless of racks.
    for topic in &mut states {
        topic.take_ranges(false, &mut assignment);
    }
    if rack_aware {
        assignment.values_mut().for_each(|list| list.sort());
    }
    assignment
}

/// Gives each partition number of all these topics to one member whose rack matches, if any.
fn assign_copartitioned(count: usize, topics: &mut [&mut Topic<'_>], assignment: &mut Assignment) {
    let Some(first) = topics.first() else { return };
    let mut remaining: Vec<&Member> = first.members.clone();
    for partition in 0..count {
        let fits = |member: &&Member| {
            topics
                .iter()
                .all(|topic| topic.racks_match(member, partition) && topic.room(member) > 0)
        };
        let Some(at) = remaining.iter().position(fits) else {
            continue;
        };

        let member = remaining[at];
        for topic in topics.iter_mut() {
            let Some(own) = topic
                .members
                .iter()
                .copied()
                .find(|candidate| candidate.id == member.id)
            else {
                continue;
            };
            topic.take(own, &[partition], assignment);
        }

        if topics.iter().all(|topic| topic.room(member) == 0) {
            remaining.remove(at);
            if remaining.is_empty() {
                break;
            }
        }
    }
}
