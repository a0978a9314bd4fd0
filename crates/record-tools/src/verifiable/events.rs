//! Writes events to standard output, in the order in which they are reported.

use std::io::{self, Write};
use std::sync::Arc;
use std::sync::mpsc::{self, Receiver, Sender};
use std::thread::JoinHandle;

use serde_json::{Map, Value, json};

use crate::common::clock::{Clock, SystemClock};
use crate::java_json;
use crate::session::Session;

/// A thread that writes the events, so that a client's own tasks can report events without waiting.
pub(super) struct Events {
    teller: Teller,
    thread: JoinHandle<(Box<dyn Write + Send>, io::Result<()>)>,
}

/// Reports events from any task.
#[derive(Clone)]
pub(super) struct Teller {
    lines: Sender<Option<String>>,
    clock: Arc<SystemClock>,
}

impl Teller {
    /// Reports that this has just happened. `details` is an object whose fields follow the time and
    /// the name.
    pub(super) fn tell(&self, name: &str, details: Value) {
        let mut event = Map::from_iter([("timestamp".to_owned(), json!(self.clock.now_ms())), ("name".to_owned(), json!(name))]);
        if let Value::Object(details) = details {
            event.extend(details);
        }
        // This fails if the reader is gone, which the tool notices at its end.
        let _ = self.lines.send(Some(java_json::text(&Value::Object(event))));
    }
}

impl Events {
    /// Takes the session's standard output and starts the thread.
    pub(super) fn start(session: &mut Session) -> Events {
        let out = std::mem::replace(&mut session.out, Box::new(io::sink()));
        let (lines, told) = mpsc::channel();
        let thread = std::thread::spawn(move || write(out, &told));
        Events { teller: Teller { lines, clock: Arc::new(SystemClock::new()) }, thread }
    }

    pub(super) fn teller(&self) -> &Teller {
        &self.teller
    }

    /// Returns whether the reader of standard output is gone.
    pub(super) fn is_broken(&self) -> bool {
        self.thread.is_finished()
    }

    /// Writes all events that were reported so far, and returns standard output to the session.
    pub(super) fn finish(self, session: &mut Session) -> io::Result<()> {
        let Events { teller, thread } = self;
        // `None` ends the thread, even if other tasks still report events.
        let _ = teller.lines.send(None);
        let (out, result) = thread.join().unwrap_or_else(|_| (Box::new(io::sink()), Err(io::Error::other("the thread that writes ended"))));
        session.out = out;
        result
    }
}

fn write(mut out: Box<dyn Write + Send>, told: &Receiver<Option<String>>) -> (Box<dyn Write + Send>, io::Result<()>) {
    let result = write_all(&mut out, told);
    (out, result)
}

fn write_all(out: &mut dyn Write, told: &Receiver<Option<String>>) -> io::Result<()> {
    while let Ok(Some(line)) = told.recv() {
        writeln!(out, "{line}")?;
        // All events that have arrived in the meantime are written together.
        for line in told.try_iter() {
            let Some(line) = line else { return out.flush() };
            writeln!(out, "{line}")?;
        }
        out.flush()?;
    }
    Ok(())
}
