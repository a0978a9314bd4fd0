use super::*;
use crate::tests::{MIB, PARTITION_VISITS, Random};

type Assignment = super::Assignment<usize>;
type Sizes = BTreeMap<usize, u64>;

const EVEN: PlacementGoal = PlacementGoal {
    replication_factor: None,
    is_even: true,
};

fn brokers(racks: &[Option<&str>]) -> Brokers {
    (1..)
        .zip(racks)
        .map(|(id, rack)| {
            (
                id,
                Broker {
                    rack: rack.map(str::to_owned),
                    ..Broker::default()
                },
            )
        })
        .collect()
}

fn partitions(replicas: &[&[i32]]) -> Assignment {
    replicas
        .iter()
        .enumerate()
        .map(|(at, replicas)| (at, replicas.to_vec()))
        .collect()
}

fn plan(
    old: &Assignment,
    sizes: &Sizes,
    brokers: &Brokers,
    wish: PlacementGoal,
) -> Result<Assignment, TooFewBrokers<usize>> {
    spread(old, &Assignment::new(), sizes, brokers, wish, |at| {
        PartitionName {
            topic: "t".into(),
            partition: *at as i32,
        }
    })
}

fn plan_replicas(replicas: &[&[i32]], brokers: &Brokers, wish: PlacementGoal) -> Vec<Vec<i32>> {
    plan(&partitions(replicas), &Sizes::new(), brokers, wish)
        .unwrap()
        .into_values()
        .collect()
}

fn bytes_on(assignment: &Assignment, sizes: &Sizes, id: i32) -> u64 {
    assignment
        .iter()
        .filter(|(_, replicas)| replicas.contains(&id))
        .map(|(name, _)| sizes[name])
        .sum()
}

fn sizes_copied_to(old: &Assignment, new: &Assignment, sizes: &Sizes, id: i32) -> Vec<u64> {
    new.iter()
        .filter(|(name, replicas)| replicas.contains(&id) && !old[*name].contains(&id))
        .map(|(name, _)| sizes[name])
        .collect()
}

/// Returns partitions on random brokers from 1 to `brokers`. A quarter of them are empty.
fn random_assignment(
    random: &mut Random,
    count: usize,
    brokers: i32,
    factor: usize,
) -> (Assignment, Sizes) {
    let mut assignment = Assignment::new();
    let mut sizes = Sizes::new();
    let mut ids: Vec<i32> = (1..=brokers).collect();
    for number in 0..count {
        random.shuffle(&mut ids);
        assignment.insert(number, ids[..factor].to_vec());
        sizes.insert(
            number,
            if random.one_in(4) {
                0
            } else {
                (20 + random.below(80)) * MIB
            },
        );
    }
    (assignment, sizes)
}

#[test]
fn only_replicas_on_removed_brokers_move() {
    let mut left = brokers(&[None; 4]);
    left.remove(&3);
    assert_eq!(
        plan_replicas(
            &[&[3, 1], &[1, 3], &[1, 2], &[3, 2]],
            &left,
            PlacementGoal::default()
        ),
        [[4, 1], [1, 4], [1, 2], [2, 4]]
    );
}

#[test]
fn the_replication_factor_grows_into_other_racks_and_shrinks_from_the_end() {
    let brokers = brokers(&[Some("a"), Some("a"), Some("b")]);
    let to = |count| PlacementGoal {
        replication_factor: Some(count),
        ..PlacementGoal::default()
    };
    assert_eq!(
        plan_replicas(&[&[1], &[3]], &brokers, to(2)),
        [[1, 3], [3, 2]]
    );
    assert_eq!(plan_replicas(&[&[1, 3, 2]], &brokers, to(2)), [[1, 3]]);
    let error = plan(&partitions(&[&[1]]), &Sizes::new(), &brokers, to(4)).unwrap_err();
    assert_eq!((error.partition, error.count, error.usable), (0, 4, 3));
}

#[test]
fn new_brokers_get_their_share() {
    let new = plan_replicas(
        &[&[1], &[1], &[1], &[2], &[2], &[2]],
        &brokers(&[None; 3]),
        EVEN,
    );
    for broker in 1..=3 {
        assert_eq!(
            new.iter().filter(|replicas| replicas[0] == broker).count(),
            2,
            "{new:?}"
        );
    }
}

