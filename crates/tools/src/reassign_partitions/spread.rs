//! Finds new brokers for replicas with as few moves as possible.
//!
//! A replica stays on its broker if that is allowed, and if the partition is spread evenly over the
//! racks. Otherwise its replacement takes the same position in the list, so that the preferred
//! leader changes only if necessary. Among the possible brokers, those in the rack with the fewest
//! replicas of the partition are chosen first, and then the one with the lowest load.
//!
//! Invariant: no rack has two replicas of a partition more than a rack that could take another one.

use std::collections::{BTreeMap, BTreeSet};

use super::plan::Assignment;
use crate::exit::Failure;

/// The brokers that may hold replicas, with their racks.
pub(super) type Brokers = BTreeMap<i32, Option<String>>;

/// The requirements for the new replicas.
#[derive(Clone, Debug, Default)]
pub(super) struct Wish {
    /// `None` keeps each partition's current number of replicas.
    pub(super) replication_factor: Option<usize>,
    /// Whether all brokers should have the same load, even if that moves replicas that could stay.
    pub(super) is_even: bool,
    /// The brokers that are down. They may keep their replicas, but get no new ones.
    pub(super) down: BTreeSet<i32>,
}

/// The number of replicas on each broker, and how many of them come first in their partition's
/// list.
#[derive(Clone, Debug, Default)]
struct Load {
    replicas: BTreeMap<i32, usize>,
    firsts: BTreeMap<i32, usize>,
}

impl Load {
    fn add(&mut self, replicas: &[i32]) {
        replicas.iter().for_each(|broker| *self.replicas.entry(*broker).or_default() += 1);
        replicas.iter().take(1).for_each(|broker| *self.firsts.entry(*broker).or_default() += 1);
    }

    fn remove(&mut self, replicas: &[i32]) {
        replicas.iter().for_each(|broker| *self.replicas.entry(*broker).or_default() -= 1);
        replicas.iter().take(1).for_each(|broker| *self.firsts.entry(*broker).or_default() -= 1);
    }

    fn replicas(&self, broker: i32) -> usize {
        self.replicas.get(&broker).copied().unwrap_or_default()
    }

    fn firsts(&self, broker: i32) -> usize {
        self.firsts.get(&broker).copied().unwrap_or_default()
    }
}

/// Returns the new replicas of `partitions`. `others` are the other partitions in the cluster,
/// which count as load.
pub(super) fn spread(partitions: &Assignment, others: &Assignment, brokers: &Brokers, wish: &Wish) -> Result<Assignment, Failure> {
    let mut load = Load::default();
    partitions.values().chain(others.values()).for_each(|replicas| load.add(replicas));
    let mut new = Assignment::new();
    for (partition, replicas) in partitions {
        let count = wish.replication_factor.unwrap_or(replicas.len());
        let (usable, down): (Vec<i32>, Vec<i32>) = brokers.keys().copied().partition(|id| !wish.down.contains(id) || replicas.contains(id));
        if count > usable.len() || count == 0 {
            let failure = Failure::new(format!("{partition} cannot have {count} replicas: there are {} brokers for it", usable.len()));
            return Err(match down.first() {
                Some(id) => failure.advise(crate::brokers::down(*id).message),
                None => failure,
            });
        }
        load.remove(replicas);
        let placed = place(replicas, count, brokers, &wish.down, &load);
        load.add(&placed);
        new.insert(partition.clone(), placed);
    }
    if wish.is_even {
        even_out(&mut new, brokers);
        even_out_leaders(&mut new);
    }
    Ok(new)
}

/// Returns how many of the other replicas are in the same rack as `broker`.
fn neighbours(replicas: impl IntoIterator<Item = i32>, broker: i32, brokers: &Brokers) -> usize {
    let rack = |broker: i32| brokers.get(&broker).and_then(Option::as_ref);
    replicas.into_iter().filter(|other| *other != broker && rack(broker).is_some() && rack(*other) == rack(broker)).count()
}

