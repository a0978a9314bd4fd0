//! Runs `kafka-protobuf-console-producer` as a separate program.

#[path = "../launcher.rs"]
mod launcher;

fn main() -> std::process::ExitCode {
    launcher::run("kafka-protobuf-console-producer")
}
