//! The definition of a tool: its name, arguments and entry point.

use clap::Command;

use crate::args::Options;
use crate::exit::Exit;
use crate::session::Session;

/// The parser that Kafka's own tool uses, which decides how help and errors appear.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Parser {
    /// Help is printed on standard error and counts as a failure.
    Jopt,
    /// Like `Jopt`, but an empty command line reports missing required options instead of help.
    JoptWithRequired,
    /// Help is printed on standard output and counts as a success. There is no `--version`, and
    /// users may shorten the names of flags.
    Argparse4j,
    /// Like `Argparse4j`, but help counts as a failure, because the tool uses `parseArgsOrFail`.
    Argparse4jOrFail,
}

pub struct Tool {
    /// Kafka's name for the tool, such as `kafka-topics`.
    pub name: &'static str,
    pub parser: Parser,
    /// Defines the arguments. Help, completions and man pages are generated from this definition
    /// too.
    pub command: fn() -> Command,
    /// Runs the tool. If it returns an error, that is printed on one line.
    pub run: fn(&mut Session, &Options) -> anyhow::Result<Exit>,
}

impl Tool {
    /// Returns the tool's `ottla` subcommand name.
    pub fn noun(&self) -> &'static str {
        self.name.trim_start_matches("kafka-")
    }
}
