//! Reports a job's state and errors to the log and the status listener, with secrets redacted.

use std::fmt::{self, Display};
use std::sync::Arc;
use std::time::Duration;

use ottla_connect_api::ConnectError;
use ottla_connect_core::config::Redactor;
use ottla_connect_core::storage::LastError;
use ottla_wire::common::clock::{Clock, SystemClock};
use parking_lot::Mutex;
use tokio::runtime::Handle;

use super::counts::{Count, Counts};
use super::status::{Report, RunState, StatusListener, TaskId};

/// The minimum interval between status warnings, each of which writes a record.
const WARNING_INTERVAL: Duration = Duration::from_secs(2);
/// How long a job may be starting before a status is published anyway.
const START_WARNING_DELAY: Duration = Duration::from_secs(10);
/// The maximum message size. A message may quote a record, and must fit in a status record.
const MAX_MESSAGE_LEN: usize = 8192;

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum JobId {
    Connector(String),
    Task(TaskId),
}

impl JobId {
    pub(super) fn connector(&self) -> &str {
        match self {
            JobId::Connector(name) => name,
            JobId::Task(id) => &id.connector,
        }
    }
}

impl Display for JobId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            JobId::Connector(name) => write!(f, "connector {name}"),
            JobId::Task(id) => write!(f, "task {id}"),
        }
    }
}

#[derive(Default)]
struct State {
    /// `None` before the first report.
    state: Option<RunState>,
    trace: Option<String>,
    last_error: Option<LastError>,
    /// The config warnings. They remain valid, so later messages do not replace them.
    config_warning: Option<LastError>,
    redactor: Redactor,
    /// Whether warnings are currently rate-limited.
    is_throttled: bool,
    has_waiting_warning: bool,
}

impl State {
    /// Returns the last error and the config warning, joined if there are both.
    fn shown_error(&self) -> Option<LastError> {
        let (Some(last), Some(warning)) = (&self.last_error, &self.config_warning) else {
            return self
                .last_error
                .clone()
                .or_else(|| self.config_warning.clone());
        };
        let message = format!(
            "{}. In its config: {}",
            last.message.trim_end_matches('.'),
            warning.message
        );
        Some(LastError {
            message,
            timestamp: last.timestamp,
        })
    }
}

pub(super) struct Reporter {
    pub(super) subject: JobId,
    pub(super) counts: Arc<Counts>,
    listener: Arc<dyn StatusListener>,
    like_kafka: bool,
    /// Stored because a plugin may call from a thread outside the runtime.
    runtime: Handle,
    state: Mutex<State>,
}

impl Reporter {
    pub(super) fn new(
        subject: JobId,
        listener: Arc<dyn StatusListener>,
        like_kafka: bool,
    ) -> Arc<Reporter> {
        Arc::new(Reporter {
            subject,
            counts: Arc::default(),
            listener,
            like_kafka,
            runtime: Handle::current(),
            state: Mutex::default(),
        })
    }

    pub(super) fn set_redactor(&self, redactor: Redactor) {
        self.state.lock().redactor = redactor;
    }

    /// Returns a message in a form that is safe to publish.
    pub(super) fn shown(&self, message: &str) -> String {
        let mut shown = self.state.lock().redactor.redact(message);
        if shown.len() > MAX_MESSAGE_LEN {
            shown.truncate(shown.floor_char_boundary(MAX_MESSAGE_LEN));
            shown.push('…');
        }
        shown
    }

    /// Reports a state. `Unassigned` is final: an abandoned task reports nothing more.
    pub(super) fn enter(&self, next: RunState) {
        let mut state = self.state.lock();
        if state.state == Some(next) || state.state == Some(RunState::Unassigned) {
            return;
        }
        state.state = Some(next);
        state.trace = None;
        let verb = match next {
            RunState::Running => "is running",
            RunState::Paused => "is paused",
            _ => "has stopped",
        };
        tracing::info!("{} {verb}", self.subject);
        self.publish(&state);
    }

    /// Reports a failure. `sequel` optionally describes what happens next, such as a restart.
    pub(super) fn fail(&self, error: &ConnectError, sequel: &str) {
        self.counts.add(Count::Failures, 1);
        let message = self.shown(&error.to_string());
        tracing::error!(
            "{} has failed: {message}{}{sequel}",
            self.subject,
            if sequel.is_empty() { "" } else { "; " }
        );
        let mut state = self.state.lock();
        if state.state != Some(RunState::Unassigned) {
            let trace = format!(
                "{}: {message}{}{sequel}",
                error.class(),
                if sequel.is_empty() { "" } else { "\n" }
            );
            state.state = Some(RunState::Failed);
            state.trace = Some(trace);
            state.last_error = Some(timestamped_error(message));
            self.publish(&state);
        }
    }

