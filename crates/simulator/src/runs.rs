//! Runs simulations in parallel on all CPUs, and reports the results.

use std::collections::BTreeMap;
use std::io::Write;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::{Duration, Instant};

use anyhow::{Context, Result};
use nix::sched::{CpuSet, sched_getaffinity, sched_setaffinity};
use nix::unistd::Pid;
use parking_lot::Mutex;

use crate::faults::Fault;
use crate::history;
use crate::kernel::SECOND;
use crate::routine::Operation;
use crate::violation::Violation;
use crate::world::{Programs, World};

/// Which simulation runs use tiered storage.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum TieredRuns {
    Never,
    /// The seeds 1, 4, 7 and so on.
    EveryThird,
    Always,
}

pub(crate) enum Seeds {
    Consecutive { first: u64, count: u64 },
    Listed(Vec<u64>),
}

impl Seeds {
    /// Returns the seed of the `index`th simulation run, or `None` past the last run.
    fn get(&self, index: u64) -> Option<u64> {
        match self {
            Seeds::Consecutive { first, count } => {
                first.checked_add(index).filter(|_| index < *count)
            }
            Seeds::Listed(seeds) => seeds.get(index as usize).copied(),
        }
    }
}

pub(crate) struct Options {
    pub(crate) programs: Programs,
    pub(crate) seeds: Seeds,
    pub(crate) rounds: u64,
    /// A fault to inject in every round, in addition to the others.
    pub(crate) focus: Option<Fault>,
    /// The routine operations, which consecutive seeds take in turn.
    pub(crate) operations: Vec<Operation>,
    pub(crate) tiered: TieredRuns,
    /// The time limit after which no new simulation run starts.
    pub(crate) time_limit: Duration,
    pub(crate) jobs: usize,
    pub(crate) stops_at_failure: bool,
    /// Whether to run each seed twice, to check determinism.
    pub(crate) repeats: bool,
    /// The directory in which to keep the simulated disks after each run.
    pub(crate) keep: Option<PathBuf>,
}

