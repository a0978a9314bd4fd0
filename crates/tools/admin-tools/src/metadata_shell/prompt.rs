//! The interactive shell, which reads commands from a terminal or a pipe.

use std::io::{self, BufRead, Write};

use anyhow::Context;
use ottla_cli::exit::Exit;
use ottla_cli::session::Session;
use rustyline::completion::Completer;
use rustyline::error::ReadlineError;
use rustyline::highlight::Highlighter;
use rustyline::hint::Hinter;
use rustyline::history::MemHistory;
use rustyline::validate::Validator;
use rustyline::{CompletionType, Config, Editor, Helper};

use super::commands::{self, Shell, ShellContext};

const PROMPT: &str = ">> ";

pub(super) fn run(session: &mut Session, mut shell: Shell) -> anyhow::Result<Exit> {
    write!(
        session.out,
        "Loading...\nStarting...\n[ Kafka Metadata Shell ]\n"
    )?;

    let mut history = Vec::new();
    if session.has_console() {
        session.out.flush()?;
        let config = Config::builder()
            .completion_type(CompletionType::List)
            .auto_add_history(true)
            .build();
        let lines = MemHistory::with_config(&config);
        let mut editor =
            Editor::with_history(config, lines).context("cannot read from the terminal")?;
        editor.set_helper(Some(PathCompleter { shell }));

        while editor
            .helper()
            .is_some_and(|completer| !completer.shell.is_over)
        {
            let line = match editor.readline(PROMPT) {
                Ok(line) => line,
                Err(ReadlineError::Interrupted) => continue,
                Err(ReadlineError::Eof) => break,
                Err(error) => return Err(error).context("cannot read from the terminal"),
            };
            if let Some(completer) = editor.helper_mut() {
                run_line(session, &mut completer.shell, &mut history, line)?;
            }
        }
        return Ok(Exit::SUCCESS);
    }

    let mut lines = io::stdin().lock().lines();
    while !shell.is_over {
        write!(session.out, "{PROMPT}")?;
        session.out.flush()?;
        let Some(line) = lines.next() else { break };
        run_line(
            session,
            &mut shell,
            &mut history,
            line.context("cannot read standard input")?,
        )?;
    }

    Ok(Exit::SUCCESS)
}

fn run_line(
    session: &mut Session,
    shell: &mut Shell,
    history: &mut Vec<String>,
    line: String,
) -> io::Result<()> {
    let words: Vec<String> = split_words(&line);
    if !words.is_empty() {
        history.push(line);
    }
    let context = ShellContext {
        history,
        width: session.width(),
    };
    shell.run(&words, Some(&context), &mut session.out)?;
    session.out.flush()
}

/// Splits a line into words, with shell-style quoting and backslash escapes.
fn split_words(line: &str) -> Vec<String> {
    let mut words = Vec::new();
    let mut word = None::<String>;
    let mut quote = None;
    let mut letters = line.chars();
    while let Some(letter) = letters.next() {
        match letter {
            '\\' => word.get_or_insert_default().extend(letters.next()),
            _ if quote == Some(letter) => quote = None,
            '"' | '\'' if quote.is_none() => {
                quote = Some(letter);
                word.get_or_insert_default();
            }
            _ if quote.is_none() && letter.is_whitespace() => words.extend(word.take()),
            _ => word.get_or_insert_default().push(letter),
        }
    }
    words.extend(word);
    words
}

struct PathCompleter {
    shell: Shell,
}

impl Completer for PathCompleter {
    type Candidate = String;

    fn complete(
        &self,
        line: &str,
        position: usize,
        _: &rustyline::Context<'_>,
    ) -> rustyline::Result<(usize, Vec<String>)> {
        let typed = &line[..position];
        let start = last_word_start(typed);
        let last = &typed[start..];
        // Complete a command name as the first word or after `man`, and otherwise a path.
        let candidates = match typed[..start].trim() {
            "" | "man" => commands::names()
                .filter(|name| name.starts_with(last))
                .map(str::to_owned)
                .collect(),
            _ => self.shell.completions(last),
        };
        Ok((start, candidates))
    }
}

impl Hinter for PathCompleter {
    type Hint = String;
}

impl Highlighter for PathCompleter {}
impl Validator for PathCompleter {}
impl Helper for PathCompleter {}

/// Returns the byte position after the last whitespace, which may have several bytes.
fn last_word_start(line: &str) -> usize {
    line.trim_end_matches(|c: char| !c.is_whitespace()).len()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_word_to_complete_starts_after_any_whitespace() {
        assert_eq!(last_word_start("ls"), 0);
        assert_eq!(last_word_start("ls /im"), 3);
        assert_eq!(last_word_start("ls\u{a0}/im"), 4);
    }

    #[test]
    fn quotes_and_backslashes_keep_words_together() {
        assert_eq!(
            split_words("  ls 'a b'c \"\" d\\ e "),
            ["ls", "a bc", "", "d e"]
        );
        assert!(split_words(" ").is_empty());
    }
}
