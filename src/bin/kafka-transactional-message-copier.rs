//! Runs `kafka-transactional-message-copier` as a separate program.

#[path = "../launcher.rs"]
mod launcher;

fn main() -> std::process::ExitCode {
    launcher::run("kafka-transactional-message-copier")
}
