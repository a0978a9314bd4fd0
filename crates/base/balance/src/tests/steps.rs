//! Tests of each planning step.

use super::MIB;
use super::world::{Disk, World, problems};
use crate::ProblemKind::{LeftOut, Unfixed};
use crate::spread::{self, PlacementGoal, State};
use crate::{Balancer, Cause, LoadMetric, Plan, PlanScope, Reason, plan};

fn reasons(plan: &Plan) -> Vec<Reason> {
    let mut reasons: Vec<Reason> = plan.moves.iter().map(|planned| planned.reason).collect();
    reasons.dedup();
    reasons
}

fn add_second_disk(world: &mut World, id: i32, mib: u64) {
    world.machine(id).disks.push(Disk {
        total: mib * MIB,
        ..Disk::default()
    });
}

#[test]
fn the_partitions_with_the_fewest_replicas_in_sync_are_healed_first() {
    let mut world = World::from_racks("------")
        .with("a", 1, &[1, 2, 3], 900)
        .with("b", 1, &[1, 2, 4], 5)
        .with("c", 1, &[2, 3, 5], 5);
    world.stop(1);
    world.stop(4);
    let plan = world.rebalance();
    assert_eq!(
        plan.moves[..2]
            .iter()
            .map(|planned| planned.name.to_string())
            .collect::<Vec<_>>(),
        ["b-0", "a-0"]
    );
    assert!(world.logs.iter().all(|log| log.state.isr.len() == 3));
}

#[test]
fn repair_prefers_a_shared_rack_to_under_replication() {
    let mut world = World::from_racks("aabc").with("t", 1, &[1, 3, 4], 10);
    world.stop(4);
    assert_eq!(problems(&world.rebalance()), []);
    assert_eq!(world.logs[0].state.replicas, [1, 3, 2]);
    world.start(4);
    assert_eq!(reasons(&world.rebalance()), [Reason::Racks]);
    assert!(world.logs[0].state.replicas.contains(&4));
}

#[test]
fn only_the_replicas_on_a_failed_disk_are_replaced() {
    let mut world = World::from_racks("---").with("t", 2, &[1, 2], 10);
    add_second_disk(&mut world, 1, 9000);
    world.logs[1].disks.insert(1, 1);
    world.machine(1).disks[1].is_offline = true;
    world.settle();
    let plan = world.rebalance();
    assert_eq!(
        (reasons(&plan), problems(&plan).pop()),
        (
            vec![Reason::DiskFailed(1)],
            Some((LeftOut, Cause::Failed(1)))
        )
    );
    assert_eq!(world.mib(), [10, 20, 10]);
}

#[test]
fn repair_needs_no_sizes_and_exceeds_the_disk_limit_only_below_min_isr() {
    let mut world = World::from_racks("---").with("t", 2, &[1, 2], 100);
    world.stop(1);
    world
        .machines
        .values_mut()
        .for_each(|machine| machine.disks[0].other = machine.disks[0].total / 100 * 85);
    assert_eq!(
        (world.plan().moves, problems(&world.plan())[0]),
        (vec![], (Unfixed(Reason::BrokerDown(1)), Cause::DiskLimit))
    );

    world.logs[0].state.min_isr = 2;
    assert_eq!(world.clone().rebalance().moves.len(), 1);
    assert_eq!(reasons(&world.plan()), [Reason::BrokerDown(1)]);
    world.machine(3).disks[0].other = 15_560 * MIB;
    assert!(problems(&world.plan()).contains(&(Unfixed(Reason::BrokerDown(1)), Cause::NoRoom)));

    world
        .machines
        .values_mut()
        .for_each(|machine| machine.is_silent = true);
    assert_eq!(reasons(&world.plan()), [Reason::BrokerDown(1)]);
}

#[test]
fn unfixable_problems_are_reported_and_do_not_block_others() {
    let mut world = World::from_racks("---")
        .with("all", 2, &[1, 2, 3], 10)
        .with("one", 1, &[3], 10)
        .with("two", 1, &[3, 1], 10);
    world.stop(3);
    let plan = world.rebalance();
    assert_eq!(
        plan.problems
            .iter()
            .map(ToString::to_string)
            .collect::<Vec<_>>(),
        [
            "broker 3 is down, and its replicas are not replaced, because there is no leader to \
             copy from (one-0)",
            "broker 3 is down, and its replicas are not replaced, because no other broker can take \
             a replica (all-0 and 1 more)",
        ]
    );
    assert_eq!(world.logs[3].state.replicas, [2, 1]);
}

