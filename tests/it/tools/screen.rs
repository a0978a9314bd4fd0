//! Runs a program on a pseudo-terminal, types keys, and reads the rendered screen.

use std::fs::File;
use std::io::{Read, Write};
use std::num::NonZeroU16;
use std::process::Stdio;
use std::time::Duration;

use rustix::process::{Pid, Signal, kill_process};
use rustix::termios::{LocalModes, Winsize};
use test_support::call::{Call, copy_variables};
use test_support::process::default_signals;
use tokio::process::{Child, Command};
use tokio::sync::watch;
use tokio::time::timeout;

use super::terminal::pseudo_terminal;

/// Long enough that only a hang reaches it.
const TIMEOUT: Duration = Duration::from_secs(30);

pub(super) const ESC: &str = "\x1b";
pub(super) const UP: &str = "\x1b[A";
pub(super) const DOWN: &str = "\x1b[B";
/// Ctrl-U, which clears the input line.
pub(super) const CLEAR: &str = "\x15";

const END_OF_FRAME: &[u8] = b"\x1b[0m";

struct ScreenState {
    parser: vt100::Parser,
    /// The program's raw output so far.
    bytes: Vec<u8>,
    is_closed: bool,
}

pub(crate) struct Screen {
    child: Child,
    terminal: File,
    shown: watch::Sender<ScreenState>,
}

fn dimension(cells: u16) -> NonZeroU16 {
    NonZeroU16::new(cells).expect("a size")
}

impl Screen {
    /// Starts a call on a terminal of 80x24.
    pub(crate) fn start(call: Call) -> Screen {
        Screen::from_command(call.command.as_std())
    }

    /// Starts a program in a session of its own, so that Ctrl-C, Ctrl-Z and a resize send signals.
    pub(super) fn from_command(wanted: &std::process::Command) -> Screen {
        let (terminal, inside) = pseudo_terminal(80, 24);
        let mut command = Command::new("setsid");
        command
            .args(["--ctty", "env"])
            .args(default_signals())
            .arg(wanted.get_program())
            .args(wanted.get_args())
            .env("TERM", "xterm");
        copy_variables(wanted, &mut command);
        if let Some(directory) = wanted.get_current_dir() {
            command.current_dir(directory);
        }

        let stream = || Stdio::from(inside.try_clone().expect("another descriptor"));
        let child = command
            .stdin(stream())
            .stdout(stream())
            .stderr(stream())
            .kill_on_drop(true)
            .spawn()
            .expect("setsid starts");

        let shown = watch::Sender::new(ScreenState {
            parser: vt100::Parser::new(dimension(24), dimension(80), 0),
            bytes: Vec::new(),
            is_closed: false,
        });
        let mut output = terminal.try_clone().expect("another descriptor");
        let sender = shown.clone();

        std::thread::spawn(move || {
            let mut bytes = [0; 16 << 10];
            // On Linux, reading a closed pseudo-terminal returns an error instead of EOF.
            while let Ok(count @ 1..) = output.read(&mut bytes) {
                sender.send_modify(|shown| {
                    shown.parser.process(&bytes[..count]);
                    shown.bytes.extend(&bytes[..count]);
                });
            }
            sender.send_modify(|shown| shown.is_closed = true);
        });

        Screen {
            child,
            terminal,
            shown,
        }
    }

    /// Sends keystrokes. After Escape, wait for its effect, or the next key forms an escape
    /// sequence.
    pub(crate) fn keys(&self, keys: &str) -> &Screen {
        (&self.terminal)
            .write_all(keys.as_bytes())
            .expect("it takes keys");
        self
    }

