//! Resolved Protobuf types, with features applied and groups and extensions as ordinary fields.

use std::collections::HashMap;

use indexmap::IndexMap;
use prost::encoding::WireType;
use prost_reflect::prost_types::{Duration, Timestamp};

use super::fault::CodecResult;
use super::scalar::Scalar;
use crate::excerpt::excerpt;
use crate::fault::Fault;
use crate::protobuf::features::Presence;
use crate::protobuf::wire::{Malformed, WireValue};

/// The key under which an `Any` has its content in base64. No field can have this name.
pub(super) const ANY_BYTES_KEY: &str = "@value";

#[derive(Default)]
pub struct Types {
    pub messages: Vec<MessageType>,
    pub enums: Vec<EnumType>,
    /// The index of each message by its full name.
    pub(super) by_name: HashMap<String, usize>,
}

impl Types {
    /// Returns the message that the URL in an `Any` names.
    pub(super) fn resolve_type_url(&self, url: &str) -> CodecResult<&MessageType> {
        let index = url.rsplit_once('/').and_then(|(_, name)| self.by_name.get(name));
        let unknown = || Fault::new(format!("neither the schema nor its references define the type {:?}", excerpt(url)));
        index.map(|index| &self.messages[*index]).ok_or_else(unknown)
    }

    /// Returns the message of the entries if a field is a map.
    pub(super) fn map_entry(&self, member: &Member) -> Option<&MessageType> {
        let Kind::Message(index) = member.kind else { return None };
        let is_entry = |entry: &&MessageType| entry.is_map_entry && entry.index_of(1).and(entry.index_of(2)).is_some();
        Some(&self.messages[index]).filter(|_| member.is_list).filter(is_entry)
    }
}

#[derive(Default)]
pub struct MessageType {
    pub full_name: String,
    pub(super) well_known: Option<WellKnown>,
    pub is_map_entry: bool,
    /// The fields in the order of their numbers. The collections below hold indexes into them.
    pub members: Vec<Member>,
    /// Maps each field's JSON name and declared name to its index.
    pub(super) by_key: HashMap<String, usize>,
    pub oneofs: Vec<String>,
    pub(super) required: Vec<usize>,
    /// The required fields and those that JSON shows with their defaults. A record's cost does not
    /// depend on the others, of which there can be thousands.
    pub(super) shown: Vec<usize>,
}

impl MessageType {
    pub fn name(&self) -> &str {
        self.full_name.rsplit('.').next().unwrap_or_default()
    }

    pub fn index_of(&self, number: u32) -> Option<usize> {
        self.members.binary_search_by_key(&number, |member| member.number).ok()
    }

    /// Returns a field of a well-known type or of a map's entry, which a schema may have redefined.
    pub(super) fn standard(&self, number: u32) -> CodecResult<&Member> {
        self.index_of(number).map(|index| &self.members[index]).ok_or_else(|| self.redefinition_error())
    }

    /// Like `standard`, but also checks the field's type.
    pub fn well_known_scalar(&self, number: u32, scalar: Scalar, is_list: bool) -> CodecResult<&Member> {
        let member = self.standard(number)?;
        if member.kind == Kind::Scalar(scalar) && member.is_list == is_list { Ok(member) } else { Err(self.redefinition_error()) }
    }

    pub(super) fn redefinition_error(&self) -> Fault {
        Fault::new(format!("the schema's definition of {} differs from the standard Protobuf one", self.full_name))
    }
}

/// A field, a group or an extension. Both names of an extension are its full name in brackets.
pub struct Member {
    pub name: String,
    pub(super) json_name: String,
    /// Whether the `json_name` option was set explicitly.
    pub(super) has_own_json_name: bool,
    /// The name in quotes and the colon, as JSON has them.
    pub(super) key: Vec<u8>,
    pub number: u32,
    /// How many fields of its message are declared before it. Those of oneofs count last.
    pub position: usize,
    pub kind: Kind,
    pub presence: Presence,
    pub oneof: Option<usize>,
    pub is_list: bool,
    pub(super) is_packed: bool,
    pub(super) is_delimited: bool,
    /// Whether the value is encoded even if it equals the default.
    pub(super) writes_default: bool,
    pub was_group: GroupLikelihood,
    /// The `params` of its option `confluent.field_meta`.
    pub params: Vec<(String, String)>,
    /// Whether Confluent's tools leave it out, as they do with extensions and with `group`.
    pub(super) is_hidden: bool,
    /// Whether JSON shows its default when it is not set.
    pub(super) shows_default: bool,
    /// The default of a scalar or an enum as it is on the wire, without a key.
    pub(super) default: Vec<u8>,
}