#[test]
fn full_volume_is_freed_minimally_and_within_its_broker_first() {
    let mut world = World::from_racks("--")
        .with("a", 10, &[1], 100)
        .with("b", 10, &[2], 100);
    world.machine(1).disks[0].total = 1100 * MIB;
    add_second_disk(&mut world, 1, 2000);
    world.machine(1).disks[1].other = 1350 * MIB;

    let plan = world.rebalance();
    let copies: Vec<_> = plan
        .moves
        .iter()
        .map(|planned| {
            (
                planned.reason,
                planned.copies[0].broker,
                planned.copies[0].directory.as_deref(),
            )
        })
        .collect();
    assert!(
        copies.len() == 2 && copies.contains(&(Reason::VolumeFull(1), 1, Some("1"))),
        "{copies:?}"
    );
    assert!(
        world.fullness().values().all(|percent| *percent <= 75.0),
        "{:?}",
        world.fullness()
    );
}

#[test]
fn nothing_moves_between_full_volumes_or_to_one_that_is_too_small() {
    let mut world = World::from_racks("---")
        .with("t", 1, &[1], 14_000)
        .with("u", 5, &[2], 100);
    world.machine(2).disks[0].other = 13_500 * MIB;
    world.machine(3).disks[0].total = 100 * MIB;
    let plan = world.plan();
    assert_eq!(plan.moves, []);
    assert_eq!(
        problems(&plan)[..2],
        [1, 2].map(|id| (Unfixed(Reason::VolumeFull(id)), Cause::NoRoom))
    );
}

#[test]
fn other_programs_do_not_make_a_large_volume_count_as_full() {
    let mut world = World::from_racks("--").with("t", 4, &[1], 100);
    world.machines.values_mut().for_each(|machine| {
        machine.disks[0] = Disk {
            total: 1 << 40,
            other: 950 << 30,
            ..Disk::default()
        }
    });
    assert_eq!(problems(&world.rebalance()), []);
    assert_eq!(world.mib(), [200, 200]);
}

#[test]
fn log_directories_of_a_broker_are_balanced() {
    let mut world = World::from_racks("-").with("t", 20, &[1], 100);
    world.machine(1).disks[0].total = 4000 * MIB;
    add_second_disk(&mut world, 1, 4001);
    assert_eq!(
        reasons(&world.rebalance()),
        [Reason::Skew(LoadMetric::Directories)]
    );
    let fullness = world.fullness();
    assert!(
        (fullness[&(1, 0)] - fullness[&(1, 1)]).abs() <= 5.1,
        "{fullness:?}"
    );
}

#[test]
fn a_cordoned_broker_is_neither_filled_nor_emptied() {
    let mut world = World::from_racks("----")
        .with("t", 8, &[1], 100)
        .with("u", 4, &[2], 100);
    [1, 4]
        .into_iter()
        .for_each(|id| world.machine(id).disks[0].is_cordoned = true);
    world.rebalance();
    assert_eq!(world.mib(), [800, 200, 200, 0]);
}

#[test]
fn rackless_broker_gets_only_replacements_for_lost_replicas() {
    let mut world = World::from_racks("ab-").with("t", 6, &[1, 2], 100);
    assert_eq!(problems(&world.rebalance()), [(LeftOut, Cause::NoRack(3))]);
    assert_eq!(world.mib(), [600, 600, 0]);
    world.stop(1);
    world.rebalance();
    assert_eq!(world.mib(), [0, 600, 600]);
}

#[test]
fn leaders_are_balanced_per_topic_and_overall_without_copying() {
    let mut world = World::from_racks("---")
        .with("a", 6, &[1, 2, 3], 10)
        .with("b", 6, &[2, 3, 1], 10)
        .with("c", 6, &[3, 1, 2], 10);
    world = ["d", "e", "f"]
        .into_iter()
        .fold(world, |world, topic| world.with(topic, 1, &[1, 2, 3], 10));
    assert!(
        world
            .rebalance()
            .moves
            .iter()
            .all(|planned| planned.copies.is_empty())
    );
    assert_eq!(
        world.sum(|partition, id| u64::from(
            partition.leader == Some(id) && *partition.name.topic == *"b"
        )),
        [2, 2, 2]
    );
    assert_eq!(world.leaders(), [7, 7, 7]);
}

#[test]
fn leaders_only_mode_chains_transfers_without_copying() {
    let mut world = World::from_racks("----")
        .with("t", 2, &[1, 2], 500)
        .with("t", 1, &[2, 3], 500);
    let (mut balancer, plan) = Balancer::with_one_off_plan(world.now, &world.view(), true, false);
    assert!(plan.moves.iter().all(|planned| planned.copies.is_empty()));
    world.finish(&mut balancer);
    assert_eq!(world.leaders(), [1, 1, 1, 0]);
}

#[test]
fn preferred_leaders_are_elected_after_a_restart() {
    let mut world = World::from_racks("--")
        .with("t", 2, &[1, 2], 1)
        .with("t", 2, &[2, 1], 1);
    world.stop(1);
    world.start(1);
    assert_eq!(reasons(&world.rebalance()), [Reason::Election]);
    assert_eq!(world.leaders(), [2, 2]);
}

