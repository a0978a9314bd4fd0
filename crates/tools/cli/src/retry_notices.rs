//! Prints the notices that a tool's clients log: errors that they keep retrying, and a cluster that
//! was replaced.

use std::fmt::Debug;
use std::io::{self, Write};

use ottla_wire::common::retries;
pub use ottla_wire::common::retries::{NOTICE_DELAY, RetryKind};
use parking_lot::Mutex;
use tracing::field::Field;
use tracing::{Event, Subscriber};
use tracing_subscriber::layer::{Context, Layer};

use crate::terminal::printable;

struct Notices {
    prefix: String,
    /// The ignored values of the events' `kind` field.
    ignored: Vec<String>,
}

static NOTICES: Mutex<Option<Notices>> = Mutex::new(None);

/// Prints the events that it receives, between [`start`] and [`stop`].
pub(crate) struct NoticeLayer;

impl<S: Subscriber> Layer<S> for NoticeLayer {
    fn on_event(&self, event: &Event<'_>, _: Context<'_, S>) {
        let mut message = String::new();
        let mut kind = String::new();
        event.record(&mut |field: &Field, value: &dyn Debug| match field.name() {
            "kind" => kind = format!("{value:?}"),
            _ => message = format!("{value:?}"),
        });

        let line = NOTICES
            .lock()
            .as_ref()
            .filter(|notices| !notices.ignored.contains(&kind))
            .map(|notices| format!("{}{}\n", notices.prefix, printable(&message)));
        if let Some(line) = line {
            // Ignore write errors: stderr may be closed.
            let _ = io::stderr().write_all(line.as_bytes());
        }
    }
}

pub(crate) fn start(prefix: String) {
    *NOTICES.lock() = Some(Notices {
        prefix,
        ignored: Vec::new(),
    });
}

/// Stops the notices, which would corrupt a full-screen display.
pub fn stop() {
    *NOTICES.lock() = None;
}

/// Stops the notices for a kind of error that the tool reports itself.
pub fn ignore(kind: RetryKind) {
    let kind = format!("{kind:?}");
    if let Some(notices) = NOTICES
        .lock()
        .as_mut()
        .filter(|notices| !notices.ignored.contains(&kind))
    {
        notices.ignored.push(kind);
    }
}

/// Returns the error that is being retried, unless the notices are off.
pub(crate) fn current_cause() -> Option<String> {
    retries::current_cause().filter(|_| NOTICES.lock().is_some())
}
