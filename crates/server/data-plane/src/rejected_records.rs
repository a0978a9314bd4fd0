//! Logs why a producer's records were rejected, because many producers drop them silently.
//!
//! Invariant: at most one warning per minute is logged for each topic and error code.
//! `MAX_WARNINGS` bounds the total log volume and memory use.

use std::collections::BTreeSet;

use ottla_server_common::request_context::RequestContext;
use ottla_wire::internal::sync::Mutex;
use ottla_wire::protocol::error_code::ErrorCode;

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
pub struct RejectedRecords(Mutex<WarningWindow>);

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
        if ROUTINE_ERRORS.contains(&code) || !self.should_log(now_ms, topic, code) {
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

    fn should_log(&self, now_ms: u64, topic: &str, code: ErrorCode) -> bool {
        let mut period = self.0.lock();
        if period.logged.is_empty() || now_ms.saturating_sub(period.start_ms) >= WARNING_WINDOW_MS {
            *period = WarningWindow {
                start_ms: now_ms,
                logged: BTreeSet::new(),
            };
        }
        period.logged.len() < MAX_WARNINGS
            && period.logged.insert((format!("{topic:.249}"), code.code()))
    }
}
