//! Tests of the watchdog that ends hung tests.

use std::process::{Command, Stdio};

use test_support::process::{default_signals, exits_on_sighup};
use test_support::watchdog::{LIMIT_VARIABLE, watch};

#[test]
fn sighup_is_restored_for_child_processes() {
    assert!(!exits_on_sighup(&mut Command::new("nohup")));
    assert_eq!(
        exits_on_sighup(Command::new("nohup").arg("env").args(default_signals())),
        !default_signals().is_empty()
    );
}

#[test]
fn a_test_that_hangs_ends_its_program() {
    const HANG: &str = "OTTLA_TEST_HANG";

    watch();
    if std::env::var_os(HANG).is_some() {
        Command::new("sleep")
            .arg("30")
            .stdout(Stdio::null())
            .stderr(Stdio::null())
            .status()
            .expect("it runs");
        // The watchdog kills the child process first, and this process shortly afterwards.
        return std::thread::sleep(std::time::Duration::from_secs(30));
    }

    let mut program = Command::new(std::env::current_exe().expect("this program"));
    program
        .args(["--exact", "hangs::a_test_that_hangs_ends_its_program"])
        .env(HANG, "1")
        .env(LIMIT_VARIABLE, "1");

    let output = program.output().expect("it runs");
    assert_eq!(output.status.code(), Some(101), "{output:?}");
    assert!(
        String::from_utf8_lossy(&output.stderr).contains("no test has begun for 1 s"),
        "{output:?}"
    );
}
