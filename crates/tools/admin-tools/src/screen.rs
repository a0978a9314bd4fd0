//! Full-screen terminal mode for `ottla browse` and `--watch`: alternate screen and key input.
//!
//! Invariant: the terminal is restored when the [`Screen`] is dropped, before a panic message on
//! any thread, while Ctrl-Z suspends the process, and while a credential command runs. The caller
//! must handle termination signals, so that it drops the screen then too.

use std::io::{self, IsTerminal, Write};
use std::sync::Once;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use crossterm::event::{self, KeyEvent, KeyModifiers};
use crossterm::{cursor, execute, style, terminal};
use ottla_cli::exit::Exit;
use ottla_cli::signals::EXIT_SIGHUP;
use ottla_sys::terminal::{self as tty, InputMode, JobEvent, JobEvents, Settings};
use parking_lot::{Mutex, MutexGuard};
use tokio::sync::{Notify, mpsc};
use tokio::time::{Interval, MissedTickBehavior};

pub enum Event {
    Key(KeyEvent),
    Pasted(String),
    /// The screen must be redrawn, because it was resized or the process was suspended.
    Redraw,
    /// The command must exit with this code.
    Ended(Exit),
}

/// The exit codes after a panic, and after SIGQUIT.
const EXIT_PANIC: Exit = Exit(101);
const EXIT_SIGQUIT: Exit = Exit(131);

enum State {
    Normal,
    /// Full-screen mode, with the original settings of standard input if that is a terminal.
    FullScreen(Option<Settings>),
}

static STATE: Mutex<State> = Mutex::new(State::Normal);
static PANIC: Notify = Notify::const_new();
/// The number of running credential commands, which have exclusive use of the terminal.
static CREDENTIAL_COMMANDS: AtomicUsize = AtomicUsize::new(0);
static COMMAND_ENDED: Notify = Notify::const_new();
/// Held while polling for a key press, for at most [`READ_TIMEOUT`] at a time.
static KEY_READ_LOCK: Mutex<()> = Mutex::new(());
const READ_TIMEOUT: Duration = Duration::from_millis(200);

fn state() -> MutexGuard<'static, State> {
    STATE.lock()
}

pub struct Screen {
    input: mpsc::Receiver<Event>,
    job: JobEvents,
    /// Whether the process received SIGCONT but is not in the foreground yet.
    awaits_foreground: bool,
    foreground_checks: Interval,
}

impl Screen {
    pub fn open() -> io::Result<Screen> {
        static PANIC_HOOK: Once = Once::new();

        PANIC_HOOK.call_once(|| {
            ottla_security::command::wrap_commands(yield_terminal);
            let report = std::panic::take_hook();
            std::panic::set_hook(Box::new(move |panic| {
                restore();
                report(panic);
                PANIC.notify_one();
            }));
        });

        let (sender, input) = mpsc::channel(64);
        let mut foreground_checks = tokio::time::interval(Duration::from_millis(200));
        foreground_checks.set_missed_tick_behavior(MissedTickBehavior::Delay);

        // From here on, dropping the screen restores the terminal.
        let screen = Screen {
            input,
            job: JobEvents::listen()?,
            awaits_foreground: false,
            foreground_checks,
        };

        ottla_cli::retry_notices::stop();
        enter_full_screen()?;

        if io::stdin().is_terminal() {
            // These blocking calls cannot be cancelled, so they run on detached threads.
            let keys = sender.clone();
            std::thread::Builder::new()
                .name("keys".to_owned())
                .spawn(move || read_keys(&keys))?;
            std::thread::Builder::new()
                .name("hang-up".to_owned())
                .spawn(move || await_hang_up(&sender))?;
        }

        Ok(screen)
    }

