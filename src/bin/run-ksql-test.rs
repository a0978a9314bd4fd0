//! Runs `run-ksql-test` as a separate program.

#[path = "../launcher.rs"]
mod launcher;

fn main() -> std::process::ExitCode {
    launcher::run("run-ksql-test")
}
