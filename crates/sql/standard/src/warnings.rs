//! Warnings about results that may not be what a query's author means.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};

use ottla_sql_language::{Row, Value};
use parking_lot::Mutex;

use crate::expression::{Expr, Kind};
use crate::tables::{Entry, Host, Scan};

/// The distinct warnings of one query. Expressions add to them while it runs.
#[derive(Default)]
pub(crate) struct Warnings {
    messages: Mutex<Vec<String>>,
    has_new: AtomicBool,
}

/// A warning, and the test that finds the values it applies to.
#[derive(Clone)]
pub(crate) struct Check(Arc<Inspector>);

type Inspector = dyn Fn(&[Value]) + Send + Sync;

impl Warnings {
    pub(crate) fn add(&self, message: &str) {
        let mut messages = self.messages.lock();
        if messages.iter().all(|known| known != message) {
            messages.push(message.to_owned());
            self.has_new.store(true, Relaxed);
        }
    }

    /// Returns a check that warns the first time that `applies` holds.
    pub(crate) fn when(
        self: &Arc<Self>,
        message: String,
        applies: impl Fn(&[Value]) -> bool + Send + Sync + 'static,
    ) -> Check {
        let warnings = Arc::clone(self);
        let has_warned = AtomicBool::new(false);
        Check(Arc::new(move |values| {
            if !has_warned.load(Relaxed) && applies(values) {
                has_warned.store(true, Relaxed);
                warnings.add(&message);
            }
        }))
    }
}

impl Check {
    /// Checks the arguments of `call`, which was bound from `arguments` and may have been folded.
    pub(crate) fn on_call(self, mut call: Expr, arguments: &[Expr]) -> Expr {
        if let Kind::Call(function) = &mut call.kind {
            let body = Arc::clone(&function.body);
            function.body = Arc::new(move |values| {
                (self.0)(values);
                body(values)
            });
        } else if let Some(values) = arguments
            .iter()
            .map(|argument| argument.as_constant().cloned())
            .collect::<Option<Row>>()
        {
            (self.0)(&values);
        }
        call
    }

    /// Checks each value of an expression.
    pub(crate) fn on_value(self, value: Expr) -> Expr {
        Expr::strict_call("CHECK", value.ty.clone(), vec![value], move |values| {
            (self.0)(values);
            Ok(values[0].clone())
        })
    }
}

/// Passes new warnings on between rows, because the user may not wait for the end of the query.
pub(crate) struct WarningHost<'a> {
    pub(crate) host: &'a mut dyn Host,
    pub(crate) warnings: &'a Warnings,
    pub(crate) sent: usize,
}

impl WarningHost<'_> {
    pub(crate) fn flush(&mut self) -> anyhow::Result<()> {
        if !self.warnings.has_new.load(Relaxed) {
            return Ok(());
        }
        self.warnings.has_new.store(false, Relaxed);
        let new = self.warnings.messages.lock()[self.sent..].to_vec();
        self.sent += new.len();
        new.into_iter().try_for_each(|warning| self.warn(warning))
    }
}

impl Host for WarningHost<'_> {
    fn begin(&mut self, scan: &Scan) -> anyhow::Result<()> {
        self.host.begin(scan)
    }

    fn max_records(&self, scan: &Scan) -> u64 {
        self.host.max_records(scan)
    }

    fn next(&mut self, row: &mut Row) -> anyhow::Result<Option<Entry>> {
        self.flush()?;
        let entry = self.host.next(row)?;
        if row
            .iter()
            .any(|value| matches!(value, Value::Timestamp(ms) if ms.checked_mul(1000).is_none()))
        {
            self.warnings.add(
                "a TIMESTAMP is more than 292,000 years from 1970, and is cut to that limit where \
                 it is sorted, grouped or computed with; declare the column as BIGINT",
            );
        }
        Ok(entry)
    }

    fn emit(&mut self, row: Row) -> anyhow::Result<bool> {
        self.flush()?;
        self.host.emit(row)
    }

    fn warn(&mut self, warning: String) -> anyhow::Result<()> {
        self.host.warn(warning)
    }

    fn report(&mut self, message: &str, is_of_record: bool) {
        self.host.report(message, is_of_record);
    }
}
