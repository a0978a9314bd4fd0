//! Tests of the balancer's safety rules. The cluster model itself fails on an unclean election, a
//! changed replication factor, a leaderless move, or cancelling an operator's move.

use std::time::Duration;

use super::MIB;
use super::world::{Disk, MINUTE, SECOND, World, abandoned_move_causes, problems};
use crate::ProblemKind::{Paused, Unfixed};
use crate::{
    ActionDelays, Balancer, Cause, Event, LoadMetric, Move, Partition, Reason, RoundOutput,
};

fn continuous_balancer() -> Balancer {
    Balancer::continuous(ActionDelays::default(), false)
}

/// Returns a balanced cluster of four brokers, each hosting two of the four partitions.
pub(super) fn balanced_cluster() -> World {
    (1..=4).fold(World::from_racks("----"), |world, id| {
        world.with("t", 1, &[id, id % 4 + 1], 100)
    })
}

/// Returns a cluster whose third broker is empty.
pub(super) fn skewed_cluster() -> World {
    World::from_racks("---")
        .with("t", 15, &[1, 2], 100)
        .with("t", 15, &[2, 1], 100)
}

fn one_off_balancer(world: &World) -> Balancer {
    Balancer::with_one_off_plan(world.now, &world.view(), false, false).0
}

fn blocking_causes(round: &RoundOutput) -> Vec<Cause> {
    round
        .events
        .iter()
        .filter_map(|event| {
            if let Event::Hindered(problem) = event {
                Some(problem.cause)
            } else {
                None
            }
        })
        .collect()
}

/// Runs two balancer rounds, `time` apart, and returns the second round's output.
pub(super) fn run_round_after(
    world: &mut World,
    balancer: &mut Balancer,
    time: Duration,
) -> RoundOutput {
    assert_eq!(world.round(balancer, SECOND).begin, []);
    world.round(balancer, time)
}

#[test]
fn dead_brokers_replicas_are_replaced_only_after_the_delay() {
    let mut world = balanced_cluster();
    let mut balancer = continuous_balancer();
    world.stop(4);
    assert_eq!(
        blocking_causes(&world.round(&mut balancer, SECOND)),
        [Cause::Waiting, Cause::Down(4)]
    );
    assert_eq!(
        balancer.next_timer(world.now),
        Some(world.now + 15 * MINUTE)
    );

    let round = world.round(&mut balancer, 15 * MINUTE - SECOND);
    assert!(
        round.begin.is_empty() && round.events.is_empty(),
        "it is said once: {round:?}"
    );

    let round = world.round(&mut balancer, SECOND);
    assert_eq!(
        round
            .begin
            .iter()
            .map(|planned| planned.reason)
            .collect::<Vec<_>>(),
        [Reason::BrokerDown(4); 2]
    );
    assert_eq!(world.mib()[3], 200);

    world.finish(&mut balancer);
    assert_eq!(world.mib()[3], 0);
}

#[test]
fn repair_timer_resets_on_flapping_restart_or_lost_connection() {
    let mut world = balanced_cluster();
    let mut balancer = continuous_balancer();
    let interruptions: [fn(&mut World, &mut Balancer); 3] = [
        |world, balancer| {
            world.start(4);
            world.round(balancer, SECOND);
            world.stop(4);
        },
        |_, balancer| *balancer = continuous_balancer(),
        |_, balancer| balancer.reset_timers(),
    ];

    world.stop(4);
    for interrupt in interruptions {
        assert_eq!(
            run_round_after(&mut world, &mut balancer, 14 * MINUTE).begin,
            []
        );
        interrupt(&mut world, &mut balancer);
    }

    assert_eq!(
        run_round_after(&mut world, &mut balancer, 14 * MINUTE).begin,
        []
    );
    assert_eq!(world.round(&mut balancer, MINUTE).begin.len(), 2);
}

