//! The serializers of the Schema Registry as a format.

use ottla_serdes::{Deserializer, SerdesError, Serializer};

use crate::background::wait;
use crate::error::{BoxError, Unavailable};
use crate::format::Format;

impl<T: 'static> Format<T> {
    /// Avro, Protobuf or JSON Schema, with the schema's id at the start of the bytes. A task waits
    /// while it asks the registry for a schema that it has not seen. If the registry cannot be
    /// reached, the record is not skipped: see [`Unavailable`].
    pub fn registry(serializer: Serializer<T>, deserializer: Deserializer<T>) -> Format<T>
    where
        Serializer<T>: Send + Sync,
        Deserializer<T>: Send + Sync,
    {
        let write = move |topic: &str, value: &T, out: &mut Vec<u8>| {
            let written = wait(serializer.serialize(topic, value)).map_err(Unavailable::new)?.map_err(classify)?;
            if !written.headers.is_empty() {
                return Err("a store has no headers, so Streams cannot use a serializer with id_in_header".into());
            }
            out.extend(written.bytes);
            Ok(true)
        };
        Format::with_nulls(write, move |topic, bytes| {
            wait(deserializer.deserialize(topic, &[], bytes)).map_err(Unavailable::new)?.map_err(classify)
        })
    }
}

/// Registry outages and authentication failures are not the record's fault.
fn classify(error: SerdesError) -> BoxError {
    let refused = matches!(error, SerdesError::Protocol(_) | SerdesError::Registry { status: 401 | 403, .. });
    if refused || error.is_retriable() { Unavailable::new(error).into() } else { error.into() }
}
