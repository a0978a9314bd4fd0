//! Seeded random clusters. `OTTLA_HISTORIES` sets their number, and `OTTLA_SEED` the first seed.

use std::collections::BTreeSet;
use std::time::Instant;

use super::world::{Disk, MINUTE, SECOND, World};
use super::{MIB, PARTITION_VISITS, Random};
use crate::{ActionDelays, Balancer, LoadMetric, Move, Partition, ProblemKind, Reason};

fn env_number(name: &str, default: u64) -> u64 {
    std::env::var(name).map_or(default, |text| text.parse().expect("a number"))
}

/// Runs a check for each seed, and fails with the seeds for which it returns an error.
fn check_each_seed(count: u64, pinned: &[u64], check: impl Fn(&mut Random) -> Result<(), String>) {
    let first = env_number("OTTLA_SEED", 0);
    let seeds = (first..first + env_number("OTTLA_HISTORIES", count)).chain(pinned.iter().copied());
    let failed: Vec<String> = seeds
        .filter_map(|seed| {
            Some(format!(
                "OTTLA_SEED={seed}: {}",
                check(&mut Random::new(seed)).err()?
            ))
        })
        .collect();
    assert!(
        failed.is_empty(),
        "{} failed:\n{}",
        failed.len(),
        failed[..failed.len().min(12)].join("\n")
    );
}

fn check(holds: bool, failure: impl FnOnce() -> String) -> Result<(), String> {
    if holds { Ok(()) } else { Err(failure()) }
}

/// Returns a random cluster with replicas skewed to the first brokers, and assorted failures.
fn random_world(random: &mut Random) -> World {
    let count = 2 + random.below(6);
    let racks = random.below(4);
    let rack = |at: u64| {
        if racks == 0 {
            '-'
        } else {
            char::from(b'a' + (at % racks) as u8)
        }
    };

    let mut world = World::from_racks(&(0..count).map(rack).collect::<String>());
    for topic in ["a", "b", "c", "d", "e"]
        .into_iter()
        .take(1 + random.below(5) as usize)
    {
        let mut ids: Vec<i32> = (1..=(count - random.below(count.min(3))) as i32).collect();
        let factor = ids.len().min(1 + random.below(3) as usize);
        let mib = [0, 10, 100, 400][random.below(4) as usize];
        let rate = [0, 0, MIB / 8, MIB][random.below(4) as usize];
        let min_isr = 1 + usize::from(random.one_in(4));
        for _ in 0..1 + random.below(14) {
            random.shuffle(&mut ids);
            let hot = if random.one_in(30) { 8 } else { 1 };
            world = world.with(topic, 1, &ids[..factor], hot * (mib + random.below(mib)));
            let state = &mut world.logs.last_mut().expect("added").state;
            state.rate = hot * (rate + random.below(rate));
            state.min_isr = min_isr;
        }
    }

    for (id, held) in (1..).zip(world.mib()) {
        let disks = &mut world.machine(id).disks;
        disks[0].total = (1000 + held + random.below(3 * held + 4000)) * MIB;
        match random.below(16) {
            0 | 1 => disks[0].total = (held + 1 + held / 8) * MIB,
            2 => disks[0].is_cordoned = true,
            3..=5 => disks.push(Disk {
                total: disks[0].total + 1,
                ..Disk::default()
            }),
            _ => {}
        }
    }

    if random.one_in(4) {
        world.stop(1 + random.below(count) as i32);
    }

    world
}

fn racks(world: &World, replicas: &[i32]) -> usize {
    replicas
        .iter()
        .map(|id| &world.machines[id].rack)
        .collect::<BTreeSet<_>>()
        .len()
}

