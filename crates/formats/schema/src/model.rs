//! The traits and types shared by Avro, Protobuf and JSON Schema.

use std::any::Any;
use std::fmt;
use std::sync::Arc;

use ottla_java::json::SyntaxError;

use crate::compatibility::Policy;

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub enum SchemaType {
    #[default]
    Avro,
    Json,
    Protobuf,
}

impl SchemaType {
    pub const ALL: [SchemaType; 3] = [SchemaType::Avro, SchemaType::Json, SchemaType::Protobuf];

    pub fn name(self) -> &'static str {
        match self {
            SchemaType::Avro => "AVRO",
            SchemaType::Json => "JSON",
            SchemaType::Protobuf => "PROTOBUF",
        }
    }

    pub fn from_name(name: &str) -> Option<SchemaType> {
        SchemaType::ALL
            .into_iter()
            .find(|schema_type| schema_type.name() == name)
    }
}

impl fmt::Display for SchemaType {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name())
    }
}

/// A schema that another one refers to.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Dependency {
    /// The name of the reference: an Avro type, the path of an import, or the URL of a `$ref`.
    pub name: String,
    pub text: Arc<str>,
}

/// The parser's validation level. Stored schemas must stay readable even if rules get stricter.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Strictness {
    /// Lenient validation, for a schema that is already registered.
    Stored,
    /// Full validation, for a schema that is about to be registered.
    New,
}

/// Why a schema is invalid. The message is one line and includes the location.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum SchemaError {
    #[error("{0}")]
    Invalid(String),
    /// The schema exceeds one of the [limits](crate::limits).
    #[error("{0}")]
    TooLarge(String),
}

impl SchemaError {
    pub(crate) fn within(mut self, place: &str) -> SchemaError {
        let (SchemaError::Invalid(reason) | SchemaError::TooLarge(reason)) = &mut self;
        *reason = format!("{place}: {reason}");
        self
    }
}

impl From<SyntaxError> for SchemaError {
    fn from(error: SyntaxError) -> SchemaError {
        if error.is_too_deep {
            SchemaError::TooLarge(error.to_string())
        } else {
            SchemaError::Invalid(error.to_string())
        }
    }
}

/// One incompatibility between a reader schema and a writer schema.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Incompatibility {
    /// The registry's `errorType`, such as `READER_FIELD_MISSING_DEFAULT_VALUE`.
    pub kind: &'static str,
    /// The readable field path, such as `Order.customer.email`.
    pub field: String,
    /// A human-readable explanation that refers to the schemas as "the reader" and "the writer".
    pub reason: String,
    /// The `messages` entry of a verbose compatibility response. [`READER`](Self::READER) and
    /// [`WRITER`](Self::WRITER) are placeholders, to be replaced with "new" and "old".
    pub message: String,
}

impl Incompatibility {
    pub const READER: &'static str = "\u{fdd0}";
    pub const WRITER: &'static str = "\u{fdd1}";
}

/// A parsed schema with its dependencies.
pub trait Schema: Any + fmt::Debug + Send + Sync {
    fn schema_type(&self) -> SchemaType;

    /// Returns the text that a registry stores and hashes.
    fn canonical(&self) -> &str;

    /// Returns the text that a registry stores under `normalize=true`.
    fn normalized(&self) -> Result<String, SchemaError>;

    /// Returns the text for the `format` query parameter. Unknown formats get the canonical text.
    fn formatted(&self, format: &str) -> Result<String, SchemaError>;

    /// Returns the canonical text pretty-printed, for display and diffs.
    fn pretty(&self) -> String {
        ottla_java::json::pretty_print(self.canonical())
    }

    /// Returns the full name of the Avro record or first Protobuf message, or the JSON Schema
    /// title.
    fn name(&self) -> Option<String>;

    fn has_top_level_field(&self, name: &str) -> bool;

    /// Checks this schema as a reader of `writer`'s records. Both must have the same format.
    fn incompatibilities(
        &self,
        writer: &dyn Schema,
        policy: Policy,
    ) -> Result<Vec<Incompatibility>, SchemaError>;

