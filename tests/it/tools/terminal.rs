//! Runs programs on a pseudo-terminal.

use std::fs::File;
use std::io::{Read, Write};
use std::process::Stdio;
use std::time::Duration;

use rustix::pty::OpenptFlags;
use rustix::termios::Winsize;
use tokio::process::Command;

/// Opens a pseudo-terminal, and returns the user's end and the program's end.
pub(super) fn pseudo_terminal(columns: u16, rows: u16) -> (File, File) {
    let terminal =
        rustix::pty::openpt(OpenptFlags::RDWR | OpenptFlags::NOCTTY).expect("a terminal");
    rustix::pty::grantpt(&terminal)
        .and_then(|()| rustix::pty::unlockpt(&terminal))
        .expect("a terminal of our own");

    let name = rustix::pty::ptsname(&terminal, Vec::new())
        .expect("it has a name")
        .into_string()
        .expect("in ASCII");
    let inside = File::options()
        .read(true)
        .write(true)
        .open(&name)
        .expect("the terminal opens");

    rustix::termios::tcsetwinsize(
        &inside,
        Winsize {
            ws_row: rows,
            ws_col: columns,
            ws_xpixel: 0,
            ws_ypixel: 0,
        },
    )
    .expect("a size");

    (File::from(terminal), inside)
}

/// Runs a program on a pseudo-terminal and types `keys`. Returns the output with LF line ends.
pub(super) async fn on_terminal(mut command: Command, columns: u16, keys: &str) -> String {
    let (mut terminal, inside) = pseudo_terminal(columns, 50);
    let stream = || Stdio::from(inside.try_clone().expect("another descriptor"));
    command
        .stdin(stream())
        .stdout(stream())
        .stderr(stream())
        .env("TERM", "xterm")
        .kill_on_drop(true);

    let mut child = command.spawn().expect("starts");
    let described = format!("{command:?}");

    // Close our handles to the program's end, or reading would never finish.
    drop((command, inside));
    terminal.write_all(keys.as_bytes()).expect("it takes keys");
    let reading = tokio::task::spawn_blocking(move || {
        let mut shown = Vec::new();
        // On Linux, reading a closed pseudo-terminal returns an error instead of EOF.
        let _ = terminal.read_to_end(&mut shown);
        shown
    });
    let has_ended = tokio::time::timeout(Duration::from_secs(120), child.wait())
        .await
        .is_ok();
    drop(child);

    let shown = String::from_utf8(reading.await.expect("read"))
        .expect("a terminal gets only UTF-8")
        .replace("\r\n", "\n");
    assert!(has_ended, "{described} hangs after {shown:?}");

    shown
}
