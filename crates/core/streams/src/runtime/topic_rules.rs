//! Client-side validation of records against topic configs, and errors for rejected records.
//!
//! One invalid record fails its batch and aborts the transaction, so records are checked first.
//!
//! Source: `LogValidator`; KIP-467, KIP-937.

use ottla_client_core::{ApiError, ClientError, ErrorCode, ProducerRecord};
use ottla_wire::protocol::batch::{BATCH_OVERHEAD, record_size};

use super::config::Properties;

pub(super) const MAX_SIZE: &str = "max.message.bytes";
pub(super) const TIMESTAMP_AFTER_MAX: &str = "message.timestamp.after.max.ms";
pub(super) const TIMESTAMP_BEFORE_MAX: &str = "message.timestamp.before.max.ms";
pub(super) const CLEANUP_POLICY: &str = "cleanup.policy";
const TIMESTAMP_TYPE: &str = "message.timestamp.type";
/// The configs that [`TopicRules::from_configs`] reads.
pub(super) const RULE_KEYS: [&str; 5] = [
    CLEANUP_POLICY,
    TIMESTAMP_AFTER_MAX,
    TIMESTAMP_BEFORE_MAX,
    MAX_SIZE,
    TIMESTAMP_TYPE,
];

/// The maximum key bytes shown in an error.
const SHOWN_BYTES: usize = 100;

#[derive(Clone, Copy)]
pub(super) struct TopicRules {
    pub(super) max_bytes: usize,
    max_ahead_ms: i64,
    max_behind_ms: i64,
    needs_key: bool,
}

impl TopicRules {
    /// Builds the rules from topic configs. Missing configs impose no restriction.
    pub(super) fn from_configs(configs: &Properties) -> TopicRules {
        let uses_log_append_time = configs
            .get(TIMESTAMP_TYPE)
            .is_some_and(|kind| kind == "LogAppendTime");
        let time_limit = |key: &str| {
            configs
                .get(key)
                .and_then(|ms| ms.parse().ok())
                .filter(|_| !uses_log_append_time)
                .unwrap_or(i64::MAX)
        };

        TopicRules {
            max_bytes: configs
                .get(MAX_SIZE)
                .and_then(|bytes| bytes.parse().ok())
                .unwrap_or(usize::MAX),
            max_ahead_ms: time_limit(TIMESTAMP_AFTER_MAX),
            max_behind_ms: time_limit(TIMESTAMP_BEFORE_MAX),
            needs_key: configs
                .get(CLEANUP_POLICY)
                .is_some_and(|policy| policy.contains("compact")),
        }
    }

    pub(super) fn has_timestamp_limits(&self) -> bool {
        self.max_ahead_ms < i64::MAX || self.max_behind_ms < i64::MAX
    }

