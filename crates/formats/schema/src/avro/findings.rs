//! Collects Avro incompatibilities, and formats each as a registry message and in plain words.
//!
//! Findings are shared and formatted lazily, as most are discarded once a union branch matches.

use super::printer::{self, PrintStyle};
use super::text::join_first_names;
use super::types::{Enum, Id, Kind, Node, Types};
use crate::limits::{AVRO_INCOMPATIBILITIES, TEXT_BYTES};
use crate::model::{Incompatibility, SchemaError};

/// The position of an entry in [`Findings`], or `None` if the types are compatible.
pub(super) type FindingsRef = Option<usize>;

/// A path in the reader's schema, stored as the index of its last step.
#[derive(Clone, Copy)]
pub(super) struct PathId(Option<usize>);

impl PathId {
    pub(super) const ROOT: PathId = PathId(None);
}

#[derive(Clone, Copy)]
pub(super) enum PathStep<'a> {
    /// A field with its position, name and type.
    Field(usize, &'a str, Id),
    Type,
    Items,
    Values,
    Branch(usize),
    /// Resets the path to the root, as Java does inside a branch of the reader's union.
    Restart,
}

#[derive(Clone, Copy)]
pub(super) enum Mismatch<'a> {
    Type,
    Name,
    /// The fixed sizes differ. Holds the reader's size and the writer's size.
    Size(usize, usize),
    /// The reader's enum (first) lacks symbols of the writer's enum (second).
    Symbols(&'a Enum, &'a Enum),
    /// The writer lacks this field, and it has no default.
    Default(&'a str),
    /// The writer lacks this field, and only the field's enum type has a default.
    EnumField,
    /// No union branch matches. Holds the mismatch of the branch with the same name, if any.
    Branch(FindingsRef),
}

struct Finding<'a> {
    mismatch: Mismatch<'a>,
    reader: Id,
    writer: Id,
    place: PathId,
}

enum Entry<'a> {
    One(Finding<'a>),
    Both(usize, usize),
}

#[derive(Default)]
pub(super) struct Findings<'a> {
    entries: Vec<Entry<'a>>,
    steps: Vec<(PathId, PathStep<'a>)>,
}

impl<'a> Findings<'a> {
    pub(super) fn step(&mut self, from: PathId, step: PathStep<'a>) -> PathId {
        self.steps.push((from, step));
        PathId(Some(self.steps.len() - 1))
    }

    pub(super) fn add(
        &mut self,
        mismatch: Mismatch<'a>,
        reader: Id,
        writer: Id,
        place: PathId,
    ) -> FindingsRef {
        self.entries.push(Entry::One(Finding {
            mismatch,
            reader,
            writer,
            place,
        }));
        Some(self.entries.len() - 1)
    }

    pub(super) fn join(&mut self, first: FindingsRef, second: FindingsRef) -> FindingsRef {
        let (Some(one), Some(other)) = (first, second) else {
            return first.or(second);
        };
        self.entries.push(Entry::Both(one, other));
        Some(self.entries.len() - 1)
    }

