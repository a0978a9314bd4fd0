//! Builds CLI tool invocations and captures their output.

use std::path::Path;
use std::process::Stdio;

use tokio::process::Command;

use crate::process::default_signals;
use crate::programs;

/// A program invocation, in an environment without Kafka variables.
pub struct Call {
    pub command: Command,
    pub line: String,
}

/// Parses a space-separated command line.
pub fn call(line: &str) -> Call {
    let mut words = line.split(' ');
    let mut command = Command::from(programs::program(words.next().expect("a program")));
    command.args(words);
    Call {
        command,
        line: line.to_owned(),
    }
}

pub fn copy_variables(from: &std::process::Command, to: &mut Command) {
    for (name, value) in from.get_envs() {
        match value {
            Some(value) => to.env(name, value),
            None => to.env_remove(name),
        };
    }
}

impl Call {
    pub fn argument(mut self, argument: &str) -> Call {
        self.command.arg(argument);
        self.line.push_str(&format!(" '{argument}'"));
        self
    }

    pub fn variable(mut self, name: &str, value: &str) -> Call {
        self.command.env(name, value);
        self.line.insert_str(0, &format!("{name}={value} "));
        self
    }

    /// Sets the program's stdin, which is empty by default.
    pub fn input(mut self, input: &[u8]) -> Call {
        self.command.stdin(programs::input(input));
        self
    }

    /// Like [`Call::input`], but through a pipe, which the program cannot validate in advance.
    pub fn piped_input(mut self, input: &[u8]) -> Call {
        let (reader, mut writer) = std::io::pipe().expect("a pipe");
        let input = input.to_vec();
        std::thread::spawn(move || std::io::Write::write_all(&mut writer, &input));

        self.command.stdin(reader);
        self
    }

    /// Builds the command with default signal handling, in case the test process ignores signals.
    pub fn with_default_signals(&self) -> Command {
        let wanted = self.command.as_std();
        let mut command = Command::new("env");
        command
            .args(default_signals())
            .arg(wanted.get_program())
            .args(wanted.get_args())
            .stdin(Stdio::null());
        copy_variables(wanted, &mut command);
        command
    }

    pub fn within(mut self, directory: &Path) -> Call {
        self.command.current_dir(directory);
        self
    }

    pub async fn output(&mut self) -> std::process::Output {
        self.command.output().await.expect("starts")
    }

    /// Returns the command line, stdout, stderr (prefixed with `! `) and any non-zero exit code.
    pub async fn transcript(mut self) -> String {
        let output = self.output().await;
        let mut text = format!(
            "$ {}\n{}",
            self.line,
            String::from_utf8_lossy(&output.stdout)
        );

        // Omit the trailing exception line, which the `recognition` tests cover.
        for line in String::from_utf8_lossy(&output.stderr)
            .lines()
            .filter(|line| !line.starts_with("Caused by: "))
        {
            let end = [" (org.apache.kafka.", " (java."]
                .iter()
                .find_map(|start| line.find(start))
                .unwrap_or(line.len());
            text.push_str(&format!("! {}\n", &line[..end]));
        }

        if let Some(code) = output.status.code().filter(|code| *code != 0) {
            text.push_str(&format!("exit code {code}\n"));
        }

        text
    }
}
