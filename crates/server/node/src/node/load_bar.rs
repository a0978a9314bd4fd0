//! A progress bar on standard error while the logs are loading.
//!
//! Invariant: there is no bar without a terminal, in the background, or with machine-readable logs.
//! Log lines then show the progress.
//! Invariant: a log line replaces the bar, which is redrawn below it.

use std::io::Write;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::sync::mpsc::{self, RecvTimeoutError, Sender};
use std::thread::JoinHandle;
use std::time::Duration;

use indicatif::{HumanBytes, ProgressBar, ProgressDrawTarget, ProgressStyle};
use ottla_log::storage::load_progress::{LoadProgress, Loaded};
use parking_lot::Mutex;

/// The delay before the progress bar appears, so that fast startups show none.
const SHOW_AFTER: Duration = Duration::from_millis(300);
const REDRAW_INTERVAL: Duration = Duration::from_millis(100);

static VISIBLE_BAR: Mutex<Option<ProgressBar>> = Mutex::new(None);

fn visible_bar() -> Option<ProgressBar> {
    VISIBLE_BAR.lock().clone()
}

/// Writes the log to standard error without disturbing the bar.
pub(crate) struct StderrLogWriter;

impl Write for StderrLogWriter {
    fn write(&mut self, bytes: &[u8]) -> std::io::Result<usize> {
        match visible_bar() {
            Some(bar) => bar.suspend(|| std::io::stderr().write(bytes)),
            None => std::io::stderr().write(bytes),
        }
    }

    fn flush(&mut self) -> std::io::Result<()> {
        std::io::stderr().flush()
    }
}

/// The log loading progress bar, drawn by a background thread until dropped.
pub(crate) struct LoadBar {
    stop: Option<Sender<()>>,
    thread: Option<JoinHandle<()>>,
}

impl LoadBar {
    /// Returns a progress bar, or `None` if there is no terminal to show it on.
    pub(crate) fn on_terminal(progress: &Arc<LoadProgress>) -> Option<LoadBar> {
        let in_foreground = ottla_sys::terminal::is_in_foreground(std::io::stderr()) == Some(true);
        in_foreground.then(|| {
            LoadBar::start(
                Arc::clone(progress),
                ProgressDrawTarget::stderr(),
                SHOW_AFTER,
            )
        })
    }

    fn start(
        progress: Arc<LoadProgress>,
        target: ProgressDrawTarget,
        max_wait: Duration,
    ) -> LoadBar {
        let (stop, stopped) = mpsc::channel();
        progress.is_shown.store(true, Ordering::Relaxed);

        let show = move || {
            if stopped.recv_timeout(max_wait) != Err(RecvTimeoutError::Timeout) {
                return;
            }
            let bar = bar(target);
            *VISIBLE_BAR.lock() = Some(bar.clone());
            loop {
                draw(&bar, progress.now());
                if stopped.recv_timeout(REDRAW_INTERVAL) != Err(RecvTimeoutError::Timeout) {
                    break;
                }
            }
            *VISIBLE_BAR.lock() = None;
            bar.finish_and_clear();
        };

        let thread = std::thread::Builder::new()
            .name("load-bar".to_owned())
            .spawn(show)
            .ok();
        LoadBar {
            stop: Some(stop),
            thread,
        }
    }
}

impl Drop for LoadBar {
    fn drop(&mut self) {
        self.stop = None;
        if let Some(thread) = self.thread.take() {
            let _ = thread.join();
        }
    }
}

fn bar(target: ProgressDrawTarget) -> ProgressBar {
    let style = ProgressStyle::with_template("Loading logs {bar:40} {pos}/{len} {msg}");
    ProgressBar::with_draw_target(Some(0), target)
        .with_style(style.unwrap_or_else(|_| ProgressStyle::default_bar()))
}

fn draw(bar: &ProgressBar, loaded: Loaded) {
    if loaded.logs_found == 0 {
        return;
    }
    bar.set_length(loaded.logs_found);
    bar.set_position(loaded.logs_loaded);
    if loaded.segments_recovered > 0 {
        bar.set_message(format!(
            "recovery has read {} of {} segments",
            HumanBytes(loaded.bytes_recovered),
            loaded.segments_recovered
        ));
    }
    bar.tick();
}

#[cfg(test)]
mod tests {
    use super::*;
    use indicatif::{InMemoryTerm, TermLike};

    fn terminal() -> (InMemoryTerm, ProgressDrawTarget) {
        let terminal = InMemoryTerm::new(5, 120);
        let target = ProgressDrawTarget::term_like(Box::new(terminal.clone()));
        (terminal, target)
    }

    #[test]
    fn the_bar_says_how_many_logs_are_loaded_and_what_recovery_read() {
        let (terminal, target) = terminal();
        let bar = bar(target);
        draw(&bar, Loaded::default());
        assert_eq!(terminal.contents(), "");

        draw(
            &bar,
            Loaded {
                logs_found: 40,
                logs_loaded: 20,
                ..Loaded::default()
            },
        );
        assert_eq!(
            terminal.contents().trim_end(),
            format!("Loading logs {}{} 20/40", "█".repeat(20), "░".repeat(20))
        );

        draw(
            &bar,
            Loaded {
                logs_found: 40,
                logs_loaded: 40,
                segments_recovered: 3,
                bytes_recovered: 3 << 20,
            },
        );
        assert!(
            terminal
                .contents()
                .ends_with("40/40 recovery has read 3.00 MiB of 3 segments"),
            "{}",
            terminal.contents()
        );

        bar.finish_and_clear();
        assert_eq!(terminal.contents(), "");
    }

    #[test]
    fn the_bar_disappears_after_loading() {
        let (terminal, target) = terminal();
        let progress = Arc::new(LoadProgress::default());
        progress.logs_found.store(7, Ordering::Release);
        let shown = LoadBar::start(Arc::clone(&progress), target, Duration::ZERO);
        while !terminal.contents().contains("0/7") {
            std::thread::yield_now();
        }
        assert!(progress.is_shown.load(Ordering::Relaxed));
        drop(shown);
        assert_eq!(terminal.contents(), "");
        assert!(terminal.width() > 0);
    }
}