    /// Returns why the topic would reject a record. Compressed sizes are left to the broker.
    pub(super) fn check(
        &self,
        record: &ProducerRecord<'_>,
        now_ms: i64,
        is_compressed: bool,
    ) -> Option<Rejection> {
        let timestamp = record.timestamp.unwrap_or(now_ms);
        let too_far = |side: &str, key: &str, limit_ms: i64| {
            let cause = format!(
                "Its timestamp {timestamp} is more than {limit_ms} ms {side} the clock. Raise the \
                 topic's {key}."
            );
            Some(Rejection {
                flaw: Violation::Time,
                cause,
            })
        };
        if timestamp.saturating_sub(now_ms) > self.max_ahead_ms {
            return too_far("ahead of", TIMESTAMP_AFTER_MAX, self.max_ahead_ms);
        }

        if now_ms.saturating_sub(timestamp) > self.max_behind_ms {
            return too_far("behind", TIMESTAMP_BEFORE_MAX, self.max_behind_ms);
        }

        if self.needs_key && record.key.is_none() {
            let cause = format!(
                "The topic is compacted: give the record a key, or change the topic's \
                 {CLEANUP_POLICY}."
            );
            return Some(Rejection {
                flaw: Violation::Key,
                cause,
            });
        }

        let size = BATCH_OVERHEAD + record_size(0, 0, record.key, record.value, record.headers);
        (size > self.max_bytes && !is_compressed).then(|| Rejection {
            flaw: Violation::Size,
            cause: format!(
                "It has {size} bytes, and the topic's {MAX_SIZE} is {}.",
                self.max_bytes
            ),
        })
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Violation {
    Size,
    Time,
    Key,
    /// Any other broker-side rejection, such as a schema validation failure.
    Content,
}

pub(super) struct Rejection {
    pub(super) flaw: Violation,
    pub(super) cause: String,
}

impl Rejection {
    /// Returns `None` unless the broker rejected this specific record. The producer splits an
    /// oversized batch down to a single record.
    pub(super) fn from_broker_error(error: &ClientError) -> Option<Rejection> {
        let ClientError::Api(refusal) = error else {
            return None;
        };
        let said = refusal.message().trim_end_matches('.');
        let flaw = match refusal.code {
            ErrorCode::MessageTooLarge => Violation::Size,
            ErrorCode::InvalidTimestamp => Violation::Time,
            ErrorCode::InvalidRecord if error.is_caused_by_other_records() => return None,
            // Per-record errors have a message but no error code of their own.
            ErrorCode::InvalidRecord if said.starts_with("Timestamp ") => Violation::Time,
            ErrorCode::InvalidRecord => Violation::Content,
            _ => return None,
        };

        let suggested_fix = if flaw == Violation::Time {
            format!(" Raise the topic's {TIMESTAMP_AFTER_MAX} or {TIMESTAMP_BEFORE_MAX}.")
        } else {
            String::new()
        };
        Some(Rejection {
            flaw,
            cause: format!("The broker says: {said}.{suggested_fix}"),
        })
    }

    /// Returns the error that names the topic, the record's key, the cause and the fix.
    pub(super) fn error(&self, topic: &str, is_internal: bool, key: Option<&[u8]>) -> ClientError {
        let which = key.map_or("without a key".to_owned(), |key| {
            let shown = &key[..key.len().min(SHOWN_BYTES)];
            let more = if key.len() > SHOWN_BYTES { "..." } else { "" };
            let text = str::from_utf8(shown).map_or_else(
                |_| format!("\"{}\"", shown.escape_ascii()),
                |text| format!("{text:?}"),
            );
            format!("with the key {text}{more}")
        });

        let cause = &self.cause;
        let (code, message) = if self.flaw == Violation::Size {
            let limit = if is_internal {
                "topic.max.message.bytes"
            } else {
                "the topic's max.message.bytes"
            };
            let suggested_fix =
                format!("Raise max.request.size and {limit}, and start the application again.");
            (
                ErrorCode::MessageTooLarge,
                format!("the record {which} is too large for {topic}. {cause} {suggested_fix}"),
            )
        } else {
            let code = if self.flaw == Violation::Time {
                ErrorCode::InvalidTimestamp
            } else {
                ErrorCode::InvalidRecord
            };
            (code, format!("{topic} refuses the record {which}. {cause}"))
        };

        ApiError::new(code, Some(message)).into()
    }
}

/// Whether an error was caused by a rejected record, possibly another one.
pub(super) fn caused_by_rejection(error: &ClientError) -> bool {
    matches!(
        error.code(),
        Some(ErrorCode::MessageTooLarge | ErrorCode::InvalidTimestamp | ErrorCode::InvalidRecord)
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    fn find_violation(configs: &[(&str, &str)], timestamp: i64) -> Option<Violation> {
        let rules = TopicRules::from_configs(
            &configs
                .iter()
                .map(|(key, value)| (key.to_string(), value.to_string()))
                .collect(),
        );
        rules
            .check(
                &ProducerRecord {
                    timestamp: Some(timestamp),
                    ..Default::default()
                },
                1000,
                false,
            )
            .map(|refusal| refusal.flaw)
    }

    #[test]
    fn a_time_is_refused_only_beyond_a_limit_that_the_topic_applies() {
        let limits = [
            (TIMESTAMP_AFTER_MAX, "10"),
            (TIMESTAMP_BEFORE_MAX, "20"),
            (TIMESTAMP_TYPE, "LogAppendTime"),
        ];
        assert_eq!(
            [979, 980, 1010, 1011].map(|time| find_violation(&limits[..2], time)),
            [Some(Violation::Time), None, None, Some(Violation::Time)]
        );
        assert_eq!(
            [0, i64::MAX].map(|time| find_violation(&limits, time)),
            [None, None]
        );
        assert_eq!(
            [0, i64::MAX].map(|time| find_violation(&[], time)),
            [None, None]
        );
    }
}
