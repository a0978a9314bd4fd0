//! Finds compatible Protobuf changes that silently alter values. A registry matches fields by
//! number, and checks neither their names nor whether values fit a new type.

use std::collections::{BTreeMap, HashMap, HashSet, VecDeque};

use super::ProtobufSchema;
use super::features::Presence;
use super::names::{Definition, Scope, SymbolTable};
use super::tree::{Enum, Field, File, Label, Message, Span, Type, bool_option};
use crate::hazards::{Direction, HazardReport};
use crate::model::{Schema, SchemaError};
use crate::tags::Entity;

pub(crate) fn between(
    reader: &dyn Schema,
    writer: &dyn Schema,
    direction: Direction,
    report: &mut HazardReport,
) -> Result<(), SchemaError> {
    let (Some(reader), Some(writer)) = (
        reader.downcast::<ProtobufSchema>(),
        writer.downcast::<ProtobufSchema>(),
    ) else {
        return Ok(());
    };

    let ours = reader.names();
    let theirs = writer.names();
    let mut search = HazardSearch {
        reader: &ours,
        writer: &theirs,
        direction,
        report,
        seen: HashSet::new(),
        waiting: VecDeque::new(),
    };

    let file = reader.record_file();
    search.declared(
        [ours.package(file), theirs.package(writer.record_file())],
        &file.messages,
        &file.enums,
    )?;

    while let Some(scopes) = search.waiting.pop_front() {
        match (
            ours.node(scopes[0]).definition,
            theirs.node(scopes[1]).definition,
        ) {
            (Some((Definition::Message(read), _)), Some((Definition::Message(written), _))) => {
                search.messages(scopes, read, written)?
            }
            (Some((Definition::Enum(read), _)), Some((Definition::Enum(written), _))) => {
                search.enums(read, written)?
            }
            _ => {}
        }
    }

    Ok(())
}

/// Reports field and enum numbers that `protoc` would reject.
pub(crate) fn within(schema: &dyn Schema, report: &mut HazardReport) -> Result<(), SchemaError> {
    for file in files(schema) {
        file.enums
            .iter()
            .try_for_each(|enumeration| report_duplicate_constants(enumeration, report))?;

        for message in all_messages(file) {
            message
                .enums
                .iter()
                .try_for_each(|enumeration| report_duplicate_constants(enumeration, report))?;

            let mut names = HashMap::new();
            for (Field { name, number, .. }, _) in message.all_fields() {
                let place = report.name(&message.name, name)?;
                if let Some(other) = names.insert(number, name) {
                    report_duplicate_number(&place, other, *number, report);
                } else if is_reserved(message, *number, report)? {
                    report.add(
                        "RESERVED_NUMBER_USED",
                        &place,
                        format!("its message reserves the number {number}"),
                    );
                }
            }
        }
    }

    Ok(())
}

pub(crate) fn find_tags(schema: &dyn Schema, report: &mut HazardReport) -> Result<(), SchemaError> {
    files(schema).try_for_each(|file| {
        collect_tags(
            &file.messages,
            file.package.as_deref().unwrap_or_default(),
            report,
        )
    })
}

/// Collects tags by full field name, so that same-named fields cannot mask a tag's removal.
fn collect_tags(
    messages: &[Message],
    outer: &str,
    report: &mut HazardReport,
) -> Result<(), SchemaError> {
    for message in messages {
        let owner = report.name(outer, &message.name)?;
        for (field, _) in message.all_fields() {
            let name = report.name(&owner, &field.name)?;
            report.tag(&name, super::tags::read_tags(&field.options, Entity::Field));
        }
        collect_tags(&message.messages, &owner, report)?;
    }
    Ok(())
}

fn files(schema: &dyn Schema) -> impl Iterator<Item = &File> {
    let own = schema.downcast::<ProtobufSchema>();
    own.into_iter().flat_map(|own| {
        [&own.file]
            .into_iter()
            .chain(own.dependencies.iter().map(|(_, file)| file))
    })
}

fn all_messages(file: &File) -> impl Iterator<Item = &Message> {
    let mut waiting: VecDeque<&Message> = file.messages.iter().collect();
    std::iter::from_fn(move || {
        waiting
            .pop_front()
            .inspect(|&message| waiting.extend(&message.messages))
    })
}

