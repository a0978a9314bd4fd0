//! Reads a Protobuf message into types that each know their schema in Connect.

use std::collections::HashMap;

use indexmap::IndexMap;
use ottla_schema::protobuf::outline::{FieldOutline, KindOutline, MessageOutline, Presence};

use super::{DATE, DECIMAL, ENUM, PRECISION, TAG, TIME, TIMESTAMP, TYPE, UNION, WRAPPERS};
use crate::registry::model::from_integer;
use crate::registry::options::Options;
use crate::{Bytes, ConnectError, Field, Result, Schema, SchemaRef, Type, Value};

pub(super) struct Node {
    pub(super) schema: SchemaRef,
    pub(super) shape: Shape,
}

pub(super) enum Shape {
    Scalar(&'static str),
    Enum(Vec<(String, i32)>),
    /// A message whose field 1 has the value.
    Wrapper(&'static str),
    /// A decimal, a date, a time or a timestamp. Connect's schema tells which one.
    Logical,
    Message(Message),
}

pub(super) struct Message {
    pub(super) members: Vec<Member>,
    /// The member that has each number.
    pub(super) numbers: HashMap<u32, usize>,
    /// The fields of Connect's struct.
    pub(super) slots: IndexMap<String, Slot>,
}

pub(super) enum Slot {
    Member(usize),
    /// A struct with a field for each member.
    Oneof(IndexMap<String, usize>),
}

pub(super) struct Member {
    pub(super) number: u32,
    pub(super) node: Node,
    pub(super) count: Count,
    /// Readers refuse a message without it.
    pub(super) is_required: bool,
    /// Its message is encoded as a group.
    pub(super) is_delimited: bool,
    /// The index of its slot.
    pub(super) slot: usize,
}

pub(super) enum Count {
    /// It has this value if the record lacks it.
    One {
        absent: Value,
        writes_zero: bool,
    },
    Many {
        is_packed: bool,
    },
    /// Its node is the message of an entry.
    Map,
}

pub(super) fn root(message: MessageOutline, options: Options) -> Result<Node> {
    match wrapped(&message) {
        Some(scalar) => Ok(Node { schema: scalar_schema(scalar, None).into(), shape: Shape::Wrapper(scalar) }),
        None => structure(message, options).map(|(schema, shape)| Node { schema: schema.into(), shape }),
    }
}

fn wrapped(message: &MessageOutline) -> Option<&'static str> {
    let name = message.full_name.strip_prefix("google.protobuf.")?;
    WRAPPERS.iter().find(|wrapper| wrapper.1 == name).map(|wrapper| wrapper.0)
}

fn name_of(full_name: &str, options: Options) -> &str {
    full_name.rsplit('.').next().filter(|_| !options.is_enhanced).unwrap_or(full_name)
}

fn scalar_schema(scalar: &str, narrow: Option<&str>) -> Schema {
    let ty = match (scalar, narrow) {
        ("int32", Some("int8")) => Type::Int8,
        ("int32", Some("int16")) => Type::Int16,
        ("int32" | "sint32" | "sfixed32", _) => Type::Int32,
        ("float", _) => Type::Float32,
        ("double", _) => Type::Float64,
        ("bool", _) => Type::Boolean,
        ("string", _) => Type::String,
        ("bytes", _) => Type::Bytes,
        _ => Type::Int64,
    };
    let is_other = matches!(ty, Type::Int32 | Type::Int64) && !scalar.starts_with("int");
    if is_other { Schema::new(ty).with_parameter(TYPE, scalar) } else { Schema::new(ty) }
}

fn structure(message: MessageOutline, options: Options) -> Result<(Schema, Shape)> {
    // Connect's struct has the oneofs first.
    let mut groups = IndexMap::<(bool, String), Vec<FieldOutline>>::new();
    let (in_oneofs, others): (Vec<_>, Vec<_>) = message.fields.into_iter().partition(|field| field.oneof.is_some());
    for field in in_oneofs.into_iter().chain(others) {
        groups.entry((field.oneof.is_some(), field.oneof.clone().unwrap_or_else(|| field.name.clone()))).or_default().push(field);
    }
    let (mut members, mut slots, mut fields) = (Vec::new(), IndexMap::new(), Vec::new());
    for (slot, ((is_oneof, name), group)) in groups.into_iter().enumerate() {
        let (mut own, mut indexes) = (Vec::new(), IndexMap::new());
        for field in group {
            let name = field.name.clone();
            let (schema, member) = member(field, slot, options).map_err(|error| error.context(&name))?;
            own.push(Field::new(&name, schema));
            indexes.insert(name, members.len());
            members.push(member);
        }
        let is_valid = indexes.len() == own.len() && (is_oneof || own.len() == 1);
        let (field, filled) = if is_oneof {
            let union = format!("{UNION}{}", name_of(&format!("{}.{name}", message.full_name), options));
            (Field::new(format!("{name}_{slot}"), Schema::structure(own).with_name(union).with_optional(true)), Slot::Oneof(indexes))
        } else {
            (own.swap_remove(0), Slot::Member(members.len() - 1))
        };
        if slots.insert(field.name.clone(), filled).is_some() || !is_valid {
            return Err(ConnectError::data(format!("the message {} has two fields of the name {}", message.full_name, field.name)));
        }
        fields.push(field);
    }
    let numbers = members.iter().enumerate().map(|(index, member)| (member.number, index)).collect();
    Ok((Schema::structure(fields).with_name(name_of(&message.full_name, options)), Shape::Message(Message { members, numbers, slots })))
}

/// The value may be repeated, because a map of arrays or of maps is written so.
fn is_entry(message: &MessageOutline) -> bool {
    let [key, value] = &message.fields[..] else { return false };
    let is_plain = key.oneof.is_none() && value.oneof.is_none() && !key.is_repeated;
    message.full_name.ends_with("Entry") && key.name == "key" && value.name == "value" && is_plain
}

fn member(field: FieldOutline, slot: usize, options: Options) -> Result<(SchemaRef, Member)> {
    let param = |key: &str| field.params.iter().find(|param| param.0 == key).map(|param| param.1.as_str());
    let is_map = field.is_repeated && matches!(&field.kind, KindOutline::Message(message) if is_entry(message));
    let (schema, shape) = match field.kind {
        KindOutline::Scalar(scalar) => (scalar_schema(scalar, param("connect.type")), Shape::Scalar(scalar)),
        KindOutline::Enum(name, constants) => {
            let schema =
                Schema::new(Type::String).with_name(name_of(&name, options)).with_parameter(ENUM, name_of(&name, Options::default()));
            let add = |schema: Schema, (name, number): &(String, i32)| schema.with_parameter(format!("{ENUM}.{name}"), number.to_string());
            (constants.iter().fold(schema, add), Shape::Enum(constants))
        }
        KindOutline::Message(message) => match (message.full_name.as_str(), wrapped(&message)) {
            (DECIMAL, _) => {
                let mut schema = Schema::decimal(param("scale").and_then(|scale| scale.parse().ok()).unwrap_or(0));
                schema.parameters.extend(param("precision").map(|precision| (PRECISION.to_owned(), precision.to_owned())));
                (schema, Shape::Logical)
            }
            (DATE, _) => (Schema::date(), Shape::Logical),
            (TIME, _) => (Schema::time(), Shape::Logical),
            (TIMESTAMP, _) => (Schema::timestamp(), Shape::Logical),
            (_, Some(scalar)) if options.wrapper_for_nullables || options.unwraps_primitives => {
                (scalar_schema(scalar, param("connect.type")), Shape::Wrapper(scalar))
            }
            _ => structure(message, options)?,
        },
    };
    let is_required = field.presence == Presence::Required;
    let is_scalar = matches!(shape, Shape::Scalar(_) | Shape::Enum(_));
    let has_presence = !is_scalar || field.presence == Presence::Explicit;
    let marks_nulls = options.optional_for_nullables || options.wrapper_for_nullables;
    let optional = has_presence || field.is_repeated || !marks_nulls || matches!(shape, Shape::Enum(_));
    let tagged = |schema: Schema| SchemaRef::new(schema.with_optional(optional).with_parameter(TAG, field.number.to_string()));
    let (own, node_schema, count) = if is_map {
        let name = schema.name.as_deref().and_then(|name| name.strip_suffix("Entry")).filter(|name| !name.is_empty());
        let mut map = Schema::new(Type::Map(schema.fields()[0].schema.clone(), schema.fields()[1].schema.clone()));
        map.name = name.map(snake_case);
        (tagged(map), schema.into(), Count::Map)
    } else if field.is_repeated {
        let items = SchemaRef::new(schema.with_optional(!is_scalar || !marks_nulls));
        let is_packed = field.is_packed && is_scalar && !matches!(shape, Shape::Scalar("string" | "bytes"));
        (tagged(Schema::new(Type::Array(items.clone()))), items, Count::Many { is_packed })
    } else {
        let absent = if has_presence { Value::Null } else { zero(&schema, &shape)? };
        let schema = tagged(schema);
        (schema.clone(), schema, Count::One { absent, writes_zero: has_presence || is_required })
    };
    Ok((
        own,
        Member {
            number: field.number,
            node: Node { schema: node_schema, shape },
            count,
            is_required,
            is_delimited: field.is_delimited,
            slot,
        },
    ))
}

fn snake_case(name: &str) -> String {
    let mut snake = String::new();
    for letter in name.chars() {
        snake.extend((letter.is_ascii_uppercase() && !snake.is_empty() && !snake.ends_with('.')).then_some('_'));
        snake.push(letter.to_ascii_lowercase());
    }
    snake
}

/// Returns the value of a scalar or an enum that a record lacks.
pub(super) fn zero(schema: &Schema, shape: &Shape) -> Result<Value> {
    Ok(match (shape, &schema.ty) {
        (Shape::Enum(constants), _) => constants.first().map(|(name, _)| name.as_str()).into(),
        (_, Type::Boolean) => false.into(),
        (_, Type::Float32) => Value::Float32(0.0),
        (_, Type::Float64) => Value::Float64(0.0),
        (_, Type::String) => "".into(),
        (_, Type::Bytes) => Bytes::new().into(),
        _ => from_integer(0, schema)?,
    })
}
