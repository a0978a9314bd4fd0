//! The commands of the services in a build without the feature `services`. They say how to get it.
//!
//! This file is not a part of the library: `src/bin/ottla.rs` includes it.

use std::io::Write;
use std::process::ExitCode;

use ottla_service::colocated::{ColocatedService, NOT_BUILT};
use ottla_tools::OwnCommand;

pub(crate) const SERVICES: &[ColocatedService] = &[];

macro_rules! missing {
    ($($name:literal),*) => {
        [$(OwnCommand {
            command: || clap::Command::new($name).hide(true).disable_help_flag(true),
            run: |_| explain($name),
        }),*]
    };
}

pub(crate) const COMMANDS: [OwnCommand; 6] = missing!(
    "connect",
    "create-connect-topics",
    "mirror-maker",
    "schema-registry",
    "sql",
    "ui"
);

fn explain(command: &str) -> ExitCode {
    let _ = writeln!(std::io::stderr(), "ottla {command}: {NOT_BUILT}");
    ExitCode::FAILURE
}
