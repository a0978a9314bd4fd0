//! What a compiled expression sees while it runs.

use std::sync::Arc;

use ottla_sql_language::Value;

use crate::failure::{Failure, Outcome, Report, fail};
use crate::limits::{self, MAX_WORK_BYTES};

pub(crate) type Code = Arc<dyn Fn(&mut Context) -> Outcome + Send + Sync>;

/// A lambda can fail for each element of an array, and the log needs only the first failures.
const MAX_REPORTS: u32 = 100;
/// What a call of a lambda counts as work.
const CALL_BYTES: usize = 32;

pub(crate) struct Context<'a> {
    pub(crate) row: &'a [Value],
    /// The parameters of the lambdas that are running, from the outermost on.
    pub(crate) variables: Vec<Value>,
    report: Report<'a>,
    reports: u32,
    work: usize,
}

impl<'a> Context<'a> {
    pub(crate) fn new(row: &'a [Value], report: Report<'a>) -> Context<'a> {
        Context { row, variables: Vec::new(), report, reports: 0, work: 0 }
    }

    /// Turns the failure of a part into NULL, unless the row has used up its work.
    pub(crate) fn recover(&mut self, failure: Failure) -> Outcome {
        if self.work > MAX_WORK_BYTES {
            return Err(failure);
        }
        if self.reports < MAX_REPORTS {
            self.reports += 1;
            (self.report)(failure);
        }
        Ok(Value::Null)
    }

    fn spend(&mut self, bytes: usize) -> Outcome<()> {
        self.work = self.work.saturating_add(bytes);
        if self.work > MAX_WORK_BYTES {
            fail!("The expression reads and makes more than the limit of {} MiB for one row", MAX_WORK_BYTES >> 20);
        }
        Ok(())
    }

    /// Counts a value that an operation is about to walk through.
    pub(crate) fn read(&mut self, value: &Value) -> Outcome<()> {
        match value {
            Value::String(text) => self.spend(text.len()),
            Value::Bytes(bytes) => self.spend(bytes.len()),
            Value::Array(items) => self.spend(items.len()),
            Value::Map(entries) => self.spend(entries.len()),
            _ => Ok(()),
        }
    }

    /// Checks and counts a new value.
    pub(crate) fn made(&mut self, value: Value) -> Outcome {
        let mut size = 0;
        let fits = limits::weigh(&value, &mut size);
        self.spend(size).and(fits).map(|()| value)
    }

    /// Runs the body of a lambda.
    pub(crate) fn call(&mut self, body: &Code, arguments: &[&Value]) -> Outcome {
        self.spend(CALL_BYTES)?;
        let outer = self.variables.len();
        self.variables.extend(arguments.iter().map(|argument| (*argument).clone()));
        let outcome = body(self);
        self.variables.truncate(outer);
        outcome
    }
}
