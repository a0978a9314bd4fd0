//! Limits the time, the memory and the stack that a filter may use for one record.
//!
//! jaq has no cancellation and filters can catch any error, so a filter over its limit is aborted
//! by unwinding, without the panic hook. The counters are thread-local, because jaq passes no
//! context to value operations.

use std::cell::Cell;
use std::panic::{AssertUnwindSafe, catch_unwind, resume_unwind};

/// The maximum nesting depth of a value, since jaq compares, prints and drops recursively.
pub(super) const MAX_DEPTH: usize = 128;
const STACK_BYTES: usize = 1 << 20;

/// The resource limit or event that aborted a filter.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum AbortReason {
    #[error("it takes too many steps for one record; check for an infinite loop")]
    Steps,
    #[error("it uses too much memory for one record")]
    Memory,
    #[error("it builds a value nested more than {MAX_DEPTH} levels deep")]
    Depth,
    #[error("its calls are nested too deeply; check for infinite recursion")]
    Stack,
    #[error("it was interrupted")]
    Interrupted,
    #[error("internal error in jaq; try rewriting the filter")]
    Fault,
}

/// The remaining resource budget for the current record.
struct Meter {
    steps: Cell<usize>,
    bytes: Cell<usize>,
    longest_string: Cell<usize>,
    /// The stack address at the start of evaluation, used to measure stack usage.
    stack: Cell<usize>,
}

thread_local! {
    static METER: Meter = const {
        Meter {
            steps: Cell::new(0),
            bytes: Cell::new(0),
            longest_string: Cell::new(0),
            stack: Cell::new(0),
        }
    };
}

/// Runs `work` with limits that grow with the size of the record. Any other panic is returned as
/// `AbortReason::Fault`.
pub(super) fn run_with_limits<T>(
    record_bytes: usize,
    work: impl FnOnce() -> T,
) -> Result<T, AbortReason> {
    let allowed =
        |base: usize, per_byte: usize| base.saturating_add(record_bytes.saturating_mul(per_byte));
    METER.with(|meter| {
        meter.steps.set(allowed(1_000_000, 20).min(20_000_000));
        meter.bytes.set(allowed(64 << 20, 64));
        meter.longest_string.set(allowed(1 << 20, 8));
        meter.stack.set(stack_address());
    });
    catch_unwind(AssertUnwindSafe(work))
        .map_err(|cause| cause.downcast_ref().copied().unwrap_or(AbortReason::Fault))
}

#[cold]
pub(super) fn stop(excess: AbortReason) -> ! {
    resume_unwind(Box::new(excess))
}

fn stack_address() -> usize {
    let local = 0u8;
    (&raw const local).addr()
}

fn charge_budget(left: &Cell<usize>, amount: usize, excess: AbortReason) {
    left.set(
        left.get()
            .checked_sub(amount)
            .unwrap_or_else(|| stop(excess)),
    );
}

/// Charges the step budget for evaluating one term.
pub(super) fn charge_term() {
    METER.with(|meter| {
        charge_budget(&meter.steps, 1, AbortReason::Steps);
        if meter.stack.get().abs_diff(stack_address()) > STACK_BYTES {
            stop(AbortReason::Stack);
        }
    });
}

/// Charges the step budget for reading `bytes` bytes.
pub(super) fn charge_read(bytes: usize) {
    METER.with(|meter| charge_budget(&meter.steps, 1 + bytes / 128, AbortReason::Steps));
}

/// Charges the memory budget for an allocation. Freed memory is not credited back.
pub(super) fn charge_allocation(bytes: usize) {
    METER.with(|meter| charge_budget(&meter.bytes, bytes, AbortReason::Memory));
}

/// Limits the length of built strings, since one step can cost many times that length.
pub(super) fn check_string_length(length: usize) {
    if length > METER.with(|meter| meter.longest_string.get()) {
        stop(AbortReason::Memory);
    }
}
