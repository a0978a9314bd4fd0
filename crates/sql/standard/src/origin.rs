//! Derives the [`Origin`] of an expression from its inputs.

use crate::expression::{Expr, Origin};
use crate::types::{TimeForm, Type};

impl Origin {
    /// Returns the origin of a value of type `ty` that is computed from `inputs`.
    pub(crate) fn derive(ty: &Type, inputs: &[Expr]) -> Origin {
        let is_local = |input: &Expr| {
            let is_local_text = match input.ty {
                Type::TimeText(form) => form.without_epoch() == TimeForm::Local,
                _ => false,
            };
            input.origin == Origin::LocalTime || is_local_text
        };
        let is_inferred = |input: &Expr| {
            let is_same_kind =
                ty.is_number() && input.ty.is_number() || *ty == Type::String && input.ty == *ty;
            input.origin == Origin::Inferred
                && (is_same_kind || ty.is_nested() || input.ty.is_nested())
        };

        match inputs {
            [only]
                if matches!(only.origin, Origin::DayCount | Origin::EpochDifference(_))
                    && ty.is_number() =>
            {
                only.origin
            }
            _ if inputs.iter().any(is_local) && ty.contains(&|inner| *inner == Type::Timestamp) => {
                Origin::LocalTime
            }
            // Inference never gives INT, so that is a length or a position.
            _ if *ty == Type::Integer => Origin::Plain,
            _ if ty.is_number()
                && inputs
                    .iter()
                    .any(|input| input.ty.is_number() && !input.is_whole_number()) =>
            {
                Origin::Plain
            }
            _ if inputs.iter().any(is_inferred) => Origin::Inferred,
            _ => Origin::Plain,
        }
    }
}

impl Expr {
    pub(crate) fn with_origin(self, origin: Origin) -> Expr {
        Expr { origin, ..self }
    }

    /// Whether this is an integer, or a sum of inferred integers, which is a DECIMAL.
    pub(crate) fn is_whole_number(&self) -> bool {
        self.ty.is_integer()
            || self.origin == Origin::Inferred && matches!(self.ty, Type::Decimal { scale: 0, .. })
    }

    pub(crate) fn is_inferred_text(&self) -> bool {
        self.origin == Origin::Inferred && self.ty == Type::String
    }
}
