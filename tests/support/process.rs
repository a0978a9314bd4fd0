//! Child processes that end with their test, and the signals that tests send them.

use std::io::{BufRead, BufReader};
use std::ops::{Deref, DerefMut};
use std::process::{Child, Command, Stdio};
use std::sync::mpsc::{self, Receiver};
use std::sync::{LazyLock, Mutex};

use rustix::process::{Pid, Signal, WaitId, WaitIdOptions, kill_process, waitid};
use tempfile::TempDir;

use crate::wait::{TIMEOUT, eventually};

/// A child process that is killed when it is dropped.
pub struct Process {
    child: Child,
    stdout: Option<Mutex<Lines>>,
    /// The `TMPDIR` of an ephemeral broker, which cannot remove its data when it is killed.
    _temporary_dir: Option<TempDir>,
}

/// The standard output of a server. A thread reads it, so that the server never blocks on the pipe.
struct Lines {
    seen: Vec<String>,
    unseen: Receiver<String>,
}

impl Process {
    pub fn spawn(command: &mut Command) -> Process {
        crate::watchdog::watch();
        let is_ephemeral = command.get_args().any(|word| word == "--ephemeral");
        let has_own_dir = command
            .get_envs()
            .any(|(name, value)| name == "TMPDIR" && value.is_some());
        let temporary_dir =
            (is_ephemeral && !has_own_dir).then(|| tempfile::tempdir().expect("a directory"));

        if let Some(dir) = &temporary_dir {
            command.env("TMPDIR", dir.path());
        }
        let child = command.spawn().expect("it starts");
        // A test may run the command again, after this directory is gone.
        if temporary_dir.is_some() {
            command.env_remove("TMPDIR");
        }

        Process {
            child,
            stdout: None,
            _temporary_dir: temporary_dir,
        }
    }

    /// Starts a server, and waits until it prints `text`. Also returns the word that follows.
    #[track_caller]
    pub fn start(command: &mut Command, text: &str) -> (Process, String) {
        let (process, word) = Process::try_start(command, text);
        let Some(word) = word else {
            panic!("{:?} did not print {text:?}", command.get_args())
        };
        (process, word)
    }

    /// Like [`Process::start`], for a server that may exit before it is ready.
    pub fn try_start(command: &mut Command, text: &str) -> (Process, Option<String>) {
        let mut process = Process::spawn(command.stdout(Stdio::piped()));
        let stdout = BufReader::new(process.child.stdout.take().expect("a piped stdout"));
        let (sender, unseen) = mpsc::channel();
        std::thread::spawn(move || {
            stdout
                .lines()
                .map_while(Result::ok)
                .for_each(|line| drop(sender.send(line)))
        });
        process.stdout = Some(Mutex::new(Lines {
            seen: Vec::new(),
            unseen,
        }));
        let word = process.word_after(text);
        (process, word)
    }

    /// Waits for the first output line with `text`. Returns `None` if the server exits or hangs.
    pub fn line_with(&self, text: &str) -> Option<String> {
        let mut lines = self
            .stdout
            .as_ref()
            .expect("a process from `start`")
            .lock()
            .expect("not poisoned");
        loop {
            if let Some(line) = lines.seen.iter().find(|line| line.contains(text)) {
                return Some(line.clone());
            }
            let line = lines.unseen.recv_timeout(TIMEOUT).ok()?;
            lines.seen.push(line);
        }
    }

    /// Like [`Process::line_with`], but returns only the word after `text`, such as an address.
    pub fn word_after(&self, text: &str) -> Option<String> {
        Some(
            self.line_with(text)?
                .split_once(text)?
                .1
                .split([' ', ','])
                .next()?
                .to_owned(),
        )
    }

    /// Sends a signal. After SIGSTOP it waits until the process has stopped, because its other
    /// threads keep running until the one that got the signal is scheduled.
    pub fn signal(&self, signal: Signal) {
        let pid = Pid::from_child(&self.child);
        kill_process(pid, signal).expect("signalled");
        if signal == Signal::STOP {
            waitid(
                WaitId::Pid(pid),
                WaitIdOptions::STOPPED | WaitIdOptions::EXITED | WaitIdOptions::NOWAIT,
            )
            .expect("stopped");
        }
    }

    #[track_caller]
    pub fn wait_for_exit(&mut self) -> Option<i32> {
        eventually("the process exits", || {
            self.child.try_wait().expect("a status")
        })
        .code()
    }

    /// Sends a signal that ends the process, and returns its exit code.
    pub fn end(&mut self, signal: Signal) -> Option<i32> {
        self.signal(signal);
        self.child.wait().expect("ended").code()
    }
}

impl Deref for Process {
    type Target = Child;

    fn deref(&self) -> &Child {
        &self.child
    }
}

impl DerefMut for Process {
    fn deref_mut(&mut self) -> &mut Child {
        &mut self.child
    }
}

impl Drop for Process {
    fn drop(&mut self) {
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}

/// Returns the options with which `env` starts a program that ignores no signal.
///
/// A child inherits ignored signals: SIGHUP under `nohup`, and SIGINT and SIGQUIT in a script's
/// background job. A test that sends one of them would hang. Only those tests reset the signals, so
/// that a run under `nohup` still survives its terminal.
pub fn default_signals() -> &'static [&'static str] {
    const RESET: &str = "--default-signal";
    static CAN_RESET: LazyLock<bool> = LazyLock::new(|| {
        Command::new("env")
            .args([RESET, "true"])
            .output()
            .is_ok_and(|output| output.status.success())
    });
    if *CAN_RESET {
        return &[RESET];
    }
    assert!(
        exits_on_sighup(&mut Command::new("env")),
        "SIGHUP is ignored, and this `env` has no {RESET}; run the tests without nohup"
    );
    &[]
}

/// Returns whether SIGHUP ends a program that `starter` runs.
pub fn exits_on_sighup(starter: &mut Command) -> bool {
    !starter
        .args(["sh", "-c", "kill -HUP $$"])
        .output()
        .expect("it runs")
        .status
        .success()
}
