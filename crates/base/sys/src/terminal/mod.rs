//! The terminal on the standard streams: its input modes, its size, and job control.
//!
//! Crossterm's raw mode does not suit the tools: it also turns off Ctrl-C and the translation of
//! line ends in the output, and it changes `/dev/tty` rather than standard input.

#[cfg(unix)]
mod unix;
#[cfg(windows)]
mod windows;

#[cfg(unix)]
pub use unix::*;
#[cfg(windows)]
pub use windows::*;

/// A way to read keys one by one, without echo.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum InputMode {
    /// Ctrl-C arrives as a byte, because a signal would leave echo disabled.
    Password,
    /// For crossterm's events. Ctrl-C and Ctrl-Z remain signals.
    FullScreen,
    /// Every key arrives as a byte or an escape sequence, except Ctrl-C with `sends_signals`.
    LineEditor { sends_signals: bool },
}

/// What the terminal or the shell tells a full-screen program.
pub enum JobEvent {
    Resized,
    /// The user pressed Ctrl-Z.
    SuspendRequested,
    /// The process continues after a suspension, possibly in the background.
    Continued,
    /// The user pressed `Ctrl-\`.
    Quit,
}

/// Returns the width of the terminal on standard output, if it is known.
pub fn columns() -> Option<usize> {
    let (columns, _) = size()?;
    (columns > 0).then_some(columns.into())
}
