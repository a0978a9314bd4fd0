//! Why a value does not fit its type. The place is put together while the error travels outwards,
//! so that a record that fits pays nothing for it.

use std::fmt;

use crate::limits::DEPTH;
use crate::model::CodecError;
use crate::protobuf::wire::Malformed;

pub(super) type Fit<T = ()> = Result<T, Misfit>;

pub struct Misfit {
    /// The steps to the place, the innermost first.
    steps: Vec<String>,
    reason: String,
}

impl Misfit {
    pub(super) fn new(reason: impl Into<String>) -> Misfit {
        Misfit { steps: Vec::new(), reason: reason.into() }
    }

    pub(super) fn missing(field: &str) -> Misfit {
        Misfit::new("the required field is missing").in_field(field)
    }

    pub(super) fn in_field(mut self, name: &str) -> Misfit {
        self.steps.push(format!(".{name}"));
        self
    }

    pub(super) fn in_item(mut self, index: usize) -> Misfit {
        self.steps.push(format!("[{index}]"));
        self
    }

    pub(super) fn into_error(self, message: &str) -> CodecError {
        let place: String = self.steps.into_iter().rev().collect();
        CodecError(format!("{message}{place}: {}", self.reason).replace(char::is_control, "\u{fffd}"))
    }
}

/// It leaves out the outermost message, for a caller that names the place itself.
impl fmt::Display for Misfit {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.steps.iter().rev().try_for_each(|step| write!(f, "{}: ", step.trim_start_matches('.')))?;
        f.write_str(&self.reason)
    }
}

impl From<Malformed> for Misfit {
    fn from(reason: Malformed) -> Misfit {
        Misfit::new(format!("the bytes are no Protobuf message: {reason}"))
    }
}

pub(super) fn check_depth(depth: usize) -> Fit {
    if depth > DEPTH { Err(Misfit::new(format!("the record nests more than {DEPTH} messages deep"))) } else { Ok(()) }
}