#[test]
fn a_large_and_a_small_topic_are_both_spread() {
    let old: Assignment = (0..16).map(|at| (at, vec![1, 2, 3])).collect();
    let sizes: Sizes = (0..16)
        .map(|at| (at, if at < 8 { 10 * MIB } else { MIB / 8 }))
        .collect();
    let new = plan(&old, &sizes, &brokers(&[None; 4]), EVEN).unwrap();
    assert_eq!(
        [1, 2, 3, 4].map(|id| bytes_on(&new, &sizes, id)),
        [6 * (10 * MIB + MIB / 8); 4]
    );
}

#[test]
fn the_error_names_the_broker_that_lacks_room() {
    let mut brokers = brokers(&[None; 2]);
    brokers.insert(
        2,
        Broker {
            room: Some(15),
            ..Broker::default()
        },
    );

    let sizes = Sizes::from([(0, 10), (1, 10)]);
    let error = plan(
        &partitions(&[&[1, 3], &[1, 3]]),
        &sizes,
        &brokers,
        PlacementGoal::default(),
    )
    .unwrap_err();
    assert_eq!(
        (
            error.partition,
            error.count,
            error.usable,
            error.obstacle.as_deref()
        ),
        (1, 2, 1, Some("broker 2 is too full"))
    );

    brokers.insert(
        2,
        Broker {
            state: State::Settled,
            ..Broker::default()
        },
    );

    let error = plan(
        &partitions(&[&[1, 3]]),
        &sizes,
        &brokers,
        PlacementGoal::default(),
    )
    .unwrap_err();
    assert!(
        error
            .obstacle
            .unwrap()
            .contains("only added brokers get replicas, and not broker 2")
    );
}

#[test]
fn random_plans_keep_placement_invariants() {
    let mut planned = 0;
    for seed in 0..500 {
        let mut random = Random::new(seed);
        let count = 2 + random.below(6) as i32;
        let racks: Vec<Option<&str>> = (0..count)
            .map(|_| [Some("a"), Some("b"), Some("c")][random.below(3) as usize])
            .collect();
        let mut brokers = brokers(&racks);

        for broker in brokers.values_mut() {
            match random.below(12) {
                0 => broker.state = State::Cordoned,
                1 => broker.state = State::Down,
                2 => broker.state = State::Full,
                3 => broker.state = State::Settled,
                4 => broker.room = Some(random.below(200) * MIB),
                _ => {}
            }
        }

        let factor = 1 + random.below(count.min(4) as u64) as usize;
        let number = random.below(30) as usize;

        // Drain one broker in half of the cases.
        let leaving = random.below(2) as i32;
        let (old, sizes) = random_assignment(&mut random, number, count + leaving, factor);
        let wish = PlacementGoal {
            replication_factor: None,
            is_even: random.one_in(2),
        };
        let is_free = |broker: &&Broker| broker.state == State::Open && broker.room.is_none();

        let Ok(new) = plan(&old, &sizes, &brokers, wish) else {
            assert!(
                brokers.values().filter(is_free).count() < factor,
                "seed {seed}: there were enough brokers"
            );
            continue;
        };

        planned += 1;
        for (name, replicas) in &new {
            assert_eq!(
                replicas.iter().collect::<BTreeSet<_>>().len(),
                factor,
                "seed {seed}: {replicas:?}"
            );
            assert!(
                replicas.iter().all(|id| brokers.contains_key(id)),
                "seed {seed}: {replicas:?}"
            );

            let racks = |ids: &[i32]| {
                ids.iter()
                    .filter_map(|id| brokers.get(id))
                    .map(|broker| &broker.rack)
                    .collect::<BTreeSet<_>>()
                    .len()
            };
            assert!(
                racks(replicas) >= racks(&old[name]),
                "seed {seed}: {name} has lost a rack"
            );

            let free_racks = brokers
                .values()
                .filter(is_free)
                .map(|broker| &broker.rack)
                .collect::<BTreeSet<_>>()
                .len();
            assert!(
                racks(replicas) >= factor.min(free_racks),
                "seed {seed}: {name} could be in more racks"
            );
            assert!(
                replicas[0] == old[name][0] || brokers[&replicas[0]].state.obstacle().is_none(),
                "seed {seed}: the leader of {name}"
            );
        }

        for (id, broker) in &brokers {
            let copied = sizes_copied_to(&old, &new, &sizes, *id);
            assert!(
                broker.state == State::Open || copied.is_empty(),
                "seed {seed}: broker {id} is {:?}",
                broker.state
            );
            assert!(
                copied.iter().sum::<u64>() <= broker.room.unwrap_or(u64::MAX),
                "seed {seed}: broker {id} lacks room"
            );
        }
    }

    assert!(planned > 300, "{planned}");
}

