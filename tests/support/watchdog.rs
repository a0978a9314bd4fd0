//! Ends a test program that hangs, whatever its tests wait for: a child, a line or a channel.
//!
//! `cargo test` has no time limit, and one thread cannot stop another. So the fixtures that start a
//! process or a broker call [`watch`]. A test that hangs leaves the others to finish. Then no test
//! begins any more, and the watchdog ends the program.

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
        let seconds = std::env::var(LIMIT_VARIABLE).map_or(LIMIT_SECONDS, |text| text.parse().expect("a number of seconds"));
        let (sender, receiver) = mpsc::channel();
        std::thread::spawn(move || exit_after_inactivity(&receiver, Duration::from_secs(seconds)));
        sender
    });
    // Each test runs on a thread that has its name.
    let _ = TEST_STARTS.send(std::thread::current().name().unwrap_or_default().to_owned());
}

fn exit_after_inactivity(begun: &Receiver<String>, limit: Duration) {
    let mut known = BTreeSet::new();
    let mut deadline = Instant::now() + limit;
    // Only a test's first call counts, because a loop that never ends may start processes too.
    while let Ok(test) = begun.recv_timeout(deadline.saturating_duration_since(Instant::now())) {
        if known.insert(test) {
            deadline = Instant::now() + limit;
        }
    }
    // The harness would capture `eprintln!`, and never show it.
    let _ = writeln!(
        std::io::stderr(),
        "\nerror: no test has begun for {} s, so those without a result above hang; {LIMIT_VARIABLE} sets the limit",
        limit.as_secs()
    );
    for process in descendants() {
        let _ = kill_process(process, Signal::KILL);
    }
    std::process::exit(101);
}

/// Returns the processes that the tests have started, which no destructor will end now.
fn descendants() -> Vec<Pid> {
    let table = Command::new("ps").args(["-A", "-o", "pid=", "-o", "ppid="]).output().map(|output| output.stdout).unwrap_or_default();
    let ids: Vec<i32> = String::from_utf8_lossy(&table).split_whitespace().filter_map(|id| id.parse().ok()).collect();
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
