//! Reads the lines that a user types or pastes, with line editing and a history.
//!
//! The shells use rustyline, which does not suit pasted records: it stalls on buffered input if it
//! can print messages, redraws a long line for each row, and returns the terminal to canonical mode
//! between lines, where the kernel cuts long lines and loses Ctrl-D.
//!
//! Invariant: the terminal stays in raw mode while the prompt is open, and all input that has been
//! read is handled before the prompt draws or waits. The unfinished line takes one row, so a
//! message can replace it.

mod editor;
mod keys;

use std::io::{self, Write};
use std::sync::mpsc as std_mpsc;

use ottla_sys::terminal::{self, InputMode, Settings};
use tokio::sync::mpsc;

use editor::{Editor, Event, escape_for_terminal};

const CLEAR_ROW: &str = "\r\x1b[K";
const CLEAR_SCREEN: &str = "\x1b[H\x1b[J";
const ENABLE_BRACKETED_PASTE: &str = "\x1b[?2004h";
const DISABLE_BRACKETED_PASTE: &str = "\x1b[?2004l";

/// The size of a terminal's input queue on Linux.
const READ_SIZE: usize = 4096;

#[derive(Debug, PartialEq, Eq)]
pub(super) enum PromptInput {
    Line(Vec<u8>),
    /// The line was longer than the limit, and was dropped.
    TooLong,
    /// The user pressed Ctrl-D.
    End,
    /// The user pressed Ctrl-C.
    Interrupted,
}

pub(super) struct Prompt {
    editor: Editor,
    /// The terminal settings to restore. `None` for a dumb terminal, left in canonical mode.
    original: Option<Settings>,
    /// Whether Ctrl-C raises a signal, which is needed while input is not being read.
    sends_signals: bool,
    /// Whether the cursor is in the row of the prompt.
    is_shown: bool,
    /// Triggers the reader thread, which reads only on demand so as not to steal shell input.
    read_requests: std_mpsc::Sender<()>,
    input: mpsc::Receiver<io::Result<Vec<u8>>>,
    /// Whether a read was requested and has not been answered, as after a cancelled `next`.
    is_reading: bool,
}

impl Prompt {
    /// Takes control of the terminal. `term` is the value of `TERM`.
    pub(super) fn open(term: Option<&str>, max_length: usize) -> io::Result<Prompt> {
        let (sender, input) = mpsc::channel(1);
        let (read_requests, requested) = std_mpsc::channel();
        let reader =
            move || while requested.recv().is_ok() && sender.blocking_send(read()).is_ok() {};
        std::thread::Builder::new()
            .name("prompt".to_owned())
            .spawn(reader)?;

        // These terminals cannot do line editing, so `None` leaves them in canonical mode. Neither
        // can Git Bash's, which has no settings.
        let is_dumb = matches!(term, Some("dumb" | "emacs" | "cons25"));
        let original = Settings::save().ok().filter(|_| !is_dumb);
        let editor = Editor::new(max_length);
        let mut prompt = Prompt {
            editor,
            original,
            sends_signals: true,
            is_shown: false,
            read_requests,
            input,
            is_reading: false,
        };

        if prompt.original.as_ref().is_some_and(Settings::reads_lines) {
            prompt.read_type_ahead()?;
        }
        prompt.set_raw_mode(true)?;
        Ok(prompt)
    }

    /// Reads type-ahead input first, since switching to raw mode would lose a pending Ctrl-D.
    fn read_type_ahead(&mut self) -> io::Result<()> {
        let mut total = 0;
        while total < READ_SIZE && terminal::has_input() {
            let bytes = read()?;
            total += bytes.len() + 1;
            self.feed_canonical(&bytes);
        }
        Ok(())
    }

    /// In canonical mode, a read ends at a line end or at Ctrl-D, which the kernel removes. The
    /// kernel has done the editing, so the bytes are as literal as a paste.
    fn feed_canonical(&mut self, bytes: &[u8]) {
        self.editor
            .feed(&[keys::PASTE_START, bytes, keys::PASTE_END].concat());
        if !bytes.ends_with(b"\n") {
            self.editor.feed(&[keys::CTRL_D]);
        }
    }

