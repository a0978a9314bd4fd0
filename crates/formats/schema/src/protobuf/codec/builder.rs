//! Builds the resolved [`Types`] of a Protobuf schema.
//!
//! A registry accepts more than `protoc`. Only what makes records ambiguous is rejected here, such
//! as duplicate field numbers. Missing imports and constants shared by sibling enums are allowed.

use std::collections::{HashMap, HashSet, VecDeque};
use std::mem::take;

use indexmap::{IndexMap, IndexSet};

use super::scalar::Scalar;
use super::types::{EnumType, GroupLikelihood, Kind, Member, MessageType, Types, WellKnown};
use crate::limits::TOTAL_BYTES;
use crate::model::SchemaError;
use crate::protobuf::features::{Features, Presence};
use crate::protobuf::names::{Definition, Scope, SymbolTable};
use crate::protobuf::tree::{
    Enum, Field, Group, Label, MAX_FIELD_NUMBER, Message, Type, Value, camel_case,
};
use crate::protobuf::wire::WireValue;

/// The maximum size of a field default. The JSON output can repeat it for every two input bytes.
const MAX_DEFAULT_BYTES: usize = 4_096;

type BuildResult<T = ()> = Result<T, SchemaError>;

/// Builds the types for JSON conversion. With `as_java`, the output matches Confluent's tools.
/// Otherwise it has all set fields, plus defaults for fields without presence tracking.
pub(super) fn build(names: &SymbolTable<'_>, as_java: bool) -> BuildResult<Types> {
    let mut builder = Builder::new(
        names,
        if as_java {
            OutputFormat::JavaJson
        } else {
            OutputFormat::PlainJson
        },
    );
    names
        .scopes()
        .try_for_each(|scope| builder.declare(scope).map(drop))?;
    builder.define_pending_types()?;
    builder.add_extensions()?;
    Ok(builder.finish())
}

/// Builds the root message (at index 0) and the types it uses. Errors in other types are ignored.
pub(in crate::protobuf) fn reachable_types(
    names: &SymbolTable<'_>,
    root: Scope,
) -> BuildResult<Types> {
    let mut builder = Builder::new(names, OutputFormat::Values);
    builder.declare(root)?;
    builder.define_pending_types()?;
    Ok(builder.finish())
}

fn invalid(reason: String) -> SchemaError {
    SchemaError::Invalid(
        format!("the schema describes no valid messages: {reason}").replace(char::is_control, " "),
    )
}

#[derive(Clone, Copy, PartialEq)]
enum OutputFormat {
    JavaJson,
    PlainJson,
    /// Connect values, which use neither JSON names nor declared defaults.
    Values,
}

#[derive(Clone, Copy)]
struct FieldScope {
    /// The index of the containing message.
    owner: usize,
    /// The scope in which field types are resolved.
    scope: Scope,
    features: Features,
    oneof: Option<usize>,
}

struct Builder<'a> {
    names: &'a SymbolTable<'a>,
    purpose: OutputFormat,
    types: Types,
    kinds: HashMap<Scope, Kind>,
    /// The queue of declared messages whose fields are not yet resolved.
    undefined: VecDeque<(usize, Scope, &'a Message)>,
    /// The total length of all fully qualified names, which can far exceed the source size.
    name_bytes: usize,
}

