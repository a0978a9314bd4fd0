//! Logs why a producer's records were rejected, because many producers drop them silently. The same
//! goes for a client whose protocol version is not served, which only sees its connection close.
//!
//! Invariant: at most one warning per minute is logged for each topic and error code, and for each
//! such client and API. `MAX_WARNINGS` bounds the total log volume and memory use.

use std::collections::BTreeSet;

use ottla_server_common::request_context::RequestContext;
use ottla_wire::common::escape;
use ottla_wire::protocol::error_code::ErrorCode;
use parking_lot::Mutex;

const WARNING_WINDOW_MS: u64 = 60_000;
/// The maximum number of warnings per period.
const MAX_WARNINGS: usize = 100;

/// Retriable errors that occur in normal operation and are not logged.
const ROUTINE_ERRORS: [ErrorCode; 4] = [
    ErrorCode::NotLeaderOrFollower,
    ErrorCode::UnknownTopicOrPartition,
    ErrorCode::UnknownTopicId,
    ErrorCode::ConcurrentTransactions,
];

#[derive(Debug, Default)]
pub struct RejectedRecords {
    by_topic: Mutex<WarningWindow>,
    by_client: Mutex<WarningWindow>,
}

#[derive(Debug, Default)]
struct WarningWindow {
    start_ms: u64,
    logged: BTreeSet<(String, i16)>,
}

impl RejectedRecords {
    /// Logs a rejected batch, unless the error is routine or was logged recently.
    pub(crate) fn log(
        &self,
        now_ms: u64,
        ctx: &RequestContext,
        (topic, partition): (&str, i32),
        code: ErrorCode,
        reason: &str,
    ) {
        if ROUTINE_ERRORS.contains(&code) || !self.by_topic.lock().admit(now_ms, topic, code.code())
        {
            return;
        }
        tracing::warn!(
            "rejected records for {topic:.249}-{partition} from client '{:.200}' at {} ({}): {}: \
             {reason:.500} (logged once a minute per topic and error)",
            ctx.client_id.as_deref().unwrap_or_default(),
            ctx.client_address,
            ctx.principal,
            code.name(),
        );
    }

    /// Logs a request whose version is not served, unless its client was logged recently.
    pub(crate) fn log_version(&self, now_ms: u64, ctx: &RequestContext, min_version: i16) {
        let client_id = ctx.client_id.as_deref().unwrap_or_default();
        let client = format!(
            "{} {} {client_id:.200}",
            ctx.client_address.ip(),
            ctx.principal
        );
        if !self.by_client.lock().admit(now_ms, &client, ctx.api.code()) {
            return;
        }

        let advice = if ctx.api_version < min_version {
            "too old; upgrade the client, or set its Kafka version to 4.0.0"
        } else {
            "too new; lower the Kafka version in the client's settings"
        };
        tracing::warn!(
            "rejected the protocol version of client '{:.200}' at {} ({}): {} version {} is \
             {advice} (logged once a minute per client and request)",
            escape::line(client_id),
            ctx.client_address,
            ctx.principal,
            ctx.api.name(),
            ctx.api_version,
        );
    }
}

impl WarningWindow {
    /// Returns whether a warning about this name and code may be logged now.
    fn admit(&mut self, now_ms: u64, name: &str, code: i16) -> bool {
        if self.logged.is_empty() || now_ms.saturating_sub(self.start_ms) >= WARNING_WINDOW_MS {
            self.start_ms = now_ms;
            self.logged.clear();
        }
        self.logged.len() < MAX_WARNINGS && self.logged.insert((format!("{name:.249}"), code))
    }
}
