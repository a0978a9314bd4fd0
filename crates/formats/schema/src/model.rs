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

    /// Returns the registry's name for the format.
    pub fn name(self) -> &'static str {
        match self {
            SchemaType::Avro => "AVRO",
            SchemaType::Json => "JSON",
            SchemaType::Protobuf => "PROTOBUF",
        }
    }

    pub fn from_name(name: &str) -> Option<SchemaType> {
        SchemaType::ALL.into_iter().find(|schema_type| schema_type.name() == name)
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

/// How much a parser checks. A registry must go on reading what it once accepted.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Strictness {
    /// For a schema that a registry holds already.
    Stored,
    /// For a schema that is about to be registered.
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
        if error.is_too_deep { SchemaError::TooLarge(error.to_string()) } else { SchemaError::Invalid(error.to_string()) }
    }
}

/// One reason why a reader cannot read all that a writer writes.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Incompatibility {
    /// The registry's `errorType`, such as `READER_FIELD_MISSING_DEFAULT_VALUE`.
    pub kind: &'static str,
    /// The readable field path, such as `Order.customer.email`.
    pub field: String,
    /// The reason in plain words, which call the two schemas "the reader" and "the writer".
    pub reason: String,
    /// The entry for `messages` in a verbose response. [`READER`](Self::READER) and
    /// [`WRITER`](Self::WRITER) stand in it for the words "new" and "old".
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

    /// Returns the text for the query parameter `format`; the canonical one for an unknown format.
    fn formatted(&self, format: &str) -> Result<String, SchemaError>;

    /// Returns the canonical text on several lines, for people to read and compare.
    fn pretty(&self) -> String {
        ottla_java::json::pretty_print(self.canonical())
    }

    /// Returns the full name of the record or the first message, or the title.
    fn name(&self) -> Option<String>;

    fn has_top_level_field(&self, name: &str) -> bool;

    /// Returns why this schema cannot read all that `writer` writes. Both are of one format.
    fn incompatibilities(&self, writer: &dyn Schema, policy: Policy) -> Result<Vec<Incompatibility>, SchemaError>;

    /// Returns the converter for records of this schema. Making one can be slow, so keep it.
    fn codec(&self, options: &CodecOptions) -> Result<Box<dyn Codec>, SchemaError>;
}

impl dyn Schema {
    pub(crate) fn downcast<T: Schema>(&self) -> Option<&T> {
        (self as &dyn Any).downcast_ref()
    }
}

/// The Unicode noncharacter that prefixes byte strings if [`CodecOptions::marks_bytes`] is set.
pub const BYTES_MARK: char = '\u{fdd0}';

/// With [`CodecOptions::both_field_names`], the noncharacter between a field's names.
pub const FIELD_NAME_SEPARATOR: char = '\u{fdd1}';

pub(crate) fn to_marked_string(bytes: &[u8]) -> String {
    [BYTES_MARK].into_iter().chain(bytes.iter().map(|byte| char::from(*byte))).collect()
}

/// The settings of a [`Codec`]. Each format reads those that concern it.
#[derive(Clone, Debug, Default)]
pub struct CodecOptions {
    /// Avro: unions are written without the name of their branch, and logical types as people read
    /// them. Without it the text is that of Apache Avro's JSON encoding. With it `encode` also
    /// takes a union with its name and a time as a number, but no decimal or UUID as bytes.
    /// Protobuf: the JSON has just what the record has, unlike that of Confluent's tools.
    pub plain_json: bool,
    /// Decoding gives values that a condition can compare, although they may not read back: an Avro
    /// union never names its branch, and Protobuf's integers of 64 bits are numbers, not strings.
    pub bare_values: bool,
    /// Decoding writes bytes in one way for all formats: [`BYTES_MARK`], and then each as Latin-1.
    pub marks_bytes: bool,
    /// Protobuf: the full name of the message to use without indexes. Defaults to the first.
    pub message: Option<String>,
    /// Protobuf: fields keep their names instead of getting them in camel case.
    pub preserve_field_names: bool,
    /// Protobuf: print each field's JSON name and declared name, separated by [`FIELD_NAME_SEPARATOR`].
    pub both_field_names: bool,
    /// JSON Schema: validate records.
    pub validate: bool,
}

/// Why a record does not match its schema. The message is one line and includes the location.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct CodecError(pub String);

/// Converts between the bytes of a record, without the schema's id, and one line of JSON. After an
/// error, `out` may end in a part of the result.
pub trait Codec: Send + Sync {
    /// Appends the record to `out` as JSON. `message_path` holds the indexes of a Protobuf message,
    /// and is empty if the record has none.
    fn decode(&self, message_path: &[i32], bytes: &[u8], out: &mut Vec<u8>) -> Result<(), CodecError>;

    /// Decodes a record and returns how many unknown fields it skipped (Protobuf, plain JSON only).
    fn decode_counting(&self, message_path: &[i32], bytes: &[u8], out: &mut Vec<u8>) -> Result<usize, CodecError> {
        self.decode(message_path, bytes, out).map(|()| 0)
    }

    /// Appends the record that the JSON text describes to `out`.
    fn encode(&self, json: &str, out: &mut Vec<u8>) -> Result<(), CodecError>;

    /// Checks that the bytes are a valid record. `scratch` is a reusable buffer.
    fn validate(&self, message_path: &[i32], bytes: &[u8], scratch: &mut Vec<u8>) -> Result<(), CodecError> {
        scratch.clear();
        self.decode(message_path, bytes, scratch)
    }

    /// Returns the full name of the Protobuf message with these indexes.
    fn message_name(&self, _message_path: &[i32]) -> Option<&str> {
        None
    }

    /// Returns a warning about what `encode` must assume because the schema is ambiguous.
    fn write_warning(&self) -> Option<String> {
        None
    }

    /// Returns the indexes of the Protobuf message that `encode` writes.
    fn message_path(&self) -> &[i32] {
        &[]
    }
}