fn report_duplicate_constants(
    enumeration: &Enum,
    report: &mut HazardReport,
) -> Result<(), SchemaError> {
    if bool_option(&enumeration.options, "allow_alias") == Some(true) {
        return Ok(());
    }
    let mut names = HashMap::new();
    for constant in &enumeration.constants {
        if let Some(other) = names.insert(constant.number, &constant.name) {
            report_duplicate_number(
                &report.name(&enumeration.name, &constant.name)?,
                other,
                constant.number,
                report,
            );
        }
    }
    Ok(())
}

fn report_duplicate_number(place: &str, other: &str, number: i32, report: &mut HazardReport) {
    report.add(
        "NUMBER_USED_TWICE",
        place,
        format!("{other} has the number {number} too, so no record can tell them apart"),
    );
}

fn is_reserved(
    message: &Message,
    number: i32,
    report: &mut HazardReport,
) -> Result<bool, SchemaError> {
    report.spend(
        message.reserved.len() + message.reserved.iter().map(Vec::len).sum::<usize>() / 16,
    )?;
    Ok(message
        .reserved
        .iter()
        .flatten()
        .filter_map(Span::bounds)
        .any(|(first, last)| (first..=last).contains(&number)))
}

/// A reader scope and the corresponding writer scope.
type ScopePair = [Scope; 2];

struct HazardSearch<'a> {
    reader: &'a SymbolTable<'a>,
    writer: &'a SymbolTable<'a>,
    direction: Direction,
    report: &'a mut HazardReport,
    seen: HashSet<ScopePair>,
    waiting: VecDeque<ScopePair>,
}

