//! Compiles a JSON Schema into value templates (`Template`).
//!
//! Keywords that only exclude values, such as `not` and `uniqueItems`, are left to the validator:
//! the generator retries until a record passes.

use std::collections::HashMap;

use bigdecimal::{BigDecimal, Signed, ToPrimitive};
use indexmap::IndexMap;
use ottla_java::json::{self, Dialect, Json};
use ottla_schema::Dependency;
use ottla_wire::common::errors::escaped_excerpt;

use crate::template::{
    DEFAULT_TIME_RANGE_SECS, Id, LETTERS, LengthRange, Member, RangeBound, SteppedRange,
    StringTemplate, Template, Templates, UUID, array_items, parse_decimal, unit_for_scale,
};

/// The maximum number of subschemas to visit. Nested `oneOf` and `anyOf` can grow exponentially.
const MAX_STEPS: usize = 500_000;

/// Keywords that imply a type if the schema has no `type`.
const TYPE_HINTS: [(&str, &str); 7] = [
    ("properties", "object"),
    ("required", "object"),
    ("additionalProperties", "object"),
    ("items", "array"),
    ("prefixItems", "array"),
    ("minimum", "number"),
    ("maximum", "number"),
];

/// Patterns for `format` strings. They generate only addresses reserved for documentation.
const FORMATS: [(&str, &str); 8] = [
    ("uuid", UUID),
    ("email", r"[a-z]{4,10}@example\.com"),
    ("hostname", r"[a-z]{4,10}\.example\.com"),
    ("uri", r"https://example\.com/[a-z]{4,10}"),
    ("uri-reference", "/[a-z]{4,10}"),
    ("ipv4", r"192\.0\.2\.[1-9][0-9]?"),
    ("ipv6", "2001:db8::[1-9a-f][0-9a-f]{3}"),
    ("duration", "PT[1-9][0-9]?M"),
];
const TIME_FORMATS: [(&str, &str); 3] = [
    ("date-time", "%Y-%m-%dT%H:%M:%SZ"),
    ("date", "%Y-%m-%d"),
    ("time", "%H:%M:%SZ"),
];

pub(crate) fn compile_templates(
    text: &str,
    dependencies: &[Dependency],
) -> Result<Templates, String> {
    let read = |text| json::read(text, Dialect::STANDARD).map_err(|error| error.to_string());
    let root = read(text)?;
    let others = dependencies
        .iter()
        .map(|dependency| Ok((dependency.name.as_str(), read(&dependency.text)?)))
        .collect::<Result<Vec<_>, String>>()?;
    let mut compiler = SchemaCompiler {
        others: &others,
        shapes: Templates::default(),
        known: HashMap::new(),
        waiting: Vec::new(),
        steps: MAX_STEPS,
    };

    compiler.template_id(
        vec![Subschema {
            json: &root,
            document: &root,
        }],
        Vec::new(),
    )?;

    while let Some((id, all)) = compiler.waiting.pop() {
        let shape = compiler.shape(&all)?;
        compiler.shapes.set(id, shape);
    }

    Ok(compiler.shapes)
}

/// A subschema, and the document in which its references are looked up.
#[derive(Clone, Copy)]
struct Subschema<'a> {
    json: &'a Json<'a>,
    document: &'a Json<'a>,
}

impl<'a> Subschema<'a> {
    fn get(self, name: &str) -> Option<Subschema<'a>> {
        self.json.get(name).map(|json| Subschema { json, ..self })
    }

    fn items(self) -> impl Iterator<Item = Subschema<'a>> {
        array_items(self.json)
            .iter()
            .map(move |json| Subschema { json, ..self })
    }

    fn is_false(self) -> bool {
        *self.json == Json::Bool(false)
    }
}

/// The subschemas that all apply to one value.
struct AllOf<'a> {
    parts: Vec<Subschema<'a>>,
    /// The addresses of the `oneOf` and `anyOf` lists whose chosen branch is already in `parts`.
    decided: Vec<usize>,
}

