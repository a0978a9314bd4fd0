//! Subschemas as the model of Confluent's registry has them, and the order in which it numbers the
//! members of a combination: by their kind and content, whatever their order in the text.

use std::borrow::Cow;
use std::cell::Cell;

use ottla_wire::internal::SharedSort;

use crate::json::documents::{Documents, Target};
use crate::json::graph::Type;
use crate::json::load::{self, Part, Typed};
use crate::json::text::{Json, Members};
use crate::limits::JSON_STEPS;
use crate::model::SchemaError;

pub(super) const BRANCHES: [&str; 3] = ["if", "then", "else"];

/// The bytes of a path or a name that count as one step.
const STEP_BYTES: usize = 256;
/// The maximum length of a `$ref` chain followed when sorting. References can form cycles.
const MAX_REF_DEPTH: usize = 2;

type Outcome<T> = Result<T, SchemaError>;

/// A subschema, or a subset of its constraints.
#[derive(Clone)]
pub(super) struct View<'a> {
    pub(super) json: &'a Json,
    pub(super) is_whole: bool,
    parts: Vec<Part<'a>>,
}

pub(super) enum Shape<'a> {
    /// An array, with the schema of all its items.
    Array(Option<&'a Json>),
    /// The word for the criterion in a path, and the members in the order of the text.
    Combined(&'static str, Vec<View<'a>>),
    Conditional,
    Const(&'a Json),
    Enum(&'a [Json]),
    Not(&'a Json),
    Object {
        properties: Option<&'a Members>,
        required: &'a [Json],
    },
    Reference(&'a str),
    /// Any other kind, by its name.
    Plain(&'static str),
}

/// The sort key of a combination's member. The fields are in order of precedence.
#[derive(Default, PartialEq, Eq, PartialOrd, Ord)]
struct SortKey<'a> {
    kind: &'static str,
    /// The title, the description and the default.
    annotations: [Option<Cow<'a, str>>; 3],
    criterion: &'static str,
    /// Sets of names or values, each after its size.
    sets: Vec<(usize, Vec<Cow<'a, str>>)>,
    inner_count: usize,
    inner: Vec<SortKey<'a>>,
}

pub(super) struct Viewer<'a> {
    documents: &'a Documents<'a>,
    steps: Cell<usize>,
}

impl<'a> Viewer<'a> {
    pub(super) fn new(documents: &'a Documents<'a>) -> Viewer<'a> {
        Viewer { documents, steps: Cell::new(0) }
    }

    pub(super) fn spend_on(&self, text: &str) -> Outcome<()> {
        self.spend(1 + text.len() / STEP_BYTES)
    }

    fn spend(&self, steps: usize) -> Outcome<()> {
        self.steps.set(self.steps.get() + steps);
        if self.steps.get() > JSON_STEPS {
            return Err(SchemaError::TooLarge(format!("following the paths of the tags takes more than the limit of {JSON_STEPS} steps")));
        }
        Ok(())
    }

    pub(super) fn whole(&self, json: &'a Json) -> Outcome<View<'a>> {
        self.spend(1 + json.members().map_or(0, |members| members.len()) / 8 + json.get("type").map_or(0, |types| items(types).len()) / 8)?;
        Ok(View { json, is_whole: true, parts: load::parts(self.documents, json)? })
    }

    pub(super) fn wholes(&self, members: &'a [Json]) -> Outcome<Vec<View<'a>>> {
        members.iter().map(|member| self.whole(member)).collect()
    }

    pub(super) fn shape(&self, View { json, mut parts, .. }: View<'a>) -> Outcome<Shape<'a>> {
        let alone = |part| View { json, is_whole: false, parts: vec![part] };
        if parts.len() > 1 {
            return Ok(Shape::Combined("allof", parts.into_iter().map(alone).collect()));
        }
        Ok(match parts.pop() {
            None => Shape::Plain(if let Json::Bool(allows) = json { if *allows { "true" } else { "false" } } else { "empty" }),
            Some(Part::Typed(typed)) => typed_shape(&typed),
            Some(Part::Types(types)) => Shape::Combined("anyof", types.into_iter().map(Part::Typed).map(alone).collect()),
            Some(Part::Keyword(keyword, value)) => match keyword {
                "allOf" => Shape::Combined("allof", self.wholes(items(value))?),
                "anyOf" => Shape::Combined("anyof", self.wholes(items(value))?),
                "oneOf" => Shape::Combined("oneof", self.wholes(items(value))?),
                "if" | "then" | "else" => Shape::Conditional,
                "const" => Shape::Const(value),
                "enum" => Shape::Enum(items(value)),
                "not" => Shape::Not(value),
                _ => Shape::Reference(value.as_str().unwrap_or_default()),
            },
        })
    }

    /// Sorts a combination's members in the order in which Confluent numbers them.
    pub(super) fn sorted(&self, members: Vec<View<'a>>) -> Outcome<Vec<View<'a>>> {
        let mut ranked =
            members.into_iter().map(|member| Ok((self.rank(member.clone(), MAX_REF_DEPTH)?, member))).collect::<Outcome<Vec<_>>>()?;
        ranked.shared_sort_by(|one, other| one.0.cmp(&other.0));
        Ok(ranked.into_iter().map(|(_, member)| member).collect())
    }

    fn rank(&self, view: View<'a>, references: usize) -> Outcome<SortKey<'a>> {
        let (json, mut rank) = (view.json, SortKey::default());
        for (annotation, keyword) in rank.annotations.iter_mut().zip(["title", "description", "default"]).filter(|_| view.is_whole) {
            *annotation = json.get(keyword).map(|value| self.text(value)).transpose()?;
        }
        let mut inner = Vec::new();
        rank.kind = match self.shape(view)? {
            Shape::Plain(kind) => kind,
            Shape::Array(items) => {
                inner.extend(items.map(|items| self.whole(items)).transpose()?);
                "array"
            }
            Shape::Combined(criterion, members) => {
                (rank.criterion, inner) = (criterion, members);
                "combined"
            }
            Shape::Conditional => {
                for keyword in BRANCHES {
                    inner.push(self.whole(json.get(keyword).unwrap_or(&Json::Null))?);
                }
                "conditional"
            }
            Shape::Const(value) => {
                rank.sets.push(self.set(std::slice::from_ref(value))?);
                "const"
            }
            Shape::Enum(values) => {
                rank.sets.push(self.set(values)?);
                "enum"
            }
            Shape::Not(negated) => {
                inner.push(self.whole(negated)?);
                "not"
            }
            Shape::Object { properties, required } => {
                let names = properties.into_iter().flatten().map(|(name, _)| self.spend_on(name).map(|()| Cow::Borrowed(&**name)));
                rank.sets = vec![sorted_set(names.collect::<Outcome<_>>()?), self.set(required)?];
                "object"
            }
            Shape::Reference(reference) => {
                self.spend_on(reference)?;
                if let (Ok(Target::Schema(target)), 1..) = (self.documents.resolve(json, reference), references) {
                    rank.inner.push(self.rank(self.whole(target)?, references - 1)?);
                }
                "reference"
            }
        };
        for view in inner {
            rank.inner.push(self.rank(view, references)?);
        }
        if rank.kind == "combined" {
            rank.inner.shared_sort();
        }
        rank.inner_count = rank.inner.len();
        Ok(rank)
    }

    fn set(&self, values: &'a [Json]) -> Outcome<(usize, Vec<Cow<'a, str>>)> {
        values.iter().map(|value| self.text(value)).collect::<Outcome<_>>().map(sorted_set)
    }

    fn text(&self, value: &'a Json) -> Outcome<Cow<'a, str>> {
        let text = value.as_str().map_or_else(|| Cow::Owned(value.to_string()), Cow::Borrowed);
        // A printed value takes memory, and more time than a name.
        self.spend(if matches!(text, Cow::Owned(_)) { text.len() / 16 } else { 0 })?;
        self.spend_on(&text).map(|()| text)
    }
}

fn typed_shape<'a>(typed: &Typed<'a>) -> Shape<'a> {
    let keyword = |wanted: &str| typed.keywords.iter().find(|(name, _)| *name == wanted).map(|(_, value)| *value);
    match typed.of {
        Type::Array => Shape::Array(keyword("items").filter(|items| !matches!(items, Json::Array(_)))),
        Type::Object => {
            Shape::Object { properties: keyword("properties").and_then(Json::members), required: keyword("required").map_or(&[], items) }
        }
        Type::Boolean => Shape::Plain("boolean"),
        Type::Null => Shape::Plain("null"),
        Type::Number => Shape::Plain("number"),
        Type::String => Shape::Plain("string"),
    }
}

fn items(json: &Json) -> &[Json] {
    if let Json::Array(items) = json { items } else { &[] }
}

fn sorted_set(mut texts: Vec<Cow<'_, str>>) -> (usize, Vec<Cow<'_, str>>) {
    texts.sort_unstable();
    (texts.len(), texts)
}