fn place(replicas: &[i32], count: usize, brokers: &Brokers, down: &BTreeSet<i32>, load: &Load) -> Vec<i32> {
    let crowd = |places: &[Option<i32>], broker: i32| neighbours(places.iter().flatten().copied(), broker, brokers);
    // This returns the best broker for an empty place.
    let best = |places: &[Option<i32>], at: usize| {
        let free = brokers.keys().copied().filter(|id| !places.contains(&Some(*id)) && (!down.contains(id) || replicas.contains(id)));
        free.min_by_key(|id| (crowd(places, *id), down.contains(id), if at == 0 { load.firsts(*id) } else { 0 }, load.replicas(*id), *id))
    };
    let mut places: Vec<Option<i32>> = replicas.iter().map(|broker| Some(*broker).filter(|it| brokers.contains_key(it))).collect();
    // If there are too many replicas, those that are down are removed first, because they may lack
    // records. Then come those without a broker, those in the fullest rack, and the last ones.
    while places.len() > count {
        let spare = |at: &usize| places[*at].map_or((false, usize::MAX), |id| (down.contains(&id), crowd(&places, id)));
        let gone = (0..places.len()).max_by_key(spare).unwrap_or_default();
        places.remove(gone);
    }
    places.resize(count, None);
    for at in 0..count {
        if places[at].is_none() {
            places[at] = best(&places, at);
        }
    }
    // Each round moves one replica to an emptier rack, so the rounds come to an end.
    loop {
        let moves = (0..count).filter_map(|at| {
            let mut others = places.clone();
            let (from, to) = (others[at].take()?, best(&others, at)?);
            (crowd(&others, to) < crowd(&others, from) && !down.contains(&to)).then_some((at, from, to))
        });
        let chosen = moves.max_by_key(|(at, from, _)| (crowd(&places, *from), down.contains(from), *at != 0, load.replicas(*from)));
        let Some((at, _, to)) = chosen else { return places.into_iter().flatten().collect() };
        places[at] = Some(to);
    }
}

/// Moves single replicas from the broker with the most to the one with the fewest, until the
/// numbers differ by at most one.
fn even_out(partitions: &mut Assignment, brokers: &Brokers) {
    let mut load = Load::default();
    partitions.values().for_each(|replicas| load.add(replicas));
    loop {
        let mut by_load: Vec<i32> = brokers.keys().copied().collect();
        by_load.sort_unstable_by_key(|broker| (load.replicas(*broker), *broker));
        let pairs = by_load.iter().flat_map(|to| by_load.iter().rev().map(move |from| (*from, *to)));
        let worth_it = pairs.filter(|(from, to)| load.replicas(*from) > load.replicas(*to) + 1);
        let Some((partition, at, to)) = worth_it.into_iter().find_map(|(from, to)| {
            let partition = partitions.iter().find(|(_, replicas)| can_replace(replicas, from, to, brokers))?.0.clone();
            let replicas = partitions.get(&partition)?;
            Some((partition, replicas.iter().position(|broker| *broker == from)?, to))
        }) else {
            return;
        };
        if let Some(replicas) = partitions.get_mut(&partition) {
            load.remove(replicas);
            replicas[at] = to;
            load.add(replicas);
        }
    }
}

/// Returns whether `to` can replace `from`. It cannot if the partition would then be spread less
/// evenly over the racks.
fn can_replace(replicas: &[i32], from: i32, to: i32, brokers: &Brokers) -> bool {
    let crowd = |broker: i32| neighbours(replicas.iter().copied().filter(|it| *it != from), broker, brokers);
    replicas.contains(&from) && !replicas.contains(&to) && crowd(to) <= crowd(from)
}

