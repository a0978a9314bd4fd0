//! The evaluation context of a compiled expression.

use std::sync::Arc;

use ottla_sql_language::Value;

use crate::budget::{Budget, Meter, OverBudget, size_of};
use crate::failure::{Failure, FailureCallback, Outcome};
use crate::limits::{self, MAX_WORK_BYTES};

pub(crate) type Code = Arc<dyn Fn(&mut Context) -> Outcome + Send + Sync>;

/// Caps logged errors, because a lambda may fail for every element of an array.
const MAX_REPORTED_FAILURES: u32 = 100;
/// The work charged for one lambda call.
const LAMBDA_CALL_COST_BYTES: usize = 32;

pub(crate) struct Context<'a> {
    pub(crate) row: &'a [Value],
    /// The arguments of the active lambdas, outermost first.
    pub(crate) variables: Vec<Value>,
    report: FailureCallback<'a>,
    reports: u32,
    work: usize,
    budget: &'a Arc<Budget>,
    meter: &'a mut Meter,
    over: Option<OverBudget>,
}

impl<'a> Context<'a> {
    /// Evaluates code on a row. On error it calls `report` and returns the default value.
    #[inline]
    pub(crate) fn run<T: Default>(
        row: &'a [Value],
        (budget, meter): (&'a Arc<Budget>, &'a mut Meter),
        report: FailureCallback<'a>,
        code: impl FnOnce(&mut Context) -> Outcome<T>,
    ) -> Result<T, OverBudget> {
        let before = meter.held;
        let mut context = Context {
            row,
            variables: Vec::new(),
            report,
            reports: 0,
            work: 0,
            budget,
            meter,
            over: None,
        };

        let outcome = code(&mut context);
        context.meter.held = before;

        match (context.over, outcome) {
            (None, Ok(value)) => Ok(value),
            (None, Err(failure)) => {
                (context.report)(failure);
                Ok(T::default())
            }
            (Some(over), _) => Err(over),
        }
    }

    /// Turns a subexpression's error into NULL, unless the row exceeded a resource limit.
    pub(crate) fn recover(&mut self, failure: Failure) -> Outcome {
        if self.work > MAX_WORK_BYTES || self.over.is_some() {
            return Err(failure);
        }
        if self.reports < MAX_REPORTED_FAILURES {
            self.reports += 1;
            (self.report)(failure);
        }
        Ok(Value::Null)
    }

    fn charge_work(&mut self, bytes: usize) -> Outcome<()> {
        self.work = self.work.saturating_add(bytes);
        if self.work > MAX_WORK_BYTES {
            return Err(Failure::too_large(format!(
                "The expression processes more than the limit of {} MiB for one row",
                MAX_WORK_BYTES >> 20
            )));
        }
        self.meter
            .step(self.budget, bytes)
            .map_err(|over| self.fail_over_budget(over))
    }

    #[cold]
    fn fail_over_budget(&mut self, over: OverBudget) -> Failure {
        Failure::new(self.over.get_or_insert(over).to_string())
    }

    /// The size of the live values. An operation records it first, to release its operands later.
    pub(crate) fn held(&self) -> usize {
        self.meter.held
    }

    pub(crate) fn release(&mut self, bytes: usize) {
        self.meter.held -= bytes;
    }

    pub(crate) fn ensure_capacity(&mut self, bytes: usize) -> Outcome<()> {
        self.meter
            .ensure_capacity(self.budget, bytes)
            .map_err(|over| self.fail_over_budget(over))
    }

    /// Charges the work of traversing a value.
    #[inline]
    pub(crate) fn read(&mut self, value: &Value) -> Outcome<()> {
        match value {
            Value::String(text) => self.charge_work(text.len()),
            Value::Bytes(bytes) => self.charge_work(bytes.len()),
            Value::Array(items) => self.charge_work(items.len()),
            Value::Map(entries) => self.charge_work(entries.len()),
            _ => Ok(()),
        }
    }

    /// Checks and charges a result, and releases the temporaries created since `before`.
    pub(crate) fn charge_result(&mut self, before: usize, value: Value) -> Outcome {
        let mut size = 0;
        let fits = limits::add_size(&value, &mut size);
        self.charge_work(size).and(fits)?;
        self.ensure_capacity(size)?;
        self.meter.held = before + size;
        Ok(value)
    }

    /// Runs a lambda's body with `arguments` as its variables. Only its result stays charged.
    pub(crate) fn call(&mut self, body: &Code, arguments: &[&Value]) -> Outcome {
        self.charge_work(LAMBDA_CALL_COST_BYTES)?;
        let outer = self.variables.len();
        let before = self.held();
        self.variables
            .extend(arguments.iter().map(|argument| (*argument).clone()));
        let outcome = body(self);
        self.variables.truncate(outer);
        if self.held() > before {
            self.meter.held = self
                .held()
                .min(before + outcome.as_ref().map_or(0, |value| size_of(value, None)));
        }
        outcome
    }
}
