//! Tracks the acknowledged commits to group `g` in model tests, to check the coordinator.
//!
//! Each commit in a test run has a higher offset than the last, so the offset identifies it.

use std::collections::{BTreeMap, BTreeSet};

use crate::group::GroupShard;

type Partition = (String, i32);

/// Identifies a committing member. Static members with the same instance id count as one.
#[derive(Clone, Debug)]
struct Committer {
    member_id: String,
    instance: Option<String>,
}

impl Committer {
    fn is(&self, other: &Committer) -> bool {
        self.member_id == other.member_id
            || (self.instance.is_some() && self.instance == other.instance)
    }
}

#[derive(Debug, Default)]
pub(in crate::group) struct Acknowledged {
    /// The last acknowledged commit.
    offsets: BTreeMap<Partition, i64>,
    /// Later commits without a response, which may or may not have taken effect.
    unheard: BTreeMap<Partition, BTreeSet<i64>>,
    /// Commits that take effect when their producer's transaction commits.
    in_transactions: BTreeMap<i64, Vec<(Partition, i64)>>,
    /// The members that committed for a partition, by epoch or generation.
    committers: BTreeMap<Partition, BTreeMap<i32, Committer>>,
}

impl Acknowledged {
    pub(in crate::group) fn heard(&mut self, topic: &str, partition: i32, offset: i64) {
        self.counts((topic.to_owned(), partition), offset);
    }

    fn counts(&mut self, partition: Partition, offset: i64) {
        if let Some(unheard) = self.unheard.get_mut(&partition) {
            unheard.retain(|later| *later > offset);
        }
        let last = self.offsets.entry(partition).or_insert(offset);
        *last = offset.max(*last);
    }

    pub(in crate::group) fn unheard(&mut self, topic: &str, partition: i32, offset: i64) {
        self.unheard
            .entry((topic.to_owned(), partition))
            .or_default()
            .insert(offset);
    }

    pub(in crate::group) fn in_transaction(
        &mut self,
        producer_id: i64,
        topic: &str,
        partition: i32,
        offset: i64,
    ) {
        self.in_transactions
            .entry(producer_id)
            .or_default()
            .push(((topic.to_owned(), partition), offset));
    }

    /// Returns the producers whose transaction contains commits.
    pub(in crate::group) fn producers(&self) -> Vec<i64> {
        self.in_transactions.keys().copied().collect()
    }

    /// Commits or discards all pending offsets of the producer's transaction.
    pub(in crate::group) fn transaction_ended(&mut self, producer_id: i64, commit: bool) {
        let commits = self
            .in_transactions
            .remove(&producer_id)
            .unwrap_or_default();
        commits
            .into_iter()
            .filter(|_| commit)
            .for_each(|(partition, offset)| self.counts(partition, offset));
    }

    /// Takes the committed offsets of `shard` as the new expected state.
    pub(in crate::group) fn settle(&mut self, shard: &GroupShard) {
        for ((topic, partition), _) in std::mem::take(&mut self.unheard) {
            if let Some(found) = shard.offsets().get("g", &topic, partition) {
                self.counts((topic, partition), found.committed_offset);
            }
        }
    }

    pub(in crate::group) fn topic_deleted(&mut self, topic: &str) {
        self.offsets.retain(|(name, _), _| name != topic);
        self.unheard.retain(|(name, _), _| name != topic);
        self.committers.retain(|(name, _), _| name != topic);
        self.in_transactions
            .values_mut()
            .for_each(|commits| commits.retain(|((name, _), _)| name != topic));
    }

    /// Resets epoch tracking, since an empty group can be recreated with another type.
    pub(in crate::group) fn group_is_empty(&mut self) {
        self.committers.clear();
    }

    pub(in crate::group) fn accepted(
        &mut self,
        seed: u64,
        (member_id, instance): (&str, Option<&str>),
        generation: i32,
        (topic, partition): (&str, i32),
    ) {
        let who = Committer {
            member_id: member_id.to_owned(),
            instance: instance.map(str::to_owned),
        };
        let committers = self
            .committers
            .entry((topic.to_owned(), partition))
            .or_default();
        one_owner_per_partition_and_generation(seed, committers.get(&generation), &who, generation);
        former_owner_cannot_commit(
            seed,
            committers.range(generation + 1..).next_back(),
            &who,
            generation,
        );
        committers.insert(generation, who);
    }

    /// Invariant: only a later commit changes an offset, and open transactions have no effect.
    pub(in crate::group) fn committed_offsets_never_go_back(&self, shard: &GroupShard, seed: u64) {
        for ((topic, partition), offset) in &self.offsets {
            let found = shard
                .offsets()
                .get("g", topic, *partition)
                .map(|found| found.committed_offset);
            let may_be = |found| {
                let unheard = self.unheard.get(&(topic.clone(), *partition));
                found > *offset && unheard.is_some_and(|unheard| unheard.contains(&found))
            };
            assert!(
                found == Some(*offset) || found.is_some_and(may_be),
                "seed {seed}: {topic}-{partition} at {found:?}, not {offset}"
            );
        }
    }
}

/// Invariant: only one member per epoch or generation can commit for a partition.
fn one_owner_per_partition_and_generation(
    seed: u64,
    other: Option<&Committer>,
    who: &Committer,
    generation: i32,
) {
    assert!(
        other.is_none_or(|other| other.is(who)),
        "seed {seed}: {who:?} and {other:?} own a partition in generation {generation}"
    );
}

/// Invariant: a member cannot commit once another has committed in a later generation.
fn former_owner_cannot_commit(
    seed: u64,
    later: Option<(&i32, &Committer)>,
    who: &Committer,
    generation: i32,
) {
    let is_owner = later.is_none_or(|(_, other)| other.is(who));
    assert!(
        is_owner,
        "seed {seed}: {who:?} commits in generation {generation} after {later:?}"
    );
}