#[test]
fn a_broker_that_is_stopped_to_repair_its_disk_gets_a_timer_of_its_own() {
    let mut world =
        World::from_racks("---")
            .with("t", 1, &[1, 2, 3], 100)
            .with("u", 1, &[1, 2], 100);
    let mut balancer = continuous_balancer();
    world.machine(1).disks.push(Disk {
        total: MIB,
        is_offline: true,
        ..Disk::default()
    });
    world.logs[0].disks.insert(1, 1);
    world.settle();
    assert_eq!(
        run_round_after(&mut world, &mut balancer, 20 * MINUTE).begin,
        []
    );

    world.stop(1);
    assert_eq!(
        run_round_after(&mut world, &mut balancer, 14 * MINUTE).begin,
        []
    );
}

#[test]
fn healing_is_cancelled_if_the_broker_returns() {
    let mut world = balanced_cluster();
    world.stop(4);
    let mut balancer = one_off_balancer(&world);
    world.round(&mut balancer, SECOND);
    world.start(4);
    assert_eq!(world.round(&mut balancer, SECOND).cancel.len(), 2);
    assert_eq!(
        abandoned_move_causes(&world.round(&mut balancer, SECOND)),
        [Cause::Returned(4); 2]
    );
    assert_eq!(world.mib(), [200; 4]);
}

#[test]
fn a_move_is_not_cancelled_if_only_its_new_replica_is_in_sync() {
    let mut world = World::from_racks("------").with("t", 1, &[1, 2], 100);
    world.stop(2);
    let mut balancer = one_off_balancer(&world);
    let target = world.round(&mut balancer, SECOND).begin[0].copies[0].broker;
    world.start(2);
    world.logs[0].state.isr = vec![target];
    world.logs[0].state.leader = Some(target);
    assert_eq!(world.round(&mut balancer, SECOND).cancel, []);
}

#[test]
fn with_over_a_third_of_the_brokers_down_it_only_reports() {
    let mut world = balanced_cluster();
    let mut balancer = continuous_balancer();
    world.stop(2);
    world.stop(4);
    assert_eq!(world.plan().moves, []);
    assert!(
        problems(&world.plan()).contains(&(Unfixed(Reason::BrokerDown(2)), Cause::TooManyDown))
    );
    assert_eq!(
        run_round_after(&mut world, &mut balancer, 60 * MINUTE).begin,
        []
    );
    world.start(2);
    assert_eq!(
        run_round_after(&mut world, &mut balancer, 14 * MINUTE).begin,
        [],
        "the other may be about to return too"
    );
    assert_ne!(world.round(&mut balancer, MINUTE).begin, []);
}

#[test]
fn balancing_starts_after_ten_minutes_of_skew_and_pauses_for_a_restart() {
    let mut world = skewed_cluster();
    let mut balancer = continuous_balancer();
    assert_eq!(
        run_round_after(&mut world, &mut balancer, 9 * MINUTE).begin,
        []
    );

    world.stop(1);
    assert_eq!(
        run_round_after(&mut world, &mut balancer, 5 * MINUTE).begin,
        []
    );
    assert_eq!(
        problems(&Balancer::with_one_off_plan(world.now, &world.view(), true, false).1),
        [(Paused, Cause::Down(1))]
    );

    world.start(1);
    assert_eq!(
        run_round_after(&mut world, &mut balancer, 9 * MINUTE).begin,
        []
    );
    assert_ne!(world.round(&mut balancer, MINUTE).begin, []);

    world.finish(&mut balancer);
    assert!(
        world.mib().iter().all(|mib| mib.abs_diff(2000) <= 100),
        "{:?}",
        world.mib()
    );
}

#[test]
fn skew_below_20_percent_is_fixed_only_by_manual_or_resumed_runs() {
    let skewed = |count| {
        World::from_racks("--")
            .with("t", count, &[1], 10)
            .with("u", 200 - count, &[2], 10)
    };
    assert_eq!(
        run_round_after(&mut skewed(115), &mut continuous_balancer(), 60 * MINUTE).begin,
        []
    );
    assert_eq!(skewed(115).plan().moves.len(), 10);
    assert_eq!(skewed(108).plan().moves, []);
    assert_eq!(
        Balancer::with_one_off_plan(SECOND, &skewed(108).view(), false, true)
            .1
            .moves
            .len(),
        3
    );
}

