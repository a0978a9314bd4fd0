//! Adds input to the commands that the console shows, in the syntax of this system's shell.

use ottla_wire::common::escape::{shell_quoted, shell_word};

/// Returns `command` with `lines` as its standard input.
pub(crate) fn with_lines(command: &str, lines: &[impl AsRef<str>]) -> String {
    let lines = lines.iter().map(AsRef::as_ref);
    if cfg!(windows) {
        let words: Vec<String> = lines.map(shell_quoted).collect();
        format!("{} | {command}", words.join(", "))
    } else {
        let words: Vec<String> = lines.map(shell_word).collect();
        format!("printf '%s\\n' {} | {command}", words.join(" "))
    }
}

/// Returns the command that `command` makes of the name of a file, which will hold `text`.
pub(crate) fn with_file(text: &str, command: impl Fn(&str) -> String) -> String {
    if cfg!(windows) {
        let text = shell_quoted(text);
        format!(
            "$f = New-TemporaryFile; {text} > $f; {}; del $f",
            command("$f")
        )
    } else {
        with_lines(&command("/dev/stdin"), &[text])
    }
}
