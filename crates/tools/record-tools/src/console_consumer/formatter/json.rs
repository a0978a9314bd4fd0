//! Prints each record as one line of JSON, and applies the deserializers that the user has named.

use crate::console_consumer::deserializer::Deserializer;
use crate::console_consumer::format_error::FormatError;
use crate::record_json;
use crate::to_print::{DataFormat, PrintableRecord};

#[derive(Clone, Debug)]
pub(crate) struct JsonLines {
    /// The deserializers of keys, values and headers. Those of headers only serve the filters.
    pub(crate) deserializers: [Option<Deserializer>; 3],
    /// Whether the deserializers only serve the filters, because of `--decode never`.
    pub(crate) keeps_bytes: bool,
    /// For the key and the value, whether stored JSON is printed as JSON instead of as a string.
    pub(crate) embeds: [bool; 2],
}

impl JsonLines {
    pub(super) fn write(
        &self,
        record: &PrintableRecord<'_>,
        out: &mut Vec<u8>,
    ) -> Result<(), FormatError> {
        if self.keeps_bytes || matches!(self.deserializers, [None, None, _]) {
            record_json::write(out, record, self.embeds);
            return Ok(());
        }

        let mut shown = *record.shown;
        let mut texts = [None, None];
        for (at, bytes) in [record.key, record.value].into_iter().enumerate() {
            match self.deserializers[at].zip(bytes) {
                // The stored bytes are already printed as text.
                None | Some((Deserializer::String | Deserializer::ByteArray, _)) => {}
                Some((deserializer, bytes)) => {
                    texts[at] = Some(deserializer.to_json(bytes)?);
                    shown[at] = DataFormat::Json(None);
                }
            }
        }

        let decoded = PrintableRecord {
            key: texts[0].as_deref().or(record.key),
            value: texts[1].as_deref().or(record.value),
            shown: &shown,
            ..*record
        };
        record_json::write(out, &decoded, self.embeds);
        Ok(())
    }
}