impl Member {
    /// Returns whether a value has a wire type that the field can have.
    pub(super) fn accepts_wire_type(&self, raw: WireValue<'_>) -> bool {
        match self.kind {
            Kind::Message(_) => raw.message().is_some(),
            kind => raw.wire_type() == kind.wire_type() || self.is_list && matches!(raw, WireValue::Sized(_)),
        }
    }
}

#[derive(Clone, Copy, PartialEq)]
pub enum GroupLikelihood {
    No,
    /// The name could also be hand-written, as in `Address address`.
    Possibly,
    /// The name is a lowercased multi-word type, such as `lineitem` instead of `line_item`.
    Probably,
}

/// A type. Messages and enums are indexes into [`Types`].
#[derive(Clone, Copy, PartialEq)]
pub enum Kind {
    Scalar(Scalar),
    Enum(usize),
    Message(usize),
}

impl Kind {
    #[inline]
    pub(super) fn wire_type(self) -> WireType {
        match self {
            Kind::Scalar(scalar) => scalar.zero().wire_type(),
            Kind::Enum(_) => WireType::Varint,
            Kind::Message(_) => WireType::LengthDelimited,
        }
    }

    #[inline]
    pub(super) fn is_packable(self) -> bool {
        self.wire_type() != WireType::LengthDelimited
    }

    /// Returns the items in one occurrence of a list. Readers take numbers packed or one by one,
    /// whatever the schema says. The caller must stop at an error.
    #[inline]
    pub fn items(self, raw: WireValue<'_>) -> impl Iterator<Item = Result<WireValue<'_>, Malformed>> {
        let (single, mut packed) = match raw {
            WireValue::Sized(items) if self.is_packable() => (None, items),
            _ => (Some(Ok(raw)), &[][..]),
        };
        let wire_type = self.wire_type();
        single.into_iter().chain(std::iter::from_fn(move || (!packed.is_empty()).then(|| WireValue::read(wire_type, &mut packed))))
    }
}

pub struct EnumType {
    pub full_name: String,
    /// The names in the order of their declaration.
    pub numbers: IndexMap<String, i32>,
    /// The index of the first name of each number.
    pub(super) first_names: HashMap<i32, usize>,
    /// Whether the enum accepts undeclared numbers.
    pub(super) is_open: bool,
    /// Whether it is `google.protobuf.NullValue`.
    pub(super) is_null: bool,
}

impl EnumType {
    pub fn name_of(&self, number: i32) -> Option<&str> {
        self.numbers.get_index(*self.first_names.get(&number)?).map(|(name, _)| name.as_str())
    }
}

/// The messages whose JSON is not an object of their fields.
#[derive(Clone, Copy, PartialEq)]
pub(super) enum WellKnown {
    Any,
    Duration,
    FieldMask,
    Timestamp,
    Value,
    /// A message that stands for its only field: a wrapper, a `Struct` or a `ListValue`.
    Transparent,
}

impl WellKnown {
    pub(super) fn from_name(full_name: &str) -> Option<WellKnown> {
        Some(match full_name.strip_prefix("google.protobuf.")? {
            "Any" => WellKnown::Any,
            "Duration" => WellKnown::Duration,
            "FieldMask" => WellKnown::FieldMask,
            "Timestamp" => WellKnown::Timestamp,
            "Value" => WellKnown::Value,
            "Struct" | "ListValue" | "BoolValue" | "BytesValue" | "StringValue" | "DoubleValue" | "FloatValue" | "Int32Value"
            | "Int64Value" | "UInt32Value" | "UInt64Value" => WellKnown::Transparent,
            _ => return None,
        })
    }
}

pub(super) fn check_timestamp(time: Timestamp) -> CodecResult<Timestamp> {
    let fits = (-62_135_596_800..=253_402_300_799).contains(&time.seconds) && (0..1_000_000_000).contains(&time.nanos);
    if fits { Ok(time) } else { Err(Fault::new("the timestamp is not a time in the years 1 to 9999")) }
}

pub(super) fn check_duration(span: Duration) -> CodecResult<Duration> {
    let fits = span.seconds.unsigned_abs() <= 315_576_000_000 && span.nanos.unsigned_abs() < 1_000_000_000;
    let one_sign = span.seconds.signum() * i64::from(span.nanos.signum()) >= 0;
    if fits && one_sign { Ok(span) } else { Err(Fault::new("the duration must be valid and at most 10,000 years")) }
}
