//! Runs `kafka-json-schema-console-consumer` as a separate program.

#[path = "../launcher.rs"]
mod launcher;

fn main() -> std::process::ExitCode {
    launcher::run("kafka-json-schema-console-consumer")
}