impl<'a> Builder<'a> {
    fn new(names: &'a SymbolTable<'a>, purpose: OutputFormat) -> Builder<'a> {
        Builder {
            names,
            purpose,
            types: Types::default(),
            kinds: HashMap::new(),
            undefined: VecDeque::new(),
            name_bytes: 0,
        }
    }

    fn finish(mut self) -> Types {
        self.types.messages.iter_mut().for_each(index_members);
        self.types
    }

    fn count(&mut self, name_bytes: usize) -> BuildResult {
        self.name_bytes += name_bytes;
        if self.name_bytes > TOTAL_BYTES {
            return Err(SchemaError::TooLarge(format!(
                "the full names of the types and fields have more than {TOTAL_BYTES} bytes"
            )));
        }
        Ok(())
    }

    fn charge_name_bytes(&mut self, full_name: String) -> BuildResult<String> {
        self.count(full_name.len()).map(|()| full_name)
    }

    /// Assigns an index to a type, so that fields can refer to it before it is fully built.
    fn declare(&mut self, scope: Scope) -> BuildResult<Option<Kind>> {
        if let Some(&known) = self.kinds.get(&scope) {
            return Ok(Some(known));
        }

        let node = self.names.node(scope);
        let Some((definition, _)) = node.definition else {
            return Ok(None);
        };

        let full_name = self.charge_name_bytes(self.names.full_name(scope))?;
        let kind = match definition {
            _ if node.name.is_empty() => {
                return Err(invalid(format!("the type {full_name:?} has no name")));
            }
            Definition::Message(message) => {
                self.undefined
                    .push_back((self.types.messages.len(), scope, message));
                self.types
                    .by_name
                    .insert(full_name.clone(), self.types.messages.len());
                Kind::Message(self.add_message(full_name, node.map_entry.is_some()))
            }
            Definition::Enum(enumeration) => {
                self.types
                    .enums
                    .push(enum_type(full_name, enumeration, node.features)?);
                Kind::Enum(self.types.enums.len() - 1)
            }
        };
        self.kinds.insert(scope, kind);
        Ok(Some(kind))
    }

    fn add_message(&mut self, full_name: String, is_map_entry: bool) -> usize {
        self.types.messages.push(MessageType {
            well_known: WellKnown::from_name(&full_name),
            full_name,
            is_map_entry,
            ..MessageType::default()
        });
        self.types.messages.len() - 1
    }

    fn define_pending_types(&mut self) -> BuildResult {
        while let Some((index, scope, message)) = self.undefined.pop_front() {
            self.define(index, scope, message)?;
        }
        Ok(())
    }

    /// Adds the fields and oneofs to the already declared message type at index `owner`.
    fn define(&mut self, owner: usize, scope: Scope, message: &Message) -> BuildResult {
        let place = FieldScope {
            owner,
            scope,
            features: self.names.node(scope).features,
            oneof: None,
        };
        self.add_members(place, &message.fields, &message.groups)?;

        let mut oneofs = IndexSet::new();
        for oneof in message
            .oneofs
            .iter()
            .filter(|oneof| !oneof.fields.is_empty() || !oneof.groups.is_empty())
        {
            let (index, _) = oneofs.insert_full(oneof.name.clone());
            self.add_members(
                FieldScope {
                    features: place.features.resolve_for_oneof(oneof),
                    oneof: Some(index),
                    ..place
                },
                &oneof.fields,
                &oneof.groups,
            )?;
        }

        self.types.messages[owner].oneofs = oneofs.into_iter().collect();
        let is_type = |name: &str| {
            self.names
                .below(scope, name)
                .is_some_and(|inner| self.kinds.contains_key(&inner))
        };
        check_members(&mut self.types.messages[owner], self.purpose, is_type)
    }

    fn add_members(
        &mut self,
        place: FieldScope,
        fields: &[Field],
        groups: &[Group],
    ) -> BuildResult {
        for field in fields {
            let kind = self.kind(place, field)?;
            let member = self.member(place, field, kind)?;
            self.types.messages[place.owner].members.push(member);
        }
        for group in groups {
            let kind = self.inner_message(place, &group.name, &group.fields, false)?;
            let member = Member {
                is_hidden: self.purpose == OutputFormat::JavaJson,
                ..self.member(place, &group.as_field(), kind)?
            };
            self.types.messages[place.owner].members.push(member);
        }
        Ok(())
    }

    /// Adds the implicit message type of a group or map entry.
    fn inner_message(
        &mut self,
        outer: FieldScope,
        name: &str,
        fields: &[Field],
        is_map_entry: bool,
    ) -> BuildResult<Kind> {
        let full_name = self.charge_name_bytes(format!(
            "{}.{name}",
            self.types.messages[outer.owner].full_name
        ))?;
        let owner = self.add_message(full_name, is_map_entry);
        self.add_members(
            FieldScope {
                owner,
                oneof: None,
                ..outer
            },
            fields,
            &[],
        )?;
        check_members(&mut self.types.messages[owner], self.purpose, |_| false)?;
        Ok(Kind::Message(owner))
    }

    /// Resolves a field's type. For a map, this adds the entry's message type.
    fn kind(&mut self, place: FieldScope, field: &Field) -> BuildResult<Kind> {
        if let Type::Map(key, value) = &field.kind
            && value.name().is_some()
        {
            return self.inner_message(
                place,
                &format!("{}Entry", field.name),
                &Field::map_entry_fields(key, value),
                true,
            );
        }

        let kind = match field
            .kind
            .name()
            .map(|name| (Scalar::from_name(name), name))
        {
            Some((Some(scalar), _)) => Some(Kind::Scalar(scalar)),
            Some((None, name)) => self
                .names
                .find_type(place.scope, name)
                .map_or(Ok(None), |found| self.declare(found))?,
            None => None,
        };

        kind.ok_or_else(|| {
            let kind = field.kind.to_string();
            let owner = &self.types.messages[place.owner].full_name;
            SchemaError::Invalid(format!(
                "Could not resolve type: {} (in {})",
                kind.escape_debug(),
                owner.escape_debug()
            ))
        })
    }

    fn member(&self, place: FieldScope, field: &Field, kind: Kind) -> BuildResult<Member> {
        let owner = &self.types.messages[place.owner];
        let features = place.features.of_field(field);

        let is_reserved =
            (19_000..20_000).contains(&field.number) && self.purpose != OutputFormat::Values;
        if !(1..=MAX_FIELD_NUMBER).contains(&field.number) || is_reserved {
            return Err(invalid(format!(
                "{}.{} has the invalid field number {}",
                owner.full_name, field.name, field.number
            )));
        }

        let is_list = field.label == Some(Label::Repeated) || matches!(field.kind, Type::Map(..));
        let is_map = match kind {
            Kind::Message(index) => is_list && self.types.messages[index].is_map_entry,
            _ => false,
        };
        let is_single_scalar = !is_list && !matches!(kind, Kind::Message(_));
        let is_filled_by_java =
            self.purpose == OutputFormat::JavaJson && place.oneof.is_none() && !features.is_proto3;
        let may_hide_group = matches!(kind, Kind::Message(_))
            && !features.lacks_groups
            && !features.is_delimited
            && !is_map;

        let mut params = Vec::new();
        for option in field
            .options
            .iter()
            .filter(|option| option.name.contains("confluent.field_meta"))
        {
            collect_params(&option.value, &mut params);
        }

        Ok(Member {
            name: field.name.clone(),
            json_name: field
                .json_name
                .clone()
                .unwrap_or_else(|| camel_case(&field.name)),
            has_own_json_name: field.json_name.is_some(),
            key: Vec::new(),
            number: field.number.unsigned_abs(),
            position: owner.members.len(),
            kind,
            presence: features.presence,
            oneof: place.oneof,
            is_list,
            is_packed: is_list && features.is_packed && kind.is_packable(),
            is_delimited: features.is_delimited && !is_map && !owner.is_map_entry,
            // Like generated code, always write map keys and values, even if they are zero.
            writes_default: is_list
                || owner.is_map_entry
                || features.presence != Presence::Implicit,
            params,
            was_group: if may_hide_group {
                GroupLikelihood::of(field, place.scope, self.names)
            } else {
                GroupLikelihood::No
            },
            is_hidden: false,
            shows_default: is_list
                || is_single_scalar
                    && (features.presence == Presence::Implicit || is_filled_by_java),
            default: self.default(field, kind)?,
        })
    }

    /// Returns the encoded default of a field: the declared one, or else zero or the first
    /// constant.
    fn default(&self, field: &Field, kind: Kind) -> BuildResult<Vec<u8>> {
        let mut bytes = Vec::new();
        let written = match (
            kind,
            field
                .default
                .as_deref()
                .filter(|_| self.purpose != OutputFormat::Values),
        ) {
            (_, Some(text)) if text.len() > MAX_DEFAULT_BYTES => {
                return Err(SchemaError::TooLarge(format!(
                    "the default of {:?} has more than {MAX_DEFAULT_BYTES} bytes",
                    field.name
                )));
            }
            (Kind::Scalar(scalar), Some(text)) => scalar.write_default(text, &mut bytes),
            (Kind::Scalar(scalar), None) => {
                scalar.zero().write(&mut bytes);
                Some(())
            }
            (Kind::Enum(index), name) => {
                let numbers = &self.types.enums[index].numbers;
                let number = name.map_or(numbers.values().next(), |name| numbers.get(name));
                number.map(|number| WireValue::int32(*number).write(&mut bytes))
            }
            (Kind::Message(_), text) => text.is_none().then_some(()),
        };

        written.map(|()| bytes).ok_or_else(|| {
            invalid(format!(
                "the default of {} is not a value of the type {}",
                field.name, field.kind
            ))
        })
    }

    /// Adds extension fields from all files to their messages. Skips invalid extensions and number
    /// conflicts: most are custom options that records never use, so they should not be fatal.
    fn add_extensions(&mut self) -> BuildResult {
        let mut by_number: HashMap<(usize, u32), Vec<Member>> = HashMap::new();
        for scope in self.names.scopes() {
            if let Some((owner, member)) = self.extension(scope)? {
                let name = self.charge_name_bytes(format!("[{}]", self.names.full_name(scope)))?;
                by_number
                    .entry((owner, member.number))
                    .or_default()
                    .push(Member {
                        json_name: name.clone(),
                        name,
                        ..member
                    });
            }
        }

        by_number.retain(|&(owner, number), rivals| {
            rivals.len() == 1 && self.types.messages[owner].index_of(number).is_none()
        });
        for ((owner, _), members) in by_number {
            self.types.messages[owner].members.extend(members);
        }

        Ok(())
    }

    /// Builds the extension field `own`. Also returns the index of the extended message.
    fn extension(&mut self, own: Scope) -> BuildResult<Option<(usize, Member)>> {
        let node = self.names.node(own);
        let scope = self.names.outer(own);
        let Some(field) = node.extension else {
            return Ok(None);
        };

        let Some(Kind::Message(owner)) = self
            .names
            .find_type(scope, node.extendee)
            .map(|found| self.kinds[&found])
        else {
            return Ok(None);
        };

        self.count(self.types.messages[owner].full_name.len())?;
        let place = FieldScope {
            owner,
            scope,
            features: node.features,
            oneof: None,
        };

        let Ok(member) = self
            .kind(place, field)
            .and_then(|kind| self.member(place, field, kind))
        else {
            return Ok(None);
        };

        let is_hidden = self.purpose == OutputFormat::JavaJson;
        Ok(Some((
            owner,
            Member {
                presence: Presence::Explicit,
                writes_default: true,
                is_hidden,
                shows_default: false,
                ..member
            },
        )))
    }
}

