//! The flags that mean the same in every short command where they apply.
//!
//! - `--include` is a regular expression for the whole name. It may be repeated, and replaces the
//!   names of topics or groups.
//! - `-p` lists partitions as `ottla consume` does. Only `topics create` and `topics alter` take a
//!   count instead.

use clap::Arg;
use ottla_cli::args::value;
use ottla_cli::exit::Usage;
use ottla_record_tools::console_consumer::ranges::partition_range;
use ottla_wire::common::pattern::Pattern;

use super::short_args::ShortArgs;

/// No topic has this many partitions, so a longer list is a typo.
const MAX_PARTITIONS: usize = 100_000;

pub(super) fn partitions_flag(name: &'static str) -> Arg {
    value(
        name,
        "PARTITION,...",
        "Only these partitions, such as 0,2,5-7",
    )
}

/// Removes the flag with this name, and returns its partitions as a list without ranges.
pub(super) fn take_partitions(args: &mut ShortArgs, flag: &str) -> Result<Option<String>, Usage> {
    let mut numbers = Vec::new();
    for text in args.take(flag).iter().flat_map(|text| text.split(',')) {
        let range = partition_range(text)?;
        numbers.extend(range.take(MAX_PARTITIONS).map(|number| number.to_string()));
        if numbers.len() >= MAX_PARTITIONS {
            return Err(Usage(format!("-p {text} selects too many partitions")));
        }
    }

    Ok((!numbers.is_empty()).then(|| numbers.join(",")))
}

pub(super) fn check_patterns(args: &ShortArgs) -> Result<(), Usage> {
    for expression in args.values("include") {
        Pattern::whole(expression).map_err(|error| {
            Usage(format!(
                "'{expression}' is not a valid regular expression; {error}"
            ))
        })?;
    }
    Ok(())
}

/// Replaces the values of a repeated `--include` by one expression that matches any of them.
pub(super) fn join_patterns(args: &mut ShortArgs) {
    if args.values("include").len() > 1 {
        let alternatives = args.take("include").join(")|(?:");
        args.add("include", format!("(?:{alternatives})"));
    }
}