#[test]
fn busy_leaders_are_exchanged_for_quiet_ones() {
    let mut world = World::from_racks("--")
        .with("t", 4, &[1, 2], 10)
        .with("t", 4, &[2, 1], 10);
    world.logs[..4]
        .iter_mut()
        .for_each(|log| log.state.rate = MIB);
    assert_eq!(
        reasons(&world.rebalance()),
        [Reason::Skew(LoadMetric::LeaderTraffic)]
    );
    assert_eq!(
        (
            world.leaders(),
            world.sum(|partition, id| if partition.leader == Some(id) {
                partition.rate
            } else {
                0
            })
        ),
        (vec![4, 4], vec![2 * MIB; 2])
    );
}

#[test]
fn busy_replicas_are_exchanged_and_the_bytes_stay_even() {
    let mut world = World::from_racks("--")
        .with("t", 4, &[1], 100)
        .with("t", 4, &[2], 100);
    world.logs[..4]
        .iter_mut()
        .for_each(|log| log.state.rate = MIB);
    assert_eq!(
        reasons(&world.rebalance()),
        [Reason::Skew(LoadMetric::Traffic)]
    );
    assert_eq!(
        (world.mib(), world.sum(|partition, _| partition.rate)),
        (vec![400; 2], vec![2 * MIB; 2])
    );
}

#[test]
fn a_new_broker_gets_some_of_every_topic_even_of_empty_ones() {
    let mut world = World::from_racks("---")
        .with("a", 30, &[1, 2], 100)
        .with("b", 30, &[1, 2], 90)
        .with("c", 30, &[1, 2], 0);
    world.rebalance();
    for topic in ["a", "b", "c"] {
        let replicas = world.sum(|partition, _| u64::from(*partition.name.topic == *topic));
        assert!(replicas[2].abs_diff(20) <= 5, "{topic}: {replicas:?}");
    }
}

#[test]
fn a_small_disk_gets_only_what_fits() {
    let mut world = World::from_racks("---").with("t", 60, &[1], 100);
    world.machine(3).disks[0].total = 1000 * MIB;
    let plan = world.rebalance();
    assert_eq!(
        problems(&plan),
        [(Unfixed(Reason::Skew(LoadMetric::Bytes)), Cause::NoRoom)]
    );
    assert!(
        world.mib()[2] == 700 && world.mib()[0].abs_diff(world.mib()[1]) == 100,
        "{:?}",
        world.mib()
    );
}

#[test]
fn skew_is_shown_only_where_a_move_would_help() {
    let skewed = |world: World| {
        let plan = plan(&world.view(), &PlanScope::skew_detection_only());
        [LoadMetric::Leaders, LoadMetric::Bytes, LoadMetric::Replicas]
            .map(|measure| plan.skewed(measure).1.len())
    };
    assert_eq!(skewed(World::from_racks("---")), [0; 3]);
    assert_eq!(
        skewed(World::from_racks("---").with("t", 1, &[1], 5000)),
        [0; 3]
    );
    assert_eq!(
        skewed(World::from_racks("---").with("t", 2, &[1, 2], 0)),
        [0; 3]
    );
    assert_eq!(
        skewed(
            World::from_racks("abb")
                .with("t", 4, &[1, 2], 50)
                .with("t", 4, &[3, 1], 50)
        )[1..],
        [0; 2],
        "racks leave no choice"
    );

    assert_eq!(
        skewed(World::from_racks("---").with("t", 12, &[1, 2, 3], 50)),
        [3, 0, 0]
    );
    assert_eq!(
        skewed(
            World::from_racks("--")
                .with("t", 1, &[1], 50)
                .with("t", 1, &[2], 5)
                .with("u", 1, &[1], 50)
        ),
        [0, 2, 0]
    );
}

#[test]
fn an_added_broker_gets_the_same_replicas_as_in_a_rebalance() {
    let mut world = World::from_racks("----")
        .with("a", 12, &[1, 2, 3], 100)
        .with("b", 12, &[2, 3, 1], 30)
        .with("c", 12, &[3, 1, 2], 0);
    let assignment = |world: &World| {
        world
            .logs
            .iter()
            .map(|log| (log.state.name.clone(), log.state.replicas.clone()))
            .collect()
    };

    let sizes = world
        .logs
        .iter()
        .map(|log| (log.state.name.clone(), log.state.size))
        .collect();

    let broker = |id| {
        (
            id,
            spread::Broker {
                state: if id == 4 { State::Open } else { State::Settled },
                ..Default::default()
            },
        )
    };

    let goal = PlacementGoal {
        replication_factor: None,
        is_even: true,
    };
    let added = spread::spread(
        &assignment(&world),
        &[].into(),
        &sizes,
        &(1..=4).map(broker).collect(),
        goal,
        Clone::clone,
    );

    world.rebalance();

    // A rebalance also moves replicas between the old brokers.
    let on_new = |all: spread::Assignment<_>| {
        all.into_values()
            .map(|ids| ids.contains(&4))
            .collect::<Vec<_>>()
    };
    assert_eq!(on_new(added.expect("a plan")), on_new(assignment(&world)));
}