#[test]
fn converged_balancer_replans_when_load_changes_or_a_blocker_clears() {
    let mut world = World::from_racks("--")
        .with("t", 100, &[1], 10)
        .with("u", 100, &[2], 10);
    let mut balancer = continuous_balancer();
    assert_eq!(
        run_round_after(&mut world, &mut balancer, 60 * MINUTE).begin,
        []
    );

    world.logs[..100]
        .iter_mut()
        .for_each(|log| (log.state.size, log.state.min_isr) = (20 * MIB, 2));
    assert_eq!(
        blocking_causes(&world.round(&mut balancer, SECOND)),
        [Cause::MinIsr]
    );
    assert!(
        run_round_after(&mut world, &mut balancer, 60 * MINUTE)
            .events
            .is_empty()
    );

    world.logs.iter_mut().for_each(|log| log.state.min_isr = 1);
    assert_ne!(
        run_round_after(&mut world, &mut balancer, 10 * MINUTE).begin,
        []
    );
}

#[test]
fn a_partition_moves_at_most_once_in_six_hours() {
    let mut world = World::from_racks("--").with("t", 4, &[1], 100);
    let mut balancer = continuous_balancer();
    run_round_after(&mut world, &mut balancer, 10 * MINUTE);
    world.finish(&mut balancer);
    world
        .logs
        .iter_mut()
        .filter(|log| log.state.replicas == [2])
        .for_each(|log| log.state.size *= 10);
    assert_eq!(
        blocking_causes(&world.round(&mut balancer, SECOND)),
        [Cause::Cooldown]
    );
    assert_eq!(world.round(&mut balancer, 300 * MINUTE).begin, []);
    world.round(&mut balancer, 60 * MINUTE);
    assert_ne!(world.round(&mut balancer, 10 * MINUTE).begin, []);
}

#[test]
fn broker_has_at_most_five_concurrent_moves() {
    let mut world = skewed_cluster();
    let mut balancer = one_off_balancer(&world);
    let copies = |round: RoundOutput| {
        round
            .begin
            .iter()
            .filter(|planned| !planned.copies.is_empty())
            .count()
    };
    assert_eq!(
        [
            copies(world.round(&mut balancer, SECOND)),
            copies(world.round(&mut balancer, SECOND))
        ],
        [5, 0]
    );
}

#[test]
fn new_balancer_adopts_running_moves_and_plans_from_their_targets() {
    let mut world = skewed_cluster();
    let (mut first, whole) = Balancer::with_one_off_plan(world.now, &world.view(), false, false);
    world.round(&mut first, SECOND);
    let (mut second, rest) = Balancer::with_one_off_plan(world.now, &world.view(), false, true);
    assert_eq!(
        rest.moves
            .iter()
            .filter(|planned| planned.reason == Reason::Resumed)
            .count(),
        5
    );

    let bytes = |moves: &[Move]| moves.iter().map(Move::bytes).sum::<u64>();
    assert_eq!(bytes(&rest.moves), bytes(&whole.moves));
    world.stop(3);
    assert_eq!(world.round(&mut second, SECOND).cancel, []);

    let mut third = one_off_balancer(&world);
    assert_eq!(
        world.round(&mut third, SECOND).cancel.len(),
        5,
        "a new run treats the broker as failed"
    );
}

#[test]
fn replanning_counts_moves_already_leaving_a_full_volume() {
    let mut world = World::from_racks("--")
        .with("t", 10, &[1], 100)
        .with("u", 6, &[2], 100);
    world.machine(1).disks[0].total = 1100 * MIB;
    let mut first = one_off_balancer(&world);
    assert_eq!(world.round(&mut first, SECOND).begin.len(), 2);
    assert!(
        world
            .plan()
            .moves
            .iter()
            .all(|planned| planned.reason == Reason::Resumed)
    );
}

