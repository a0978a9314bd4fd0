// The launcher behind programs such as `kafka-topics`. It execs the `ottla` in the same directory,
// which selects the tool by `argv[0]`, so each program takes almost no disk space.
//
// This file is not a part of the library. Each launcher in `src/bin` consists of an `include!` of
// it, which does not allow inner doc comments.

use std::env;
use std::os::unix::process::CommandExt;
use std::path::PathBuf;
use std::process::{Command, ExitCode};

/// Replaces this process with `ottla`, under this program's name. Returns only if that fails.
#[allow(clippy::print_stderr, reason = "the caller reads it")]
fn main() -> ExitCode {
    let name = env!("CARGO_BIN_NAME");
    let ottla = ottla_in_same_directory().unwrap_or_else(|| PathBuf::from("ottla"));
    let arguments = env::args_os().skip(1);

    let error = Command::new(ottla).arg0(name).args(arguments).exec();

    eprintln!(
        "{name}: cannot run ottla, which does the work: {error}. \
         Install it beside {name} or on the PATH"
    );
    ExitCode::FAILURE
}

fn ottla_in_same_directory() -> Option<PathBuf> {
    let mut launcher = env::current_exe().ok()?;
    // On macOS `current_exe` can return a symlink, so resolve it.
    if !cfg!(target_os = "linux") {
        launcher = launcher.canonicalize().ok()?;
    }

    let ottla = launcher.parent()?.join("ottla");
    ottla.exists().then_some(ottla)
}
