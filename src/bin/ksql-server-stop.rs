//! Runs `ksql-server-stop` as a separate program.

#[path = "../launcher.rs"]
mod launcher;

fn main() -> std::process::ExitCode {
    launcher::run("ksql-server-stop")
}
