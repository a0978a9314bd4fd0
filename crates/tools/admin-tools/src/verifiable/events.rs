//! Writes events to standard output, in the order in which they are reported.
//!
//! Invariant: [`Emitter::emit`] writes synchronously. A slow reader therefore blocks the client, as
//! in Kafka's tools, and killing the tool loses no emitted event.

use std::io::{self, Write};
use std::sync::{Arc, OnceLock};

use ottla_cli::java_json;
use ottla_cli::session::Session;
use ottla_wire::common::clock::{Clock, SystemClock};
use parking_lot::{Mutex, MutexGuard};
use serde_json::{Map, Value, json};

/// Owns standard output while the client is running.
pub(super) struct Events(Emitter);

/// A handle for emitting events from any task.
#[derive(Clone)]
pub(super) struct Emitter(Arc<Output>);

struct Output {
    out: Mutex<Box<dyn Write + Send>>,
    failure: OnceLock<io::Error>,
    clock: SystemClock,
}

impl Emitter {
    /// Writes an event with the current time. The fields of `details` follow the time and name.
    pub(super) fn emit(&self, name: &str, details: Value) {
        let mut event = Map::from_iter([
            ("timestamp".to_owned(), json!(self.0.clock.now_ms())),
            ("name".to_owned(), json!(name)),
        ]);
        if let Value::Object(details) = details {
            event.extend(details);
        }
        let line = java_json::text(&Value::Object(event)) + "\n";
        let mut out = self.out();
        // Keep the first write error, and write nothing after it.
        if self.0.failure.get().is_none()
            && let Err(error) = out.write_all(line.as_bytes()).and_then(|()| out.flush())
        {
            self.0.failure.get_or_init(|| error);
        }
    }

    fn out(&self) -> MutexGuard<'_, Box<dyn Write + Send>> {
        self.0.out.lock()
    }
}

impl Events {
    /// Takes the session's standard output.
    pub(super) fn start(session: &mut Session) -> Events {
        let out = Mutex::new(std::mem::replace(&mut session.out, Box::new(io::sink())));
        Events(Emitter(Arc::new(Output {
            out,
            failure: OnceLock::new(),
            clock: SystemClock::new(),
        })))
    }

    pub(super) fn emitter(&self) -> &Emitter {
        &self.0
    }

    /// Returns whether writing an event failed, for example because the pipe was closed.
    pub(super) fn is_broken(&self) -> bool {
        self.failure().is_some()
    }

    fn failure(&self) -> Option<&io::Error> {
        self.emitter().0.failure.get()
    }

    /// Returns standard output to the session. Later events are dropped.
    pub(super) fn finish(self, session: &mut Session) -> io::Result<()> {
        session.out = std::mem::replace(&mut *self.emitter().out(), Box::new(io::sink()));
        self.failure().map_or(Ok(()), |error| {
            Err(io::Error::new(error.kind(), error.to_string()))
        })
    }
}
