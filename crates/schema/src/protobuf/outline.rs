//! A message with all its types resolved, for code that maps records to another data model.

use std::any::Any;

use super::ProtobufSchema;
use super::features::Features;
pub use super::features::Presence;
use super::names::{Definition, Names, Scope};
use super::tree::{Budget, Field, Group, Label, Message, SCALARS, Type, Value};
use crate::limits::DEPTH;
use crate::model::{Schema, SchemaError};

pub struct MessageOutline {
    pub full_name: String,
    /// The fields that are in no oneof come first.
    pub fields: Vec<FieldOutline>,
}

pub struct FieldOutline {
    pub name: String,
    pub number: u32,
    pub kind: KindOutline,
    pub is_repeated: bool,
    pub is_packed: bool,
    /// Whether a message is encoded as a group.
    pub is_delimited: bool,
    pub presence: Presence,
    pub oneof: Option<String>,
    /// The `params` of its option `confluent.field_meta`.
    pub params: Vec<(String, String)>,
}

pub enum KindOutline {
    Scalar(&'static str),
    /// The full name, and the constants.
    Enum(String, Vec<(String, i32)>),
    /// A map is a repeated message, as on the wire.
    Message(MessageOutline),
}

/// Returns the full name of the message at these indexes.
fn name_at(schema: &ProtobufSchema, path: &[i32]) -> Option<String> {
    let file = schema.record_file();
    let (mut names, mut messages) = (Vec::new(), &file.messages);
    for &index in path {
        let message = messages.get(usize::try_from(index).ok()?)?;
        names.push(message.name.as_str());
        messages = &message.messages;
    }
    Some(file.qualify(&names.join(".")))
}

pub fn message_name(schema: &dyn Schema, path: &[i32]) -> Option<String> {
    (schema as &dyn Any).downcast_ref().and_then(|schema| name_at(schema, path))
}

pub fn has_message(schema: &dyn Schema, path: &[i32]) -> bool {
    message_name(schema, path).is_some()
}

/// Returns the full names of the messages and enums that lie in no message.
pub fn top_level_names(schema: &dyn Schema) -> Vec<String> {
    let Some(file) = (schema as &dyn Any).downcast_ref().map(ProtobufSchema::record_file) else { return Vec::new() };
    let names = file.messages.iter().map(|message| &message.name).chain(file.enums.iter().map(|enumeration| &enumeration.name));
    names.map(|name| file.qualify(name)).collect()
}

/// Resolves the message at these indexes. A message that contains itself has no outline.
pub fn outline(schema: &dyn Schema, path: &[i32]) -> Result<MessageOutline, SchemaError> {
    let schema: &ProtobufSchema = (schema as &dyn Any).downcast_ref().ok_or_else(|| invalid("it is not a Protobuf schema"))?;
    let names = schema.names();
    let scope = name_at(schema, path).and_then(|name| names.below(Scope::ROOT, &name)).ok_or_else(|| invalid("it has no such message"))?;
    match (Resolver { names: &names, open: Vec::new(), budget: Budget::default() }).named(scope)? {
        KindOutline::Message(message) => Ok(message),
        _ => Err(invalid("it has no such message")),
    }
}

fn invalid(reason: &str) -> SchemaError {
    SchemaError::Invalid(reason.to_owned())
}

struct Resolver<'a> {
    names: &'a Names<'a>,
    /// The messages around the one that is being resolved.
    open: Vec<Scope>,
    budget: Budget,
}

