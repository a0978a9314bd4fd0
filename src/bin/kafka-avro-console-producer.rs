//! Runs `kafka-avro-console-producer` as a separate program.

#[path = "../launcher.rs"]
mod launcher;

fn main() -> std::process::ExitCode {
    launcher::run("kafka-avro-console-producer")
}