/// Sorts a message's fields, and rejects duplicate numbers and names.
fn check_members(
    message: &mut MessageType,
    purpose: OutputFormat,
    is_type: impl Fn(&str) -> bool,
) -> BuildResult {
    let MessageType {
        full_name,
        members,
        oneofs,
        ..
    } = message;
    members.sort_by_key(|member| member.number);

    if let Some([first, second]) = members
        .windows(2)
        .find(|pair| pair[0].number == pair[1].number)
    {
        return Err(invalid(format!(
            "{full_name} uses the field number {} for both {} and {}",
            first.number, first.name, second.name
        )));
    }

    if purpose == OutputFormat::Values {
        return Ok(());
    }

    disambiguate_json_names(members);
    let mut seen = HashSet::new();
    let mut names = members
        .iter()
        .map(|member| &member.name)
        .chain(oneofs.iter());

    if let Some(name) = names.find(|name| name.is_empty() || is_type(name) || !seen.insert(*name)) {
        return Err(invalid(format!(
            "in {full_name}, the name {name:?} is empty or defined twice"
        )));
    }

    seen.clear();
    match members
        .iter()
        .find(|member| !seen.insert(&member.json_name))
    {
        Some(member) => Err(invalid(format!(
            "two fields of {full_name} have the JSON name {:?}",
            member.json_name
        ))),
        None => Ok(()),
    }
}