    /// Waits for the next event. Cancel-safe.
    pub async fn event(&mut self) -> Event {
        loop {
            tokio::select! {
                biased;
                () = PANIC.notified() => return Event::Ended(EXIT_PANIC),
                event = self.job.next() => match event {
                    JobEvent::Quit => return Event::Ended(EXIT_SIGQUIT),
                    JobEvent::SuspendRequested => suspend_process(),
                    JobEvent::Continued => self.awaits_foreground = true,
                    JobEvent::Resized => return Event::Redraw,
                },
                () = COMMAND_ENDED.notified() => self.awaits_foreground = true,
                _ = self.foreground_checks.tick(), if self.awaits_foreground => {
                    // After `bg` or `kill` the shell owns the terminal, and `fg` does not signal a
                    // running job.
                    self.awaits_foreground = tty::is_in_foreground(io::stdout()) == Some(false);
                    if !self.awaits_foreground {
                        return if enter_full_screen().is_ok() {
                            Event::Redraw
                        } else {
                            Event::Ended(EXIT_SIGHUP)
                        };
                    }
                }
                Some(event) = self.input.recv() => return event,
            }
        }
    }

    /// Returns the terminal size as (columns, rows).
    pub fn size(&self) -> (u16, u16) {
        tty::size()
            .filter(|&(columns, rows)| columns > 0 && rows > 0)
            .unwrap_or((80, 24))
    }

    /// Returns whether full-screen mode is active: false in the background or after a panic.
    pub(crate) fn is_shown(&self) -> bool {
        matches!(*state(), State::FullScreen(_))
    }

    /// Writes raw terminal escape sequences. The caller must have escaped all text in them.
    pub fn write(&self, codes: &[u8]) -> io::Result<()> {
        // Hold the lock so that another thread's panic hook cannot restore the terminal mid-write.
        let state = state();
        match *state {
            State::FullScreen(_) => io::stdout()
                .write_all(codes)
                .and_then(|()| io::stdout().flush()),
            State::Normal => Ok(()),
        }
    }
}

impl Drop for Screen {
    fn drop(&mut self) {
        restore();
    }
}

/// Switches to the alternate screen and to unbuffered key input, saving the terminal settings for
/// `restore`. Does nothing while a credential command has the terminal.
fn enter_full_screen() -> io::Result<()> {
    let mut state = state();
    if CREDENTIAL_COMMANDS.load(Ordering::SeqCst) > 0 {
        return Ok(());
    }

    if matches!(*state, State::Normal) {
        *state = State::FullScreen(io::stdin().is_terminal().then(Settings::save).transpose()?);
    }

    if let State::FullScreen(Some(original)) = &*state {
        original.enter(InputMode::FullScreen)?;
    }

    execute!(
        io::stdout(),
        event::EnableBracketedPaste,
        terminal::EnterAlternateScreen,
        cursor::Hide,
        terminal::DisableLineWrap
    )
}

fn restore() {
    let mut state = state();
    let State::FullScreen(original) = std::mem::replace(&mut *state, State::Normal) else {
        return;
    };
    // Ignore errors: the terminal may already be closed.
    let _ = execute!(
        io::stdout(),
        style::ResetColor,
        event::DisableBracketedPaste
    );
    let _ = execute!(
        io::stdout(),
        terminal::EnableLineWrap,
        cursor::Show,
        terminal::LeaveAlternateScreen
    );
    if let Some(original) = original {
        original.restore();
    }
}

/// Hands the terminal to a credential command, which may prompt for a passphrase. Otherwise the
/// screen would read some of its characters as key presses, and show them.
fn yield_terminal(command: &dyn Fn()) {
    CREDENTIAL_COMMANDS.fetch_add(1, Ordering::SeqCst);
    // Wait for a key read in progress to finish.
    drop(KEY_READ_LOCK.lock());
    let was_shown = matches!(*state(), State::FullScreen(_));
    restore();
    let settings = Settings::save().ok().filter(|_| was_shown);
    if was_shown {
        let _ = writeln!(io::stdout(), "Running the login's command…");
    }
    command();
    // A command killed at its prompt leaves echo off, and a partial passphrase unread.
    if let Some(settings) = settings {
        settings.restore_and_discard_input();
    }
    CREDENTIAL_COMMANDS.fetch_sub(1, Ordering::SeqCst);
    COMMAND_ENDED.notify_one();
}

fn suspend_process() {
    if tty::can_suspend() {
        restore();
        tty::suspend_process();
    }
}