    /// Builds a record codec for this schema. This can be slow, so reuse the result.
    fn codec(&self, options: &CodecOptions) -> Result<Box<dyn Codec>, SchemaError>;
}

impl dyn Schema {
    pub(crate) fn downcast<T: Schema>(&self) -> Option<&T> {
        (self as &dyn Any).downcast_ref()
    }
}

/// The Unicode noncharacter that prefixes byte strings if [`CodecOptions::marks_bytes`] is set.
pub const BYTES_MARK: char = '\u{fdd0}';

/// Separates a field's JSON and declared names if [`CodecOptions::both_field_names`] is set.
pub const FIELD_NAME_SEPARATOR: char = '\u{fdd1}';

pub(crate) fn to_marked_string(bytes: &[u8]) -> String {
    [BYTES_MARK]
        .into_iter()
        .chain(bytes.iter().map(|byte| char::from(*byte)))
        .collect()
}

/// The options of a [`Codec`]. Each format ignores the options that do not apply to it.
#[derive(Clone, Debug, Default)]
pub struct CodecOptions {
    /// Use plain JSON instead of the format of Confluent's tools. For Avro, unions are untagged and
    /// logical types are human-readable. `encode` still accepts tagged unions and numeric times,
    /// but not decimals or UUIDs as bytes. For Protobuf, the JSON shows exactly the record's
    /// content.
    pub plain_json: bool,
    /// Decode to values that filters can compare, even if they do not round-trip: Avro unions are
    /// never tagged, and 64-bit Protobuf integers are numbers instead of strings.
    pub bare_values: bool,
    /// Decode byte values the same way in all formats: [`BYTES_MARK`] followed by Latin-1 text.
    pub marks_bytes: bool,
    /// Adapts plain JSON to SQL's types: bytes are Base64, an Avro union of several types is always
    /// tagged, and Protobuf's `Duration`, `FieldMask` and `Any` show their own fields.
    pub for_sql: bool,
    /// The full name of the Protobuf message to use if no indexes are given. Defaults to the first.
    pub message: Option<String>,
    /// Keep Protobuf field names as declared instead of converting them to camel case.
    pub preserve_field_names: bool,
    /// Protobuf: print each field's JSON name and declared name, separated by
    /// [`FIELD_NAME_SEPARATOR`].
    pub both_field_names: bool,
    /// Whether to validate records against a JSON Schema.
    pub validate: bool,
}

/// Why a record does not match its schema. The message is one line and includes the location.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct CodecError(pub String);

/// Converts payloads (no schema id) to and from one-line JSON. On error, `out` may be partial.
pub trait Codec: Send + Sync {
    /// Appends the record to `out` as JSON. `message_path` holds the indexes of a Protobuf message,
    /// and is empty if the record has none.
    fn decode(
        &self,
        message_path: &[i32],
        bytes: &[u8],
        out: &mut Vec<u8>,
    ) -> Result<(), CodecError>;

    /// Decodes a record and returns how many unknown fields it skipped (Protobuf, plain JSON only).
    fn decode_counting(
        &self,
        message_path: &[i32],
        bytes: &[u8],
        out: &mut Vec<u8>,
    ) -> Result<usize, CodecError> {
        self.decode(message_path, bytes, out).map(|()| 0)
    }

    /// Encodes JSON text as a record and appends it to `out`.
    fn encode(&self, json: &str, out: &mut Vec<u8>) -> Result<(), CodecError>;

    /// Checks that the bytes are a valid record. `scratch` is a reusable buffer.
    fn validate(
        &self,
        message_path: &[i32],
        bytes: &[u8],
        scratch: &mut Vec<u8>,
    ) -> Result<(), CodecError> {
        scratch.clear();
        self.decode(message_path, bytes, scratch)
    }

    /// Returns the full name of the Protobuf message with these indexes.
    fn message_name(&self, _message_path: &[i32]) -> Option<&str> {
        None
    }

    /// Returns a warning if the schema is ambiguous, so that `encode` has to guess the encoding.
    fn write_warning(&self) -> Option<String> {
        None
    }

    /// Returns the indexes of the Protobuf message that `encode` writes.
    fn message_path(&self) -> &[i32] {
        &[]
    }
}