#[test]
fn delayed_file_deletion_does_not_cause_extra_moves() {
    let mut world = World::from_racks("--")
        .with("t", 90, &[1], 10)
        .with("u", 60, &[2], 10);
    world.machine(1).disks[0].total = 1000 * MIB;

    let mut balancer = continuous_balancer();
    for _ in 0..12 {
        world.round(&mut balancer, 5 * SECOND);
        world.copy();
        let left = 900 - world.mib()[0];
        world.machine(1).disks[0].other = left * MIB;
    }

    assert!(
        world.mib() == [750, 750] && balancer.awaits_deletion(),
        "{:?}",
        world.mib()
    );

    world.machine(1).disks[0].other = 0;
    assert!(world.round(&mut balancer, SECOND).begin.is_empty() && !balancer.awaits_deletion());
    world.machine(1).disks[0].other = 100 * MIB;
    assert_ne!(
        world.round(&mut balancer, 3 * MINUTE).begin,
        [],
        "these files are another program's"
    );
}

#[test]
fn manual_reassignments_are_kept_and_pause_all_but_repairs() {
    let mut world = skewed_cluster().with("u", 1, &[1, 2], 100);
    world.machines.insert(4, world.machines[&3].clone());
    world.reassign(30, &[1, 4]);
    assert_eq!(
        (world.plan().moves, problems(&world.plan())),
        (vec![], vec![(Paused, Cause::OthersMove)])
    );
    world.stop(4);
    let mut balancer = continuous_balancer();
    let round = run_round_after(&mut world, &mut balancer, 60 * MINUTE);
    assert!(
        round.has_other_moves && round.cancel.is_empty() && round.begin.is_empty(),
        "{round:?}"
    );
    world.stop(2);
    assert_eq!(world.plan().moves.len(), 30);
}

#[test]
fn manually_changed_or_cancelled_move_ends_the_plan() {
    for is_cancelled in [false, true] {
        let mut world = skewed_cluster();
        let mut balancer = one_off_balancer(&world);
        let one = world
            .round(&mut balancer, SECOND)
            .begin
            .into_iter()
            .find(|planned| !planned.copies.is_empty())
            .expect("a copy");

        if is_cancelled {
            world.cancel(&one.name);
            assert_eq!(
                abandoned_move_causes(&world.round(&mut balancer, SECOND)),
                [],
                "the metadata may be old"
            );
        } else {
            world.reassign(one.name.partition as usize, &[one.to[1], one.to[0]]);
        }

        assert_eq!(
            abandoned_move_causes(&world.round(&mut balancer, MINUTE))[..2],
            [Cause::Changed, Cause::Stopped]
        );
        assert_eq!(balancer.waiting(), []);
    }
}

#[test]
fn no_move_begins_while_another_seems_cancelled() {
    let mut world = skewed_cluster();
    let mut balancer = one_off_balancer(&world);
    let one = world
        .round(&mut balancer, SECOND)
        .begin
        .into_iter()
        .find(|planned| !planned.copies.is_empty())
        .expect("a copy");
    world.round(&mut balancer, SECOND);
    world.cancel(&one.name);
    world.copy();
    assert_eq!(world.round(&mut balancer, SECOND).begin, []);
    assert_ne!(balancer.waiting(), []);
}

#[test]
fn a_move_to_a_broker_that_dies_is_cancelled_and_planned_again() {
    let mut world = World::from_racks("-----").with("t", 1, &[1, 2], 100);
    let mut balancer = continuous_balancer();
    world.stop(2);
    let first = run_round_after(&mut world, &mut balancer, 15 * MINUTE).begin[0].copies[0].broker;
    world.stop(first);
    assert_eq!(
        run_round_after(&mut world, &mut balancer, 15 * MINUTE)
            .cancel
            .len(),
        1
    );
    let round = world.round(&mut balancer, SECOND);
    assert!(
        abandoned_move_causes(&round) == [Cause::Down(first)]
            && round.begin[0].copies[0].broker != first,
        "{round:?}"
    );
}

