//! Finds server processes by their marker environment variable, in `/proc` or else with `ps`.

use std::fs;
use std::path::Path;
use std::process::Command;

use ottla_cli::exit::Failure;

use super::{MARKER_VAR, ServerMarker};

/// Returns the visible processes that have the marker variable and run this `ottla` subcommand. The
/// subcommand is checked because a server's child processes inherit the marker variable.
pub(super) fn find_running(command: &str) -> anyhow::Result<Vec<(u32, ServerMarker)>> {
    if cfg!(windows) {
        let failure = Failure::new("stopping a server this way is not available on Windows");
        return Err(failure.advise("press Ctrl-C in its window").into());
    }

    if let Ok(processes) = fs::read_dir("/proc") {
        return Ok(processes
            .filter_map(|entry| read_marker(&entry.ok()?, command))
            .collect());
    }
    list_with_ps(command).ok_or_else(|| {
        let failure = Failure::new("cannot list processes on this system");
        failure
            .advise("stop the broker by its process id instead")
            .into()
    })
}

/// Returns the process of a `/proc` entry and its marker, if it has one and its first argument is
/// `command`.
fn read_marker(entry: &fs::DirEntry, command: &str) -> Option<(u32, ServerMarker)> {
    let process = entry.file_name().to_str()?.parse().ok()?;
    let words = fs::read(entry.path().join("cmdline")).ok()?;
    let is_server = words.split(|byte| *byte == 0).nth(1) == Some(command.as_bytes());
    let environment = fs::read(entry.path().join("environ")).ok()?;
    let value = environment.split(|byte| *byte == 0).find_map(|variable| {
        variable
            .strip_prefix(MARKER_VAR.as_bytes())?
            .strip_prefix(b"=")
    })?;
    is_server.then(|| {
        (
            process,
            ServerMarker::parse(&String::from_utf8_lossy(value)),
        )
    })
}

/// Lists servers with `ps`, or returns `None` if it fails. `ps` prints arguments and environment on
/// one line, so a second call is needed to tell them apart.
fn list_with_ps(command: &str) -> Option<Vec<(u32, ServerMarker)>> {
    let all = ps(&["axww", "-o", "pid=", "-o", "command="]).filter(|all| !all.is_empty())?;
    let mut found = Vec::new();
    for (id, words) in all.lines().filter_map(|line| line.trim().split_once(' ')) {
        let words = words.trim_start();
        let Some(process) = id
            .parse()
            .ok()
            .filter(|_| is_first_argument(command, words))
        else {
            continue;
        };

        let with_variables = ps(&["eww", "-o", "command=", "-p", id])?;
        let variables = with_variables
            .trim()
            .strip_prefix(words)
            .unwrap_or_default();
        let value = variables
            .split(' ')
            .find_map(|variable| variable.strip_prefix(MARKER_VAR)?.strip_prefix('='));
        found.extend(value.map(|value| (process, ServerMarker::parse(value))));
    }

    Some(found)
}

/// Runs `ps`. Returns empty output if the queried process has already exited.
fn ps(arguments: &[&str]) -> Option<String> {
    let output = Command::new("ps").args(arguments).output().ok()?;
    let has_answered =
        output.status.success() || (output.status.code() == Some(1) && output.stderr.is_empty());
    has_answered.then(|| String::from_utf8_lossy(&output.stdout).into_owned())
}

/// Returns whether `command` is the first argument in a `ps` line. Paths may have spaces.
fn is_first_argument(command: &str, words: &str) -> bool {
    words.match_indices(' ').any(|(at, _)| {
        let program = &words[..at];
        let arguments = &words[at + 1..];
        arguments.split(' ').next() == Some(command)
            && (!program.contains(' ') || Path::new(program).is_file())
    })
}

#[cfg(test)]
mod tests {
    use std::io::{BufRead, BufReader, Write};
    use std::process::{Child, Stdio};

    use super::*;

    const CHILD_PROCESS_VAR: &str = "OTTLA_TEST_IS_LISTED";

    /// The fake servers are this test binary, because macOS hides the environment of system
    /// programs. The test harness treats their subcommand as another filter.
    #[test]
    fn ps_finds_only_marked_processes_of_the_command() {
        if std::env::var_os(CHILD_PROCESS_VAR).is_some() {
            writeln!(std::io::stdout(), "running").unwrap();
            return drop(std::io::read_to_string(std::io::stdin()));
        }
        if Command::new("ps").output().is_err() {
            return writeln!(std::io::stderr(), "skipped: ps is not installed").unwrap();
        }

        let dir = tempfile::tempdir().unwrap();
        let program = dir.path().join("with a space");
        let command = format!("serve-{}", std::process::id());
        ottla_sys::files::link_program(&std::env::current_exe().unwrap(), &program).unwrap();

        let start = |words: &[&str], mark: Option<&str>| {
            let mut server = Command::new(&program);
            server
                .args(words)
                .args(["--exact", std::thread::current().name().unwrap()])
                .env(CHILD_PROCESS_VAR, "1")
                .env_remove(MARKER_VAR);

            let mut server = server
                .envs(mark.map(|mark| (MARKER_VAR, mark)))
                .stdin(Stdio::piped())
                .stdout(Stdio::piped())
                .spawn()
                .unwrap();
            assert!(
                BufReader::new(server.stdout.as_mut().unwrap())
                    .lines()
                    .any(|line| line.unwrap().ends_with("running"))
            );

            server
        };

        let servers: [Child; 4] = [
            start(&[&command], Some("7:broker,controller")),
            start(&[&command], None),
            start(&[&command, &format!("{MARKER_VAR}=8:broker")], None),
            start(&["service", &command], Some("9:broker")),
        ];
        let expected = vec![(servers[0].id(), ServerMarker::parse("7:broker,controller"))];
        assert_eq!(list_with_ps(&command), Some(expected.clone()));
        assert_eq!(find_running(&command).unwrap(), expected);

        for mut server in servers {
            server.wait().unwrap();
        }
        assert_eq!(list_with_ps(&command), Some(Vec::new()));
    }
}
