//! Avro-specific record errors, and the formatting of their field paths.

use super::text;
use super::types::Types;
use crate::fault::{Fault, FaultDetail};
use crate::limits::AVRO_DEPTH;
use crate::model::CodecError;

impl Fault {
    #[cold]
    pub(super) fn too_deep() -> Fault {
        Fault::new(format!(
            "the values nest deeper than the limit of {AVRO_DEPTH} levels"
        ))
    }

    #[cold]
    pub(super) fn too_large(limit: usize) -> Fault {
        Fault::new(format!(
            "the record would grow beyond {limit} bytes, the limit for one of its size"
        ))
    }

    #[cold]
    pub(super) fn in_entry(mut self, key: &[u8]) -> Fault {
        self.0.steps.push(format!(
            "[{}]",
            text::quote_excerpt(&String::from_utf8_lossy(key))
        ));
        self
    }

    pub(super) fn has_path(&self) -> bool {
        !self.0.steps.is_empty()
    }

    /// Adds the field path, starting at the root type of `types`.
    pub(super) fn with_path(self, types: &Types) -> CodecError {
        let FaultDetail { reason, mut steps } = *self.0;
        if steps.len() > 16 {
            steps.splice(8..steps.len() - 8, [".(...)".to_owned()]);
        }
        let root = &types[types.root];
        steps.extend(root.named.as_ref().map(|_| root.simple_name().to_owned()));
        let place: String = steps.into_iter().rev().collect();
        CodecError(if place.is_empty() {
            reason
        } else {
            format!("{}: {reason}", place.trim_start_matches('.'))
        })
    }
}
