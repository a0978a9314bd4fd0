//! The processing log, which reports records that fail to deserialize, evaluate or serialize.

use std::fmt::Display;
use std::sync::Arc;

use ottla_sql_language::Value;
use ottla_sql_language::ast::Expr;

/// A callback for every serialization, deserialization and expression error.
pub type ProcessingLog = Arc<dyn Fn(Incident) + Send + Sync>;

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Incident {
    /// The query's id and the step, such as `CSAS_A_0.Project`.
    pub logger: String,
    pub kind: IncidentKind,
    pub message: String,
    /// The bytes in Base64, or the row. It is the user's data, which a log shows only with
    /// `ksql.logging.processing.rows.include`.
    pub record: Option<String>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum IncidentKind {
    Deserialization { topic: String, is_key: bool },
    Processing,
    Serialization { topic: String, is_key: bool },
}

#[derive(Clone)]
pub(crate) struct Logger {
    name: Arc<str>,
    log: ProcessingLog,
}

impl Logger {
    pub(crate) fn new(query: &str, log: &ProcessingLog) -> Logger {
        Logger {
            name: query.into(),
            log: log.clone(),
        }
    }

    pub(crate) fn step_logger(&self, step: &str) -> Logger {
        Logger {
            name: format!("{}.{step}", self.name).into(),
            log: self.log.clone(),
        }
    }

    #[cold]
    pub(crate) fn report(&self, kind: IncidentKind, message: impl Display, record: String) {
        (self.log)(Incident {
            logger: self.name.to_string(),
            kind,
            message: message.to_string(),
            record: Some(record),
        });
    }

    #[cold]
    pub(crate) fn failed(&self, message: impl Display, row: &[Value]) {
        self.report(IncidentKind::Processing, message, row_text(row));
    }
}

pub(crate) fn row_text(row: &[Value]) -> String {
    format!(
        "[{}]",
        crate::wording::join_commas(row.iter().cloned().map(Expr::literal))
    )
}
