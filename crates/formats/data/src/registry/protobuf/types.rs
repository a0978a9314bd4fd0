//! Maps Protobuf types to Connect schemas, and Protobuf fields to struct positions.

use std::sync::Once;

use indexmap::IndexMap;
use ottla_schema::limits::DEPTH;
use ottla_schema::protobuf::codec::{EnumType, Kind, Member, MessageType, Presence, Scalar, Types};

use super::{DATE, DECIMAL, ENUM, PRECISION, TAG, TIME, TIMESTAMP, TYPE, UNION, WRAPPERS};
use crate::registry::model::ExpansionBudget;
use crate::registry::options::Options;
use crate::{ConnectError, Field, Result, Schema, SchemaRef, Type};

pub(super) struct Node {
    pub(super) schema: SchemaRef,
    pub(super) shape: NodeKind,
    /// The field or root message name used in warnings. Each warning below is reported once.
    pub(super) field: String,
    pub(super) changed_on_read: Once,
    pub(super) negative_written: Once,
    pub(super) group_written: Once,
}

impl Node {
    fn new(schema: SchemaRef, shape: NodeKind, field: &str) -> Node {
        let field = field.escape_debug().to_string();
        Node {
            schema,
            shape,
            field,
            changed_on_read: Once::new(),
            negative_written: Once::new(),
            group_written: Once::new(),
        }
    }
}

pub(super) enum NodeKind {
    /// A scalar, enum, decimal, date, time or timestamp, as given by the Connect schema.
    Plain,
    /// A wrapper message that stores the scalar in field 1.
    Wrapper(Scalar),
    Message(Message),
}

pub(super) struct Message {
    /// One mapping per Protobuf field.
    pub(super) mappings: Vec<FieldMapping>,
    /// The fields of Connect's struct.
    pub(super) slots: IndexMap<String, StructSlot>,
}

pub(super) enum StructSlot {
    Member(usize),
    /// A oneof, which maps to a Connect struct with one field per member.
    Oneof(IndexMap<String, usize>),
}

pub(super) struct FieldMapping {
    /// The field's type: the item type if it is repeated, and the entry type if it is a map.
    pub(super) node: Node,
    pub(super) is_map: bool,
    /// Whether an absent field is read as null instead of zero or empty.
    pub(super) is_nullable: bool,
    /// Whether writing null is an error.
    pub(super) is_required: bool,
    /// The index of the corresponding field in the Connect struct.
    pub(super) slot: usize,
    /// For a oneof member, its field index in the struct that represents the oneof.
    pub(super) choice: usize,
}

/// Returns the node of the root message. Fails if the message is recursive.
pub(super) fn map_root_message(types: &Types, options: Options) -> Result<Node> {
    let (schema, shape) = match wrapped_scalar(&types.messages[0]) {
        Some(scalar) => (scalar_schema(scalar, None), NodeKind::Wrapper(scalar)),
        None => TypeMapper {
            types,
            options,
            open: Vec::new(),
            budget: ExpansionBudget::new_for_protobuf(),
        }
        .structure(0)?,
    };
    Ok(Node::new(schema.into(), shape, types.messages[0].name()))
}

/// Returns the prefix of the name that Java gives to an unknown enum constant.
pub(super) fn unknown_enum_prefix(enumeration: &EnumType) -> String {
    format!(
        "UNKNOWN_ENUM_VALUE_{}_",
        name_of(&enumeration.full_name, Options::default())
    )
}

struct TypeMapper<'a> {
    types: &'a Types,
    options: Options,
    /// The stack of enclosing messages, to detect recursion.
    open: Vec<usize>,
    budget: ExpansionBudget,
}

