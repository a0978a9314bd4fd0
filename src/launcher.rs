// The launcher behind programs such as `kafka-topics`. It execs the `ottla` in the same directory,
// which selects the tool by `argv[0]`, so each program takes almost no disk space.
//
// This file is not a part of the library. Each launcher in `src/bin` consists of an `include!` of
// it, which does not allow inner doc comments.

use std::env;
use std::path::PathBuf;
use std::process::{Command, ExitCode};

use ottla_sys::process;

/// Replaces this process with `ottla`, under this program's name. Returns only if that fails.
#[allow(clippy::print_stderr, reason = "the caller reads it")]
fn main() -> ExitCode {
    let name = env!("CARGO_BIN_NAME");
    let ottla = ottla_in_same_directory().unwrap_or_else(|| PathBuf::from("ottla"));
    let mut command = Command::new(ottla);
    process::set_called_name(&mut command, name);

    let error = process::run_in_place(command.args(env::args_os().skip(1)));

    eprintln!(
        "{name}: cannot run ottla, which does the work: {error}. \
         Install it beside {name} or on the PATH"
    );
    ExitCode::FAILURE
}

fn ottla_in_same_directory() -> Option<PathBuf> {
    let ottla = process::executable_path()
        .ok()?
        .with_file_name("ottla")
        .with_extension(env::consts::EXE_EXTENSION);
    ottla.exists().then_some(ottla)
}
