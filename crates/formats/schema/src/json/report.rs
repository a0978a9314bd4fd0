//! The differences between two JSON Schemas, formatted as registry messages and in plain words.

use std::fmt::Write;

use crate::compatibility::Policy;
use crate::limits;
use crate::model::Incompatibility;

const LENIENT_ALLOWED_CHANGES: [&str; 9] = [
    "ADDITIONAL_PROPERTIES_NARROWED",
    "ADDITIONAL_PROPERTIES_REMOVED",
    "OPTIONAL_PROPERTY_ADDED_TO_OPEN_CONTENT_MODEL",
    "PROPERTY_ADDED_NOT_COVERED_BY_PARTIALLY_OPEN_CONTENT_MODEL",
    "PROPERTY_REMOVED_FROM_CLOSED_CONTENT_MODEL",
    "PROPERTY_REMOVED_NOT_COVERED_BY_PARTIALLY_OPEN_CONTENT_MODEL",
    "REQUIRED_PROPERTY_WITH_DEFAULT_ADDED_TO_OPEN_CONTENT_MODEL",
    "UNEVALUATED_PROPERTIES_NARROWED",
    "UNEVALUATED_PROPERTIES_REMOVED",
];

/// How a change breaks readers. Selects the description in a verbose compatibility response.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Breakage {
    None,
    KeywordAdded,
    Raised,
    Lowered,
    ValueChanged,
    Fewer,
    More,
    TypeChanged,
    ItemsConstrained,
    AddedToOpen,
    RequiredAdded,
    RemovedFromClosed,
    RemovedUncovered,
    AddedUncovered,
}

/// A schema change: the registry's `errorType` and the effect on readers.
#[derive(Clone, Copy)]
pub(super) struct Change(pub(super) &'static str, pub(super) Breakage);

impl Change {
    pub(super) fn breaks(self, policy: Policy) -> bool {
        self.1 != Breakage::None
            && !(policy == Policy::Lenient && LENIENT_ALLOWED_CHANGES.contains(&self.0))
    }

    /// Returns the registry's wording for this change.
    fn description(self, path: &str) -> String {
        let r = Incompatibility::READER;
        let w = Incompatibility::WRITER;
        let at = format!("at path '{path}'");
        let uncovered = "and is not covered by its partially open content model";
        let Change(_, breakage) = self;
        match breakage {
            Breakage::None | Breakage::ItemsConstrained => String::new(),
            Breakage::KeywordAdded => {
                format!("The keyword {at} in the {r} schema is not present in the {w} schema")
            }
            Breakage::Raised => {
                format!("The value {at} in the {r} schema is more than its value in the {w} schema")
            }
            Breakage::Lowered => {
                format!("The value {at} in the {r} schema is less than its value in the {w} schema")
            }
            Breakage::ValueChanged => {
                format!("The value {at} is different between the {r} and {w} schema")
            }
            Breakage::Fewer => format!(
                "An array or combined type {at} has fewer elements in the {r} schema than the {w} \
                 schema"
            ),
            Breakage::More => format!(
                "An array or combined type {at} has more elements in the {r} schema than the {w} \
                 schema"
            ),
            Breakage::TypeChanged => {
                format!("A type {at} is different between the {r} schema and the {w} schema")
            }
            Breakage::AddedToOpen => {
                format!(
                    "The {r} schema has an open content model and has a property or item {at} \
                     which is missing in the {w} schema"
                )
            }
            Breakage::RequiredAdded => {
                format!(
                    "The {r} schema has an unopen content model and has a required property {at} \
                     which is missing in the {w} schema"
                )
            }
            Breakage::RemovedFromClosed => {
                format!(
                    "The {r} has a closed content model and is missing a property or item present \
                     {at} in the {w} schema"
                )
            }
            Breakage::RemovedUncovered => {
                format!(
                    "A property or item is missing in the {r} schema but present {at} in the {w} \
                     schema {uncovered}"
                )
            }
            Breakage::AddedUncovered => {
                format!(
                    "The {r} schema has a property or item {at} which is missing in the {w} schema \
                     {uncovered}"
                )
            }
        }
    }

    /// Explains this change in plain words.
    fn reason(self, keyword: &str) -> String {
        let plain = match (self.0, self.1) {
            ("TYPE_NARROWED", _) => {
                "the reader takes only integers, and the writer writes any number"
            }
            ("REQUIRED_ATTRIBUTE_ADDED", _) => {
                "the reader requires it and has no default, and the writer may leave it out"
            }
            ("ENUM_ARRAY_NARROWED" | "ENUM_ARRAY_CHANGED", _) => {
                "the writer allows values that the reader does not"
            }
            ("SUM_TYPE_NARROWED", _) => "the reader has fewer alternatives than the writer",
            ("PRODUCT_TYPE_EXTENDED", _) => "the reader has more conditions than the writer",
            ("COMBINED_TYPE_CHANGED", _) => {
                "the reader combines its subschemas more strictly than the writer"
            }
            ("COMBINED_TYPE_SUBSCHEMAS_CHANGED", _) => {
                "an alternative or a condition of the writer has no match in the reader"
            }
            ("NOT_TYPE_EXTENDED", _) => "the reader's \"not\" excludes more than the writer's",
            (kind, _) if kind.starts_with("DEPENDENCY") => {
                "where it is present, the reader demands more than the writer"
            }
            (kind, Breakage::KeywordAdded) if kind.ends_with("REMOVED") => {
                return format!("the reader forbids {keyword}, and the writer does not");
            }
            (_, Breakage::KeywordAdded) => {
                return format!("the reader sets {keyword}, and the writer does not");
            }
            (_, Breakage::Raised) => {
                return format!("the reader's {keyword} is higher than the writer's");
            }
            (_, Breakage::Lowered) => {
                return format!("the reader's {keyword} is lower than the writer's");
            }
            (_, Breakage::ValueChanged) => {
                return format!("the reader's {keyword} differs from the writer's");
            }
            (_, Breakage::Fewer | Breakage::More | Breakage::ItemsConstrained) => {
                return format!("the reader restricts {keyword} more than the writer");
            }
            (_, Breakage::None | Breakage::TypeChanged) => {
                "the reader's type differs from the writer's"
            }
            (_, Breakage::AddedToOpen) => {
                "only the reader describes it, and the writer's schema is open, so it may write \
                 anything there"
            }
            (_, Breakage::RequiredAdded) => {
                "the reader requires it and has no default, and the writer does not have it"
            }
            (_, Breakage::RemovedFromClosed) => {
                "the writer may write it, and the reader allows nothing that it does not list"
            }
            (_, Breakage::RemovedUncovered) => {
                "only the writer lists it, and it does not fit the reader's rule for what is not \
                 listed"
            }
            (_, Breakage::AddedUncovered) => {
                "only the reader lists it, and the writer's rule for what is not listed allows more"
            }
        };

        plain.to_owned()
    }
}

/// A path segment from a subschema to one of its keywords or children.
#[derive(Clone, Copy)]
pub(super) enum PathStep<'a> {
    Here,
    Keyword(&'static str),
    Name(&'static str, &'a str),
    Index(&'static str, usize),
}

pub(super) enum Finding {
    Change(Change),
    /// The differences of a pair of children, as an index into [`Report::outcomes`].
    Below(usize),
}

#[derive(Default)]
pub(super) struct SubschemaDiff<'a> {
    pub(super) findings: Vec<(PathStep<'a>, Finding)>,
    pub(super) breaks: bool,
}

/// All results of a comparison. Shared subschemas share a result, which avoids a path explosion.
pub(super) struct Report<'a> {
    pub(super) outcomes: Vec<SubschemaDiff<'a>>,
    pub(super) root: usize,
}

impl Report<'_> {
    /// Lists the breaking changes. `title` is the display name of the root record.
    pub(super) fn incompatibilities(&self, policy: Policy, title: &str) -> Vec<Incompatibility> {
        let mut found = Vec::new();
        let mut bytes = 0;
        let mut stack = vec![(PathStep::Here, self.outcomes[self.root].findings.iter())];
        while let Some((_, findings)) = stack
            .last_mut()
            .filter(|_| bytes < limits::JSON_REPORT_BYTES)
        {
            match findings.next() {
                None => _ = stack.pop(),
                Some((step, Finding::Below(id))) if self.outcomes[*id].breaks => {
                    stack.push((*step, self.outcomes[*id].findings.iter()))
                }
                Some((step, Finding::Change(change))) if change.breaks(policy) => {
                    let steps: Vec<PathStep<'_>> =
                        stack.iter().map(|(step, _)| *step).chain([*step]).collect();
                    let entry = to_incompatibility(*change, &steps, title);
                    bytes += entry.message.len() + entry.field.len() + steps.len();
                    found.push(entry);
                }
                Some(_) => {}
            }
        }

        found
    }
}