    pub(super) fn warn(self: &Arc<Self>, message: &str) {
        let message = self.shown(message);
        tracing::warn!("{}: {message}", self.subject);
        self.remember(message, |state| &mut state.last_error);
    }

    /// Reports config warnings, unless a previous run already did.
    pub(super) fn report_config_warnings(self: &Arc<Self>, message: &str) {
        let message = self.shown(message);
        if self
            .state
            .lock()
            .config_warning
            .as_ref()
            .is_some_and(|earlier| earlier.message == message)
        {
            return;
        }
        tracing::warn!("{}: {message}", self.subject);
        self.remember(message, |state| &mut state.config_warning);
    }

    /// Schedules a warning in case startup hangs, which would leave the job without a status.
    pub(super) fn watch_start(self: &Arc<Self>) {
        let reporter = Arc::downgrade(self);
        self.runtime.spawn(async move {
            tokio::time::sleep(START_WARNING_DELAY).await;
            if let Some(reporter) = reporter.upgrade().filter(|reporter| reporter.is_silent()) {
                let seconds = START_WARNING_DELAY.as_secs();
                reporter.warn(&format!(
                    "it has not started within {seconds} seconds; check that the systems in its \
                     config answer"
                ));
            }
        });
    }

    /// Returns whether the job is still starting or restarting.
    pub(super) fn is_starting(&self) -> bool {
        matches!(self.state.lock().state, None | Some(RunState::Failed))
    }

    fn is_silent(&self) -> bool {
        let state = self.state.lock();
        state.state.is_none() && state.last_error.is_none()
    }

    /// Shows a message in the status without logging it.
    pub(super) fn note(self: &Arc<Self>, message: &str) {
        self.remember(self.shown(message), |state| &mut state.last_error);
    }

    /// Stores a warning in the field that `place` selects, and publishes it unless throttled.
    fn remember(
        self: &Arc<Self>,
        message: String,
        place: fn(&mut State) -> &mut Option<LastError>,
    ) {
        let mut state = self.state.lock();
        if self.like_kafka || state.state == Some(RunState::Unassigned) {
            return;
        }
        *place(&mut state) = Some(timestamped_error(message));
        state.has_waiting_warning = state.is_throttled;
        state.is_throttled = true;
        if !state.has_waiting_warning {
            self.publish(&state);
            self.runtime.spawn(self.clone().end_throttle());
        }
    }

    async fn end_throttle(self: Arc<Self>) {
        loop {
            tokio::time::sleep(WARNING_INTERVAL).await;
            let mut state = self.state.lock();
            state.is_throttled = std::mem::take(&mut state.has_waiting_warning)
                && state.state != Some(RunState::Unassigned);
            if !state.is_throttled {
                return;
            }
            self.publish(&state);
        }
    }

    /// Called with the lock held, so that the listener receives reports in order.
    fn publish(&self, state: &State) {
        // Publish during startup too: it may retry for minutes, and only the warnings explain why.
        let now = state.state.unwrap_or(RunState::Unassigned);
        let report = Report {
            state: now,
            trace: state.trace.clone(),
            last_error: state.shown_error().filter(|_| !self.like_kafka),
        };
        match &self.subject {
            JobId::Connector(name) => self.listener.on_connector(name, report),
            JobId::Task(id) => self.listener.on_task(id, report),
        }
    }
}

fn timestamped_error(message: String) -> LastError {
    LastError {
        message,
        timestamp: SystemClock::new().now_ms(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_later_message_precedes_the_warnings_about_keys() {
        let at = |message: &str, timestamp| {
            Some(LastError {
                message: message.to_owned(),
                timestamp,
            })
        };
        let mut state = State {
            config_warning: at("a has no effect.", 1),
            ..State::default()
        };
        assert_eq!(state.shown_error(), at("a has no effect.", 1));
        state.last_error = at("cannot connect", 2);
        assert_eq!(
            state.shown_error(),
            at("cannot connect. In its config: a has no effect.", 2)
        );
    }
}