    /// Iterates over the findings of a compatibility check in discovery order.
    fn list(&self, outcome: FindingsRef) -> impl Iterator<Item = &Finding<'a>> {
        let mut stack = Vec::from_iter(outcome);
        std::iter::from_fn(move || {
            loop {
                match &self.entries[stack.pop()?] {
                    Entry::One(finding) => return Some(finding),
                    Entry::Both(first, second) => stack.extend([*second, *first]),
                }
            }
        })
    }

    /// Formats the findings of `outcome`, up to a limit on their number and total size.
    pub(super) fn report(
        &self,
        outcome: FindingsRef,
        reader: &Types,
        writer: &Types,
    ) -> Vec<Incompatibility> {
        let mut report = Vec::new();
        let mut bytes = 0;
        for finding in self.list(outcome).take(AVRO_INCOMPATIBILITIES) {
            let (kind, message) =
                self.message(finding, &reader[finding.reader], &writer[finding.writer]);

            // Report the cause inside an optional record instead of a missing union branch.
            let mut cause = finding;
            while let Mismatch::Branch(inner) = cause.mismatch
                && let Some(inner) = self.list(inner).next()
            {
                cause = inner;
            }

            let field = self.field(cause.place, reader);
            let reason = explain_finding(cause, reader, writer);
            bytes += message.len() + field.len() + reason.len();

            // Finding a missing symbol scans all symbols, so count that work.
            if let Mismatch::Symbols(_, theirs) = cause.mismatch {
                bytes += theirs.symbols.len();
            }

            report.push(Incompatibility {
                kind,
                field,
                reason,
                message,
            });
            if bytes > TEXT_BYTES {
                break;
            }
        }

        report
    }

    fn path_steps(&self, place: PathId) -> Vec<PathStep<'a>> {
        let positions = std::iter::successors(place.0, |&position| self.steps[position].0.0);
        let mut path_steps: Vec<_> = positions.map(|position| self.steps[position].1).collect();
        path_steps.reverse();
        path_steps
    }

    fn field(&self, place: PathId, reader: &Types) -> String {
        let mut field = reader[reader.root].simple_name().to_owned();
        for step in self.path_steps(place) {
            match step {
                PathStep::Field(_, name, _) => field.extend([".", name]),
                PathStep::Items | PathStep::Values => field.push_str("[]"),
                PathStep::Type | PathStep::Branch(_) | PathStep::Restart => {}
            }
        }
        field
    }

    /// Returns the JSON pointer to `place` for a registry message, with `last` as a final segment.
    fn path(&self, place: PathId, last: Option<&str>) -> String {
        let mut parts = Vec::new();
        for step in self.path_steps(place) {
            match step {
                PathStep::Field(position, ..) => parts.push(format!("fields/{position}")),
                PathStep::Type => parts.push("type".to_owned()),
                PathStep::Items => parts.push("items".to_owned()),
                PathStep::Values => parts.push("values".to_owned()),
                PathStep::Branch(position) => parts.push(position.to_string()),
                PathStep::Restart => parts.clear(),
            }
        }
        parts.extend(last.map(str::to_owned));
        format!("/{}", parts.join("/"))
    }

    /// Returns the registry's `errorType` and its full message for a finding.
    fn message(
        &self,
        finding: &Finding<'_>,
        reader: &Node,
        writer: &Node,
    ) -> (&'static str, String) {
        let new = Incompatibility::READER;
        let old = Incompatibility::WRITER;
        let path = |last| self.path(finding.place, last);
        let (kind, description, detail) = match finding.mismatch {
            Mismatch::Type | Mismatch::EnumField => (
                "TYPE_MISMATCH",
                format!(
                    "The type (path '{}') of a field in the {new} schema does not match with the \
                     {old} schema",
                    path(None)
                ),
                format!(
                    "reader type: {} not compatible with writer type: {}",
                    uppercase_type_name(reader),
                    uppercase_type_name(writer)
                ),
            ),
            Mismatch::Name => (
                "NAME_MISMATCH",
                format!(
                    "The name of the schema has changed (path '{}')",
                    path(Some("name"))
                ),
                format!("expected: {}", writer.full_name()),
            ),
            Mismatch::Size(ours, theirs) => (
                "FIXED_SIZE_MISMATCH",
                format!(
                    "The size of FIXED type field at path '{}' in the {new} schema does not match \
                     with the {old} schema",
                    path(Some("size"))
                ),
                format!("expected: {theirs}, found: {ours}"),
            ),
            Mismatch::Symbols(ours, theirs) => {
                let symbols = format!("[{}]", missing_symbols(ours, theirs).join(", "));
                let path = path(Some("symbols"));
                let description = format!(
                    "The {new} schema is missing enum symbols '{symbols}' at path '{path}' in the \
                     {old} schema"
                );
                ("MISSING_ENUM_SYMBOLS", description, symbols)
            }
            Mismatch::Default(name) => (
                "READER_FIELD_MISSING_DEFAULT_VALUE",
                format!(
                    "The field '{name}' at path '{}' in the {new} schema has no default value and \
                     is missing in the {old} schema",
                    path(None)
                ),
                name.to_owned(),
            ),
            Mismatch::Branch(_) => (
                "MISSING_UNION_BRANCH",
                format!(
                    "The {new} schema is missing a type inside a union field at path '{}' in the \
                     {old} schema",
                    path(None)
                ),
                format!(
                    "reader union lacking writer type: {}",
                    uppercase_type_name(writer)
                ),
            ),
        };

        (
            kind,
            format!(
                "{{errorType:'{kind}', description:'{description}', additionalInfo:'{detail}'}}"
            ),
        )
    }
}

