//! A watchdog that aborts a hung test binary, whatever its tests are blocked on.
//!
//! `cargo test` has no timeout, and threads cannot be killed. Fixtures that start a process or
//! broker therefore call [`watch`]. If a test hangs, the others finish first. Once no new test
//! starts within the time limit, the watchdog exits the process.

use std::collections::BTreeSet;
use std::io::Write;
use std::process::Command;
use std::sync::LazyLock;
use std::sync::mpsc::{self, Receiver, Sender};
use std::time::{Duration, Instant};

use rustix::process::{Pid, Signal, kill_process};

/// The environment variable that overrides the time limit, for example for debugging.
pub const LIMIT_VARIABLE: &str = "OTTLA_TEST_LIMIT_SECONDS";
/// Long enough that only a hang reaches it.
const LIMIT_SECONDS: u64 = 600;

/// Starts the watchdog, and tells it that the calling test has begun.
pub fn watch() {
    static TEST_STARTS: LazyLock<Sender<String>> = LazyLock::new(|| {
        let seconds = std::env::var(LIMIT_VARIABLE).map_or(LIMIT_SECONDS, |text| {
            text.parse().expect("a number of seconds")
        });
        let (sender, receiver) = mpsc::channel();
        std::thread::spawn(move || exit_after_inactivity(&receiver, Duration::from_secs(seconds)));
        sender
    });
    // The test harness names each thread after its test.
    let _ = TEST_STARTS.send(std::thread::current().name().unwrap_or_default().to_owned());
}

fn exit_after_inactivity(begun: &Receiver<String>, limit: Duration) {
    let mut known = BTreeSet::new();
    let mut deadline = Instant::now() + limit;
    // Only a test's first call resets the deadline, as an infinite loop may keep starting
    // processes.
    while let Ok(test) = begun.recv_timeout(deadline.saturating_duration_since(Instant::now())) {
        if known.insert(test) {
            deadline = Instant::now() + limit;
        }
    }
    // Write to stderr directly, because the harness would capture and discard `eprintln!`.
    let _ = writeln!(
        std::io::stderr(),
        "\nerror: no test has begun for {} s, so those without a result above hang; \
         {LIMIT_VARIABLE} sets the limit",
        limit.as_secs()
    );
    for process in descendants() {
        let _ = kill_process(process, Signal::KILL);
    }
    std::process::exit(101);
}

/// Returns the tests' descendant processes, which must be killed because no destructors will run.
fn descendants() -> Vec<Pid> {
    let table = Command::new("ps")
        .args(["-A", "-o", "pid=", "-o", "ppid="])
        .output()
        .map(|output| output.stdout)
        .unwrap_or_default();
    let ids: Vec<i32> = String::from_utf8_lossy(&table)
        .split_whitespace()
        .filter_map(|id| id.parse().ok())
        .collect();
    let mut found = Vec::new();
    let mut parents = vec![std::process::id() as i32];
    while let Some(parent) = parents.pop() {
        for row in ids.chunks(2).filter(|row| row.get(1) == Some(&parent)) {
            found.extend(Pid::from_raw(row[0]));
            parents.push(row[0]);
        }
    }
    found
}
