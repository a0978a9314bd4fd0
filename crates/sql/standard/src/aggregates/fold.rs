//! Aggregates with mergeable states.

use ottla_sql_language::Value;

use super::accumulator::{Accumulator, Aggregate, check_size};
use crate::function::Outcome;
use crate::types::Type;

pub(super) trait Fold: Copy + Send + Sync + 'static {
    type State: Clone + Send;

    /// Returns the state for a single row, or `None` if the row is ignored.
    fn single(self, arguments: &[Value]) -> Option<Self::State>;

    /// Must not fail, because sliding frames also merge states whose results are never used.
    fn merge(self, state: &mut Self::State, later: &Self::State);

    fn result(self, state: &Self::State) -> Outcome;

    /// Returns the result for an empty input.
    fn empty(self) -> Value {
        Value::Null
    }

    /// Returns a state's heap size, in constant time.
    fn held_bytes(_: &Self::State) -> usize {
        0
    }

    fn aggregate(self, ty: Type) -> Aggregate {
        let sliding = move || SlidingAccumulator {
            fold: self,
            older: Vec::new(),
            newer: Vec::new(),
            of_newer: None,
            stack_bytes: 0,
        };
        Aggregate::new(ty, move || RunningAccumulator {
            fold: self,
            state: None,
        })
        .sliding(sliding)
    }
}

fn append<F: Fold>(fold: F, state: &mut Option<F::State>, later: Option<&F::State>) {
    match (state.as_mut(), later) {
        (Some(state), Some(later)) => fold.merge(state, later),
        (None, later) => *state = later.cloned(),
        (Some(_), None) => {}
    }
}

fn result<F: Fold>(fold: F, state: Option<&F::State>) -> Outcome {
    state.map_or_else(|| Ok(fold.empty()), |state| fold.result(state))
}

fn bytes<F: Fold>(state: Option<&F::State>) -> usize {
    size_of::<Option<F::State>>() + state.map_or(0, F::held_bytes)
}

struct RunningAccumulator<F: Fold> {
    fold: F,
    state: Option<F::State>,
}

impl<F: Fold> Accumulator for RunningAccumulator<F> {
    fn add(&mut self, arguments: &[Value]) -> Outcome<()> {
        append(
            self.fold,
            &mut self.state,
            self.fold.single(arguments).as_ref(),
        );
        Ok(())
    }

    fn result(&mut self) -> Outcome {
        result(self.fold, self.state.as_ref())
    }

    fn bytes(&self) -> usize {
        size_of::<F>() + bytes::<F>(self.state.as_ref())
    }
}

/// A two-stack sliding window. It never subtracts, so evicted NaNs or huge values leave no error.
struct SlidingAccumulator<F: Fold> {
    fold: F,
    /// The pop stack, oldest row on top. Each entry aggregates its row and all rows below it.
    older: Vec<Option<F::State>>,
    /// The push stack, newest row on top. Each entry holds a single row's state.
    newer: Vec<Option<F::State>>,
    of_newer: Option<F::State>,
    stack_bytes: usize,
}

impl<F: Fold> Accumulator for SlidingAccumulator<F> {
    fn add(&mut self, arguments: &[Value]) -> Outcome<()> {
        let single = self.fold.single(arguments);
        append(self.fold, &mut self.of_newer, single.as_ref());
        self.stack_bytes += bytes::<F>(single.as_ref());
        self.newer.push(single);
        check_size(self.stack_bytes)
    }

    fn remove_oldest(&mut self) -> Outcome<()> {
        // Refill `older` with the oldest row on top. Each state also covers those below it.
        if self.older.is_empty() {
            self.of_newer = None;
            self.stack_bytes = 0;
            self.older = std::mem::take(&mut self.newer);
            self.older.reverse();
            let mut below = None;
            for state in &mut self.older {
                append(self.fold, state, below);
                below = state.as_ref();
                self.stack_bytes += bytes::<F>(below);
            }
        }
        self.stack_bytes -= self
            .older
            .pop()
            .map_or(0, |state| bytes::<F>(state.as_ref()));
        Ok(())
    }

    fn result(&mut self) -> Outcome {
        let mut state = self.older.last().cloned().flatten();
        append(self.fold, &mut state, self.of_newer.as_ref());
        result(self.fold, state.as_ref())
    }

    fn bytes(&self) -> usize {
        size_of::<Self>() + self.stack_bytes
    }
}