/// Reorders replicas, which moves no data, until all brokers are the preferred leader of about the
/// same number of partitions.
fn even_out_leaders(partitions: &mut Assignment) {
    let mut load = Load::default();
    partitions.values().for_each(|replicas| load.add(replicas));
    while let Some(replicas) = partitions.values_mut().find(|replicas| {
        let fewest = replicas.iter().map(|broker| load.firsts(*broker)).min();
        replicas.first().is_some_and(|first| Some(load.firsts(*first)) > fewest.map(|fewest| fewest + 1))
    }) {
        load.remove(replicas);
        let at = (0..replicas.len()).min_by_key(|at| load.firsts(replicas[*at])).unwrap_or_default();
        replicas.swap(0, at);
        load.add(replicas);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::common::random::Random;
    use crate::common::topic_partition::TopicPartition;

    fn brokers(racks: &[Option<&str>]) -> Brokers {
        racks.iter().enumerate().map(|(at, rack)| (at as i32 + 1, rack.map(str::to_owned))).collect()
    }

    fn partitions(replicas: &[&[i32]]) -> Assignment {
        replicas.iter().enumerate().map(|(at, replicas)| (TopicPartition::new("t", at as i32), replicas.to_vec())).collect()
    }

    fn spread_out(replicas: &[&[i32]], brokers: &Brokers, wish: &Wish) -> Vec<Vec<i32>> {
        spread(&partitions(replicas), &Assignment::new(), brokers, wish).unwrap().into_values().collect()
    }

    #[test]
    fn only_what_has_to_leave_moves() {
        let mut left = brokers(&[None; 4]);
        left.remove(&3);
        assert_eq!(
            spread_out(&[&[3, 1], &[1, 3], &[1, 2], &[3, 2]], &left, &Wish::default()),
            [vec![4, 1], vec![1, 4], vec![1, 2], vec![4, 2]]
        );
    }

    #[test]
    fn the_replication_factor_grows_into_other_racks_and_shrinks_from_the_end() {
        let brokers = brokers(&[Some("a"), Some("a"), Some("b")]);
        let to = |count| Wish { replication_factor: Some(count), ..Wish::default() };
        assert_eq!(spread_out(&[&[1], &[3]], &brokers, &to(2)), [vec![1, 3], vec![3, 2]]);
        assert_eq!(spread_out(&[&[1, 3, 2]], &brokers, &to(2)), [vec![1, 3]]);
        let error = spread(&partitions(&[&[1]]), &Assignment::new(), &brokers, &to(4)).unwrap_err();
        assert_eq!(error.message, "t-0 cannot have 4 replicas: there are 3 brokers for it");
    }

    #[test]
    fn new_brokers_get_their_share() {
        let even = Wish { is_even: true, ..Wish::default() };
        let new = spread_out(&[&[1], &[1], &[1], &[2], &[2], &[2]], &brokers(&[None; 3]), &even);
        for broker in 1..=3 {
            assert_eq!(new.iter().filter(|replicas| replicas[0] == broker).count(), 2, "{new:?}");
        }
    }

    #[test]
    fn every_plan_keeps_the_rules() {
        for seed in 0..300 {
            let mut random = Random::new(seed);
            let count = 2 + random.below(5) as usize;
            let racks: Vec<Option<&str>> = (0..count).map(|_| [Some("a"), Some("b"), Some("c")][random.below(3) as usize]).collect();
            let brokers = brokers(&racks);
            let factor = 1 + random.below(count as u64) as usize;
            let old: Assignment = (0..random.below(20) as i32)
                .map(|partition| {
                    let mut ids: Vec<i32> = (1..=count as i32 + 2).collect();
                    random.shuffle(&mut ids);
                    (TopicPartition::new("t", partition), ids[..factor].to_vec())
                })
                .collect();
            let new = spread(&old, &Assignment::new(), &brokers, &Wish { is_even: true, ..Wish::default() }).unwrap();
            for replicas in new.values() {
                let distinct: BTreeSet<i32> = replicas.iter().copied().collect();
                assert_eq!(distinct.len(), factor, "seed {seed}: {replicas:?}");
                assert!(distinct.iter().all(|broker| brokers.contains_key(broker)), "seed {seed}: {replicas:?}");
                let used: BTreeSet<_> = replicas.iter().map(|broker| &brokers[broker]).collect();
                assert_eq!(used.len(), factor.min(brokers.values().collect::<BTreeSet<_>>().len()), "seed {seed}: {replicas:?}");
            }
        }
    }
}