    /// Changes the size, and waits until the program has cleared the screen and drawn it again.
    pub(super) async fn resize(&self, columns: u16, rows: u16) {
        let before = self.shown.borrow().bytes.len();
        self.shown.send_modify(|shown| {
            shown
                .parser
                .screen_mut()
                .set_size(dimension(rows), dimension(columns))
        });

        let size = Winsize {
            ws_row: rows,
            ws_col: columns,
            ws_xpixel: 0,
            ws_ypixel: 0,
        };
        rustix::termios::tcsetwinsize(&self.terminal, size).expect("a size");

        let is_drawn = |shown: &ScreenState| {
            shown.bytes[before..]
                .windows(4)
                .any(|code| code == b"\x1b[2J")
                && shown.bytes.ends_with(END_OF_FRAME)
        };
        timeout(TIMEOUT, self.shown.subscribe().wait_for(is_drawn))
            .await
            .map(drop)
            .expect("it draws");
    }

    pub(super) fn signal(&self, signal: Signal) {
        let pid = self.child.id().and_then(|id| Pid::from_raw(id as i32));
        kill_process(pid.expect("it runs"), signal).expect("signalled");
    }

    pub(crate) async fn until(
        &self,
        what: &str,
        is_met: impl Fn(&vt100::Screen) -> bool,
    ) -> &Screen {
        let mut was_met = false;
        let is_decided = |shown: &ScreenState| {
            // Ratatui ends each frame with this code. Ignore partial frames.
            let is_whole =
                !shown.parser.screen().alternate_screen() || shown.bytes.ends_with(END_OF_FRAME);
            was_met = is_whole && is_met(shown.parser.screen());
            was_met || shown.is_closed
        };
        let _ = timeout(TIMEOUT, self.shown.subscribe().wait_for(is_decided)).await;
        assert!(
            was_met,
            "the screen does not show {what}:\n{}",
            text(self.shown.borrow().parser.screen())
        );
        self
    }

    /// Waits until the screen contains all these strings. Runs of spaces are collapsed.
    pub(crate) async fn shows(&self, texts: &[&str]) -> &Screen {
        self.until(&format!("{texts:?}"), |screen| {
            texts.iter().all(|wanted| text(screen).contains(wanted))
        })
        .await
    }

    pub(super) async fn lacks(&self, unwanted: &str) -> &Screen {
        self.until(&format!("the end of {unwanted:?}"), |screen| {
            !text(screen).contains(unwanted)
        })
        .await
    }

    /// Waits until the highlighted row contains `wanted`.
    pub(super) async fn selects(&self, wanted: &str) -> &Screen {
        let is_selected = |screen: &vt100::Screen, row: usize| {
            row > 0 && screen.cell(row as u16, 0).is_some_and(vt100::Cell::inverse)
        };
        let has = |screen: &vt100::Screen| {
            text(screen)
                .lines()
                .enumerate()
                .any(|(row, line)| is_selected(screen, row) && line.contains(wanted))
        };
        self.until(&format!("{wanted:?} as selected"), has).await
    }

    pub(super) fn bytes(&self) -> Vec<u8> {
        self.shown.borrow().bytes.clone()
    }

    /// Waits for the program to exit, checks that it restored the terminal, and returns its exit
    /// code.
    pub(crate) async fn ends(&mut self) -> Option<i32> {
        let status = timeout(TIMEOUT, self.child.wait())
            .await
            .expect("it ends")
            .expect("a status");
        timeout(
            TIMEOUT,
            self.shown.subscribe().wait_for(|shown| shown.is_closed),
        )
        .await
        .map(drop)
        .expect("the terminal is closed");

        self.until("its normal state", is_normal).await;
        let modes = rustix::termios::tcgetattr(&self.terminal)
            .expect("the settings")
            .local_modes;
        assert!(
            modes.contains(LocalModes::ICANON | LocalModes::ECHO),
            "{modes:?}"
        );

        status.code()
    }
}

pub(crate) fn is_normal(screen: &vt100::Screen) -> bool {
    !screen.alternate_screen()
        && !screen.hide_cursor()
        && !screen.inverse()
        && !screen.bracketed_paste()
}

/// Returns the screen's text, with exactly one space around each word.
pub(crate) fn text(screen: &vt100::Screen) -> String {
    screen
        .rows(0, screen.size().1.get())
        .map(|row| {
            format!(
                " {} \n",
                row.split_whitespace().collect::<Vec<_>>().join(" ")
            )
        })
        .collect()
}