impl HazardSearch<'_> {
    fn visit(&mut self, ours: Option<Scope>, theirs: Option<Scope>) -> Result<(), SchemaError> {
        if let (Some(ours), Some(theirs)) = (ours, theirs)
            && self.seen.insert([ours, theirs])
        {
            self.waiting.push_back([ours, theirs]);
        }
        self.report.spend(1)
    }

    /// Pairs the reader's types in a scope with the writer's types of the same name.
    fn declared(
        &mut self,
        [ours, theirs]: ScopePair,
        messages: &[Message],
        enums: &[Enum],
    ) -> Result<(), SchemaError> {
        let mut names = messages
            .iter()
            .map(|message| &message.name)
            .chain(enums.iter().map(|enumeration| &enumeration.name));
        names.try_for_each(|name| {
            self.visit(
                self.reader.below(ours, name),
                self.writer.below(theirs, name),
            )
        })
    }

    /// Compares the reader's message, `ours`, with the writer's, matching fields by name and
    /// number.
    fn messages(
        &mut self,
        scopes: ScopePair,
        ours: &Message,
        theirs: &Message,
    ) -> Result<(), SchemaError> {
        let by_name: HashMap<&str, &Field> = theirs
            .all_fields()
            .map(|(field, _)| (field.name.as_str(), field))
            .collect();
        let by_number: HashMap<i32, &Field> = theirs
            .all_fields()
            .map(|(field, _)| (field.number, field))
            .collect();
        let own_names: HashSet<&str> = ours
            .all_fields()
            .map(|(field, _)| field.name.as_str())
            .collect();
        self.report.spend(by_name.len())?;

        for (field, _) in ours.all_fields() {
            let place = self.report.name(&ours.name, &field.name)?;
            let number = field.number;
            match (by_name.get(field.name.as_str()), by_number.get(&number)) {
                (Some(same_name), _) if same_name.number == number => {
                    self.fields(scopes, &place, field, same_name)?
                }
                (Some(same_name), source) => {
                    let gets = source.map_or_else(
                        || "no value".to_owned(),
                        |source| format!("the value of {}", source.name),
                    );
                    let reason = format!(
                        "its number is {} for the writer and {number} for the reader, which gets \
                         {gets}",
                        same_name.number
                    );
                    self.report.add("FIELD_NUMBER_CHANGED", &place, reason);
                }
                // A field that was only renamed keeps its values.
                (None, Some(source))
                    if !own_names.contains(source.name.as_str()) && is_renamed(field, source) =>
                {
                    self.fields(scopes, &place, field, source)?;
                }
                (None, Some(source)) => {
                    let reason = format!(
                        "the writer uses the number {number} for {}, whose values the reader gets \
                         here",
                        source.name
                    );
                    self.report.add("FIELD_NUMBER_REUSED", &place, reason);
                }
                (None, None)
                    if self.direction == Direction::Backward
                        && is_reserved(theirs, number, self.report)? =>
                {
                    let reason = format!(
                        "the writer reserves the number {number}, so older records may have \
                         another field under it"
                    );
                    self.report.add("RESERVED_NUMBER_USED", &place, reason);
                }
                (None, None) => {}
            }
        }

        self.encodings(scopes, ours, theirs)?;
        self.declared(scopes, &ours.messages, &ours.enums)
    }

    /// Reports fields that are a group on only one side. Generated code treats them as unknown.
    fn encodings(
        &mut self,
        scopes: ScopePair,
        ours: &Message,
        theirs: &Message,
    ) -> Result<(), SchemaError> {
        let written = encodings(self.writer, scopes[1], theirs);
        self.report.spend(written.len())?;
        for (number, (name, reads_group)) in encodings(self.reader, scopes[0], ours) {
            let place = self.report.name(&ours.name, &name)?;
            if written
                .get(&number)
                .is_some_and(|&(_, writes_group)| writes_group != reads_group)
            {
                let side = if reads_group { "reader" } else { "writer" };
                self.report.add(
                    "ENCODING_CHANGED",
                    &place,
                    format!("only the {side} has it as a group, so the reader gets no value"),
                );
            }
        }
        Ok(())
    }

    /// Compares the reader's field, `ours`, with the writer's field of the same number.
    fn fields(
        &mut self,
        scopes: ScopePair,
        place: &str,
        ours: &Field,
        theirs: &Field,
    ) -> Result<(), SchemaError> {
        let is_repeated = |field: &Field| {
            field.label == Some(Label::Repeated) || matches!(field.kind, Type::Map(..))
        };
        if is_repeated(theirs) && !is_repeated(ours) {
            self.report.add(
                "REPEATED_TO_SINGLE",
                place,
                "the writer can write several values, and the reader keeps at most one".to_owned(),
            );
        }

        let is_required = |names: &SymbolTable<'_>, scope, field| {
            names.node(scope).features.of_field(field).presence == Presence::Required
        };
        let is_always_written = is_required(self.writer, scopes[1], theirs);
        if is_required(self.reader, scopes[0], ours) && !is_always_written {
            self.report.add(
                "REQUIRED_ADDED",
                place,
                "the reader requires it, and the writer may leave it out".to_owned(),
            );
        }

        if !(is_always_written || is_repeated(ours) || is_repeated(theirs)) {
            let (read, read_number) = field_default(self.reader, scopes[0], ours, self.report)?;
            let (written, written_number) =
                field_default(self.writer, scopes[1], theirs, self.report)?;
            if read != written && (read_number.is_none() || read_number != written_number) {
                let reason = format!(
                    "the default is {written:.100} for the writer and {read:.100} for the reader, \
                     and records do not hold it"
                );
                self.report.add("DEFAULT_CHANGED", place, reason);
            }
        }

        self.types(scopes, place, &ours.kind, &theirs.kind)
    }

    /// Reports a reader type that cannot hold all of the writer's values, and visits named types.
    fn types(
        &mut self,
        scopes: ScopePair,
        place: &str,
        ours: &Type,
        theirs: &Type,
    ) -> Result<(), SchemaError> {
        match (ours, theirs) {
            (Type::Map(our_key, our_value), Type::Map(their_key, their_value)) => {
                self.types(scopes, place, our_key, their_key)?;
                self.types(scopes, place, our_value, their_value)
            }
            (Type::Named(read), Type::Named(written)) => {
                let ours = self.reader.find_type(scopes[0], read);
                let theirs = self.writer.find_type(scopes[1], written);
                let is_narrower = match (
                    integer_value_range(self.reader, ours, read),
                    integer_value_range(self.writer, theirs, written),
                ) {
                    (Some((read_min, read_max)), Some((written_min, written_max))) => {
                        written_min < read_min || written_max > read_max
                    }
                    _ => read == "string" && written == "bytes",
                };

                if is_narrower {
                    let reason = format!(
                        "the writer writes {written}, and the reader takes {read}, which cannot \
                         hold all its values"
                    );
                    self.report.add("TYPE_NARROWED", place, reason);
                }

                self.visit(ours, theirs)
            }
            _ => Ok(()),
        }
    }

    fn enums(&mut self, ours: &Enum, theirs: &Enum) -> Result<(), SchemaError> {
        let numbers: HashMap<&str, i32> = ours
            .constants
            .iter()
            .map(|constant| (constant.name.as_str(), constant.number))
            .collect();
        let used: HashSet<i32> = numbers.values().copied().collect();
        self.report.spend(numbers.len())?;

        for constant in &theirs.constants {
            let place = self.report.name(&ours.name, &constant.name)?;
            let written = constant.number;
            match numbers.get(constant.name.as_str()) {
                Some(&read) if read != written => {
                    self.report.add(
                        "ENUM_NUMBER_CHANGED",
                        &place,
                        format!("its number is {written} for the writer and {read} for the reader"),
                    );
                }
                // Old readers are expected to see new enum constants.
                None if self.direction == Direction::Backward && !used.contains(&written) => {
                    self.report.add(
                        "ENUM_SYMBOL_REMOVED",
                        &place,
                        format!(
                            "the writer can write it, and the reader has no name for {written}"
                        ),
                    );
                }
                _ => {}
            }
        }

        Ok(())
    }
}