#[test]
fn a_target_that_fills_gets_no_more_and_its_moves_are_cancelled() {
    let mut world = skewed_cluster();
    let mut balancer = one_off_balancer(&world);
    world.round(&mut balancer, SECOND);
    world.machine(3).disks[0].other = 16_200 * MIB;
    assert_eq!(world.round(&mut balancer, SECOND).cancel.len(), 5);
    let mut causes = world.finish(&mut balancer);
    causes.dedup();
    assert_eq!(
        (causes, world.mib()[2]),
        (vec![Cause::Full(3), Cause::NoRoom], 0)
    );
}

#[test]
fn a_topic_may_be_deleted_while_it_moves() {
    let mut world = skewed_cluster();
    let mut balancer = one_off_balancer(&world);
    world.round(&mut balancer, SECOND);
    world.logs.clear();
    assert!(
        abandoned_move_causes(&world.round(&mut balancer, SECOND))
            .iter()
            .all(|cause| *cause == Cause::Deleted)
            && balancer.is_idle()
    );
}

#[test]
fn stalled_move_is_reported_once_with_the_required_rate() {
    let mut world = World::from_racks("--").with("t", 4, &[1], 100);
    world
        .logs
        .iter_mut()
        .for_each(|log| log.state.rate = 3 * MIB);

    let mut balancer = one_off_balancer(&world);
    let mut stalled = |copied, time| {
        world.logs.iter_mut().for_each(|log| log.copied = copied);
        let events = world.round(&mut balancer, time).events;
        events
            .iter()
            .filter_map(|event| {
                if let Event::Stalled { needs, .. } = event {
                    Some(*needs / MIB)
                } else {
                    None
                }
            })
            .collect()
    };

    let said: [Vec<u64>; 6] = [(0, 0), (0, 0), (1, 11), (1, 9), (1, 1), (1, 20)]
        .map(|(copied, minutes)| stalled(copied, minutes * MINUTE));
    assert_eq!(said, [vec![], vec![], vec![], vec![], vec![6, 6], vec![]]);
}

#[test]
fn a_partition_stays_if_its_move_would_refuse_writes_or_could_not_be_throttled() {
    type Change = fn(&mut Partition);

    let changes: [(Change, Cause); 3] = [
        (|partition| partition.min_isr = 3, Cause::MinIsr),
        (
            |partition| partition.unthrottled = Some(Cause::ThrottlesAll),
            Cause::ThrottlesAll,
        ),
        (|partition| partition.isr.truncate(1), Cause::OutOfSync),
    ];

    for (change, cause) in changes {
        let mut world = skewed_cluster();
        let mut earlier = one_off_balancer(&world);
        world.logs.iter_mut().for_each(|log| change(&mut log.state));
        assert_eq!(
            (world.plan().moves, problems(&world.plan())),
            (
                vec![],
                vec![(Unfixed(Reason::Skew(LoadMetric::Bytes)), cause)]
            )
        );
        assert!(
            world
                .round(&mut earlier, SECOND)
                .begin
                .iter()
                .all(|planned| planned.copies.is_empty()),
            "{cause}"
        );
    }
}

#[test]
fn planning_waits_for_fresh_metadata_after_a_move() {
    let mut world = World::from_racks("----").with("t", 1, &[1, 2], 100);
    let mut balancer = Balancer::continuous(
        ActionDelays {
            heal_after: Duration::ZERO,
            ..ActionDelays::default()
        },
        false,
    );
    world.stop(2);
    world.finish(&mut balancer);
    world.logs[0].state.replicas.push(2);
    world.logs[0].disks.insert(2, 0);
    assert_eq!(world.round(&mut balancer, SECOND).begin, []);
}

#[test]
fn a_refused_move_is_tried_again_after_a_pause() {
    let mut world = World::from_racks("---").with("t", 1, &[1, 2], 100);
    let mut balancer = continuous_balancer();
    world.stop(2);
    let name = run_round_after(&mut world, &mut balancer, 15 * MINUTE)
        .begin
        .remove(0)
        .name;
    world.cancel(&name);
    balancer.refused(world.now, &name);
    assert_eq!(
        run_round_after(&mut world, &mut balancer, MINUTE)
            .begin
            .len(),
        1
    );
}