#[derive(Debug, Default, PartialEq, Eq)]
struct Outcome {
    /// The invariant that failed, and how.
    failure: Option<(&'static str, String)>,
    simulated_ns: u64,
    calls: u64,
    fingerprint: u64,
    records: usize,
    permitted_losses: usize,
    reached: BTreeMap<&'static str, u64>,
}

/// Saves the output of a failed run, because a failure may not recur.
fn save_output(seed: u64, output: &str, options: &Options) -> Result<PathBuf> {
    let parent = options.keep.clone().unwrap_or_else(std::env::temp_dir);
    let (mut file, path) = tempfile::Builder::new()
        .prefix(&format!("ottla-seed-{seed}-"))
        .suffix(".log")
        .tempfile_in(parent)?
        .keep()?;
    file.write_all(output.as_bytes())?;
    Ok(path)
}

/// Returns a run's outcome and its output.
fn run_seed(seed: u64, options: &Options) -> Result<(Outcome, String)> {
    // Keep the disks on tmpfs if possible. Path lengths are fixed, for determinism.
    let memory = Path::new("/dev/shm");
    let parent = options.keep.clone().unwrap_or_else(|| {
        if memory.is_dir() {
            memory.to_owned()
        } else {
            std::env::temp_dir()
        }
    });

    let root = tempfile::Builder::new()
        .prefix("ottla-")
        .disable_cleanup(options.keep.is_some())
        .tempdir_in(parent.canonicalize()?)?;
    let is_tiered = options.tiered == TieredRuns::Always
        || (options.tiered == TieredRuns::EveryThird && seed % 3 == 1);

    // The seeds 2, 3, 6, 7 and so on, so that only half of them have a balancer that acts.
    let has_absences = seed % 4 >= 2 || options.focus == Some(Fault::LongAbsence);
    let mut world = World::new(
        seed,
        is_tiered,
        has_absences,
        &options.programs,
        root.path(),
    );

    let index = seed.checked_rem(options.operations.len() as u64);
    let operation = index.map(|index| options.operations[index as usize]);
    let failure =
        history::run_simulation(&mut world, seed, options.rounds, options.focus, operation)
            .err()
            .map(|error| match error.downcast::<Violation>() {
                Ok(Violation { invariant, detail }) => (invariant, detail),
                Err(error) => ("the simulator failed", format!("{error:#}")),
            });
    if options.keep.is_some() {
        world.store.save(&root.path().join("bucket"))?;
    }

    let outcome = Outcome {
        failure,
        simulated_ns: world.kernel.now_ns,
        calls: world.kernel.calls,
        fingerprint: world.kernel.fingerprint,
        records: world.checker.committed_records(),
        permitted_losses: world.checker.permitted_losses().len(),
        reached: world.checker.reached.clone(),
    };
    Ok((outcome, world.output.take()))
}

/// Runs the simulations and returns whether all passed.
pub(crate) fn run(options: &Options) -> Result<bool> {
    let allowed = sched_getaffinity(Pid::from_raw(0))?;
    let processors: Vec<usize> = (0..CpuSet::count())
        .filter(|&cpu| allowed.is_set(cpu).unwrap_or(false))
        .take(options.jobs)
        .collect();
    let started = Instant::now();
    let next = AtomicU64::new(0);
    let is_stopped = AtomicBool::new(false);
    let outcomes = Mutex::new(BTreeMap::new());

    let work = |processor: usize| -> Result<()> {
        // Pin to one CPU, which is fastest because the simulator and its programs never run in
        // parallel.
        let mut only = CpuSet::new();
        only.set(processor)?;
        sched_setaffinity(Pid::from_raw(0), &only)?;

        while let Some(seed) = options.seeds.get(next.fetch_add(1, Ordering::Relaxed))
            && !is_stopped.load(Ordering::Relaxed)
            && started.elapsed() < options.time_limit
        {
            let (mut outcome, mut output) = run_seed(seed, options)?;
            if options.repeats && outcome.failure.is_none() {
                let (again, second_output) = run_seed(seed, options)?;
                output += &second_output;
                outcome.failure = (again != outcome).then(|| {
                    (
                        "the simulator failed",
                        format!("{outcome:?} became {again:?}"),
                    )
                });
            }

            if let Some((invariant, detail)) = &outcome.failure {
                let failure = format!(
                    "seed {seed}, at {} s: {invariant}: {detail}\n",
                    outcome.simulated_ns / SECOND
                );
                std::io::stdout().write_all(failure.as_bytes())?;
                writeln!(
                    std::io::stdout(),
                    "the output of seed {seed} is in {}",
                    save_output(seed, &(output + &failure), options)?.display()
                )?;
                if options.stops_at_failure {
                    is_stopped.store(true, Ordering::Relaxed);
                }
            }

            outcomes.lock().insert(seed, outcome);
        }

        Ok(())
    };

    std::thread::scope(|scope| {
        let workers: Vec<_> = processors
            .iter()
            .map(|&processor| scope.spawn(move || work(processor)))
            .collect();
        workers
            .into_iter()
            .try_for_each(|worker| worker.join().ok().context("the simulator has panicked")?)
    })?;

    summarize(&outcomes.into_inner(), started.elapsed())
}

/// Prints the totals and the coverage counters. Returns whether all histories passed.
fn summarize(outcomes: &BTreeMap<u64, Outcome>, elapsed: Duration) -> Result<bool> {
    let sum = |field: fn(&Outcome) -> u64| outcomes.values().map(field).sum::<u64>();
    let mut out = std::io::stdout();
    writeln!(
        out,
        "{} minutes simulated in {} s: {} system calls, {} committed records, {} partitions with a \
         permitted loss",
        sum(|report| report.simulated_ns) / SECOND / 60,
        elapsed.as_secs(),
        sum(|report| report.calls),
        sum(|report| report.records as u64),
        sum(|report| report.permitted_losses as u64),
    )?;

    let mut reached: BTreeMap<&str, u64> = BTreeMap::new();
    outcomes
        .values()
        .flat_map(|outcome| &outcome.reached)
        .for_each(|(place, count)| *reached.entry(place).or_default() += count);
    reached
        .iter()
        .try_for_each(|(place, count)| writeln!(out, "{place}: {count}"))?;

    let failed: Vec<u64> = outcomes
        .iter()
        .filter(|(_, outcome)| outcome.failure.is_some())
        .map(|(&seed, _)| seed)
        .collect();

    if let Some(seed) = failed.first() {
        writeln!(
            out,
            "to see a history, add: --seed {seed} --histories 1 --tell"
        )?;
    }

    writeln!(
        out,
        "histories: {} passed, {} failed",
        outcomes.len() - failed.len(),
        failed.len()
    )?;
    Ok(failed.is_empty())
}