impl<'a> AllOf<'a> {
    fn keyword_values(&self, keyword: &'static str) -> impl Iterator<Item = Subschema<'a>> {
        self.parts.iter().filter_map(move |part| part.get(keyword))
    }

    fn text(&self, keyword: &'static str) -> Option<&'a str> {
        self.keyword_values(keyword)
            .find_map(|value| value.json.as_str())
    }

    /// Returns the JSON types allowed by all of the subschemas.
    fn types(&self) -> Vec<&'a str> {
        let listed = |place: Subschema<'a>| {
            Vec::from_iter(
                place
                    .json
                    .as_str()
                    .into_iter()
                    .chain(array_items(place.json).iter().filter_map(Json::as_str)),
            )
        };

        let lists: Vec<Vec<&str>> = self.keyword_values("type").map(listed).collect();
        // Without a `type`, guess one from the other keywords.
        if lists.is_empty() {
            return vec![
                TYPE_HINTS
                    .iter()
                    .find(|(keyword, _)| self.keyword_values(keyword).next().is_some())
                    .map_or("string", |(_, type_name)| *type_name),
            ];
        }

        let allows = |list: &Vec<&str>, name: &str| {
            list.contains(&name) || (name == "integer" && list.contains(&"number"))
        };
        let mut types = lists.concat();
        types.sort_unstable();
        types.dedup();
        types.retain(|name| lists.iter().all(|list| allows(list, name)));
        types
    }

    /// Returns the allowed size range that is closest to the default range.
    /// `min` and `max` are the keywords that limit the size, and `usual` is the default range.
    fn size(&self, [min, max]: [&'static str; 2], usual: LengthRange) -> LengthRange {
        let count = |place: Subschema<'_>| usize::try_from(place.json.as_long()?).ok();
        let least = self
            .keyword_values(min)
            .filter_map(count)
            .max()
            .unwrap_or(0);
        let most = self
            .keyword_values(max)
            .filter_map(count)
            .min()
            .unwrap_or(usize::MAX)
            .max(least);
        let max = usual
            .max
            .max(least.saturating_add(usual.max - usual.min))
            .min(most);

        LengthRange {
            min: if max < usual.max {
                least.max(1).min(max)
            } else {
                usual.min.max(least)
            },
            max,
            least,
        }
    }

    /// Returns the lower or upper bounds. In draft 4, `exclusive` is a boolean modifier.
    fn limits(&self, [inclusive, exclusive]: [&str; 2]) -> Vec<RangeBound> {
        let of_part = |part: &Subschema<'_>| {
            let limit = |keyword: &str, is_exclusive| {
                parse_decimal(&part.json[keyword]).map(|value| RangeBound {
                    value,
                    is_exclusive,
                })
            };
            [
                limit(inclusive, part.json[exclusive] == Json::Bool(true)),
                limit(exclusive, true),
            ]
        };
        self.parts.iter().flat_map(of_part).flatten().collect()
    }

    /// Returns a template for numbers within all limits, or `None` if there is no such number.
    fn number(&self, is_integer: bool) -> Option<Template> {
        let lower = self.limits(["minimum", "exclusiveMinimum"]);
        let upper = self.limits(["maximum", "exclusiveMaximum"]);
        let step = self
            .keyword_values("multipleOf")
            .filter_map(|value| parse_decimal(value.json))
            .filter(BigDecimal::is_positive)
            .max();
        let step = step
            .filter(|step| !is_integer || step.is_integer())
            .map(|step| step.normalized());
        let allows_any_real = step.is_none() && !is_integer;
        let multiples = SteppedRange::from_bounds(
            step.unwrap_or_else(|| unit_for_scale(if is_integer { 0 } else { 2 })),
            &lower,
            &upper,
        );

        // Fall back to reals if the range is too narrow for two numbers with two decimal places.
        multiples
            .filter(|multiples| !allows_any_real || multiples.min < multiples.max)
            .map(Template::Number)
            .or_else(|| {
                let min = lower.iter().map(|limit| &limit.value).max()?.to_f64()?;
                let max = upper.iter().map(|limit| &limit.value).min()?.to_f64()?;
                (allows_any_real && min <= max && (max - min).is_finite()).then_some(
                    Template::Real {
                        min,
                        max,
                        is_float: false,
                    },
                )
            })
    }

