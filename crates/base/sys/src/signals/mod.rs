//! Requests to stop this process: signals on Unix, and console events on Windows.

use std::io;
use std::task::{Context, Poll};

#[cfg_attr(unix, path = "unix.rs")]
#[cfg_attr(windows, path = "windows.rs")]
mod os;

/// Polls for one kind of signal or event.
type Source = Box<dyn FnMut(&mut Context<'_>) -> Poll<Option<()>> + Send + Sync>;

/// A request to stop. Its value is the exit code by which shells report it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Stop {
    /// Ctrl-C.
    Interrupt = 130,
    /// SIGTERM, Ctrl-Break, or [`request_stop`](crate::process::request_stop).
    Terminate = 143,
    /// The terminal was closed. It never arrives under `nohup`.
    HangUp = 129,
}

impl Stop {
    pub const ALL: &[Stop] = &[Stop::Interrupt, Stop::Terminate, Stop::HangUp];
}

/// Receives requests to stop. Until the first listener for a request exists, it ends the process.
pub struct Listener(Vec<(Stop, Source)>);

impl Listener {
    /// Installs the handlers. Call it inside a runtime.
    pub fn new(requests: &[Stop]) -> io::Result<Listener> {
        let mut sources = Vec::new();
        for &stop in requests {
            sources.extend(os::listen(stop)?.into_iter().map(|source| (stop, source)));
        }
        Ok(Listener(sources))
    }

    /// Waits for the next request. Cancelling it loses none.
    pub async fn recv(&mut self) -> Stop {
        std::future::poll_fn(|context| {
            for (stop, source) in &mut self.0 {
                if source(context) == Poll::Ready(Some(())) {
                    return Poll::Ready(*stop);
                }
            }
            Poll::Pending
        })
        .await
    }
}
