//! Adapts Schema Registry serializers to a `Format`.

use ottla_serdes_core::{Deserializer, SerdesError, Serializer};

use crate::background::wait;
use crate::error::{BoxError, Unavailable};
use crate::format::Format;

impl<T: 'static> Format<T> {
    /// Creates an Avro, Protobuf or JSON Schema format with a schema id prefix. A task blocks while
    /// fetching an uncached schema. If the registry is unreachable, the record is not skipped: see
    /// [`Unavailable`].
    pub fn registry(serializer: Serializer<T>, deserializer: Deserializer<T>) -> Format<T>
    where
        Serializer<T>: Send + Sync,
        Deserializer<T>: Send + Sync,
    {
        let write = move |topic: &str, value: &T, out: &mut Vec<u8>| {
            let written = wait(serializer.serialize(topic, value))
                .map_err(Unavailable::new)?
                .map_err(classify)?;
            if !written.headers.is_empty() {
                return Err(
                    "a store has no headers, so Streams cannot use a serializer with id_in_header"
                        .into(),
                );
            }
            out.extend(written.bytes);
            Ok(true)
        };
        Format::with_nulls(write, move |topic, bytes| {
            wait(deserializer.deserialize(topic, &[], bytes))
                .map_err(Unavailable::new)?
                .map_err(classify)
        })
    }
}

/// Marks registry outages and authentication failures so that the record is not skipped.
fn classify(error: SerdesError) -> BoxError {
    let refused = matches!(
        error,
        SerdesError::Protocol(_)
            | SerdesError::Registry {
                status: 401 | 403,
                ..
            }
    );
    if refused || error.is_retriable() {
        Unavailable::new(error).into()
    } else {
        error.into()
    }
}
