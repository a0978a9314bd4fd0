//! Runs `kafka-protobuf-console-consumer` as a separate program.

#[path = "../launcher.rs"]
mod launcher;

fn main() -> std::process::ExitCode {
    launcher::run("kafka-protobuf-console-consumer")
}