impl Resolver<'_> {
    fn named(&mut self, scope: Scope) -> Result<KindOutline, SchemaError> {
        let full_name = self.names.full_name(scope);
        self.budget.spend(1 + full_name.len() / 64)?;
        match self.names.node(scope).definition {
            Some((Definition::Enum(definition), _)) => {
                self.budget.spend(definition.constants.iter().map(|it| 1 + it.name.len() / 64).sum())?;
                Ok(KindOutline::Enum(full_name, definition.constants.iter().map(|it| (it.name.clone(), it.number)).collect()))
            }
            Some(_) if self.open.contains(&scope) => Err(SchemaError::Invalid(format!("the message {full_name} contains itself"))),
            Some(_) if self.open.len() >= DEPTH / 2 => Err(SchemaError::TooLarge(format!("messages nest deeper than {}", DEPTH / 2))),
            Some((Definition::Message(message), _)) => {
                self.open.push(scope);
                let fields = self.fields(scope, message);
                self.open.pop();
                Ok(KindOutline::Message(MessageOutline { full_name, fields: fields? }))
            }
            None => Err(SchemaError::Invalid(format!("{full_name} is not a type"))),
        }
    }

    fn fields(&mut self, scope: Scope, message: &Message) -> Result<Vec<FieldOutline>, SchemaError> {
        let node = self.names.node(scope);
        let features = Features { is_delimited: node.features.is_delimited && node.map_entry.is_none(), ..node.features };
        let mut fields = self.members(scope, features, &message.fields, &message.groups)?;
        for oneof in &message.oneofs {
            let members = self.members(scope, features.of_oneof(oneof), &oneof.fields, &oneof.groups)?;
            fields.extend(members.into_iter().map(|member| FieldOutline { oneof: Some(oneof.name.clone()), ..member }));
        }
        Ok(fields)
    }

    fn members(&mut self, scope: Scope, outer: Features, fields: &[Field], groups: &[Group]) -> Result<Vec<FieldOutline>, SchemaError> {
        let mut members = Vec::new();
        for field in fields {
            let (kind, is_map) = self.kind(scope, outer, field)?;
            let member = self.field(outer, field, kind)?;
            members.push(FieldOutline { is_delimited: member.is_delimited && !is_map, ..member });
        }
        for group in groups {
            let kind = self.inner_message(scope, outer, &group.name, &group.fields)?;
            members.push(self.field(outer, &group.as_field(), kind)?);
        }
        Ok(members)
    }

    /// Returns the type of a field, and whether the field is a map.
    fn kind(&mut self, scope: Scope, outer: Features, field: &Field) -> Result<(KindOutline, bool), SchemaError> {
        let name = match &field.kind {
            Type::Map(key, value) => {
                // An entry that lacks its key or its value has the zero, which only proto3 leaves out.
                let presence = if outer.is_proto3 { Presence::Implicit } else { Presence::Required };
                let features = Features { presence, is_delimited: false, ..outer };
                return Ok((self.inner_message(scope, features, &format!("{}Entry", field.name), &Field::of_entry(key, value))?, true));
            }
            Type::Named(name) => name,
        };
        if let Some(scalar) = SCALARS.iter().find(|scalar| scalar.0 == name) {
            return Ok((KindOutline::Scalar(scalar.0), false));
        }
        let found = self.names.find_type(scope, name).ok_or_else(|| invalid(&format!("the type {name:?} is unknown")))?;
        Ok((self.named(found)?, self.names.node(found).map_entry.is_some()))
    }

    /// Returns the message of a group or of a map's entries.
    fn inner_message(&mut self, scope: Scope, features: Features, name: &str, fields: &[Field]) -> Result<KindOutline, SchemaError> {
        let full_name = format!("{}.{name}", self.names.full_name(scope));
        self.budget.spend(full_name.len() / 64)?;
        Ok(KindOutline::Message(MessageOutline { full_name, fields: self.members(scope, features, fields, &[])? }))
    }

    fn field(&mut self, outer: Features, field: &Field, kind: KindOutline) -> Result<FieldOutline, SchemaError> {
        let features = outer.of_field(field);
        let mut params = Vec::new();
        for option in field.options.iter().filter(|option| option.name.contains("confluent.field_meta")) {
            collect_params(&option.value, &mut params);
        }
        let texts = params.iter().flat_map(|(key, value)| [key, value]).chain([&field.name]);
        self.budget.spend(texts.map(|text| 1 + text.len() / 64).sum())?;
        Ok(FieldOutline {
            name: field.name.clone(),
            number: field.number.unsigned_abs(),
            is_delimited: features.is_delimited && matches!(kind, KindOutline::Message(_)),
            kind,
            is_repeated: field.label == Some(Label::Repeated) || matches!(field.kind, Type::Map(..)),
            is_packed: features.is_packed,
            presence: features.presence,
            oneof: None,
            params,
        })
    }
}

fn collect_params(value: &Value, params: &mut Vec<(String, String)>) {
    match value {
        Value::Map(members) => match (members.get("key"), members.get("value")) {
            (Some(Value::Text(key)), Some(Value::Text(value))) => params.push((key.clone(), value.clone())),
            _ => members.values().for_each(|member| collect_params(member, params)),
        },
        Value::List(items) => items.iter().for_each(|item| collect_params(item, params)),
        Value::Member(member) => collect_params(&member.value, params),
        _ => {}
    }
}
