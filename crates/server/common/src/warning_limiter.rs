//! Rate-limits client-triggered warnings, so that no client can flood the log.

use parking_lot::Mutex;

const MAX_PER_PERIOD: u32 = 10;
const PERIOD_MS: u64 = 10_000;

#[derive(Debug, Default)]
pub struct WarningLimiter(Mutex<State>);

#[derive(Debug, Default)]
struct State {
    period_start_ms: u64,
    logged: u32,
    silenced: u64,
}

impl WarningLimiter {
    /// Returns `None` to suppress a warning, or else the number suppressed since the last one.
    pub fn admit(&self, now_ms: u64) -> Option<u64> {
        let mut state = self.0.lock();
        if now_ms.saturating_sub(state.period_start_ms) >= PERIOD_MS {
            state.period_start_ms = now_ms;
            state.logged = 0;
        }
        if state.logged >= MAX_PER_PERIOD {
            state.silenced += 1;
            return None;
        }
        state.logged += 1;
        Some(std::mem::take(&mut state.silenced))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn excess_warnings_are_suppressed_and_counted() {
        let limiter = WarningLimiter::default();
        let logged = (0..100).filter(|_| limiter.admit(5) == Some(0)).count();
        assert_eq!(logged, 10);
        assert_eq!(limiter.admit(9_999), None);
        assert_eq!(limiter.admit(10_000), Some(91));
        assert_eq!(limiter.admit(10_000), Some(0));
    }
}
