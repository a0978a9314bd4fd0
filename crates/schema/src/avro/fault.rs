//! Why a record cannot be read or written, and where in it.

use std::fmt;

use super::text;
use super::types::Types;
use crate::limits::AVRO_DEPTH;
use crate::model::CodecError;

/// An error on its way out of a record. It collects its place as it goes, so success pays nothing.
pub struct Fault(Box<FaultDetail>);

struct FaultDetail {
    reason: String,
    /// From the inside out.
    steps: Vec<String>,
}

impl Fault {
    #[cold]
    pub(super) fn new(reason: impl Into<String>) -> Fault {
        Fault(Box::new(FaultDetail { reason: reason.into(), steps: Vec::new() }))
    }

    #[cold]
    pub(super) fn too_deep() -> Fault {
        Fault::new(format!("the values nest deeper than the limit of {AVRO_DEPTH} levels"))
    }

    #[cold]
    pub(super) fn too_large(limit: usize) -> Fault {
        Fault::new(format!("the record would grow beyond {limit} bytes, the limit for one of its size"))
    }

    #[cold]
    pub(super) fn in_field(mut self, name: &str) -> Fault {
        self.0.steps.push(format!(".{name}"));
        self
    }

    #[cold]
    pub(super) fn in_item(mut self, index: usize) -> Fault {
        self.0.steps.push(format!("[{index}]"));
        self
    }

    #[cold]
    pub(super) fn in_entry(mut self, key: &[u8]) -> Fault {
        self.0.steps.push(format!("[{}]", text::quoted(&String::from_utf8_lossy(key))));
        self
    }

    pub(super) fn has_place(&self) -> bool {
        !self.0.steps.is_empty()
    }

    /// Returns the error with its place, which starts at the top type of `types`.
    pub(super) fn placed(self, types: &Types) -> CodecError {
        let FaultDetail { reason, mut steps } = *self.0;
        if steps.len() > 16 {
            steps.splice(8..steps.len() - 8, [".(...)".to_owned()]);
        }
        let root = &types[types.root];
        steps.extend(root.named.as_ref().map(|_| root.simple_name().to_owned()));
        let place: String = steps.into_iter().rev().collect();
        CodecError(if place.is_empty() { reason } else { format!("{}: {reason}", place.trim_start_matches('.')) })
    }
}

/// Shows the reason without the place.
impl fmt::Display for Fault {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0.reason)
    }
}