fn read_keys(events: &mpsc::Sender<Event>) {
    loop {
        let event = match next_input() {
            // Windows also reports the release of each key.
            Ok(Some(event::Event::Key(key))) if !key.is_release() => {
                Event::Key(without_alt_gr(key))
            }
            Ok(Some(event::Event::Paste(text))) => Event::Pasted(text),
            Ok(_) => continue,
            Err(_) => Event::Ended(EXIT_SIGHUP),
        };
        if events.blocking_send(event).is_err() {
            return;
        }
    }
}

/// Windows reports AltGr, with which many keyboards type `|` or `[`, as Ctrl and Alt.
fn without_alt_gr(mut key: KeyEvent) -> KeyEvent {
    let alt_gr = KeyModifiers::CONTROL | KeyModifiers::ALT;
    if cfg!(windows) && key.modifiers.contains(alt_gr) {
        key.modifiers.remove(alt_gr);
    }
    key
}

/// Polls for input, returning `None` on timeout. Reads nothing while a credential command runs.
fn next_input() -> io::Result<Option<event::Event>> {
    let reading = KEY_READ_LOCK.lock();
    if CREDENTIAL_COMMANDS.load(Ordering::SeqCst) > 0 {
        drop(reading);
        std::thread::sleep(READ_TIMEOUT);
        return Ok(None);
    }
    event::poll(READ_TIMEOUT)?.then(event::read).transpose()
}

/// Exits when the terminal closes, even without SIGHUP. Crossterm would otherwise read it forever.
fn await_hang_up(events: &mpsc::Sender<Event>) {
    if tty::wait_for_hang_up() {
        let _ = events.blocking_send(Event::Ended(EXIT_SIGHUP));
    }
}

#[cfg(test)]
mod tests {
    use std::fs::File;
    use std::io::Read;
    use std::process::Command;

    use rustix::pty;
    use rustix::termios::{self, LocalModes};

    use super::*;

    const CHILD_PROCESS_VAR: &str = "OTTLA_TEST_ON_TERMINAL";

    /// The test re-executes itself on a pseudo-terminal, because `Screen` uses the process's own.
    #[test]
    fn a_panic_on_another_thread_restores_the_terminal_first_and_ends_the_command() {
        if std::env::var_os(CHILD_PROCESS_VAR).is_some() {
            return ottla_cli::session::runtime().unwrap().block_on(async {
                let mut screen = Screen::open().unwrap();
                std::thread::spawn(|| panic!("on purpose"));
                assert!(matches!(screen.event().await, Event::Ended(EXIT_PANIC)));
                screen.write(b"too late").unwrap();
            });
        }

        let outside = pty::openpt(pty::OpenptFlags::RDWR | pty::OpenptFlags::NOCTTY).unwrap();
        pty::grantpt(&outside)
            .and_then(|()| pty::unlockpt(&outside))
            .unwrap();
        let name = pty::ptsname(&outside, Vec::new())
            .unwrap()
            .into_string()
            .unwrap();
        let inside = || File::options().read(true).write(true).open(&name).unwrap();
        let test = std::thread::current().name().unwrap().to_owned();
        let mut command = Command::new(std::env::current_exe().unwrap());
        command
            .args(["--exact", &test, "--nocapture"])
            .env(CHILD_PROCESS_VAR, "1")
            .stdin(inside())
            .stdout(inside())
            .stderr(inside());

        let mut child = command.spawn().unwrap();
        drop(command);
        let mut outside = File::from(outside);
        let mut shown = Vec::new();

        // Linux reports EOF on a pseudo-terminal as an error.
        let _ = outside.read_to_end(&mut shown);
        let shown = String::from_utf8_lossy(&shown);
        assert!(child.wait().unwrap().success(), "{shown}");

        let (_, afterwards) = shown
            .split_once("\x1b[?1049l")
            .expect("the screen was left");
        assert!(
            afterwards.contains("on purpose") && !shown.contains("too late"),
            "{shown}"
        );
        assert!(
            termios::tcgetattr(&outside)
                .unwrap()
                .local_modes
                .contains(LocalModes::ICANON | LocalModes::ECHO)
        );
    }
}