    fn string(&self) -> Result<Template, String> {
        let format = self.text("format").unwrap_or_default();
        let of_format = |table: &[(&str, &'static str)]| {
            table
                .iter()
                .find(|(name, _)| *name == format)
                .map(|(_, text)| *text)
        };
        let size = self.size(["minLength", "maxLength"], LengthRange::OF_TEXT);

        match (
            self.text("pattern").or(of_format(&FORMATS)),
            of_format(&TIME_FORMATS),
        ) {
            (Some(regex), _) => {
                let most = self
                    .keyword_values("maxLength")
                    .filter_map(|value| usize::try_from(value.json.as_long()?).ok())
                    .min();
                let text = StringTemplate::new(regex, None)?;

                // Prefer the default length, and fall back to any allowed length.
                let lengths = [
                    size,
                    LengthRange::between(size.least, most.unwrap_or(usize::MAX)),
                ];
                let is_limited = most.is_some() || size.least > 0;
                let length = lengths.into_iter().find(|length| {
                    is_limited && text.pattern.can_match_length(length.min, length.max)
                });
                Ok(Template::Text(Box::new(StringTemplate { length, ..text })))
            }
            (None, Some(format)) => Ok(Template::Timestamp {
                between: DEFAULT_TIME_RANGE_SECS,
                format: format.to_owned(),
            }),
            (None, None) => Template::text(LETTERS, Some(size)),
        }
    }
}

struct SchemaCompiler<'a> {
    others: &'a [(&'a str, Json<'a>)],
    shapes: Templates,
    /// Caches templates, keyed by the addresses of their subschemas and resolved alternatives.
    known: HashMap<(Vec<usize>, Vec<usize>), Id>,
    waiting: Vec<(Id, AllOf<'a>)>,
    steps: usize,
}

impl<'a> SchemaCompiler<'a> {
    /// Returns the template for values that match all these subschemas and their references.
    fn template_id(
        &mut self,
        mut pending: Vec<Subschema<'a>>,
        decided: Vec<usize>,
    ) -> Result<Id, String> {
        let mut parts = IndexMap::new();
        pending.reverse();

        while let Some(place) = pending.pop() {
            self.steps = self
                .steps
                .checked_sub(1)
                .ok_or("the schema has too many combinations of subschemas")?;

            if parts.insert(place.json.address(), place).is_none() {
                let reference = place.json["$ref"]
                    .as_str()
                    .map(|reference| self.resolve_ref(place, reference))
                    .transpose()?;
                pending.extend(
                    place
                        .get("allOf")
                        .into_iter()
                        .flat_map(Subschema::items)
                        .chain(reference),
                );
            }
        }

        Ok(*self
            .known
            .entry((parts.keys().copied().collect(), decided.clone()))
            .or_insert_with(|| {
                let id = self.shapes.reserve();
                self.waiting.push((
                    id,
                    AllOf {
                        parts: parts.into_values().collect(),
                        decided,
                    },
                ));
                id
            }))
    }

    /// Resolves a `$ref` of the form `DOCUMENT#POINTER`. A dependency matches by name or `$id`, or
    /// else by the end of its path.
    fn resolve_ref(&self, place: Subschema<'a>, reference: &str) -> Result<Subschema<'a>, String> {
        let (name, pointer) = reference.split_once('#').unwrap_or((reference, ""));
        let is_own = name.is_empty() || place.document["$id"].as_str() == Some(name);
        let relative = format!(
            "/{}",
            name.trim_start_matches("../").trim_start_matches("./")
        );
        let named = self
            .others
            .iter()
            .find(|other| other.0 == name || other.1["$id"].as_str() == Some(name));
        let other = named.or_else(|| {
            self.others
                .iter()
                .find(|other| format!("/{}", other.0).ends_with(&relative))
        });
        let document = if is_own {
            Some(place.document)
        } else {
            other.map(|other| &other.1)
        };

        let step = |json: &'a Json<'a>, name: &str| {
            json.get(&name.replace("~1", "/").replace("~0", "~"))
                .or_else(|| array_items(json).get(name.parse::<usize>().ok()?))
        };
        let found = document.filter(|_| pointer.is_empty() || pointer.starts_with('/'));
        let found = found.and_then(|document| {
            Some(Subschema {
                json: pointer.split('/').skip(1).try_fold(document, step)?,
                document,
            })
        });
        found.ok_or_else(|| {
            format!(
                "the $ref {} cannot be followed; use a JSON pointer",
                escaped_excerpt(reference)
            )
        })
    }

    /// Compiles the subschemas of one value: by `const` or `enum`, else by the first undecided list
    /// of alternatives, else by type.
    fn shape(&mut self, all: &AllOf<'a>) -> Result<Template, String> {
        if let Some(constant) = all.keyword_values("const").next() {
            return Ok(Template::Literals(vec![constant.json.to_string()]));
        }

        if let Some(values) = all
            .keyword_values("enum")
            .map(|list| array_items(list.json))
            .filter(|values| !values.is_empty())
            .min_by_key(|values| values.len())
        {
            return Ok(Template::Literals(
                values.iter().map(Json::to_string).collect(),
            ));
        }

        let is_undecided = |list: &Subschema<'_>| {
            !array_items(list.json).is_empty() && !all.decided.contains(&list.json.address())
        };
        let mut branches = Vec::new();
        if let Some(list) = all
            .keyword_values("oneOf")
            .chain(all.keyword_values("anyOf"))
            .find(is_undecided)
        {
            for alternative in list.items() {
                branches.push(self.template_id(
                    [&all.parts[..], &[alternative]].concat(),
                    [&all.decided[..], &[list.json.address()]].concat(),
                )?);
            }
            return Ok(Template::OneOf(branches));
        }

        let mut typed = Vec::new();
        for name in all.types() {
            typed.extend(self.compile_type(name, all)?);
        }

        if typed.len() > 1 {
            return Ok(Template::OneOf(
                typed
                    .into_iter()
                    .map(|shape| self.shapes.add(shape))
                    .collect(),
            ));
        }

        // If no type is possible, generate null and let the validator report the error location.
        Ok(typed.pop().unwrap_or_else(Template::null))
    }

