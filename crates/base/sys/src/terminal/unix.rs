//! Terminals on Linux and macOS: termios, and the signals of job control.

use std::io;
use std::os::fd::AsFd;

use rustix::event::{PollFd, PollFlags, Timespec, poll};
use rustix::io::retry_on_intr;
use rustix::process::{self, Signal as Number};
use rustix::termios::{self, InputModes, LocalModes, OptionalActions, SpecialCodeIndex, Termios};
use tokio::signal::unix::{Signal, SignalKind, signal};

use super::{InputMode, JobEvent};

/// `_POSIX_VDISABLE`, which turns off a special character of the terminal.
const NO_CHARACTER: u8 = if cfg!(target_os = "linux") { 0 } else { 0xff };

/// The saved settings of the terminal on standard input.
pub struct Settings(Termios);

impl Settings {
    pub fn save() -> io::Result<Settings> {
        Ok(Settings(termios::tcgetattr(io::stdin())?))
    }

    /// Returns whether the terminal delivered whole lines, which is called canonical mode.
    pub fn reads_lines(&self) -> bool {
        self.0.local_modes.contains(LocalModes::ICANON)
    }

    /// Switches the terminal to these settings, as changed by `mode`.
    pub fn enter(&self, mode: InputMode) -> io::Result<()> {
        let mut raw = self.0.clone();
        raw.local_modes
            .remove(LocalModes::ICANON | LocalModes::ECHO);
        raw.special_codes[SpecialCodeIndex::VMIN] = 1;
        raw.special_codes[SpecialCodeIndex::VTIME] = 0;

        if mode == InputMode::Password {
            raw.local_modes.remove(LocalModes::ISIG);
        } else {
            // Ctrl-S would look like a hang.
            raw.input_modes.remove(InputModes::IXON);
            raw.local_modes.remove(LocalModes::IEXTEN);
        }

        if let InputMode::LineEditor { sends_signals } = mode {
            raw.input_modes
                .remove(InputModes::ICRNL | InputModes::ISTRIP);
            raw.local_modes.set(LocalModes::ISIG, sends_signals);
            // As signals, Ctrl-Z and Ctrl-\ would not restore the terminal.
            raw.special_codes[SpecialCodeIndex::VSUSP] = NO_CHARACTER;
            raw.special_codes[SpecialCodeIndex::VQUIT] = NO_CHARACTER;
        }
        Ok(termios::tcsetattr(io::stdin(), OptionalActions::Now, &raw)?)
    }

    /// Restores these settings. It ignores errors, because the terminal may already be closed.
    pub fn restore(&self) {
        let _ = termios::tcsetattr(io::stdin(), OptionalActions::Now, &self.0);
    }

    /// Restores these settings, and discards what was typed and not read.
    pub fn restore_and_discard_input(&self) {
        let _ = termios::tcsetattr(io::stdin(), OptionalActions::Flush, &self.0);
    }
}

/// The events of job control. From its creation on, their signals have no default effect.
pub struct JobEvents {
    resizes: Signal,
    stops: Signal,
    continues: Signal,
    quits: Signal,
}

impl JobEvents {
    pub fn listen() -> io::Result<JobEvents> {
        Ok(JobEvents {
            resizes: signal(SignalKind::window_change())?,
            stops: signal(SignalKind::from_raw(Number::TSTP.as_raw()))?,
            continues: signal(SignalKind::from_raw(Number::CONT.as_raw()))?,
            quits: signal(SignalKind::quit())?,
        })
    }

    /// Waits for the next event. Cancel-safe.
    pub async fn next(&mut self) -> JobEvent {
        tokio::select! {
            biased;
            _ = self.quits.recv() => JobEvent::Quit,
            _ = self.stops.recv() => JobEvent::SuspendRequested,
            _ = self.continues.recv() => JobEvent::Continued,
            _ = self.resizes.recv() => JobEvent::Resized,
        }
    }
}

/// Makes the terminal interpret colors and cursor movements. Only Windows needs that.
pub fn enable_escape_sequences() {}

/// Returns the columns and rows of the terminal on standard output. An unknown number is 0.
pub fn size() -> Option<(u16, u16)> {
    let size = termios::tcgetwinsize(io::stdout()).ok()?;
    Some((size.ws_col, size.ws_row))
}

/// Returns whether this is the foreground job, or `None` if `stream` is not its terminal.
pub fn is_in_foreground(stream: impl AsFd) -> Option<bool> {
    Some(termios::tcgetpgrp(stream).ok()? == process::getpgrp())
}

/// Returns whether [`read_input`] would return without waiting.
pub fn has_input() -> bool {
    let stdin = io::stdin();
    let no_wait = Timespec::default();
    poll(&mut [PollFd::new(&stdin, PollFlags::IN)], Some(&no_wait)) == Ok(1)
}

/// Reads standard input unbuffered, since [`has_input`] cannot see data buffered by `Stdin`.
pub fn read_input(buffer: &mut [u8]) -> io::Result<usize> {
    Ok(retry_on_intr(|| {
        rustix::io::read(io::stdin(), &mut *buffer)
    })?)
}

/// Blocks until the terminal on standard input closes. Returns false if it cannot be watched.
pub fn wait_for_hang_up() -> bool {
    let stdin = io::stdin();
    let mut polled = [PollFd::new(&stdin, PollFlags::empty())];
    let _ = retry_on_intr(|| poll(&mut polled, None));
    polled[0].revents().contains(PollFlags::HUP)
}

/// Returns whether a shell could resume this process. None can resume a session leader's group, as
/// under `ssh -t`.
pub fn can_suspend() -> bool {
    process::getsid(None).is_ok_and(|session| session != process::getpgrp())
}

/// Suspends this process, even while [`JobEvents`] handles Ctrl-Z.
pub fn suspend_process() {
    let _ = process::kill_process(process::getpid(), Number::STOP);
}

/// Suspends the whole pipeline, as Ctrl-Z does.
pub fn suspend_job() -> io::Result<()> {
    Ok(process::kill_current_process_group(Number::TSTP)?)
}
