//! Captures logged warnings, for a command that reports them itself.

use std::fmt::Debug;
use std::sync::mpsc::{self, Sender};

use tracing::field::{Field, Visit};
use tracing::{Event, Level, Subscriber};
use tracing_subscriber::layer::{Context, Layer, SubscriberExt};

/// Runs `work`, and returns the warnings and errors that it logs on this thread.
pub fn capture_warnings(work: &mut dyn FnMut()) -> Vec<String> {
    let (sender, receiver) = mpsc::channel();
    tracing::subscriber::with_default(tracing_subscriber::registry().with(Warnings(sender)), work);
    receiver.try_iter().collect()
}

struct Warnings(Sender<String>);

impl<S: Subscriber> Layer<S> for Warnings {
    fn on_event(&self, event: &Event<'_>, _: Context<'_, S>) {
        if matches!(*event.metadata().level(), Level::WARN | Level::ERROR) {
            let mut text = Text::default();
            event.record(&mut text);
            let Text { message, fields } = text;
            let _ = self.0.send(if fields.is_empty() {
                message
            } else {
                format!("{message} ({})", fields.join(", "))
            });
        }
    }
}

#[derive(Default)]
struct Text {
    message: String,
    fields: Vec<String>,
}

impl Visit for Text {
    fn record_debug(&mut self, field: &Field, value: &dyn Debug) {
        match field.name() {
            "message" => self.message = format!("{value:?}"),
            name => self.fields.push(format!("{name}={value:?}")),
        }
    }
}
