//! The launcher behind programs such as `kafka-topics`. It execs the `ottla` in the same directory,
//! which selects the tool by `argv[0]`, so each program takes almost no disk space.
//!
//! This file is not a part of the library: each file in `src/bin` includes it.

use std::env;
use std::os::unix::process::CommandExt;
use std::path::PathBuf;
use std::process::{Command, ExitCode};

/// Replaces this process with `ottla` under the name `name`. Returns only if that fails.
#[allow(clippy::print_stderr, reason = "the caller reads it")]
pub(crate) fn run(name: &str) -> ExitCode {
    // On macOS `current_exe` can return a symlink, so resolve it.
    let own = env::current_exe().and_then(|path| if cfg!(target_os = "linux") { Ok(path) } else { path.canonicalize() });
    let beside = own.ok().and_then(|program| Some(program.parent()?.join("ottla")));
    let program = beside.filter(|path| path.exists()).unwrap_or_else(|| PathBuf::from("ottla"));
    let error = Command::new(&program).arg0(name).args(env::args_os().skip(1)).exec();
    eprintln!("{name}: cannot run ottla, which does the work: {error}. Install it beside {name} or on the PATH");
    ExitCode::FAILURE
}
