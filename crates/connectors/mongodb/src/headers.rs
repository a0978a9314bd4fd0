//! The headers that tell later steps what a change event alone does not show.

use ottla_connect_api::{Data, Header, Schema, Type};

/// Marks an update whose document was deleted before its lookup. Without the header, the event
/// looks like one of `capture.mode=change_streams`.
pub(crate) const DOCUMENT_GONE: &str = "ottla.document.gone";

pub(crate) fn flag(key: &str) -> Header {
    Header {
        key: key.to_owned(),
        data: Data::new(Schema::shared(Type::Boolean, false), true),
    }
}
