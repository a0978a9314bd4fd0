//! The context in which jaq evaluates a filter, and through which each term is counted.

use std::sync::atomic::{AtomicBool, Ordering};

use jaq_core::data::HasLut;
use jaq_core::{DataT, Lut};

use super::meter::{self, AbortReason};
use super::value::Value;

/// Tells jaq the types of values and of the context.
pub(super) struct Metered;

impl DataT for Metered {
    type V<'a> = Value;
    type Data<'a> = Context<'a>;
}

#[derive(Clone)]
pub(super) struct Context<'a> {
    pub(super) terms: &'a Lut<Metered>,
    pub(super) is_interrupted: &'a AtomicBool,
}

impl<'a> HasLut<'a, Metered> for Context<'a> {
    /// jaq calls this for each term that it evaluates, so no loop or recursion gets past it.
    fn lut(&self) -> &'a Lut<Metered> {
        if self.is_interrupted.load(Ordering::Relaxed) {
            meter::stop(AbortReason::Interrupted);
        }
        meter::charge_term();
        self.terms
    }
}