    fn compile_type(&mut self, name: &str, all: &AllOf<'a>) -> Result<Option<Template>, String> {
        Ok(match name {
            "boolean" => Some(Template::Boolean(0.5)),
            "integer" | "number" => all.number(name == "integer"),
            "string" => Some(all.string()?),
            "array" => Some(self.array(all)?),
            "object" => Some(self.object(all)?),
            _ => Some(Template::null()),
        })
    }

    fn array(&mut self, all: &AllOf<'a>) -> Result<Template, String> {
        let is_list = |place: &Subschema<'_>| matches!(place.json, Json::Array(_));
        let tuple = all
            .keyword_values("prefixItems")
            .chain(all.keyword_values("items"))
            .find(is_list);
        let tuple_items = tuple
            .into_iter()
            .flat_map(Subschema::items)
            .map(|item| self.template_id(vec![item], Vec::new()))
            .collect::<Result<Vec<_>, _>>()?;
        let rest: Vec<_> = all
            .keyword_values("items")
            .filter(|items| !is_list(items))
            .chain(tuple.and_then(|_| all.keyword_values("additionalItems").next()))
            .collect();

        let usual = if tuple_items.is_empty() {
            LengthRange::OF_LIST
        } else {
            LengthRange::between(tuple_items.len(), tuple_items.len())
        };
        Ok(Template::List {
            first: tuple_items,
            items: self.template_id(rest, Vec::new())?,
            size: all.size(["minItems", "maxItems"], usual),
        })
    }

    fn object(&mut self, all: &AllOf<'a>) -> Result<Template, String> {
        // Maps each property name to its subschemas and whether it is required.
        let mut properties: IndexMap<&str, (Vec<Subschema<'a>>, bool)> = IndexMap::new();
        for place in all.keyword_values("properties") {
            for (name, json) in place.json.members().into_iter().flatten() {
                properties
                    .entry(name)
                    .or_default()
                    .0
                    .push(Subschema { json, ..place });
            }
        }

        for name in all
            .keyword_values("required")
            .flat_map(Subschema::items)
            .filter_map(|item| item.json.as_str())
        {
            properties.entry(name).or_default().1 = true;
        }

        let additional: Vec<_> = all.keyword_values("additionalProperties").collect();
        if properties.is_empty()
            && additional
                .iter()
                .any(|other| other.json.members().is_some())
        {
            let names = AllOf {
                parts: all.keyword_values("propertyNames").collect(),
                decided: Vec::new(),
            };
            let keys = self.shapes.add(names.string()?);
            let values = self.template_id(additional, Vec::new())?;
            return Ok(Template::Map {
                keys,
                values,
                size: all.size(["minProperties", "maxProperties"], LengthRange::OF_LIST),
            });
        }

        let mut members = Vec::new();
        for (name, (parts, is_required)) in properties {
            if !parts.iter().any(|part| part.is_false()) {
                let shape = self.template_id(
                    if parts.is_empty() {
                        additional.clone()
                    } else {
                        parts
                    },
                    Vec::new(),
                )?;
                members.push(Member {
                    name: name.to_owned(),
                    shape,
                    is_optional: !is_required,
                });
            }
        }

        Ok(Template::Object(members))
    }
}