#[test]
fn plan_fixes_or_reports_every_problem_and_is_idempotent() {
    // In 3114 and 4701, two nearly full volumes swap replicas. In the others, a repair from a late
    // pass needs the space of a move from an earlier one.
    check_each_seed(200, &[3114, 4701, 3148, 33367], |random| {
        let mut world = random_world(random);
        let before = world.clone();
        let (mut balancer, plan) =
            Balancer::with_one_off_plan(world.now, &world.view(), false, false);
        let given_up = world.finish(&mut balancer);
        check(given_up.is_empty(), || format!("gave up: {given_up:?}"))?;

        let names = |reason| {
            plan.problems
                .iter()
                .any(|problem| problem.kind == ProblemKind::Unfixed(reason))
        };
        let rejects_writes = |partition: &Partition| {
            (1..partition.min_isr.min(partition.replicas.len())).contains(&partition.isr.len())
        };
        let limit = if before.logs.iter().any(|log| rejects_writes(&log.state)) {
            95.0
        } else {
            80.0
        };
        let was = before.fullness();

        for ((id, disk), percent) in world
            .fullness()
            .into_iter()
            .filter(|((id, _), _)| !world.machines[id].is_down)
        {
            check(percent <= 80.0 || names(Reason::VolumeFull(id)), || {
                format!("broker {id} is {percent} % full")
            })?;
            check(percent <= was[&(id, disk)].max(limit), || {
                format!("broker {id} was filled to {percent} %")
            })?;
        }

        for (old, new) in before
            .logs
            .iter()
            .zip(&world.logs)
            .map(|(old, new)| (&old.state, &new.state))
        {
            let is_named = |id: &i32| !world.machines[id].is_down || names(Reason::BrokerDown(*id));
            check(new.replicas.iter().all(is_named), || {
                format!("{new:?} is not healed")
            })?;
            check(
                racks(&world, &new.replicas) >= racks(&world, &old.isr),
                || format!("{new:?} has lost a rack"),
            )?;
        }

        let second = world.plan().moves;
        check(second.is_empty(), || {
            format!("a second plan has {} moves: {:?}", second.len(), second[0])
        })
    });
}

#[test]
#[ignore = "slow"]
fn balancer_converges_under_fluctuating_load() {
    check_each_seed(200, &[], |random| {
        let mut world = random_world(random);
        let mut balancer = Balancer::continuous(ActionDelays::default(), false);

        // A down broker pauses balancing until its repair timer expires.
        world.round(&mut balancer, SECOND);

        // Converged means no move for seven hours, which exceeds every timer.
        let mut is_quiet = || {
            world.round(&mut balancer, 420 * MINUTE);
            let is_quiet = balancer.is_idle()
                && world.round(&mut balancer, 15 * MINUTE).begin.is_empty()
                && balancer.is_idle();
            if !is_quiet {
                world.finish(&mut balancer);
            }
            is_quiet
        };

        check((0..8).any(|_| is_quiet()), || {
            "it does not come to rest".to_owned()
        })?;

        let steady = world.logs.clone();
        for _ in 0..24 {
            for (log, steady) in world.logs.iter_mut().zip(&steady) {
                let mut waver = |value: u64| value / 1000 * (900 + random.below(201));
                log.state.size = waver(steady.state.size);
                log.state.rate = waver(steady.state.rate);
            }

            match world.round(&mut balancer, 30 * SECOND).begin.first() {
                // Moving replicas off a volume that has become too full is expected.
                Some(Move {
                    reason: Reason::VolumeFull(_) | Reason::BrokerDown(_) | Reason::Racks,
                    ..
                }) => return Ok(()),
                Some(one) => return Err(format!("it moves again: {one:?}")),
                None => {}
            }
        }

        Ok(())
    });
}