    /// Returns the next line. Cancel safe.
    pub(super) async fn next(&mut self) -> io::Result<PromptInput> {
        loop {
            match self.editor.next() {
                Some(Event::Typed(typed)) => return self.finish(typed),
                Some(Event::ClearScreen) => self.draw(CLEAR_SCREEN)?,
                Some(Event::Suspend) => {
                    self.restore();
                    terminal::suspend_job()?;
                }
                None => {
                    self.set_raw_mode(false)?;
                    self.show()?;

                    // A cancelled call may have left a read in progress.
                    if !self.is_reading {
                        self.is_reading = true;
                        // If the thread has ended, the channel below reports it.
                        let _ = self.read_requests.send(());
                    }
                    let bytes = self.input.recv().await.unwrap_or(Ok(Vec::new()))?;
                    self.is_reading = false;

                    if self.original.is_none() {
                        self.feed_canonical(&bytes);
                    } else if bytes.is_empty() {
                        // The terminal was closed.
                        return Ok(PromptInput::End);
                    } else if bytes == [keys::CTRL_C] && self.editor.awaits_paste_end() {
                        // This byte on its own was typed, so the end of the paste was lost.
                        return Ok(PromptInput::Interrupted);
                    } else {
                        self.editor.feed(&bytes);
                    }
                }
            }
        }
    }

    /// Leaves a finished line on the screen in full.
    fn finish(&mut self, typed: PromptInput) -> io::Result<PromptInput> {
        // The kernel would take a pasted 0x03 for Ctrl-C.
        if !self.sends_signals && !self.editor.awaits_paste_end() {
            self.set_raw_mode(true)?;
        }

        match &typed {
            PromptInput::Line(line) => {
                self.draw(&format!("{CLEAR_ROW}>{}\n", escape_for_terminal(line)))?
            }
            PromptInput::TooLong => self.draw(&format!("{CLEAR_ROW}>…\n"))?,
            PromptInput::End | PromptInput::Interrupted => return Ok(typed),
        }
        self.is_shown = false;
        Ok(typed)
    }

    /// Draws the prompt and the unfinished line.
    fn show(&mut self) -> io::Result<()> {
        let was_shown = std::mem::replace(&mut self.is_shown, true);
        if self.original.is_none() {
            return if was_shown { Ok(()) } else { print(">") };
        }

        // The prompt and the cursor take one column each.
        let room = terminal::columns().unwrap_or(80).saturating_sub(2);
        let (before, after) = self.editor.visible(room);

        // Reprint the text before the cursor to position the cursor.
        let back = if after.is_empty() {
            String::new()
        } else {
            format!("\r>{before}")
        };
        // A shell turns bracketed paste off while the tool is suspended, so set it each time.
        print(&format!(
            "{ENABLE_BRACKETED_PASTE}{CLEAR_ROW}>{before}{after}{back}"
        ))
    }

    /// Removes the prompt, so that a message can take its row. [`Prompt::next`] draws it again.
    pub(super) fn hide(&mut self) -> io::Result<()> {
        match (std::mem::take(&mut self.is_shown), &self.original) {
            (true, Some(_)) => print(CLEAR_ROW),
            (true, None) => print("\n"),
            (false, _) => Ok(()),
        }
    }

    /// Prints `text`, except on a dumb terminal, which echoes the input itself.
    fn draw(&self, text: &str) -> io::Result<()> {
        if self.original.is_some() {
            print(text)
        } else {
            Ok(())
        }
    }

    /// Puts the terminal in raw mode, if it supports line editing. With `sends_signals`, Ctrl-C
    /// raises a signal instead of arriving as a byte.
    fn set_raw_mode(&mut self, sends_signals: bool) -> io::Result<()> {
        self.sends_signals = sends_signals;
        match &self.original {
            Some(original) => original.enter(InputMode::LineEditor { sends_signals }),
            None => Ok(()),
        }
    }

    /// Moves to a new line and restores the terminal settings, ignoring errors.
    fn restore(&mut self) {
        if std::mem::take(&mut self.is_shown) {
            let _ = print("\n");
        }
        if let Some(original) = &self.original {
            let _ = print(DISABLE_BRACKETED_PASTE);
            original.restore();
        }
    }
}

impl Drop for Prompt {
    fn drop(&mut self) {
        self.restore();
    }
}

fn read() -> io::Result<Vec<u8>> {
    let mut buffer = [0; READ_SIZE];
    let length = terminal::read_input(&mut buffer)?;
    Ok(buffer[..length].to_vec())
}

fn print(text: &str) -> io::Result<()> {
    let mut stdout = io::stdout().lock();
    stdout
        .write_all(text.as_bytes())
        .and_then(|()| stdout.flush())
}