#[test]
fn a_new_broker_gets_its_share_of_bytes_and_leaders_and_nothing_else_moves() {
    for seed in 0..40 {
        let mut random = Random::new(seed);
        let count = 4 + random.below(4) as i32;
        let factor = 2 + random.below(2) as usize;
        let (old, sizes) = random_assignment(&mut random, 400, count - 1, factor);
        let mut brokers = brokers(&vec![None; count as usize]);
        brokers
            .values_mut()
            .rev()
            .skip(1)
            .for_each(|broker| broker.state = State::Settled);

        let new = plan(&old, &sizes, &brokers, EVEN).unwrap();
        let share = sizes.values().sum::<u64>() * factor as u64 / count as u64;
        let copied: u64 = (1..=count)
            .flat_map(|id| sizes_copied_to(&old, &new, &sizes, id))
            .sum();
        assert!(
            copied.abs_diff(share) <= share / 10,
            "seed {seed}: {copied} bytes for a share of {share}"
        );

        for id in 1..=count {
            let leaders = new.values().filter(|replicas| replicas[0] == id).count();
            assert!(
                leaders.abs_diff(400 / count as usize) <= 2,
                "seed {seed}: broker {id} leads {leaders}"
            );
        }

        assert_eq!(
            plan(&new, &sizes, &brokers, EVEN).unwrap(),
            new,
            "seed {seed}: a second plan changes nothing"
        );
    }
}

#[test]
fn drain_copies_only_the_drained_bytes_and_stays_balanced() {
    for seed in 0..40 {
        let (old, sizes) = random_assignment(&mut Random::new(seed), 400, 5, 2);
        let new = plan(&old, &sizes, &brokers(&[None; 4]), PlacementGoal::default()).unwrap();
        let copied: u64 = (1..=4)
            .flat_map(|id| sizes_copied_to(&old, &new, &sizes, id))
            .sum();
        assert_eq!(copied, bytes_on(&old, &sizes, 5), "seed {seed}");
        let share = sizes.values().sum::<u64>() * 2 / 4;
        assert!(
            (1..=4).all(|id| bytes_on(&new, &sizes, id).abs_diff(share) <= share / 10),
            "seed {seed}"
        );
    }
}

#[test]
fn planning_cost_is_linear_in_partitions() {
    // Broker 7 can take replicas only from its own rack, so most scans find nothing to move.
    let brokers = brokers(&["a", "b", "c", "a", "b", "c", "a"].map(Some));
    let looks = |count: usize| {
        let mut random = Random::new(1);
        let (mut old, sizes) = random_assignment(&mut random, count, 3, 3);
        old.values_mut()
            .flatten()
            .for_each(|id| *id += 3 * random.below(2) as i32);
        PARTITION_VISITS.set(0);
        plan(&old, &sizes, &brokers, EVEN).unwrap();
        PARTITION_VISITS.get() / count as u64
    };
    let count = std::env::var("OTTLA_PARTITIONS").map_or(20_000, |text| text.parse().unwrap());
    let few = looks(1_000);
    let many = looks(count);
    assert!(
        many <= 3 * few,
        "{few} looks at each of 1,000 partitions, {many} at each of {count}"
    );
}

#[test]
fn a_new_broker_gets_only_its_share_of_a_small_topic() {
    let mut old = BTreeMap::new();
    let mut sizes = BTreeMap::new();
    let mut brokers = brokers(&[None; 4]);

    for (topic, count, factor, size) in [
        ("big", 6, 2, 3_000_000),
        ("e", 12, 3, 0),
        ("f", 12, 2, 0),
        ("one", 6, 1, 100_000),
    ] {
        old.extend((0..count).map(|at| {
            (
                (topic, at),
                (at..at + factor).map(|n| n % 3 + 1).collect::<Vec<i32>>(),
            )
        }));
        sizes.extend((0..count).map(|at| ((topic, at), size)));
    }

    brokers
        .values_mut()
        .take(3)
        .for_each(|broker| broker.state = State::Settled);
    let new = spread(&old, &BTreeMap::new(), &sizes, &brokers, EVEN, |key| {
        PartitionName {
            topic: key.0.into(),
            partition: key.1,
        }
    })
    .unwrap();
    assert!(
        new.values().filter(|replicas| **replicas == [4]).count() <= 2,
        "{new:?}"
    );
    assert!(
        (1..=4).all(|id| new
            .values()
            .filter(|replicas| replicas[0] == id)
            .count()
            .abs_diff(9)
            <= 1),
        "{new:?}"
    );
}
