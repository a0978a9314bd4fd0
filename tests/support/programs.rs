//! Locates the built binaries, and runs them isolated from the user's environment.

use std::env;
use std::io::{Seek, Write};
use std::path::PathBuf;
use std::process::{Command, Output, Stdio};

/// Returns the directory of the programs under test, which `OTTLA_BIN_DIR` overrides.
pub fn directory() -> PathBuf {
    if let Some(directory) = env::var_os("OTTLA_BIN_DIR") {
        return directory.into();
    }

    // Cargo names the program only to the tests of its own package. Other tests are somewhere
    // below its directory.
    let start = env::var_os("CARGO_BIN_EXE_ottla").map(PathBuf::from);
    let start = start.unwrap_or_else(|| env::current_exe().expect("this program"));
    start
        .ancestors()
        .find(|directory| directory.join("ottla").is_file())
        .expect("ottla is built")
        .to_owned()
}

pub fn path(name: &str) -> PathBuf {
    let path = directory().join(name);
    assert!(path.exists(), "{} is not built", path.display());
    path
}

/// Returns a command without stdin, isolated from the user's profiles, credentials, settings and
/// time zone.
pub fn program(name: &str) -> Command {
    crate::watchdog::watch();
    let mut command = Command::new(path(name));
    command
        .stdin(Stdio::null())
        .env("XDG_CONFIG_HOME", "/nonexistent")
        .env("TZ", "UTC0");
    for (name, _) in env::vars_os() {
        let text = name.to_string_lossy();
        let is_setting = ["AWS_", "OAUTH_", "KAFKA_", "CLICOLOR", "NO_COLOR"]
            .iter()
            .any(|prefix| text.starts_with(prefix));
        if is_setting || text.to_uppercase().ends_with("_PROXY") {
            command.env_remove(&name);
        }
    }
    command
}

pub fn ottla(arguments: &[&str]) -> Command {
    let mut command = program("ottla");
    command.args(arguments);
    command
}

pub fn run(name: &str, arguments: &[&str]) -> Output {
    program(name).args(arguments).output().expect("it runs")
}

/// Runs a program that must succeed, and returns its standard output.
#[track_caller]
pub fn tool(name: &str, arguments: &[&str]) -> String {
    output_of(program(name).args(arguments))
}

/// Runs a command that must succeed, and returns its standard output.
#[track_caller]
pub fn output_of(command: &mut Command) -> String {
    let output = command.output().expect("it runs");
    assert!(
        output.status.success(),
        "{:?}: {output:?}",
        command.get_args()
    );
    String::from_utf8_lossy(&output.stdout).into_owned()
}

pub fn input(content: &[u8]) -> Stdio {
    let mut file = tempfile::tempfile().expect("a temporary file");
    file.write_all(content)
        .and_then(|()| file.rewind())
        .expect("room for the input");
    file.into()
}
