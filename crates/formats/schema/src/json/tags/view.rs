//! Reproduces Confluent's subschema model, which numbers the members of a combination by kind and
//! content instead of by source order.

use std::borrow::Cow;
use std::cell::Cell;

use crate::json::documents::{Documents, RefTarget};
use crate::json::graph::Type;
use crate::json::load::{self, Part, TypedKeywords};
use crate::json::text::{Json, Members};
use crate::limits::JSON_COMPARE_STEPS;
use crate::model::SchemaError;

pub(super) const BRANCHES: [&str; 3] = ["if", "then", "else"];

/// The number of path or name bytes charged as one step.
const BYTES_PER_STEP: usize = 256;
/// The maximum length of a `$ref` chain followed when sorting. References can form cycles.
const MAX_REF_DEPTH: usize = 2;

type ViewResult<T> = Result<T, SchemaError>;

/// A subschema, or a subset of its constraints.
#[derive(Clone)]
pub(super) struct SubschemaView<'a> {
    pub(super) json: &'a Json,
    pub(super) is_whole: bool,
    parts: Vec<Part<'a>>,
}

pub(super) enum ViewKind<'a> {
    /// An array, with the schema of all its items.
    Array(Option<&'a Json>),
    /// A combination: its path segment, such as `oneof`, and its members in source order.
    Combined(&'static str, Vec<SubschemaView<'a>>),
    Conditional,
    Const(&'a Json),
    Enum(&'a [Json]),
    Not(&'a Json),
    Object {
        properties: Option<&'a Members>,
        required: &'a [Json],
    },
    Reference(&'a str),
    /// Any other kind of subschema, identified by the kind's name.
    Plain(&'static str),
}

/// The sort key of a combination's member. The fields are in order of precedence.
#[derive(Default, PartialEq, Eq, PartialOrd, Ord)]
struct SortKey<'a> {
    kind: &'static str,
    /// The title, the description and the default.
    annotations: [Option<Cow<'a, str>>; 3],
    criterion: &'static str,
    /// Sets of names or values, compared by size first.
    sets: Vec<(usize, Vec<Cow<'a, str>>)>,
    inner_count: usize,
    inner: Vec<SortKey<'a>>,
}

pub(super) struct ViewBuilder<'a> {
    documents: &'a Documents<'a>,
    steps: Cell<usize>,
}

impl<'a> ViewBuilder<'a> {
    pub(super) fn new(documents: &'a Documents<'a>) -> ViewBuilder<'a> {
        ViewBuilder {
            documents,
            steps: Cell::new(0),
        }
    }

    pub(super) fn charge_for_string(&self, text: &str) -> ViewResult<()> {
        self.spend(1 + text.len() / BYTES_PER_STEP)
    }

    fn spend(&self, steps: usize) -> ViewResult<()> {
        self.steps.set(self.steps.get() + steps);
        if self.steps.get() > JSON_COMPARE_STEPS {
            return Err(SchemaError::TooLarge(format!(
                "following the paths of the tags takes more than the limit of {JSON_COMPARE_STEPS} \
                 steps"
            )));
        }
        Ok(())
    }

    pub(super) fn whole(&self, json: &'a Json) -> ViewResult<SubschemaView<'a>> {
        self.spend(
            1 + json.members().map_or(0, |members| members.len()) / 8
                + json.get("type").map_or(0, |types| items(types).len()) / 8,
        )?;
        Ok(SubschemaView {
            json,
            is_whole: true,
            parts: load::split_constraints(self.documents, json)?,
        })
    }

    pub(super) fn full_views(&self, members: &'a [Json]) -> ViewResult<Vec<SubschemaView<'a>>> {
        members.iter().map(|member| self.whole(member)).collect()
    }

    pub(super) fn shape(
        &self,
        SubschemaView {
            json, mut parts, ..
        }: SubschemaView<'a>,
    ) -> ViewResult<ViewKind<'a>> {
        let view_of_part = |part| SubschemaView {
            json,
            is_whole: false,
            parts: vec![part],
        };

        if parts.len() > 1 {
            return Ok(ViewKind::Combined(
                "allof",
                parts.into_iter().map(view_of_part).collect(),
            ));
        }

        Ok(match parts.pop() {
            None => ViewKind::Plain(if let Json::Bool(allows) = json {
                if *allows { "true" } else { "false" }
            } else {
                "empty"
            }),
            Some(Part::Typed(typed)) => typed_shape(&typed),
            Some(Part::Types(types)) => ViewKind::Combined(
                "anyof",
                types
                    .into_iter()
                    .map(Part::Typed)
                    .map(view_of_part)
                    .collect(),
            ),
            Some(Part::Keyword(keyword, value)) => match keyword {
                "allOf" => ViewKind::Combined("allof", self.full_views(items(value))?),
                "anyOf" => ViewKind::Combined("anyof", self.full_views(items(value))?),
                "oneOf" => ViewKind::Combined("oneof", self.full_views(items(value))?),
                "if" | "then" | "else" => ViewKind::Conditional,
                "const" => ViewKind::Const(value),
                "enum" => ViewKind::Enum(items(value)),
                "not" => ViewKind::Not(value),
                _ => ViewKind::Reference(value.as_str().unwrap_or_default()),
            },
        })
    }

    /// Sorts a combination's members in the order in which Confluent numbers them.
    pub(super) fn sorted(
        &self,
        members: Vec<SubschemaView<'a>>,
    ) -> ViewResult<Vec<SubschemaView<'a>>> {
        let mut ranked = members
            .into_iter()
            .map(|member| Ok((self.rank(member.clone(), MAX_REF_DEPTH)?, member)))
            .collect::<ViewResult<Vec<_>>>()?;
        ranked.sort_by(|one, other| one.0.cmp(&other.0));
        Ok(ranked.into_iter().map(|(_, member)| member).collect())
    }

    /// Returns the key by which a member sorts. `references` is how many `$ref`s it may still
    /// follow.
    fn rank(&self, view: SubschemaView<'a>, references: usize) -> ViewResult<SortKey<'a>> {
        let json = view.json;
        let mut rank = SortKey::default();
        for (annotation, keyword) in rank
            .annotations
            .iter_mut()
            .zip(["title", "description", "default"])
            .filter(|_| view.is_whole)
        {
            *annotation = json
                .get(keyword)
                .map(|value| self.text(value))
                .transpose()?;
        }

        let mut inner = Vec::new();
        rank.kind = match self.shape(view)? {
            ViewKind::Plain(kind) => kind,
            ViewKind::Array(items) => {
                inner.extend(items.map(|items| self.whole(items)).transpose()?);
                "array"
            }
            ViewKind::Combined(criterion, members) => {
                rank.criterion = criterion;
                inner = members;
                "combined"
            }
            ViewKind::Conditional => {
                for keyword in BRANCHES {
                    inner.push(self.whole(json.get(keyword).unwrap_or(&Json::Null))?);
                }
                "conditional"
            }
            ViewKind::Const(value) => {
                rank.sets.push(self.set(std::slice::from_ref(value))?);
                "const"
            }
            ViewKind::Enum(values) => {
                rank.sets.push(self.set(values)?);
                "enum"
            }
            ViewKind::Not(negated) => {
                inner.push(self.whole(negated)?);
                "not"
            }
            ViewKind::Object {
                properties,
                required,
            } => {
                let names = properties.into_iter().flatten().map(|(name, _)| {
                    self.charge_for_string(name)
                        .map(|()| Cow::Borrowed(&**name))
                });
                rank.sets = vec![
                    sorted_set(names.collect::<ViewResult<_>>()?),
                    self.set(required)?,
                ];
                "object"
            }
            ViewKind::Reference(reference) => {
                self.charge_for_string(reference)?;
                if let (Ok(RefTarget::Schema(target)), 1..) =
                    (self.documents.resolve(json, reference), references)
                {
                    rank.inner
                        .push(self.rank(self.whole(target)?, references - 1)?);
                }
                "reference"
            }
        };

        for view in inner {
            rank.inner.push(self.rank(view, references)?);
        }

        if rank.kind == "combined" {
            rank.inner.sort();
        }

        rank.inner_count = rank.inner.len();
        Ok(rank)
    }

    fn set(&self, values: &'a [Json]) -> ViewResult<(usize, Vec<Cow<'a, str>>)> {
        values
            .iter()
            .map(|value| self.text(value))
            .collect::<ViewResult<_>>()
            .map(sorted_set)
    }

    fn text(&self, value: &'a Json) -> ViewResult<Cow<'a, str>> {
        let text = value
            .as_str()
            .map_or_else(|| Cow::Owned(value.to_string()), Cow::Borrowed);
        // Charge extra for values that had to be formatted, which costs time and memory.
        self.spend(if matches!(text, Cow::Owned(_)) {
            text.len() / 16
        } else {
            0
        })?;
        self.charge_for_string(&text).map(|()| text)
    }
}

fn typed_shape<'a>(typed: &TypedKeywords<'a>) -> ViewKind<'a> {
    let keyword = |wanted: &str| {
        typed
            .keywords
            .iter()
            .find(|(name, _)| *name == wanted)
            .map(|(_, value)| *value)
    };

    match typed.of {
        Type::Array => {
            ViewKind::Array(keyword("items").filter(|items| !matches!(items, Json::Array(_))))
        }
        Type::Object => ViewKind::Object {
            properties: keyword("properties").and_then(Json::members),
            required: keyword("required").map_or(&[], items),
        },
        Type::Boolean => ViewKind::Plain("boolean"),
        Type::Null => ViewKind::Plain("null"),
        Type::Number => ViewKind::Plain("number"),
        Type::String => ViewKind::Plain("string"),
    }
}

fn items(json: &Json) -> &[Json] {
    if let Json::Array(items) = json {
        items
    } else {
        &[]
    }
}

fn sorted_set(mut texts: Vec<Cow<'_, str>>) -> (usize, Vec<Cow<'_, str>>) {
    texts.sort_unstable();
    (texts.len(), texts)
}