/// Resolves JSON name clashes such as `id` and `id_` by using the declared names.
fn disambiguate_json_names(members: &mut [Member]) {
    let mut counts = HashMap::<String, usize>::new();
    for member in &*members {
        *counts.entry(member.json_name.clone()).or_default() += 1;
    }
    for member in members
        .iter_mut()
        .filter(|member| !member.has_own_json_name && counts[&member.json_name] > 1)
    {
        member.json_name = member.name.clone();
    }
}

/// Sorts the fields by number, and indexes them by name, by whether they are required, and by
/// whether they are printed when unset.
fn index_members(message: &mut MessageType) {
    let mut members = take(&mut message.members);
    members.sort_by_key(|member| member.number);
    // A JSON name takes precedence over another field's declared name.
    message
        .by_key
        .extend(members.iter().map(|member| member.name.clone()).zip(0..));
    message.by_key.extend(
        members
            .iter()
            .map(|member| member.json_name.clone())
            .zip(0..),
    );
    for (index, member) in members.iter().enumerate() {
        let is_required = member.presence == Presence::Required;
        message.required.extend(is_required.then_some(index));
        message
            .shown
            .extend(((is_required || member.shows_default) && !member.is_hidden).then_some(index));
    }
    message.members = members;
}

fn enum_type(full_name: String, enumeration: &Enum, features: Features) -> BuildResult<EnumType> {
    let mut numbers = IndexMap::new();
    let mut first_names = HashMap::new();
    for (index, constant) in enumeration.constants.iter().enumerate() {
        if constant.name.is_empty()
            || numbers
                .insert(constant.name.clone(), constant.number)
                .is_some()
        {
            return Err(invalid(format!(
                "in {full_name}, the name {:?} is empty or defined twice",
                constant.name
            )));
        }
        first_names.entry(constant.number).or_insert(index);
    }

    if numbers.is_empty() {
        return Err(invalid(format!("the enum {full_name} has no constants")));
    }

    Ok(EnumType {
        numbers,
        first_names,
        is_open: features.is_open,
        is_null: full_name == "google.protobuf.NullValue",
        full_name,
    })
}

/// Appends every `key` and `value` pair found at any depth in an option's value.
fn collect_params(value: &Value, params: &mut Vec<(String, String)>) {
    match value {
        Value::Map(members) => match (members.get("key"), members.get("value")) {
            (Some(Value::Text(key)), Some(Value::Text(value))) => {
                params.push((key.clone(), value.clone()))
            }
            _ => members
                .values()
                .for_each(|member| collect_params(member, params)),
        },
        Value::List(items) => items.iter().for_each(|item| collect_params(item, params)),
        Value::Member(member) => collect_params(&member.value, params),
        _ => {}
    }
}
