//! Requires a unit in the durations of ottla's own commands, where a plain number could mean
//! seconds as well as milliseconds. The flags that Kafka's tools have keep Kafka's syntax.

use clap::{Arg, Command};

use super::{TIMEOUT_ARG_ID, connection};
use crate::exit::Usage;
use crate::time;

/// The flags that a tool reads as a plain number, although their names have no unit. The parsers
/// of the other duration flags take no plain number.
const TIMEOUTS: [&str; 2] = ["timeout", "query-timeout"];
const WATCH: &str = "watch";

/// The names of Kafka's and Confluent's tools begin like this.
const TOOL_PREFIXES: [&str; 7] = [
    "kafka-",
    "connect-",
    "dump-log",
    "ksql",
    "run-ksql",
    "schema-registry-",
    "storage",
];

pub(super) fn is_own_command(command: &Command) -> bool {
    let name = command.get_name();
    !TOOL_PREFIXES.iter().any(|prefix| name.starts_with(prefix))
}

/// Shows in the help of an own command that a flag needs a unit.
pub fn with_duration_unit(arg: Arg) -> Arg {
    let is_duration = arg
        .get_long()
        .is_some_and(|long| long == WATCH || TIMEOUTS.contains(&long));
    if is_duration && arg.get_action().takes_values() {
        arg.value_name("DURATION")
    } else {
        arg
    }
}

/// Checks the `value` of the flag that the user typed as `name` among the arguments `typed`, and
/// returns it in a form that the tool reads.
pub(super) fn read(
    command: &Command,
    arg: &Arg,
    name: &str,
    value: String,
    typed: &[String],
) -> Result<String, Usage> {
    // `ksql` passes its flags on to `ottla sql`.
    let is_own = is_own_command(command) && !typed.iter().any(|word| word == "--as-ksql");
    let is_added_flag = arg.get_id() == TIMEOUT_ARG_ID;
    if !(is_own || (is_added_flag && connection::is_called_through_ottla(command))) {
        return Ok(value);
    }

    // `--timeout` also stands for `--timeout-ms`.
    let flag = match name {
        "timeout" => name,
        _ => arg.get_long().unwrap_or(name),
    };
    if flag != WATCH && !TIMEOUTS.contains(&flag) {
        return Ok(value);
    }

    let is_number = value.starts_with(|first: char| first.is_ascii_digit())
        && value
            .chars()
            .all(|next| next.is_ascii_digit() || next == '.');
    let value = match value.as_str() {
        "0" => "0s".to_owned(),
        _ if is_number => {
            return Err(Usage(format!(
                "--{flag} needs a unit; write {value}ms for milliseconds, or {value}s for seconds"
            )));
        }
        _ => value,
    };

    match time::duration_ms(&value) {
        Ok(millis) if flag == WATCH => Ok((millis as f64 / 1000.0).to_string()),
        // The word after `--watch` may be the name of a group.
        Err(reason) if flag != WATCH => Err(Usage(format!("--{flag}: {reason}"))),
        _ => Ok(value),
    }
}
