//! Encoding and decoding errors for Avro and Protobuf records, with the path of the failing field.

use std::fmt;

/// A record error. Its field path is added as it propagates, so the success path costs nothing.
pub struct Fault(pub(crate) Box<FaultDetail>);

pub(crate) struct FaultDetail {
    pub(crate) reason: String,
    /// The path segments, innermost first.
    pub(crate) steps: Vec<String>,
}

impl Fault {
    #[cold]
    pub(crate) fn new(reason: impl Into<String>) -> Fault {
        Fault(Box::new(FaultDetail {
            reason: reason.into(),
            steps: Vec::new(),
        }))
    }

    #[cold]
    pub(crate) fn in_field(mut self, name: &str) -> Fault {
        self.0.steps.push(format!(".{name}"));
        self
    }

    #[cold]
    pub(crate) fn in_item(mut self, index: usize) -> Fault {
        self.0.steps.push(format!("[{index}]"));
        self
    }
}

/// Omits the root type, for callers that add the location themselves.
impl fmt::Display for Fault {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0
            .steps
            .iter()
            .rev()
            .try_for_each(|step| write!(f, "{}: ", step.trim_start_matches('.')))?;
        f.write_str(&self.0.reason)
    }
}
