//! Checks whether a reader's Protobuf schema is compatible with a writer's.
//!
//! Messages are matched by name and fields by number. Enums, field names, options, services and
//! declaration order are ignored. Features are checked only if a schema declares an edition.
//! Confluent rejects such schemas, and results for all other schemas must match Confluent's.

use std::collections::{BTreeMap, BTreeSet, HashMap, HashSet};

use indexmap::IndexMap;
use ottla_wire::common::java::hash::sort_in_java_hash_map_order;

use super::features::{Features, Presence};
use super::names::{Definition, Scope, SymbolTable};
use super::tree::{Field, File, Label, Message, Oneof, Type, scalar_number};
use crate::limits::DEPTH;
use crate::model::Incompatibility;

const MAX_INCOMPATIBILITIES: usize = 1_000;
/// The step limit for reporting an imported message once per referencing field, which can be
/// exponential. Beyond this limit, each pair of imported messages is compared only once more.
const MAX_EXHAUSTIVE_STEPS: usize = 20_000;

pub(super) struct SchemaSide<'a> {
    pub(super) file: &'a File,
    pub(super) names: &'a SymbolTable<'a>,
}

pub(super) fn compare<'a>(reader: SchemaSide<'a>, writer: SchemaSide<'a>) -> Vec<Incompatibility> {
    let new = reader.file;
    let old = writer.file;
    let root = Cursor {
        reader: reader.names.package(new),
        writer: writer.names.package(old),
        path: Vec::new(),
        depth: 0,
    };

    let mut comparison = Comparison {
        reader,
        writer,
        found: Vec::new(),
        steps: 0,
        open: Vec::new(),
        seen: HashSet::new(),
        postponed: Vec::new(),
    };

    if new.package != old.package {
        let [new, old] = [new, old].map(|file| file.package.as_deref().unwrap_or("none"));
        comparison.report(
            Change::Package,
            &root,
            "package",
            format!("the package is {new} for the reader and {old} for the writer"),
        );
    }

    comparison.messages(&root, &new.messages, &old.messages);
    while let Some((place, new, old)) = comparison.postponed.pop() {
        comparison.message(&place, new, old);
    }

    comparison.found
}

#[derive(Clone, Copy)]
enum Change {
    Package,
    MessageRemoved,
    Kind,
    ScalarKind,
    NamedType,
    NumericLabel,
    RequiredAdded,
    RequiredRemoved,
    OneofFieldRemoved,
    SeveralMovedToOneof,
    MovedToOneof,
}

impl Change {
    /// Returns the registry's `errorType` and description.
    fn texts(self, path: &str) -> (&'static str, String) {
        let [reader, writer] = [Incompatibility::READER, Incompatibility::WRITER]
            .map(|which| format!("{which} schema"));
        let at = format!("at path '{path}' in the");
        match self {
            Change::Package => (
                "PACKAGE_CHANGED",
                format!(
                    "The package at '{path}' in the {reader} does not match the package in the \
                     {writer}"
                ),
            ),
            Change::MessageRemoved => (
                "MESSAGE_REMOVED",
                format!("The {reader} is missing a MESSAGE type {at} {writer}"),
            ),
            Change::Kind => (
                "FIELD_KIND_CHANGED",
                format!("The type of a field {at} {reader} does not match the {writer}"),
            ),
            Change::ScalarKind => (
                "FIELD_SCALAR_KIND_CHANGED",
                format!(
                    "The kind of a SCALAR field {at} {reader} does not match its kind in the \
                     {writer}"
                ),
            ),
            Change::NamedType => (
                "FIELD_NAMED_TYPE_CHANGED",
                format!(
                    "The type of a MESSAGE field {at} {reader} does not match its type in the \
                     {writer}"
                ),
            ),
            Change::NumericLabel => (
                "FIELD_NUMERIC_LABEL_CHANGED",
                format!(
                    "The label for a NUMERIC field {at} {reader} does not match its label in the \
                     {writer}"
                ),
            ),
            Change::RequiredAdded => (
                "REQUIRED_FIELD_ADDED",
                format!("A required field  {at} {reader} is missing in the {writer}"),
            ),
            Change::RequiredRemoved => (
                "REQUIRED_FIELD_REMOVED",
                format!(
                    "The {reader} is missing a required field at path: '{path}' in the {writer}"
                ),
            ),
            Change::OneofFieldRemoved => (
                "ONEOF_FIELD_REMOVED",
                format!("The {reader} is missing a oneof field {at} {writer}"),
            ),
            Change::SeveralMovedToOneof => (
                "MULTIPLE_FIELDS_MOVED_TO_ONEOF",
                format!(
                    "Multiple fields in the oneof {at} {reader} are outside a oneof in the {writer}"
                ),
            ),
            Change::MovedToOneof => (
                "FIELD_MOVED_TO_EXISTING_ONEOF",
                format!(
                    "A field in the oneof {at} {reader} is outside an existing oneof in the \
                     {writer}"
                ),
            ),
        }
    }
}

