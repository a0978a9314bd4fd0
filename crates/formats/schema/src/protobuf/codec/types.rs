//! Resolved Protobuf types, with features applied and groups and extensions as ordinary fields.

use std::collections::HashMap;

use indexmap::IndexMap;
use ottla_wire::common::errors::escaped_excerpt;
use prost::encoding::WireType;
use prost_reflect::prost_types::{Duration, Timestamp};

use super::fault::CodecResult;
use super::scalar::Scalar;
use crate::fault::Fault;
use crate::protobuf::features::Presence;
use crate::protobuf::wire::{Malformed, WireValue};

/// The JSON key for the base64 payload of an `Any`. It cannot collide with a field name.
pub(super) const ANY_BYTES_KEY: &str = "@value";

#[derive(Default)]
pub struct Types {
    pub messages: Vec<MessageType>,
    pub enums: Vec<EnumType>,
    pub(super) by_name: HashMap<String, usize>,
}

impl Types {
    /// Looks up the message type for the type URL of an `Any`.
    pub(super) fn resolve_type_url(&self, url: &str) -> CodecResult<&MessageType> {
        let index = url
            .rsplit_once('/')
            .and_then(|(_, name)| self.by_name.get(name));
        let unknown = || {
            Fault::new(format!(
                "neither the schema nor its references define the type {:?}",
                escaped_excerpt(url)
            ))
        };
        index
            .map(|index| &self.messages[*index])
            .ok_or_else(unknown)
    }

    pub(super) fn map_entry(&self, member: &Member) -> Option<&MessageType> {
        let Kind::Message(index) = member.kind else {
            return None;
        };
        let is_entry = |entry: &&MessageType| {
            entry.is_map_entry && entry.index_of(1).and(entry.index_of(2)).is_some()
        };
        member
            .is_list
            .then_some(&self.messages[index])
            .filter(is_entry)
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
    /// The fields to visit even when absent: required fields and fields printed with defaults.
    /// Other absent fields cost nothing per record, even if there are thousands.
    pub(super) shown: Vec<usize>,
}

impl MessageType {
    pub fn name(&self) -> &str {
        self.full_name.rsplit('.').next().unwrap_or_default()
    }

    pub fn index_of(&self, number: u32) -> Option<usize> {
        self.members
            .binary_search_by_key(&number, |member| member.number)
            .ok()
    }

    /// Looks up a field of a well-known type or map entry. Can fail if the schema redefines the
    /// type.
    pub(super) fn standard(&self, number: u32) -> CodecResult<&Member> {
        self.index_of(number)
            .map(|index| &self.members[index])
            .ok_or_else(|| self.redefinition_error())
    }

    /// Like `standard`, but also checks the field's type.
    pub fn well_known_scalar(
        &self,
        number: u32,
        scalar: Scalar,
        is_list: bool,
    ) -> CodecResult<&Member> {
        let member = self.standard(number)?;
        if member.kind == Kind::Scalar(scalar) && member.is_list == is_list {
            Ok(member)
        } else {
            Err(self.redefinition_error())
        }
    }

    pub(super) fn redefinition_error(&self) -> Fault {
        Fault::new(format!(
            "the schema's definition of {} differs from the standard Protobuf one",
            self.full_name
        ))
    }
}

/// A field, group or extension. An extension's name and JSON name are both `[full.name]`.
pub struct Member {
    pub name: String,
    pub json_name: String,
    /// Whether the `json_name` option was set explicitly.
    pub(super) has_own_json_name: bool,
    /// The pre-rendered JSON prefix `"name":`.
    pub(super) key: Vec<u8>,
    pub number: u32,
    /// The field's index in declaration order, with oneof members last.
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
    /// The `params` of the field's `confluent.field_meta` option.
    pub params: Vec<(String, String)>,
    /// Whether Confluent's tools omit the field from JSON, as they do for extensions and groups.
    pub(super) is_hidden: bool,
    /// Whether the JSON output includes the default value when the field is unset.
    pub(super) shows_default: bool,
    /// The wire-encoded default of a scalar or enum field, without the tag.
    pub(super) default: Vec<u8>,
}

impl Member {
    pub(super) fn accepts_wire_type(&self, raw: WireValue<'_>) -> bool {
        match self.kind {
            Kind::Message(_) => raw.message().is_some(),
            kind => {
                raw.wire_type() == kind.wire_type()
                    || self.is_list && matches!(raw, WireValue::Sized(_))
            }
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

/// A field type. Messages and enums are indexes into [`Types`].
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

    /// Iterates over the items in one occurrence of a repeated field. Accepts packed and unpacked
    /// encodings regardless of the schema. The caller must stop at the first error.
    #[inline]
    pub fn items(
        self,
        raw: WireValue<'_>,
    ) -> impl Iterator<Item = Result<WireValue<'_>, Malformed>> {
        let (single, mut packed) = match raw {
            WireValue::Sized(items) if self.is_packable() => (None, items),
            _ => (Some(Ok(raw)), &[][..]),
        };
        let wire_type = self.wire_type();
        single.into_iter().chain(std::iter::from_fn(move || {
            (!packed.is_empty()).then(|| WireValue::read(wire_type, &mut packed))
        }))
    }
}

pub struct EnumType {
    pub full_name: String,
    /// Maps constant names to their numbers, in declaration order.
    pub numbers: IndexMap<String, i32>,
    /// Maps each number to the index of its first constant, since aliases can share a number.
    pub(super) first_names: HashMap<i32, usize>,
    /// Whether the enum accepts undeclared numbers.
    pub(super) is_open: bool,
    /// Whether this enum is `google.protobuf.NullValue`.
    pub(super) is_null: bool,
}

impl EnumType {
    pub fn name_of(&self, number: i32) -> Option<&str> {
        self.numbers
            .get_index(*self.first_names.get(&number)?)
            .map(|(name, _)| name.as_str())
    }
}

/// The well-known types that have a special JSON representation.
#[derive(Clone, Copy, PartialEq)]
pub(super) enum WellKnown {
    Any,
    Duration,
    FieldMask,
    Timestamp,
    Value,
    /// A message represented in JSON by its only field: a wrapper, `Struct` or `ListValue`.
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
            "Struct" | "ListValue" | "BoolValue" | "BytesValue" | "StringValue" | "DoubleValue"
            | "FloatValue" | "Int32Value" | "Int64Value" | "UInt32Value" | "UInt64Value" => {
                WellKnown::Transparent
            }
            _ => return None,
        })
    }
}

pub(super) fn check_timestamp(time: Timestamp) -> CodecResult<Timestamp> {
    let fits = (-62_135_596_800..=253_402_300_799).contains(&time.seconds)
        && (0..1_000_000_000).contains(&time.nanos);
    if fits {
        Ok(time)
    } else {
        Err(Fault::new(
            "the timestamp is not a time in the years 1 to 9999",
        ))
    }
}

pub(super) fn check_duration(span: Duration) -> CodecResult<Duration> {
    let fits =
        span.seconds.unsigned_abs() <= 315_576_000_000 && span.nanos.unsigned_abs() < 1_000_000_000;
    let one_sign = span.seconds.signum() * i64::from(span.nanos.signum()) >= 0;
    if fits && one_sign {
        Ok(span)
    } else {
        Err(Fault::new(
            "the duration must be valid and at most 10,000 years",
        ))
    }
}
