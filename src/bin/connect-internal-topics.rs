//! Runs `connect-internal-topics` as a separate program.

#[path = "../launcher.rs"]
mod launcher;

fn main() -> std::process::ExitCode {
    launcher::run("connect-internal-topics")
}
