//! Protobuf-specific record errors, and the formatting of their field paths.

use crate::fault::Fault;
use crate::limits::DEPTH;
use crate::model::CodecError;
use crate::protobuf::wire::Malformed;

pub(super) type CodecResult<T = ()> = Result<T, Fault>;

impl Fault {
    pub(super) fn missing(field: &str) -> Fault {
        Fault::new("the required field is missing").in_field(field)
    }

    pub(super) fn into_error(self, message: &str) -> CodecError {
        let place: String = self.0.steps.into_iter().rev().collect();
        CodecError(
            format!("{message}{place}: {}", self.0.reason).replace(char::is_control, "\u{fffd}"),
        )
    }
}

impl From<Malformed> for Fault {
    fn from(reason: Malformed) -> Fault {
        Fault::new(format!("the bytes are not a Protobuf message: {reason}"))
    }
}

pub(super) fn check_depth(depth: usize) -> CodecResult {
    if depth > DEPTH {
        Err(Fault::new(format!(
            "the record nests more than {DEPTH} messages deep"
        )))
    } else {
        Ok(())
    }
}