impl TypeMapper<'_> {
    /// Maps the message type at `index` to a struct. Fails if it is recursive or nested too deeply.
    fn structure(&mut self, index: usize) -> Result<(Schema, NodeKind)> {
        let message = &self.types.messages[index];
        if self.open.contains(&index) {
            return Err(ConnectError::data(format!(
                "the message {} contains itself",
                message.full_name
            )));
        }

        if self.open.len() >= DEPTH / 2 {
            return Err(ConnectError::data(format!(
                "messages nest deeper than {}",
                DEPTH / 2
            )));
        }

        self.budget.spend(message.full_name.len() / 64)?;
        self.open.push(index);
        let (fields, mapped) = self.slots(message)?;
        self.open.pop();
        Ok((
            Schema::structure(fields).with_name(name_of(&message.full_name, self.options)),
            NodeKind::Message(mapped),
        ))
    }

    /// Returns the Connect struct's fields, and the mapping between them and the message's fields.
    /// All members of a oneof share one struct field.
    fn slots(&mut self, message: &MessageType) -> Result<(Vec<Field>, Message)> {
        // Oneofs come before the other fields in the Connect struct.
        let mut members: Vec<(usize, &Member)> = message.members.iter().enumerate().collect();
        members.sort_by_key(|(_, member)| (member.oneof.unwrap_or(usize::MAX), member.position));

        let mut mappings = Vec::new();
        let mut slots = IndexMap::new();
        let mut fields = Vec::new();
        for (slot, group) in members
            .chunk_by(|(_, one), (_, next)| one.oneof.is_some() && one.oneof == next.oneof)
            .enumerate()
        {
            let mut group_fields = Vec::new();
            let mut indexes = IndexMap::new();
            for (choice, &(index, member)) in group.iter().enumerate() {
                let (schema, mapping) = self.field(message, member, slot, choice)?;
                group_fields.push(Field::new(&member.name, schema));
                indexes.insert(member.name.clone(), index);
                mappings.push((index, mapping));
            }

            let has_duplicate_names = indexes.len() < group_fields.len();
            let (first_index, first) = group[0];
            let (field, filled) = match first.oneof.map(|oneof| &message.oneofs[oneof]) {
                Some(name) => {
                    let union = format!(
                        "{UNION}{}",
                        name_of(&format!("{}.{name}", message.full_name), self.options)
                    );
                    self.budget.spend(union.len() / 64)?;
                    let schema = Schema::structure(group_fields)
                        .with_name(union)
                        .with_optional(true);
                    (
                        Field::new(format!("{name}_{slot}"), schema),
                        StructSlot::Oneof(indexes),
                    )
                }
                None => (group_fields.swap_remove(0), StructSlot::Member(first_index)),
            };

            if slots.insert(field.name.clone(), filled).is_some() || has_duplicate_names {
                return Err(ConnectError::data(format!(
                    "the message {} has two fields named {}",
                    message.full_name, field.name
                )));
            }
            fields.push(field);
        }

        mappings.sort_by_key(|(index, _)| *index);
        Ok((
            fields,
            Message {
                mappings: mappings.into_iter().map(|(_, mapping)| mapping).collect(),
                slots,
            },
        ))
    }

    /// Returns the Connect schema of a singular field, or of a repeated field's items.
    fn item(&mut self, member: &Member) -> Result<(Schema, NodeKind)> {
        let param = |key: &str| {
            member
                .params
                .iter()
                .find(|(name, _)| name == key)
                .map(|(_, value)| value.as_str())
        };

        let types = self.types;
        let options = self.options;

        let index = match member.kind {
            Kind::Scalar(scalar) => {
                return Ok((
                    scalar_schema(scalar, param("connect.type")),
                    NodeKind::Plain,
                ));
            }
            Kind::Enum(index) => {
                return Ok((self.enum_schema(&types.enums[index])?, NodeKind::Plain));
            }
            Kind::Message(index) => index,
        };

        let message = &types.messages[index];
        Ok(
            match (message.full_name.as_str(), wrapped_scalar(message)) {
                (DECIMAL, _) => {
                    let mut schema = Schema::decimal(
                        param("scale")
                            .and_then(|scale| scale.parse().ok())
                            .unwrap_or(0),
                    );
                    schema.parameters.extend(
                        param("precision")
                            .map(|precision| (PRECISION.to_owned(), precision.to_owned())),
                    );
                    (schema, NodeKind::Plain)
                }
                (DATE, _) => (Schema::date(), NodeKind::Plain),
                (TIME, _) => (Schema::time(), NodeKind::Plain),
                (TIMESTAMP, _) => (Schema::timestamp(), NodeKind::Plain),
                (_, Some(scalar))
                    if options.wrapper_for_nullables || options.unwraps_primitives =>
                {
                    (
                        scalar_schema(scalar, param("connect.type")),
                        NodeKind::Wrapper(scalar),
                    )
                }
                _ => self.structure(index)?,
            },
        )
    }

    fn enum_schema(
        &mut self,
        EnumType {
            full_name, numbers, ..
        }: &EnumType,
    ) -> Result<Schema> {
        self.budget.spend(
            numbers
                .keys()
                .chain([full_name])
                .map(|name| 1 + name.len() / 64)
                .sum(),
        )?;
        let schema = Schema::new(Type::String).with_name(name_of(full_name, self.options));
        let schema = schema.with_parameter(ENUM, name_of(full_name, Options::default()));
        Ok(numbers.iter().fold(schema, |schema, (name, number)| {
            schema.with_parameter(format!("{ENUM}.{name}"), number.to_string())
        }))
    }

    /// Returns a field's Connect schema and mapping. `slot` and `choice` are as in `FieldMapping`.
    fn field(
        &mut self,
        owner: &MessageType,
        member: &Member,
        slot: usize,
        choice: usize,
    ) -> Result<(SchemaRef, FieldMapping)> {
        let name = format!("{}.{}", owner.name(), member.name);
        self.budget.spend(
            member
                .params
                .iter()
                .flat_map(|(key, value)| [key, value])
                .chain([&name])
                .map(|text| 1 + text.len() / 64)
                .sum(),
        )?;

        let (schema, shape) = self.item(member)?;
        let is_map = match member.kind {
            Kind::Message(index) => member.is_list && is_map_entry(&self.types.messages[index]),
            _ => false,
        };
        let is_scalar = !matches!(member.kind, Kind::Message(_));

        // A missing map key or value reads as zero. Only proto3 omits zeros when writing.
        let presence = if owner.is_map_entry && member.presence == Presence::Explicit {
            Presence::Required
        } else {
            member.presence
        };
        let is_nullable = !member.is_list && (!is_scalar || presence == Presence::Explicit);
        let marks_nulls = self.options.optional_for_nullables || self.options.wrapper_for_nullables;
        let optional =
            is_nullable || member.is_list || !marks_nulls || matches!(member.kind, Kind::Enum(_));
        let tagged = |schema: Schema| {
            SchemaRef::new(
                schema
                    .with_optional(optional)
                    .with_parameter(TAG, member.number.to_string()),
            )
        };

        let (field_schema, node_schema) = if is_map {
            let name = schema
                .name
                .as_deref()
                .and_then(|name| name.strip_suffix("Entry"))
                .filter(|name| !name.is_empty());
            let mut map = Schema::new(Type::Map(
                schema.fields()[0].schema.clone(),
                schema.fields()[1].schema.clone(),
            ));
            map.name = name.map(snake_case);
            (tagged(map), schema.into())
        } else if member.is_list {
            let items = SchemaRef::new(schema.with_optional(!is_scalar || !marks_nulls));
            (tagged(Schema::new(Type::Array(items.clone()))), items)
        } else {
            let schema = tagged(schema);
            (schema.clone(), schema)
        };

        let node = Node::new(node_schema, shape, &name);
        Ok((
            field_schema,
            FieldMapping {
                node,
                is_map,
                is_nullable,
                is_required: presence == Presence::Required,
                slot,
                choice,
            },
        ))
    }
}