fn uppercase_type_name(node: &Node) -> String {
    node.kind.name().to_ascii_uppercase()
}

fn missing_symbols<'a>(reader: &'a Enum, writer: &'a Enum) -> Vec<&'a str> {
    let mut symbols: Vec<&str> = writer
        .symbols
        .difference(&reader.symbols)
        .map(String::as_str)
        .collect();
    symbols.sort_by(|one, other| ottla_java::string::compare_text(one, other));
    symbols
}

fn explain_finding(finding: &Finding<'_>, reader: &Types, writer: &Types) -> String {
    let name = |types: &Types, id: Id| match &types[id].kind {
        Kind::Union(branches) => format!(
            "[{}]",
            join_first_names(branches.iter().map(|&branch| types[branch].simple_name()))
        ),
        kind if types[id].named.is_some() => format!(
            "the {} {}",
            kind.name(),
            types[id].full_name().escape_debug()
        ),
        kind => kind.name().to_owned(),
    };

    let ours = name(reader, finding.reader);
    let theirs = name(writer, finding.writer);
    match finding.mismatch {
        Mismatch::Type | Mismatch::Branch(_) => {
            format!("the writer can write {theirs}, and the reader takes only {ours}")
        }
        Mismatch::Name => {
            format!("the writer has {theirs}, and the reader has {ours} without an alias for it")
        }
        Mismatch::Size(ours, theirs) => {
            format!("the writer writes {theirs} bytes, and the reader takes {ours}")
        }
        Mismatch::Symbols(ours, theirs) => {
            format!(
                "the writer can write {}, which the reader's enum lacks, and that has no default",
                join_first_names(missing_symbols(ours, theirs).into_iter())
            )
        }
        Mismatch::Default(_) | Mismatch::EnumField => {
            "the writer lacks this field, and the reader has no default for it".to_owned()
        }
    }
}

/// Reports that the reader's field at `place` matches several fields of the writer's `record`. Java
/// aborts the check there, so it is the only finding and has no `errorType`.
pub(super) fn ambiguous_field_error(
    findings: &Findings<'_>,
    place: PathId,
    record: Id,
    reader: &Types,
    writer: &Types,
) -> Result<Incompatibility, SchemaError> {
    let field = match findings.path_steps(place).last() {
        Some(&PathStep::Field(position, name, id)) => format!(
            "{name} type:{} pos:{position}",
            uppercase_type_name(&reader[id])
        ),
        _ => String::new(),
    };
    Ok(Incompatibility {
        kind: "AMBIGUOUS_FIELD_ALIAS",
        field: findings.field(place, reader),
        reason:
            "the name and the aliases of the reader's field match more than one field of the writer"
                .to_owned(),
        message: format!(
            "Unexpected exception during compatibility check: Reader record field {field} matches \
             multiple fields in writer record schema {}",
            printer::print(writer, record, PrintStyle::Resolved)?
        ),
    })
}
