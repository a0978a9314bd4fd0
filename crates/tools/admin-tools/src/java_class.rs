//! Makes `ps` show the Java class name of the equivalent Kafka server or long-running tool.
//!
//! Process monitors search the command line for the class. The stop scripts of Kafka and Confluent
//! also look for the word `java` there, and treat the last word as the config file. So the command
//! line ends with `--java-class CLASS [FILE]`, which `ottla` drops before it reads its arguments.

use std::ffi::{OsStr, OsString};
use std::path::PathBuf;
use std::process::Command;

use ottla_sys::process;

use crate::run_class::CLASSES;

const FLAG: &str = "--java-class";

const CONFLUENT_CLASSES: [(&str, &str); 3] = [
    ("ksql", "io.confluent.ksql.Ksql"),
    (
        "ksql-server-start",
        "io.confluent.ksql.rest.server.KsqlServerMain",
    ),
    (
        "schema-registry-start",
        "io.confluent.kafka.schemaregistry.rest.SchemaRegistryMain",
    ),
];

/// Name suffixes of tools that run until stopped. Short-lived tools are not re-executed.
const LONG_RUNNING_TOOLS: [&str; 6] = [
    "-consumer",
    "-producer",
    "-perf-test",
    "-e2e-latency",
    "-replica-verification",
    "-message-copier",
];

fn classes() -> impl Iterator<Item = (&'static str, &'static str)> {
    CLASSES
        .iter()
        .map(|(tool, class, _)| (*tool, *class))
        .chain(CONFLUENT_CLASSES)
}

/// Returns the arguments to append to a tool's command line.
pub(crate) fn class_args<'a>(tool: &str, file: Option<&'a str>) -> Vec<&'a str> {
    // Confluent's console tools run Kafka's classes.
    let tool = tool.split_once("-console-").map_or_else(
        || tool.to_owned(),
        |(_, kind)| format!("kafka-console-{kind}"),
    );
    classes()
        .find(|(name, _)| *name == tool)
        .map_or_else(Vec::new, |(_, class)| {
            [FLAG, class].into_iter().chain(file).collect()
        })
}

/// Removes [`class_args`] from the end of the arguments. Returns whether they were there.
pub fn strip_class_args(args: &mut Vec<OsString>) -> bool {
    let found = args
        .windows(2)
        .rposition(|pair| pair[0] == FLAG && classes().any(|(_, class)| pair[1] == class));
    let Some(at) = found.filter(|at| args.len() - at <= 3) else {
        return false;
    };
    args.truncate(at);
    true
}

/// Re-executes a long-running tool with its Java class appended, because safe code cannot change
/// its own command line. If that fails, the tool runs without the class. So it does on Windows,
/// where this would take a second process.
pub fn reexec_with_class(tool: &str, called: &OsStr, args: &[OsString]) {
    let words = class_args(tool, None);
    if !cfg!(windows)
        && LONG_RUNNING_TOOLS.iter().any(|end| tool.ends_with(end))
        && !words.is_empty()
        && let Some(program) = program_path(called)
    {
        let mut command = Command::new(program);
        process::set_called_name(&mut command, called);
        let _ = process::run_in_place(command.args(args).args(words));
    }
}

/// Returns the invoked symlink, or else the executable. It determines the process name.
fn program_path(called: &OsStr) -> Option<PathBuf> {
    let file = process::executable_path().ok()?;
    let folders = if called.as_encoded_bytes().contains(&b'/') {
        ".".into()
    } else {
        std::env::var_os("PATH").unwrap_or_default()
    };
    let mut links = std::env::split_paths(&folders).map(|folder| folder.join(called));
    let link = links.find(|link| link.canonicalize().is_ok_and(|target| target == file));
    Some(link.unwrap_or(file))
}
