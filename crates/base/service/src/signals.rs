//! Waits for a shutdown request: a signal, a console event, or EOF on standard input.

use std::io::BufRead;

use ottla_sys::signals::{Listener, Stop};
use tokio::sync::oneshot;

pub struct StopSignals {
    requests: Listener,
    /// `None` if EOF on stdin does not stop the process.
    stdin_end: Option<oneshot::Receiver<()>>,
}

impl StopSignals {
    /// Installs the signal handlers. Until then, the signals kill the process.
    pub fn new(until_stdin_ends: bool) -> std::io::Result<StopSignals> {
        StopSignals::listen(until_stdin_ends.then(|| watch_stdin_eof(None)))
    }

    /// Installs the signal handlers, passes each stdin line to `take`, and also stops at EOF.
    pub fn with_lines(take: fn(&[u8])) -> std::io::Result<StopSignals> {
        StopSignals::listen(Some(watch_stdin_eof(Some(take))))
    }

    fn listen(stdin_end: Option<oneshot::Receiver<()>>) -> std::io::Result<StopSignals> {
        Ok(StopSignals {
            requests: Listener::new(Stop::ALL)?,
            stdin_end,
        })
    }

    /// Waits for Ctrl-C only, which lets the user abort a slow shutdown.
    pub async fn interrupted(&mut self) {
        while self.requests.recv().await != Stop::Interrupt {}
    }

    /// Waits for any request to stop.
    pub async fn received(&mut self) {
        let stdin_end = async { self.stdin_end.as_mut()?.await.err() };
        tokio::select! {
            _ = self.requests.recv() => {}
            Some(_) = stdin_end => {}
        }
    }
}

/// Returns a channel that closes at EOF on standard input. `take`, if any, gets each line.
fn watch_stdin_eof(take: Option<fn(&[u8])>) -> oneshot::Receiver<()> {
    let (ended, end) = oneshot::channel();
    // Use a thread instead of a task, because a blocked read would delay runtime shutdown.
    std::thread::spawn(move || {
        match take {
            Some(take) => std::io::stdin()
                .lock()
                .split(b'\n')
                .map_while(Result::ok)
                .for_each(|line| take(&line)),
            None => _ = std::io::copy(&mut std::io::stdin(), &mut std::io::sink()),
        }
        drop(ended);
    });
    end
}