#[test]
fn rejected_repair_picks_another_destination() {
    let mut world = World::from_racks("----").with("t", 1, &[1, 2], 100);
    let mut balancer = continuous_balancer();
    world.stop(2);
    let first = run_round_after(&mut world, &mut balancer, 15 * MINUTE)
        .begin
        .remove(0);
    world.cancel(&first.name);
    balancer.refused(world.now, &first.name);
    assert_ne!(
        run_round_after(&mut world, &mut balancer, MINUTE).begin[0].to,
        first.to
    );
}

#[test]
fn move_to_a_directory_that_fills_up_is_cancelled() {
    let mut world = World::from_racks("-").with("a", 2, &[1], 7000);
    world.machine(1).disks.push(Disk {
        total: 16_000 * MIB,
        ..Disk::default()
    });
    let mut balancer = continuous_balancer();
    let begun = world.round(&mut balancer, SECOND).begin;
    assert_eq!(
        begun.iter().map(Move::destinations).collect::<Vec<_>>(),
        ["1:1"]
    );
    assert_eq!(world.round(&mut balancer, SECOND).take_back, []);

    world.machine(1).disks[1].other = 15_900 * MIB;
    assert_eq!(
        world.round(&mut balancer, SECOND).take_back,
        [(begun[0].name.clone(), 1, "0".to_owned())]
    );
    let round = world.round(&mut balancer, SECOND);
    assert_eq!(
        (abandoned_move_causes(&round), round.begin),
        (vec![Cause::Full(1)], Vec::new())
    );
}

#[test]
fn moves_survive_restarts_of_brokers_and_of_the_balancer() {
    let mut two_disks = skewed_cluster();
    two_disks.machine(1).disks = [3300, 9000]
        .map(|mib| Disk {
            total: mib * MIB,
            ..Disk::default()
        })
        .into();

    for (mut world, is_replaced) in [
        (skewed_cluster(), false),
        (skewed_cluster(), true),
        (two_disks, false),
    ] {
        let mut balancer = continuous_balancer();
        for time in [SECOND, 10 * MINUTE, SECOND, SECOND] {
            world.round(&mut balancer, time);
        }

        for ids in [&[1][..], &[2], &[3], &[1, 2, 3], &[3]] {
            if is_replaced {
                balancer = continuous_balancer();
            }

            for (is_down, time) in [(true, SECOND), (true, 14 * MINUTE), (false, SECOND)] {
                ids.iter()
                    .for_each(|id| world.machine(*id).is_down = is_down);
                world.settle();
                let round = world.round(&mut balancer, time);
                assert!(
                    round.cancel.is_empty() && abandoned_move_causes(&round).is_empty(),
                    "{ids:?}: {round:?}"
                );
            }

            assert!(
                balancer.running().count() >= 5
                    && balancer
                        .running()
                        .all(|(running, _)| !running.reason.is_replica_repair())
            );
        }

        assert_eq!(world.finish(&mut balancer), []);
    }
}

#[test]
fn neither_a_restart_nor_a_missing_report_lets_a_repair_exceed_the_disk_limit() {
    let mut world = World::from_racks("------").with("t", 1, &[1, 2, 3], 1500);
    let mut balancer = continuous_balancer();
    world.logs[0].state.min_isr = 2;
    (4..=6).for_each(|id| world.machine(id).disks[0].other = 12_000 * MIB);
    world.stop(3);
    assert_eq!(
        blocking_causes(&run_round_after(&mut world, &mut balancer, 15 * MINUTE))[0],
        Cause::DiskLimit
    );

    world.machine(4).is_silent = true;
    assert_eq!(run_round_after(&mut world, &mut balancer, MINUTE).begin, []);
    world.machine(4).is_silent = false;
    world.stop(2);
    assert_eq!(
        run_round_after(&mut world, &mut balancer, 14 * MINUTE).begin,
        []
    );
    assert_eq!(
        world.round(&mut balancer, MINUTE).begin[0].copies.len(),
        1,
        "one copy restores min.insync.replicas"
    );
}
