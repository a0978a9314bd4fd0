//! The Windows console. It has no job control, and ends its programs when it closes.
//!
//! `unix.rs` documents each item.

use std::io::{self, IsTerminal, Read};
use std::os::windows::io::AsRawHandle;
use std::time::Duration;

use tokio::time::Interval;
use windows_sys::Win32::System::Console::{
    ENABLE_ECHO_INPUT, ENABLE_LINE_INPUT, ENABLE_PROCESSED_INPUT, ENABLE_VIRTUAL_TERMINAL_INPUT,
    ENABLE_VIRTUAL_TERMINAL_PROCESSING, FlushConsoleInputBuffer, GetConsoleMode, SetConsoleMode,
};

use super::{InputMode, JobEvent};

pub struct Settings(u32);

impl Settings {
    pub fn save() -> io::Result<Settings> {
        console_mode(&io::stdin()).map(Settings)
    }

    /// The console splits lines only during a read, so earlier input waits as single keys.
    pub fn reads_lines(&self) -> bool {
        false
    }

    pub fn enter(&self, mode: InputMode) -> io::Result<()> {
        let (escapes, signals) = (ENABLE_VIRTUAL_TERMINAL_INPUT, ENABLE_PROCESSED_INPUT);
        let added = match mode {
            InputMode::Password => 0,
            InputMode::FullScreen => signals,
            InputMode::LineEditor {
                sends_signals: true,
            } => escapes | signals,
            InputMode::LineEditor { .. } => escapes,
        };
        let removed = ENABLE_LINE_INPUT | ENABLE_ECHO_INPUT | escapes | signals;
        set_console_mode(&io::stdin(), (self.0 & !removed) | added)
    }

    pub fn restore(&self) {
        let _ = set_console_mode(&io::stdin(), self.0);
    }

    pub fn restore_and_discard_input(&self) {
        // SAFETY: the call takes no pointers, and fails if the handle is not a console.
        unsafe { FlushConsoleInputBuffer(io::stdin().as_raw_handle()) };
        self.restore();
    }
}

/// Polls the size, because the console reports a change only to the reader of its input.
pub struct JobEvents {
    checks: Interval,
    size: Option<(u16, u16)>,
}

impl JobEvents {
    pub fn listen() -> io::Result<JobEvents> {
        let checks = tokio::time::interval(Duration::from_millis(200));
        Ok(JobEvents {
            checks,
            size: size(),
        })
    }

    pub async fn next(&mut self) -> JobEvent {
        while self.size == size() {
            self.checks.tick().await;
        }
        self.size = size();
        JobEvent::Resized
    }
}

pub fn enable_escape_sequences() {
    for stream in [&io::stdout() as &dyn AsRawHandle, &io::stderr()] {
        // This fails for a file or a pipe, which needs no mode.
        let _ = console_mode(stream)
            .and_then(|mode| set_console_mode(stream, mode | ENABLE_VIRTUAL_TERMINAL_PROCESSING));
    }
}

pub fn size() -> Option<(u16, u16)> {
    let (columns, rows) = terminal_size::terminal_size_of(io::stdout())?;
    Some((columns.0, rows.0))
}

pub fn is_in_foreground(stream: impl IsTerminal) -> Option<bool> {
    stream.is_terminal().then_some(true)
}

pub fn has_input() -> bool {
    false
}

/// `Stdin` converts the console's UTF-16 to UTF-8, and takes Ctrl-Z for the end of the input.
pub fn read_input(buffer: &mut [u8]) -> io::Result<usize> {
    io::stdin().read(buffer)
}

pub fn wait_for_hang_up() -> bool {
    false
}

pub fn can_suspend() -> bool {
    false
}

pub fn suspend_process() {}

pub fn suspend_job() -> io::Result<()> {
    Ok(())
}

fn console_mode(stream: &dyn AsRawHandle) -> io::Result<u32> {
    let mut mode = 0;
    // SAFETY: `mode` outlives the call, which fails if the handle is not a console.
    match unsafe { GetConsoleMode(stream.as_raw_handle(), &mut mode) } {
        0 => Err(io::Error::last_os_error()),
        _ => Ok(mode),
    }
}

fn set_console_mode(stream: &dyn AsRawHandle, mode: u32) -> io::Result<()> {
    // SAFETY: the call takes no pointers, and fails if the handle is not a console.
    match unsafe { SetConsoleMode(stream.as_raw_handle(), mode) } {
        0 => Err(io::Error::last_os_error()),
        _ => Ok(()),
    }
}
