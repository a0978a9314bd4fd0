//! Runs the items of a batched request concurrently. Each may wait for a commit or another broker,
//! and clients control the item count, so running them sequentially would be too slow.

use std::future::poll_fn;
use std::task::Poll;

/// The maximum number of concurrent parts. Each wake-up polls all of them, and each takes memory.
const MAX_CONCURRENT: usize = 1000;

/// Runs `run` on all parts concurrently, starting them and returning their results in input order.
pub async fn run_concurrently<P, F: Future>(
    mut parts: Vec<P>,
    run: impl Fn(P) -> F,
) -> Vec<F::Output> {
    if parts.len() == 1
        && let Some(only) = parts.pop()
    {
        return vec![run(only).await];
    }

    let mut results: Vec<Option<F::Output>> =
        std::iter::repeat_with(|| None).take(parts.len()).collect();
    let mut parts = parts.into_iter().enumerate();
    let mut running = Vec::new();
    loop {
        running.extend(
            parts
                .by_ref()
                .take(MAX_CONCURRENT - running.len())
                .map(|(at, part)| (at, Box::pin(run(part)))),
        );
        if running.is_empty() {
            return results.into_iter().flatten().collect();
        }

        let one_has_ended = poll_fn(|context| {
            let count = running.len();
            running.retain_mut(|(at, part)| {
                part.as_mut()
                    .poll(context)
                    .map(|result| results[*at] = Some(result))
                    .is_pending()
            });
            if running.len() < count {
                Poll::Ready(())
            } else {
                Poll::Pending
            }
        });
        one_has_ended.await;
    }
}

#[cfg(test)]
mod tests {
    use tokio::sync::Barrier;

    use super::*;

    #[tokio::test]
    async fn parts_wait_together_and_keep_their_order() {
        let parts = Vec::from_iter(0..3 * MAX_CONCURRENT);
        let barrier = &Barrier::new(MAX_CONCURRENT);
        let run = |part| async move {
            barrier.wait().await;
            part
        };
        assert_eq!(run_concurrently(parts.clone(), run).await, parts);
    }
}
