//! Controls the terminal during `--watch`: it opens a separate screen and reads keys without
//! waiting for Enter.
//!
//! Invariant: however the watch ends (Ctrl-C, a signal, an error, a panic), [`Screen`] restores the
//! terminal when it is dropped.

use std::io::{self, IsTerminal, Read, Write};

use crossterm::{cursor, execute, queue, terminal};
use rustix::termios::{LocalModes, OptionalActions, Termios, tcgetattr, tcsetattr};
use tokio::signal::unix::{Signal, SignalKind, signal};
use tokio::sync::mpsc;

use crate::terminal::own_bytes;

/// What the user did.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Event {
    Quit,
    Resized,
}

pub(super) struct Screen {
    /// The original settings of standard input, or `None` if it is not a terminal.
    input: Option<Termios>,
    keys: mpsc::Receiver<u8>,
    resizes: Signal,
}

impl Screen {
    pub(super) fn open(mut out: impl Write) -> io::Result<Screen> {
        let resizes = signal(SignalKind::window_change())?;
        let (sender, keys) = mpsc::channel(16);
        let input = io::stdin().is_terminal().then(|| tcgetattr(io::stdin())).transpose()?;
        // From here on, dropping the screen restores the terminal.
        let screen = Screen { input, keys, resizes };
        if let Some(input) = &screen.input {
            let mut by_key = input.clone();
            // ISIG stays on, so Ctrl-C still sends a signal.
            by_key.local_modes.remove(LocalModes::ICANON | LocalModes::ECHO);
            tcsetattr(io::stdin(), OptionalActions::Now, &by_key)?;
            // This needs a thread, because a read of standard input cannot be cancelled. The thread
            // ends with the process.
            std::thread::Builder::new().name("keys".to_owned()).spawn(move || {
                for key in io::stdin().lock().bytes().map_while(Result::ok) {
                    if sender.blocking_send(key).is_err() {
                        return;
                    }
                }
            })?;
        }
        let mut codes = Vec::new();
        queue!(codes, terminal::EnterAlternateScreen, cursor::Hide, terminal::DisableLineWrap)?;
        out.write_all(&own_bytes(&codes))?;
        out.flush()?;
        Ok(screen)
    }

    /// Waits for the next event. The future can be dropped without losing an event.
    pub(super) async fn event(&mut self) -> Event {
        loop {
            tokio::select! {
                Some(key) = self.keys.recv() => {
                    if matches!(key, b'q' | b'Q') {
                        return Event::Quit;
                    }
                }
                _ = self.resizes.recv() => return Event::Resized,
            }
        }
    }

    /// Draws as many lines as fit on the screen. If there are more, the last row shows how many.
    pub(super) fn draw(mut out: impl Write, lines: &[String]) -> io::Result<()> {
        let rows = terminal::size().map_or(24, |(_, rows)| usize::from(rows)).max(2);
        let shown = if lines.len() > rows { rows - 1 } else { lines.len() };
        let rest = (lines.len() > shown).then(|| format!("… {} more lines", lines.len() - shown));
        for row in 0..rows {
            // Every row is cleared and drawn, even the empty ones, because a resize may leave any
            // text there.
            let mut codes = Vec::new();
            queue!(codes, cursor::MoveTo(0, row as u16), terminal::Clear(terminal::ClearType::CurrentLine))?;
            out.write_all(&own_bytes(&codes))?;
            let line = if row < shown { lines.get(row) } else { rest.as_ref().filter(|_| row == shown) };
            out.write_all(line.map_or("", String::as_str).as_bytes())?;
        }
        out.flush()
    }
}

impl Drop for Screen {
    fn drop(&mut self) {
        // The session's own stream may be the reason for the failure, so this writes directly to
        // the terminal.
        let _ = execute!(io::stdout(), terminal::EnableLineWrap, cursor::Show, terminal::LeaveAlternateScreen);
        if let Some(input) = &self.input {
            let _ = tcsetattr(io::stdin(), OptionalActions::Now, input);
        }
    }
}
