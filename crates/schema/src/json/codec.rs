//! Records of a JSON Schema. They are JSON already, so both directions only check and compact them.

use jsonschema::{PatternOptions, PatternSyntax, Validator};

use super::bundle::bundle;
use super::documents::{Documents, Draft};
use super::text::{Layout, Reader, excerpt};
use crate::limits;
use crate::model::{Codec, CodecError, SchemaError};

pub(super) struct JsonCodec {
    validator: Option<Validator>,
    /// How deep a record may nest.
    max_depth: usize,
    /// How deep a record may nest for its error to name the place. To find that, the validator
    /// follows every alternative at every level, which takes exponential time.
    explained_depth: usize,
}

impl JsonCodec {
    pub(super) fn unchecked() -> JsonCodec {
        JsonCodec { validator: None, max_depth: limits::DEPTH, explained_depth: 0 }
    }

    pub(super) fn validating(documents: &Documents<'_>) -> Result<JsonCodec, SchemaError> {
        let is_modern = documents.draft(documents.root) == Draft::Modern;
        let build = |schema: &serde_json::Value, syntax| {
            jsonschema::options()
                .offline()
                .with_draft(if is_modern { jsonschema::Draft::Draft202012 } else { jsonschema::Draft::Draft7 })
                .with_pattern_options(PatternOptions::fancy_regex().syntax(syntax).backtrack_limit(limits::JSON_BACKTRACKS))
                .build(schema)
                .map_err(|error| excerpt(&error.to_string()))
        };
        let copy = bundle(documents, PatternSyntax::Ecma262)?;
        // Schemas that were written for Java use what ECMA 262 lacks, such as `(?i)`.
        let validator = match build(&copy.schema, PatternSyntax::Ecma262) {
            Ok(validator) => validator,
            Err(_) => build(&bundle(documents, PatternSyntax::Engine)?.schema, PatternSyntax::Engine)
                .map_err(|error| SchemaError::Invalid(format!("cannot validate records with this schema: {error}")))?,
        };
        let explained_depth = limits::JSON_STEPS.checked_ilog(copy.width).map_or(limits::DEPTH, |depth| depth as usize);
        Ok(JsonCodec {
            validator: Some(validator),
            max_depth: (limits::JSON_VALIDATION_DEPTH / copy.chain).min(limits::DEPTH),
            explained_depth,
        })
    }
}

impl Codec for JsonCodec {
    fn decode(&self, _message_path: &[i32], bytes: &[u8], out: &mut Vec<u8>) -> Result<(), CodecError> {
        let text = str::from_utf8(bytes).map_err(|error| CodecError(format!("invalid UTF-8 at byte {}", error.valid_up_to())))?;
        self.encode(text, out)
    }

    fn encode(&self, json: &str, out: &mut Vec<u8>) -> Result<(), CodecError> {
        let text = json.strip_prefix('\u{feff}').unwrap_or(json);
        let record = Reader::new(text, self.max_depth).only().map_err(|error| CodecError(format!("invalid JSON: {}", error.message)))?;
        if let Some(validator) = &self.validator
            && let value = record.to_value()
            && !validator.is_valid(&value)
        {
            if Reader::new(text, self.explained_depth).only().is_err() {
                return Err(CodecError("the record does not fit the schema, and nests too deep to search for the place".to_owned()));
            }
            // The value stays out of the message, because it can be long or secret.
            validator.validate(&value).map_err(|error| {
                CodecError(format!(
                    "#{}: {}",
                    excerpt(&error.instance_path().to_string()),
                    excerpt(&error.masked_with("the value").to_string())
                ))
            })?;
        }
        out.extend_from_slice(record.to_text(Layout::Compact).as_bytes());
        Ok(())
    }
}
