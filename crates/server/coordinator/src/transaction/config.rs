//! The settings of a transaction coordinator, with Kafka's defaults. Source:
//! `TransactionStateManagerConfig`, `TransactionLogConfig`.

/// The broker's settings for transactions. Times are in milliseconds.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TransactionCoordinatorConfig {
    /// `transaction.max.timeout.ms`: the longest timeout that a producer may request.
    pub max_timeout_ms: i32,
    /// `transactional.id.expiration.ms`: how long an id without an open transaction is kept.
    pub transactional_id_expiration_ms: i64,
    /// `transaction.abort.timed.out.transaction.cleanup.interval.ms`
    pub abort_timed_out_interval_ms: i64,
    /// `transaction.remove.expired.transaction.cleanup.interval.ms`
    pub remove_expired_interval_ms: i64,
    /// `transaction.two.phase.commit.enable` (KIP-939)
    pub two_phase_commit_enable: bool,
    /// `transaction.state.log.num.partitions`, used when the topic is created.
    pub state_log_num_partitions: i32,
    /// `request.timeout.ms`: how long a write may wait until it is committed.
    pub append_timeout_ms: u64,
}

impl Default for TransactionCoordinatorConfig {
    fn default() -> TransactionCoordinatorConfig {
        TransactionCoordinatorConfig {
            max_timeout_ms: 15 * 60 * 1000,
            transactional_id_expiration_ms: 7 * 24 * 60 * 60 * 1000,
            abort_timed_out_interval_ms: 10_000,
            remove_expired_interval_ms: 60 * 60 * 1000,
            two_phase_commit_enable: false,
            state_log_num_partitions: 50,
            append_timeout_ms: 30_000,
        }
    }
}
