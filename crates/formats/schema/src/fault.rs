//! Why a record of Avro or Protobuf cannot be read or written, and where in it.

use std::fmt;

/// An error on its way out of a record. It collects its place as it goes, so success pays nothing.
pub struct Fault(pub(crate) Box<FaultDetail>);

pub(crate) struct FaultDetail {
    pub(crate) reason: String,
    /// From the inside out.
    pub(crate) steps: Vec<String>,
}

impl Fault {
    #[cold]
    pub(crate) fn new(reason: impl Into<String>) -> Fault {
        Fault(Box::new(FaultDetail { reason: reason.into(), steps: Vec::new() }))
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

/// It leaves out the outermost type, for a caller that names the place itself.
impl fmt::Display for Fault {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.steps.iter().rev().try_for_each(|step| write!(f, "{}: ", step.trim_start_matches('.')))?;
        f.write_str(&self.0.reason)
    }
}
