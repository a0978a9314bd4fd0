//! The jaq evaluation context, which meters every evaluated term.

use std::sync::atomic::{AtomicBool, Ordering};

use jaq_core::data::HasLut;
use jaq_core::{DataT, Lut};

use super::meter::{self, AbortReason};
use super::value::Value;

/// Declares the value and context types for jaq.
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
    /// jaq calls this for every term it evaluates, so no loop or recursion escapes metering.
    fn lut(&self) -> &'a Lut<Metered> {
        if self.is_interrupted.load(Ordering::Relaxed) {
            meter::stop(AbortReason::Interrupted);
        }
        meter::charge_term();
        self.terms
    }
}
