//! Reads lines that a user types, with a line editor and a history. Without an editor, the arrow
//! keys would put control characters into the text.
//!
//! The editor runs on its own thread. It reads the next line only after the previous one was
//! processed, so that messages about a line appear below it.

use std::io::{self, Write};
use std::sync::mpsc as std_mpsc;

use anyhow::Context;
use rustyline::completion::Completer;
use rustyline::error::ReadlineError;
use rustyline::highlight::Highlighter;
use rustyline::hint::Hinter;
use rustyline::history::MemHistory;
use rustyline::validate::Validator;
use rustyline::{CompletionType, Config, Editor, ExternalPrinter, Helper};
use tokio::sync::mpsc;

/// The result of waiting for a line.
#[derive(Debug)]
pub(super) enum Typed {
    Line(String),
    /// The user pressed Ctrl-D.
    End,
    /// The user pressed Ctrl-C, which the editor reads like any other key.
    Interrupted,
}

pub(super) struct Prompt {
    lines: mpsc::Receiver<io::Result<Typed>>,
    go_on: std_mpsc::Sender<()>,
    is_reading: bool,
    /// The terminal's original settings, in case the editor does not restore them.
    #[cfg(unix)]
    before: Option<rustix::termios::Termios>,
}

/// Makes the tab key insert a tab. There is nothing to complete in a record, but a tab often
/// separates its key from its value.
struct TabIsText;

impl Completer for TabIsText {
    type Candidate = String;

    fn complete(&self, _: &str, position: usize, _: &rustyline::Context<'_>) -> rustyline::Result<(usize, Vec<String>)> {
        Ok((position, vec!["\t".to_owned()]))
    }
}

impl Hinter for TabIsText {
    type Hint = String;
}

impl Highlighter for TabIsText {}
impl Validator for TabIsText {}
impl Helper for TabIsText {}

impl Prompt {
    /// Takes control of the terminal. Text that is written to the second result appears above the
    /// line that the user is typing.
    pub(super) fn open() -> anyhow::Result<(Prompt, Option<Box<dyn Write>>)> {
        #[cfg(unix)]
        let before = rustix::termios::tcgetattr(io::stdin()).ok();
        let config = Config::builder()
            // Without this, several pasted lines would become one record.
            .bracketed_paste(false)
            .completion_type(CompletionType::List)
            .auto_add_history(true)
            .build();
        let history = MemHistory::with_config(&config);
        let mut editor = Editor::with_history(config, history).context("cannot read from the terminal")?;
        editor.set_helper(Some(TabIsText));
        let above = editor.create_external_printer().ok().map(|printer| Box::new(Above { printer, line: Vec::new() }) as Box<dyn Write>);
        let (send, lines) = mpsc::channel(1);
        let (go_on, wanted) = std_mpsc::channel::<()>();
        let read = move || {
            while wanted.recv().is_ok() {
                let typed = match editor.readline(">") {
                    Ok(line) => Ok(Typed::Line(line)),
                    Err(ReadlineError::Eof) => Ok(Typed::End),
                    Err(ReadlineError::Interrupted) => Ok(Typed::Interrupted),
                    Err(ReadlineError::Io(error)) => Err(error),
                    Err(error) => Err(io::Error::other(error)),
                };
                if send.blocking_send(typed).is_err() {
                    return;
                }
            }
        };
        std::thread::Builder::new().name("prompt".to_owned()).spawn(read).context("cannot read from the terminal")?;
        let prompt = Prompt {
            lines,
            go_on,
            is_reading: false,
            #[cfg(unix)]
            before,
        };
        Ok((prompt, above))
    }

    /// Returns the next line. The future can be dropped without losing a line.
    pub(super) async fn next(&mut self) -> io::Result<Typed> {
        if !self.is_reading {
            // If the thread has ended, this fails, and reading the channel below reports it.
            let _ = self.go_on.send(());
            self.is_reading = true;
        }
        let typed = self.lines.recv().await.unwrap_or(Ok(Typed::End));
        self.is_reading = false;
        typed
    }
}

impl Drop for Prompt {
    fn drop(&mut self) {
        #[cfg(unix)]
        if let Some(before) = self.before.as_ref().filter(|_| self.is_reading) {
            // A signal ended the program while the editor was active. The shell needs the original
            // settings and a new line.
            let _ = rustix::termios::tcsetattr(io::stdin(), rustix::termios::OptionalActions::Now, before);
            let _ = writeln!(io::stdout());
        }
    }
}

/// Writes whole lines above the line that the user is typing.
struct Above<P> {
    printer: P,
    line: Vec<u8>,
}

impl<P: ExternalPrinter> Write for Above<P> {
    fn write(&mut self, text: &[u8]) -> io::Result<usize> {
        self.line.extend_from_slice(text);
        if let Some(end) = memchr::memrchr(b'\n', &self.line) {
            let lines: Vec<u8> = self.line.drain(..=end).collect();
            self.printer.print(String::from_utf8_lossy(&lines).into_owned()).map_err(io::Error::other)?;
        }
        Ok(text.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}
