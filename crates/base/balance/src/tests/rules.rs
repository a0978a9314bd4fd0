//! Tests of the balancer's modes and limits.

use super::MIB;
use super::guards::{balanced_cluster, run_round_after, skewed_cluster};
use super::world::{MINUTE, SECOND, World};
use crate::{ActionDelays, Balancer, Cause, DiskLimit, Mode, Reason, Rules};

fn balancer_with_rules(rules: Rules) -> Balancer {
    let mut balancer = Balancer::default();
    balancer.configure(ActionDelays::default(), rules);
    balancer
}

fn rules_with_mode(mode: Mode) -> Rules {
    Rules {
        mode,
        ..Rules::default()
    }
}

#[test]
fn each_mode_plans_and_starts_only_its_kinds_of_moves() {
    let mut broken = balanced_cluster();
    broken.stop(4);

    let paused = Rules {
        is_paused: true,
        ..Rules::default()
    };
    for (rules, expected) in [
        (rules_with_mode(Mode::Off), ["", ""]),
        (rules_with_mode(Mode::Advise), ["plans", "plans"]),
        (paused, ["plans", "plans"]),
        (rules_with_mode(Mode::Heal), ["begins", ""]),
        (rules_with_mode(Mode::Balance), ["begins", "begins"]),
    ] {
        let outcome = |mut world: World| {
            let mut balancer = balancer_with_rules(rules);
            let has_begun = !run_round_after(&mut world, &mut balancer, 20 * MINUTE)
                .begin
                .is_empty();
            [(has_begun, "begins"), (!balancer.is_idle(), "plans")]
                .iter()
                .find(|outcome| outcome.0)
                .map_or("", |outcome| outcome.1)
        };
        assert_eq!(
            [broken.clone(), skewed_cluster()].map(outcome),
            expected,
            "{rules:?}"
        );
    }
}

#[test]
fn reconfiguration_does_not_reset_timers() {
    let mut world = balanced_cluster();
    let mut balancer = balancer_with_rules(rules_with_mode(Mode::Advise));
    world.stop(4);
    run_round_after(&mut world, &mut balancer, 10 * MINUTE);
    balancer.configure(
        ActionDelays {
            heal_after: 11 * MINUTE,
            ..ActionDelays::default()
        },
        rules_with_mode(Mode::Heal),
    );
    assert_eq!(
        run_round_after(&mut world, &mut balancer, MINUTE)
            .begin
            .len(),
        2
    );
}

#[test]
fn a_balancer_that_is_switched_off_still_cancels_a_move_to_a_dead_broker() {
    let mut world = skewed_cluster();
    let mut balancer = balancer_with_rules(Rules::default());
    let begun = run_round_after(&mut world, &mut balancer, 20 * MINUTE)
        .begin
        .iter()
        .filter(|planned| !planned.copies.is_empty())
        .count();
    balancer.configure(ActionDelays::default(), rules_with_mode(Mode::Off));
    world.stop(3);
    assert_eq!(
        (
            begun,
            run_round_after(&mut world, &mut balancer, 15 * MINUTE)
                .cancel
                .len()
        ),
        (5, 5)
    );
}

#[test]
fn advised_move_is_dropped_once_applied_manually() {
    let mut world = skewed_cluster();
    let mut balancer = balancer_with_rules(rules_with_mode(Mode::Advise));
    run_round_after(&mut world, &mut balancer, 20 * MINUTE);
    assert!(!balancer.is_idle());
    world.rebalance();
    world.round(&mut balancer, SECOND);
    assert_eq!(balancer.waiting(), []);
}

#[test]
fn excluded_topic_is_repaired_but_not_balanced() {
    let mut world = World::from_racks("----").with("t", 12, &[1, 2], 100);
    let mut balancer = balancer_with_rules(Rules::default());
    world
        .logs
        .iter_mut()
        .for_each(|log| log.state.is_excluded = true);
    assert_eq!(
        run_round_after(&mut world, &mut balancer, 20 * MINUTE).begin,
        []
    );
    assert!(
        balancer
            .problems()
            .iter()
            .any(|problem| problem.cause == Cause::Excluded),
        "{:?}",
        balancer.problems()
    );

    world.stop(2);
    run_round_after(&mut world, &mut balancer, 20 * MINUTE);
    world.finish(&mut balancer);
    assert_eq!((world.mib()[1], world.leaders()[0]), (0, 12));
}