/// One segment of the path shown in the registry's incompatibility messages.
#[derive(Clone, Copy)]
enum PathStep<'a> {
    Message(&'a str),
    Oneof(&'a str),
    Number(i32),
}

/// The comparison's current position in both schemas.
#[derive(Clone)]
struct Cursor<'a> {
    reader: Scope,
    writer: Scope,
    path: Vec<PathStep<'a>>,
    depth: usize,
}

impl<'a> Cursor<'a> {
    fn then(&self, step: PathStep<'a>) -> Cursor<'a> {
        let mut place = self.clone();
        place.path.push(step);
        place
    }

    fn at_field(&self, (field, oneof): Member<'a>) -> Cursor<'a> {
        let mut place = self.clone();
        place.path.extend(
            oneof
                .map(|oneof| PathStep::Oneof(&oneof.name))
                .into_iter()
                .chain([PathStep::Number(field.number)]),
        );
        place
    }
}

type Member<'a> = (&'a Field, Option<&'a Oneof>);

/// A field type, classified by its wire encoding.
enum WireKind<'a> {
    /// A family of wire-compatible scalar types.
    Scalar(&'a str),
    Map(&'a Type, &'a Type),
    /// A message type, or an unresolved type name.
    Message(&'a str, Option<Scope>),
}

impl<'a> SchemaSide<'a> {
    /// Classifies a type for comparison. Scalars that may replace each other get the same name, and
    /// an enum counts as an integer.
    fn shape(&self, scope: Scope, kind: &'a Type, in_map: bool) -> WireKind<'a> {
        let name = match kind {
            Type::Map(key, value) => return WireKind::Map(key, value),
            Type::Named(name) => name.as_str(),
        };
        match name {
            "int32" | "int64" | "uint32" | "uint64" | "bool" => WireKind::Scalar("int64"),
            "sint32" => WireKind::Scalar("sint64"),
            "sfixed32" | "sfixed64" => WireKind::Scalar(&name[1..]),
            "string" => WireKind::Scalar("bytes"),
            _ if scalar_number(name).is_some() => WireKind::Scalar(name),
            _ => match self.names.find_type(scope, name) {
                Some(found) if self.names.message(found).is_none() => WireKind::Scalar("int64"),
                // Treat a nested map entry as a message, to avoid infinite recursion.
                found => match found
                    .and_then(|found| self.names.node(found).map_entry)
                    .filter(|_| !in_map)
                {
                    Some((key, value)) => WireKind::Map(key, value),
                    None => WireKind::Message(name, found),
                },
            },
        }
    }

    fn features(&self, scope: Scope, field: &Field) -> Features {
        self.names.node(scope).features.of_field(field)
    }

    /// Returns a message, its name within its package, and whether it comes from an import.
    fn definition(&self, scope: Option<Scope>) -> Option<(&'a Message, Vec<&'a str>, bool)> {
        let Some((Definition::Message(message), file)) = self.names.node(scope?).definition else {
            return None;
        };
        Some((
            message,
            self.names.path(self.names.package(file), scope?),
            !std::ptr::eq(file, self.file),
        ))
    }
}

struct Comparison<'a> {
    reader: SchemaSide<'a>,
    writer: SchemaSide<'a>,
    found: Vec<Incompatibility>,
    steps: usize,
    /// The writer's messages whose fields are being compared.
    open: Vec<Scope>,
    seen: HashSet<(Scope, Scope)>,
    /// Imported message pairs whose comparison is deferred to avoid a stack overflow.
    postponed: Vec<(Cursor<'a>, &'a Message, &'a Message)>,
}

impl<'a> Comparison<'a> {
    /// Records a change. `name` is the field or oneof name, or empty for a message-level change.
    fn report(&mut self, change: Change, place: &Cursor<'_>, name: &str, reason: String) {
        if self.found.len() == MAX_INCOMPATIBILITIES {
            return;
        }

        let mut path = Vec::new();
        let mut field = Vec::new();
        for step in &place.path {
            path.push(match *step {
                PathStep::Message(name) => {
                    field.push(name);
                    name.to_owned()
                }
                PathStep::Oneof(name) => name.to_owned(),
                PathStep::Number(number) => number.to_string(),
            });
        }

        field.extend(Some(name).filter(|name| !name.is_empty()));
        let (kind, description) = change.texts(&format!("#/{}", path.join("/")));
        let message = format!("{{errorType:\"{kind}\", description:\"{description}\"}}");
        self.found.push(Incompatibility {
            kind,
            field: field.join("."),
            reason,
            message,
        });
    }

    /// Pairs the reader's (`new`) and the writer's (`old`) messages by name, and compares each
    /// pair.
    fn messages(&mut self, outer: &Cursor<'a>, new: &'a [Message], old: &'a [Message]) {
        let mut pairs: IndexMap<&str, [Option<&Message>; 2]> = IndexMap::new();
        old.iter()
            .for_each(|message| pairs.entry(&message.name).or_default()[1] = Some(message));
        new.iter()
            .for_each(|message| pairs.entry(&message.name).or_default()[0] = Some(message));

        let mut pairs: Vec<_> = pairs.into_iter().collect();

        // The registry lists its findings in this order.
        sort_in_java_hash_map_order(&mut pairs, |pair| pair.0);
        self.steps += pairs.len();

        for (name, pair) in pairs {
            let reader = self.reader.names.enter(outer.reader, name);
            let writer = self.writer.names.enter(outer.writer, name);
            let place = Cursor {
                reader,
                writer,
                depth: outer.depth + 1,
                ..outer.then(PathStep::Message(name))
            };

            match pair {
                [Some(new), Some(old)] => self.message(&place, new, old),
                [None, Some(old)] if old.map_entry().is_none() => {
                    self.report(
                        Change::MessageRemoved,
                        &place,
                        "",
                        "the writer has this message, and the reader does not".to_owned(),
                    );
                }
                _ => {}
            }
        }
    }

    fn message(&mut self, place: &Cursor<'a>, new: &'a Message, old: &'a Message) {
        // The fields of this message are already being compared further up the stack.
        if self.open.contains(&place.writer) {
            return self.messages(place, &new.messages, &old.messages);
        }

        self.open.push(place.writer);
        let [new_fields, old_fields] = [new, old].map(|message| {
            message
                .all_fields()
                .map(|member| (member.0.number, member))
                .collect::<BTreeMap<_, _>>()
        });
        self.steps += new_fields.len() + old_fields.len();
        new.oneofs
            .iter()
            .for_each(|oneof| self.oneof(place, oneof, &old_fields));

        let kept = kept_oneofs(new, &new_fields, &old_fields);
        for number in new_fields
            .keys()
            .chain(old_fields.keys())
            .collect::<BTreeSet<_>>()
        {
            match (new_fields.get(number), old_fields.get(number)) {
                (Some(&new), Some(&(old, _))) => self.types(
                    &place.at_field(new),
                    [new.0, old],
                    [&new.0.kind, &old.kind],
                    false,
                ),
                (Some(&new), None) => self.check_added_field(place, new),
                (None, Some(&old)) => self.check_removed_field(place, old, &kept),
                (None, None) => {}
            }
        }

        self.messages(place, &new.messages, &old.messages);
        self.open.pop();
    }

    fn applies_features(&self) -> bool {
        self.reader.file.has_edition() || self.writer.file.has_edition()
    }

    fn is_required(&self, side: &SchemaSide<'a>, scope: Scope, field: &Field) -> bool {
        field.label == Some(Label::Required)
            || self.applies_features() && side.features(scope, field).presence == Presence::Required
    }

    /// Returns whether a message field is group-encoded in one schema but not in the other.
    fn differ_in_encoding(&self, place: &Cursor<'a>, [new, old]: [&Field; 2]) -> bool {
        self.applies_features()
            && self.reader.features(place.reader, new).is_delimited
                != self.writer.features(place.writer, old).is_delimited
    }

    fn check_added_field(&mut self, place: &Cursor<'a>, member: Member<'a>) {
        if self.is_required(&self.reader, place.reader, member.0) {
            let reason =
                "the reader requires this field, and the writer does not have it".to_owned();
            self.report(
                Change::RequiredAdded,
                &place.at_field(member),
                &member.0.name,
                reason,
            );
        }
    }

    fn check_removed_field(
        &mut self,
        place: &Cursor<'a>,
        member: Member<'a>,
        kept_oneofs: &HashSet<&str>,
    ) {
        let (change, reason) = match member {
            (_, Some(oneof)) if kept_oneofs.contains(oneof.name.as_str()) => (
                Change::OneofFieldRemoved,
                format!(
                    "the writer can set this field of the oneof {}, and the reader does not have \
                     it",
                    oneof.name
                ),
            ),
            (field, None) if self.is_required(&self.writer, place.writer, field) => (
                Change::RequiredRemoved,
                "the writer has this field as required, and the reader does not have it".to_owned(),
            ),
            _ => return,
        };
        self.report(change, &place.at_field(member), &member.0.name, reason);
    }

    /// Reports a reader oneof if the writer can set several of its fields at once.
    fn oneof(
        &mut self,
        place: &Cursor<'a>,
        oneof: &'a Oneof,
        old_fields: &BTreeMap<i32, Member<'a>>,
    ) {
        let mut outside_oneofs = BTreeMap::new();
        let mut one_per_oneof = HashMap::new();
        for field in &oneof.fields {
            match old_fields.get(&field.number) {
                Some((_, Some(former))) => drop(one_per_oneof.entry(&former.name).or_insert(field)),
                Some((_, None)) => drop(outside_oneofs.insert(field.number, field)),
                None => {}
            }
        }

        let mut independent: Vec<&Field> = outside_oneofs
            .values()
            .chain(one_per_oneof.values())
            .copied()
            .collect();
        independent.sort_by_key(|field| field.number);

        if let [first, second, ..] = independent[..] {
            let change = if outside_oneofs.len() > 1 {
                Change::SeveralMovedToOneof
            } else {
                Change::MovedToOneof
            };
            let reason = format!(
                "the writer can set both {} and {}, and the reader keeps only one of them",
                first.name, second.name
            );
            self.report(
                change,
                &place.then(PathStep::Oneof(&oneof.name)),
                &oneof.name,
                reason,
            );
        }
    }

    /// Compares the types of two fields, or their key or value types if `in_map`.
    fn types(
        &mut self,
        place: &Cursor<'a>,
        fields: [&'a Field; 2],
        [new, old]: [&'a Type; 2],
        in_map: bool,
    ) {
        let change = match (
            self.reader.shape(place.reader, new, in_map),
            self.writer.shape(place.writer, old, in_map),
        ) {
            (WireKind::Scalar(new), WireKind::Scalar(old)) if new != old => Change::ScalarKind,
            (WireKind::Scalar(family), WireKind::Scalar(_)) => {
                if let [Some(new), Some(old)] = fields.map(|field| field.label)
                    && (new != old && family != "bytes" && !in_map)
                {
                    let reason = format!(
                        "the field is {} for the reader and {} for the writer",
                        new.name(),
                        old.name()
                    );
                    self.report(Change::NumericLabel, place, &fields[0].name, reason);
                }
                return;
            }
            (WireKind::Map(new_key, new_value), WireKind::Map(old_key, old_value)) => {
                self.types(place, fields, [new_key, old_key], true);
                return self.types(place, fields, [new_value, old_value], true);
            }
            (WireKind::Message(..), WireKind::Message(..))
                if !in_map && self.differ_in_encoding(place, fields) =>
            {
                let reason = "the message has a length on one side, and is DELIMITED on the other"
                    .to_owned();
                return self.report(Change::Kind, place, &fields[0].name, reason);
            }
            (WireKind::Message(new_name, reader), WireKind::Message(old_name, writer)) => {
                match (
                    self.reader.definition(reader),
                    self.writer.definition(writer),
                    reader.zip(writer),
                ) {
                    (
                        Some((new_message, new_local_name, is_new_imported)),
                        Some((old_message, old_local_name, is_old_imported)),
                        Some((reader, writer)),
                    ) if new_local_name == old_local_name => {
                        let inner = Cursor {
                            reader,
                            writer,
                            path: new_local_name.into_iter().map(PathStep::Message).collect(),
                            depth: place.depth + 1,
                        };

                        // Only recurse into imported messages. Local messages are compared at their
                        // declaration.
                        if (is_new_imported || is_old_imported)
                            && !self.compare_imported(inner, new_message, old_message)
                        {
                            let reason = format!(
                                "the reader's {} cannot read the writer's",
                                new_name.trim_start_matches('.')
                            );
                            self.report(Change::NamedType, place, &fields[0].name, reason);
                        }
                        return;
                    }
                    (_, _, None) if new_name == old_name => return,
                    _ => Change::NamedType,
                }
            }
            _ => Change::Kind,
        };
        self.report_types(change, place, &fields[0].name, [new, old]);
    }

    fn report_types(&mut self, change: Change, place: &Cursor<'_>, name: &str, types: [&Type; 2]) {
        let [new, old] = types.map(|kind| kind.to_string().trim_start_matches('.').to_owned());
        self.report(
            change,
            place,
            name,
            format!("the reader expects {new}, and the writer writes {old}"),
        );
    }

    /// Compares two messages, at least one of them imported. Returns whether they are compatible.
    fn compare_imported(&mut self, place: Cursor<'a>, new: &'a Message, old: &'a Message) -> bool {
        let before = self.found.len();
        let too_deep = place.depth > DEPTH;
        if (too_deep || self.steps > MAX_EXHAUSTIVE_STEPS)
            && !self.seen.insert((place.reader, place.writer))
        {
            return true;
        }
        if too_deep {
            self.postponed
                .push((Cursor { depth: 0, ..place }, new, old));
        } else {
            self.message(&place, new, old);
        }
        self.found.len() == before
    }
}

/// Returns the writer oneofs that the reader keeps by name or by field. Others may be removed.
fn kept_oneofs<'a>(
    new: &'a Message,
    new_fields: &BTreeMap<i32, Member<'a>>,
    old_fields: &BTreeMap<i32, Member<'a>>,
) -> HashSet<&'a str> {
    let by_field = old_fields
        .iter()
        .filter(|(number, _)| new_fields.contains_key(number))
        .filter_map(|(_, (_, oneof))| *oneof);
    new.oneofs
        .iter()
        .chain(by_field)
        .map(|oneof| oneof.name.as_str())
        .collect()
}