fn wrapped_scalar(message: &MessageType) -> Option<Scalar> {
    let name = message.full_name.strip_prefix("google.protobuf.")?;
    WRAPPERS
        .iter()
        .find(|wrapper| wrapper.1 == name)
        .and_then(|wrapper| Scalar::from_name(wrapper.0))
}

fn name_of(full_name: &str, options: Options) -> &str {
    full_name
        .rsplit('.')
        .next()
        .filter(|_| !options.is_enhanced)
        .unwrap_or(full_name)
}

/// Maps a scalar type. `narrow` is the Connect type, `int8` or `int16`, that an `int32` stands for.
fn scalar_schema(scalar: Scalar, narrow: Option<&str>) -> Schema {
    let ty = match (scalar, narrow) {
        (Scalar::Int32, Some("int8")) => Type::Int8,
        (Scalar::Int32, Some("int16")) => Type::Int16,
        (Scalar::Int32 | Scalar::Sint32 | Scalar::Sfixed32, _) => Type::Int32,
        (Scalar::Float, _) => Type::Float32,
        (Scalar::Double, _) => Type::Float64,
        (Scalar::Bool, _) => Type::Boolean,
        (Scalar::String, _) => Type::String,
        (Scalar::Bytes, _) => Type::Bytes,
        _ => Type::Int64,
    };
    // Record a type such as `sint32` in a parameter, so that it can be restored.
    let is_integer_variant =
        matches!(ty, Type::Int32 | Type::Int64) && !matches!(scalar, Scalar::Int32 | Scalar::Int64);
    if is_integer_variant {
        Schema::new(ty).with_parameter(TYPE, scalar.name())
    } else {
        Schema::new(ty)
    }
}

/// Returns whether this is a map entry. A map of arrays or maps has a repeated value.
fn is_map_entry(message: &MessageType) -> bool {
    let [first, second] = &message.members[..] else {
        return false;
    };
    let (key, value) = if first.position < second.position {
        (first, second)
    } else {
        (second, first)
    };
    let is_plain = key.oneof.is_none() && value.oneof.is_none() && !key.is_list;
    message.full_name.ends_with("Entry") && key.name == "key" && value.name == "value" && is_plain
}

fn snake_case(name: &str) -> String {
    let mut snake = String::new();
    for letter in name.chars() {
        snake.extend(
            (letter.is_ascii_uppercase() && !snake.is_empty() && !snake.ends_with('.'))
                .then_some('_'),
        );
        snake.push(letter.to_ascii_lowercase());
    }
    snake
}