/// Returns a three-rack cluster with partitions of 20 to 100 MiB. The last `empty` brokers are
/// empty, and the first broker of each rack is overloaded.
fn large_world(random: &mut Random, brokers: u64, empty: u64, partitions: u64) -> World {
    let mut world = World::from_racks(
        &"abc"
            .chars()
            .cycle()
            .take(brokers as usize)
            .collect::<String>(),
    );

    world
        .machines
        .values_mut()
        .for_each(|machine| machine.disks[0].total = 1 << 44);

    for topic in (0..partitions.div_ceil(50)).map(|number| format!("{number:06}")) {
        for _ in 0..50 {
            let mut in_rack = |rack: u64| {
                1 + rack
                    + 3 * random
                        .below((brokers - empty - rack).div_ceil(3) + 1)
                        .saturating_sub(1)
            };
            let mut ids = [0, 1, 2].map(|rack| in_rack(rack) as i32);
            random.shuffle(&mut ids);
            world = world.with(&topic, 1, &ids, 20 + random.below(81));
        }
    }

    world
}

#[test]
fn plan_balances_within_5_percent_with_near_minimal_copying() {
    check_each_seed(20, &[], |random| {
        let brokers = 6 + 3 * random.below(3);
        let empty = random.below(4);
        let mut world = large_world(random, brokers, empty, 600);
        let loads = world.mib();
        let plan = world.plan();
        let mean = loads.iter().sum::<u64>() as f64 / brokers as f64;

        // Each partition has a replica in every rack, so bytes can move only within a rack.
        let of_rack = |rack| {
            let beyond = |by: &dyn Fn(f64) -> f64| {
                loads
                    .iter()
                    .skip(rack)
                    .step_by(3)
                    .map(|mib| by(*mib as f64).max(0.0))
                    .sum::<f64>()
            };
            beyond(&|mib| mib - 1.05 * mean).max(beyond(&|mib| 0.95 * mean - mib))
        };

        let least = (0..3).map(of_rack).sum::<f64>();
        let copied = plan.moves.iter().map(Move::bytes).sum::<u64>() / MIB;
        check(copied as f64 <= 1.1 * least, || {
            format!("{copied} MiB are copied, and {least} would do")
        })?;

        for one in &plan.moves {
            let log = world
                .logs
                .iter_mut()
                .find(|log| log.state.name == one.name)
                .expect("a partition");
            log.state.replicas = one.to.clone();
            log.state.leader = Some(one.to[0]);
        }

        check(
            world
                .mib()
                .iter()
                .all(|mib| (*mib as f64 - mean).abs() <= 0.05 * mean),
            || format!("{:?}", world.mib()),
        )?;

        check(
            world
                .leaders()
                .iter()
                .all(|count| count.abs_diff(600 / brokers) <= 30 / brokers),
            || format!("{:?}", world.leaders()),
        )
    });
}

/// Run with `OTTLA_PARTITIONS` and `--nocapture` to print the planning cost for 100 brokers.
#[test]
#[ignore = "slow"]
#[allow(clippy::print_stderr)]
fn planning_cost_is_linear_in_partitions() {
    let looks = |count: u64| {
        let mut random = Random::new(1);
        let mut world = large_world(&mut random, 100, 10, count);
        world.logs.iter_mut().for_each(|log| {
            log.state.rate = random.below(MIB) * if log.state.replicas[0] < 10 { 3 } else { 1 }
        });
        world.stop(50);

        let cluster = world.view();
        drop(world);
        PARTITION_VISITS.set(0);
        let began = Instant::now();
        let (_, plan) = Balancer::with_one_off_plan(SECOND, &cluster, false, false);
        eprintln!(
            "{count} partitions: {} moves in {:?}, {} looks",
            plan.moves.len(),
            began.elapsed(),
            PARTITION_VISITS.get()
        );
        assert!(plan.skewed(LoadMetric::Bytes).1.len() >= 10);

        PARTITION_VISITS.get() / count
    };

    let count = env_number("OTTLA_PARTITIONS", 12_000);
    let few = looks(3_000);
    let many = looks(count);
    assert!(
        many <= 2 * few,
        "{few} looks at each of 3,000 partitions, {many} at each of {count}"
    );
}
