//! The simulator's command-line options, and two internal subcommands for its child processes.

use std::ffi::OsString;
use std::fmt::Debug;
use std::io::Write;
use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use clap::{Arg, ArgAction, Command, value_parser};

use crate::faults::{FAULTS, Fault, TIER_FAULTS};
use crate::history::{ROUNDS, runs_for_all_fault_pairs};
use crate::kernel::tracee::exec_traced;
use crate::load::ClientTask;
use crate::routine::OPERATIONS;
use crate::runs::{self, Options, Seeds, TieredRuns};
use crate::world::Programs;

/// Returns the choice that `--tell` prints as `name`.
fn parse_name<T: Copy + Debug>(name: &str, choices: &[T]) -> Result<T, String> {
    let names = Vec::from_iter(choices.iter().map(|choice| format!("{choice:?}")));
    let index = names.iter().position(|known| known == name);
    index
        .map(|index| choices[index])
        .ok_or_else(|| format!("the names are {}", names.join(", ")))
}

fn command() -> Command {
    let number = |name: &'static str, help: String| {
        Arg::new(name)
            .long(name)
            .value_name("N")
            .value_parser(value_parser!(u64))
            .help(help)
    };

    let path = |name: &'static str, help: &'static str| {
        Arg::new(name)
            .long(name)
            .value_name("PATH")
            .value_parser(value_parser!(PathBuf))
            .help(help)
    };

    let flag = |name: &'static str, help: &'static str| {
        Arg::new(name)
            .long(name)
            .action(ArgAction::SetTrue)
            .help(help)
    };

    Command::new("ottla-simulator")
        .about(env!("CARGO_PKG_DESCRIPTION"))
        .args([
            path(
                "ottla",
                "The program to test [default: the ottla beside this one]",
            ),
            number("seed", "The first seed [default: 0]".to_owned()),
            number(
                "histories",
                format!(
                    "The number of histories [default: {}, for every pair of faults]",
                    runs_for_all_fault_pairs()
                ),
            ),
            number(
                "seeds",
                "Plays these seeds, which commas separate".to_owned(),
            )
            .value_delimiter(',')
            .conflicts_with_all(["seed", "histories"]),
            number(
                "rounds",
                format!("The number of rounds in a history [default: {ROUNDS}]"),
            ),
            number("seconds", "Begins histories for this long".to_owned()),
            number(
                "jobs",
                "The number of processors to use [default: all]".to_owned(),
            ),
            Arg::new("fault")
                .long("fault")
                .value_name("NAME")
                .value_parser(|name: &str| {
                    parse_name(name, &[FAULTS, TIER_FAULTS, &[Fault::LongAbsence]].concat())
                })
                .help("Adds this fault to every round, under the name that --tell prints"),
            Arg::new("operation")
                .long("operation")
                .value_name("NAME")
                .value_parser(|name: &str| parse_name(name, &OPERATIONS))
                .help("Begins every history with this routine operation [default: each in turn]"),
            flag("faults-only", "Begins no history with a routine operation")
                .conflicts_with("operation"),
            flag(
                "tiered",
                "Gives every history tiered topics [default: one in three]",
            ),
            flag("keep-going", "Goes on after a history has failed"),
            flag(
                "repeat",
                "Plays each history twice, and fails if they differ",
            ),
            Arg::new("tell")
                .long("tell")
                .value_name("RUST_LOG")
                .num_args(0..=1)
                .default_missing_value("")
                .help(
                    "Prints the faults and all that the programs print. Another level than info \
                     changes the history",
                ),
            path(
                "keep",
                "Leaves the disks and the bucket of each history in this directory",
            ),
        ])
}

/// Detects tiered storage support in an `ottla` binary by looking for the `--remote` flag.
fn supports_tiered_storage(ottla: &Path) -> Result<bool> {
    let help = std::process::Command::new(ottla)
        .args(["serve", "--help"])
        .output()
        .with_context(|| ottla.display().to_string())?;
    Ok(String::from_utf8_lossy(&[help.stdout, help.stderr].concat()).contains("--remote"))
}

/// Runs the simulator's command line. Returns whether the simulation passed.
pub fn run() -> Result<bool> {
    let arguments: Vec<OsString> = std::env::args_os().collect();
    match &arguments[1..] {
        [command, rest @ ..] if command == "launch" => return exec_traced(rest).map(|()| true),
        [command, task] if command == "load" => {
            return serde_json::from_str::<ClientTask>(&task.to_string_lossy())?
                .run()
                .map(|()| true);
        }
        _ => {}
    }

    let matches = command().get_matches_from(arguments);
    let number = |name: &str| matches.get_one::<u64>(name).copied();
    let simulator = std::env::current_exe()?;
    let ottla = matches
        .get_one::<PathBuf>("ottla")
        .cloned()
        .unwrap_or_else(|| simulator.with_file_name("ottla"));
    let ottla = ottla
        .canonicalize()
        .with_context(|| format!("{}; build it, or name it with --ottla", ottla.display()))?;
    let focus: Option<Fault> = matches.get_one("fault").copied();
    let needs_tiers =
        matches.get_flag("tiered") || focus.is_some_and(|fault| TIER_FAULTS.contains(&fault));
    let mut tiered = if needs_tiers {
        TieredRuns::Always
    } else {
        TieredRuns::EveryThird
    };

    if matches.contains_id("ottla") && !supports_tiered_storage(&ottla)? {
        ensure!(
            !needs_tiers,
            "{} has no tiered storage; name a later release with --ottla",
            ottla.display()
        );
        writeln!(
            std::io::stderr(),
            "{} has no tiered storage, so no history has tiered topics",
            ottla.display()
        )?;
        tiered = TieredRuns::Never;
    }

    let seeds = match matches.get_many("seeds") {
        Some(seeds) => Seeds::Listed(seeds.copied().collect()),
        None => Seeds::Consecutive {
            first: number("seed").unwrap_or(0),
            count: number("histories")
                .or(number("seconds").map(|_| u64::from(u32::MAX)))
                .unwrap_or_else(runs_for_all_fault_pairs),
        },
    };

    let operations = match matches.get_one("operation") {
        Some(&operation) => vec![operation],
        None if matches.get_flag("faults-only") => Vec::new(),
        None => OPERATIONS.to_vec(),
    };

    runs::run(&Options {
        programs: Programs {
            ottla,
            simulator,
            log_filter: matches.get_one::<String>("tell").cloned(),
        },
        seeds,
        rounds: number("rounds").unwrap_or(ROUNDS),
        focus,
        operations,
        tiered,
        time_limit: number("seconds").map_or(Duration::MAX, Duration::from_secs),
        jobs: number("jobs").map_or(usize::MAX, |jobs| jobs.max(1) as usize),
        stops_at_failure: !matches.get_flag("keep-going"),
        repeats: matches.get_flag("repeat"),
        keep: matches.get_one::<PathBuf>("keep").cloned(),
    })
}