/// Returns the registry's path, such as `#/properties/id/maxLength`.
pub(super) fn format_path(steps: &[PathStep<'_>]) -> String {
    let texts = steps.iter().filter_map(|step| match step {
        PathStep::Here => None,
        PathStep::Keyword(keyword) => Some((*keyword).to_owned()),
        PathStep::Name(keyword, name) => Some(format!("{keyword}/{name}")),
        PathStep::Index(keyword, index) => Some(format!("{keyword}/{index}")),
    });
    format!("#/{}", texts.collect::<Vec<_>>().join("/"))
}

fn to_incompatibility(change: Change, steps: &[PathStep<'_>], title: &str) -> Incompatibility {
    let mut field = title.to_owned();
    for (index, step) in steps.iter().enumerate() {
        let dot = if field.is_empty() { "" } else { "." };
        let _ = match step {
            PathStep::Name(_, name) => write!(field, "{dot}{name}"),
            PathStep::Index("items", item) => write!(field, "[{item}]"),
            // A final keyword is the constraint that changed, not part of the field's name.
            _ if index + 1 == steps.len() => Ok(()),
            PathStep::Keyword("items" | "additionalItems" | "unevaluatedItems") => {
                write!(field, "[]")
            }
            PathStep::Keyword("additionalProperties" | "unevaluatedProperties") => {
                write!(field, "{dot}*")
            }
            _ => Ok(()),
        };
    }

    let keyword = if let Some(PathStep::Keyword(keyword)) = steps.last() {
        keyword
    } else {
        ""
    };

    Incompatibility {
        kind: change.0,
        field: if field.is_empty() {
            "the record".to_owned()
        } else {
            field
        },
        reason: change.reason(keyword),
        // The mismatched quotes are intentional: clients expect Confluent's exact message.
        message: format!(
            "{{errorType:\"{}\", description:\"{}'}}",
            change.0,
            change.description(&format_path(steps))
        ),
    }
}