#[test]
fn disk_and_move_limits_are_configurable() {
    let begun = |rules: Rules| {
        let mut world = skewed_cluster();
        world.machine(1).disks[0].total = 5000 * MIB;
        world
            .round(&mut balancer_with_rules(rules), SECOND)
            .begin
            .iter()
            .filter(|planned| planned.reason == Reason::VolumeFull(1))
            .count()
    };

    let lower = Rules {
        disk_limit: DiskLimit(57),
        ..rules_with_mode(Mode::Heal)
    };
    assert_eq!(
        [
            rules_with_mode(Mode::Heal),
            lower,
            Rules {
                max_moves: 2,
                ..lower
            }
        ]
        .map(begun),
        [0, 4, 2]
    );
}

#[test]
fn in_sync_replacement_is_kept_when_the_broker_returns() {
    let mut world = World::from_racks("-------").with("t", 1, &[1, 2, 3], 100);
    let mut balancer = balancer_with_rules(rules_with_mode(Mode::Heal));
    [2, 3].into_iter().for_each(|id| world.stop(id));
    let arrived = run_round_after(&mut world, &mut balancer, 20 * MINUTE).begin[0].copies[0].broker;
    world.start(2);
    world.logs[0].state.isr = vec![1, arrived];
    assert_eq!(world.round(&mut balancer, SECOND).cancel, []);
}

#[test]
fn a_new_broker_gets_its_share_of_partitions_that_have_just_moved() {
    let mut world = World::from_racks("----").with("t", 40, &[1, 2], 100);
    let mut balancer = balancer_with_rules(Rules::default());
    let mut settle = |world: &mut World| {
        run_round_after(world, &mut balancer, 20 * MINUTE);
        world.finish(&mut balancer);
    };
    settle(&mut world);
    world.machines.insert(5, world.machines[&4].clone());
    settle(&mut world);
    assert_eq!(world.mib(), [1600; 5]);
}

#[test]
fn unresponsive_broker_stays_cordoned_and_unknown_sizes_count_as_large() {
    let mut world = World::from_racks("----").with("t", 8, &[1, 2], 100);
    let mut balancer = balancer_with_rules(Rules {
        max_moves: 1,
        ..rules_with_mode(Mode::Heal)
    });
    world.stop(2);
    [1, 3, 4]
        .into_iter()
        .for_each(|id| world.machine(id).is_silent = true);
    world.machine(3).disks[0].is_cordoned = true;
    world.logs.iter_mut().for_each(|log| log.state.size = 0);
    assert_eq!(
        run_round_after(&mut world, &mut balancer, 20 * MINUTE)
            .begin
            .iter()
            .map(|planned| &planned.to)
            .collect::<Vec<_>>(),
        [&[1, 4]]
    );

    world.round(&mut balancer, SECOND);
    world.round(&mut balancer, 20 * MINUTE);
    assert!(
        !balancer.is_stalled(&world.logs[0].state.name),
        "nobody has said how far the copy is"
    );
}

#[test]
fn balancing_moves_never_delay_repairs() {
    let mut world =
        World::from_racks("-----")
            .with("t", 6, &[1, 2], 100)
            .with("t", 6, &[3, 2], 100);
    let mut balancer = balancer_with_rules(Rules::default());
    let evening = run_round_after(&mut world, &mut balancer, 20 * MINUTE).begin;
    let copies: Vec<_> = evening
        .iter()
        .filter(|planned| !planned.copies.is_empty())
        .collect();
    world.cancel(&copies[0].name);
    run_round_after(&mut world, &mut balancer, 40 * SECOND);

    balancer.configure(
        ActionDelays {
            heal_after: SECOND,
            ..ActionDelays::default()
        },
        Rules {
            max_moves: 100,
            ..Rules::default()
        },
    );

    world.stop(2);
    (0..5).for_each(|_| drop(world.round(&mut balancer, SECOND)));

    for state in world.logs.iter().map(|log| &log.state) {
        assert!(
            state.target.as_ref().is_some_and(|to| !to.contains(&2)),
            "{state:?}"
        );
    }
}