/// Maps each field number to the field's name and whether it is encoded as a group.
fn encodings(
    names: &SymbolTable<'_>,
    scope: Scope,
    message: &Message,
) -> BTreeMap<i32, (String, bool)> {
    let node = names.node(scope);
    let is_plain_message =
        |found: Scope| names.message(found).is_some() && names.node(found).map_entry.is_none();
    let may_be_group = |field: &Field| {
        field
            .kind
            .name()
            .and_then(|name| names.find_type(scope, name))
            .is_some_and(is_plain_message)
    };

    let oneofs = message.oneofs.iter().map(|oneof| {
        (
            node.features.resolve_for_oneof(oneof),
            &oneof.fields,
            &oneof.groups,
        )
    });

    let mut found = BTreeMap::new();
    for (features, fields, groups) in
        oneofs.chain([(node.features, &message.fields, &message.groups)])
    {
        let is_group = |field: &Field| {
            features.of_field(field).is_delimited && node.map_entry.is_none() && may_be_group(field)
        };
        found.extend(
            fields
                .iter()
                .map(|field| (field.number, (field.name.clone(), is_group(field)))),
        );
        found.extend(
            groups
                .iter()
                .map(|group| (group.number, (group.as_field().name, true))),
        );
    }

    found
}

/// Returns a field's default as text and, if numeric, as a number. Enum fields without an explicit
/// default use the first constant.
fn field_default<'a>(
    names: &SymbolTable<'a>,
    scope: Scope,
    field: &'a Field,
    report: &mut HazardReport,
) -> Result<(&'a str, Option<f64>), SchemaError> {
    let type_name = field.kind.name().unwrap_or_default();
    let stated = field.default.as_deref();
    if let Some((Definition::Enum(enumeration), _)) = names
        .find_type(scope, type_name)
        .and_then(|found| names.node(found).definition)
    {
        report.spend(stated.map_or(0, |_| enumeration.constants.len() / 16))?;
        if let Some(constant) = enumeration
            .constants
            .iter()
            .find(|constant| stated.is_none_or(|name| name == constant.name))
        {
            return Ok((&constant.name, Some(constant.number.into())));
        }
    }

    Ok(match (type_name, stated) {
        ("string" | "bytes", None | Some("")) => ("\"\"", None),
        ("string" | "bytes", Some(text)) => (text, None),
        ("bool", None | Some("false")) => ("false", Some(0.0)),
        (_, None) => ("0", Some(0.0)),
        (_, Some(text)) => (text, text.parse().ok()),
    })
}

/// Returns whether two same-numbered fields have the same type, ignoring name qualification.
fn is_renamed(ours: &Field, theirs: &Field) -> bool {
    let [ours, theirs] = [ours, theirs].map(|field| field.kind.to_string());
    ours.rsplit('.').next() == theirs.rsplit('.').next()
}

/// Returns the least and greatest value of an integer, bool or enum type. `definition` is where
/// `name` is defined, if it is not a scalar.
fn integer_value_range(
    names: &SymbolTable<'_>,
    definition: Option<Scope>,
    name: &str,
) -> Option<(i128, i128)> {
    let is_enum = definition.is_some_and(|scope| names.message(scope).is_none());
    Some(match if is_enum { "int32" } else { name } {
        "bool" => (0, 1),
        "int32" | "sint32" | "sfixed32" => (i32::MIN.into(), i32::MAX.into()),
        "int64" | "sint64" | "sfixed64" => (i64::MIN.into(), i64::MAX.into()),
        "uint32" | "fixed32" => (0, u32::MAX.into()),
        "uint64" | "fixed64" => (0, u64::MAX.into()),
        _ => return None,
    })
}
