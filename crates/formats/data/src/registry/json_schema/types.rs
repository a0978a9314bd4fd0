//! Converts a JSON Schema's types to a Connect schema. Constraints are left to the validator.

use indexmap::IndexMap;
use ottla_schema::Dependency;
use serde_json::Value as Json;

use super::{ENUM, NULL_SYMBOL, ONE_OF, values};
use crate::registry::model::{ExpansionBudget, increment_depth, is_union};
use crate::registry::options::Options;
use crate::{ConnectError, Field, Result, Schema, SchemaRef, Type};

/// Returns `None` for a schema that allows every value.
pub(super) fn to_connect_schema(
    text: &str,
    dependencies: &[Dependency],
    options: Options,
) -> Result<Option<SchemaRef>> {
    let parse = |text: &str| serde_json::from_str::<Json>(text).map_err(ConnectError::data);
    let root = parse(text)?;
    if !has_type(&root) {
        return Ok(None);
    }

    let others = dependencies
        .iter()
        .map(|dependency| Ok((dependency.name.as_str(), parse(&dependency.text)?)))
        .collect::<Result<Vec<_>>>()?;
    let mut reader = Reader {
        options,
        others: &others,
        budget: ExpansionBudget::new_for_schema(),
    };

    reader
        .schema(
            Subschema {
                json: &root,
                document: &root,
            },
            0,
        )
        .map(|schema| Some(schema.into()))
}

/// A subschema, and the document in which its references are looked up.
#[derive(Clone, Copy)]
struct Subschema<'a> {
    json: &'a Json,
    document: &'a Json,
}

impl<'a> Subschema<'a> {
    fn at(self, json: &'a Json) -> Subschema<'a> {
        Subschema { json, ..self }
    }

    fn list(self, key: &str) -> impl Iterator<Item = Subschema<'a>> + use<'a> {
        self.json[key]
            .as_array()
            .into_iter()
            .flatten()
            .map(move |json| self.at(json))
    }
}

/// An object's property subschemas and required property names.
#[derive(Default)]
struct Properties<'a> {
    /// The subschemas of each property: several if more than one `allOf` part gives it a type.
    all: IndexMap<&'a str, Vec<Subschema<'a>>>,
    required: std::collections::HashSet<&'a str>,
}

struct Reader<'a> {
    options: Options,
    others: &'a [(&'a str, Json)],
    budget: ExpansionBudget,
}

impl<'a> Reader<'a> {
    /// Resolves a `$ref` of the form `DOCUMENT#POINTER`. The document is a dependency's name or an
    /// `$id`, or is empty for the document of `place`.
    fn resolve_ref(&self, place: Subschema<'a>, reference: &str) -> Result<Subschema<'a>> {
        let (name, pointer) = reference.split_once('#').unwrap_or((reference, ""));
        let document = match self
            .others
            .iter()
            .find(|(other_name, other)| *other_name == name || other["$id"] == name)
        {
            Some((_, other)) => Some(other),
            None => (name.is_empty() || place.document["$id"] == name).then_some(place.document),
        };
        let found = document.and_then(|document| {
            Some(Subschema {
                json: document.pointer(pointer)?,
                document,
            })
        });
        found.ok_or_else(|| {
            ConnectError::data(format!("the converter cannot follow the $ref {reference}"))
        })
    }

    fn deeper(&mut self, depth: usize) -> Result<usize> {
        self.budget.spend(1)?;
        increment_depth(depth).map_err(|_| {
            ConnectError::data(
                "the schema contains itself or nests too deep; recursive types are not supported",
            )
        })
    }

    /// Derives the Connect schema from the first of these that applies: `$ref`, alternatives,
    /// `type`, properties, `allOf`, and the values of `enum` or `const`.
    fn schema(&mut self, place: Subschema<'a>, depth: usize) -> Result<Schema> {
        let json = place.json;
        let depth = self.deeper(depth)?;
        let types: Vec<&str> = json["type"]
            .as_str()
            .into_iter()
            .chain(place.list("type").filter_map(|item| item.json.as_str()))
            .collect();
        let mut properties = Properties::default();
        self.collect(place, &mut properties, depth)?;

        let branches: Vec<Subschema<'a>> = place.list("oneOf").chain(place.list("anyOf")).collect();
        let mut schema = if let Some(reference) = json["$ref"]
            .as_str()
            .filter(|_| json.get("properties").is_none())
        {
            self.schema(self.resolve_ref(place, reference)?, depth)?
        } else if !branches.is_empty()
            && properties.all.is_empty()
            && branches.iter().any(|branch| has_type(branch.json))
        {
            let typed = branches
                .iter()
                .filter(|branch| branch.json["type"] != "null");
            let typed = typed
                .map(|branch| self.schema(*branch, depth))
                .collect::<Result<Vec<_>>>()?;
            union_schema(branches.len() > typed.len(), typed)?
        } else if !types.is_empty() {
            let typed = types
                .iter()
                .filter(|ty| **ty != "null")
                .map(|ty| self.typed(ty, place, &properties, depth));
            union_schema(types.contains(&"null"), typed.collect::<Result<_>>()?)?
        } else if !properties.all.is_empty() {
            self.object(&properties, depth)?
        } else if let Some(part) = place.list("allOf").find(|part| has_type(part.json)) {
            self.schema(part, depth)?
        } else if has_type(json) {
            let first = place
                .list("enum")
                .map(|item| item.json)
                .chain(json.get("const"))
                .find(|value| !value.is_null())
                .unwrap_or(&Json::Null);
            let ty = if first.is_boolean() {
                "boolean"
            } else if first.is_number() {
                "number"
            } else {
                "string"
            };
            self.typed(ty, place, &properties, depth)?
        } else {
            return Err(ConnectError::data("the schema has no type"));
        };

        if json.get("allOf").is_some() {
            let ty = self.narrow_type(&[place], schema.ty.clone(), depth)?;
            if ty != schema.ty {
                schema.ty = ty;
                schema.default = None;
            }
        }

        self.copy_metadata(json, &mut schema)?;
        Ok(schema)
    }

    /// Collects an object's properties, including inherited properties.
    fn collect(
        &mut self,
        place: Subschema<'a>,
        properties: &mut Properties<'a>,
        depth: usize,
    ) -> Result<()> {
        let mut parts = Vec::new();
        self.flatten_all_of(place, &mut parts, depth)?;
        for part in parts {
            for (name, json) in part.json["properties"].as_object().into_iter().flatten() {
                self.budget.spend(1 + name.len() / 256)?;
                let places = properties.all.entry(name.as_str()).or_default();
                if has_type(json) || places.is_empty() {
                    places.push(part.at(json));
                }
            }
            properties
                .required
                .extend(part.list("required").filter_map(|name| name.json.as_str()));
        }
        Ok(())
    }

    /// Returns the Connect schema for one JSON type name, refined by `connect.type`.
    fn typed(
        &mut self,
        ty: &str,
        place: Subschema<'a>,
        properties: &Properties<'a>,
        depth: usize,
    ) -> Result<Schema> {
        let json = place.json;
        let ty = match (ty, json["connect.type"].as_str().unwrap_or("")) {
            ("boolean", _) => Type::Boolean,
            ("integer", "int8") => Type::Int8,
            ("integer", "int16") => Type::Int16,
            ("integer", "int32") => Type::Int32,
            ("integer", _) => Type::Int64,
            ("number" | "string", "bytes") => Type::Bytes,
            ("number", "float32") => Type::Float32,
            ("number", _) => Type::Float64,
            ("string", _) if json["enum"].is_array() => {
                let symbols = place
                    .list("enum")
                    .map(|symbol| symbol.json.as_str().unwrap_or(NULL_SYMBOL));
                let schema = Schema::new(Type::String)
                    .with_parameter(ENUM, "")
                    .with_optional(place.list("enum").any(|item| item.json.is_null()));
                return Ok(symbols.fold(schema, |schema, symbol| {
                    schema.with_parameter(format!("{ENUM}.{symbol}"), symbol)
                }));
            }
            ("string", _) => Type::String,
            ("array", "map") => {
                let mut part = |name: &str| {
                    self.schema(place.at(&json["items"]["properties"][name]), depth)
                        .map(SchemaRef::new)
                };
                Type::Map(part("key")?, part("value")?)
            }
            ("array", _) => Type::Array(self.schema(place.at(&json["items"]), depth)?.into()),
            ("object", _)
                if properties.all.is_empty() && has_type(&json["additionalProperties"]) =>
            {
                Type::Map(
                    Schema::shared(Type::String, false),
                    self.schema(place.at(&json["additionalProperties"]), depth)?
                        .into(),
                )
            }
            _ => return self.object(properties, depth),
        };

        Ok(Schema::new(ty))
    }

    /// Builds a struct whose fields are ordered by `connect.index`, or else by position in the
    /// text.
    fn object(&mut self, properties: &Properties<'a>, depth: usize) -> Result<Schema> {
        let mut fields = Vec::new();
        for (place_in_text, (name, places)) in (0..).zip(&properties.all) {
            let place = places[places.len() - 1];
            let mut schema = self
                .merge_subschemas(places, depth)
                .map_err(|error| error.context(name))?;
            schema.optional |=
                self.options.optional_for_nonrequired && !properties.required.contains(name);
            fields.push((
                place.json["connect.index"]
                    .as_i64()
                    .unwrap_or(place_in_text),
                Field::new(*name, schema),
            ));
        }
        fields.sort_by_key(|(index, _)| *index);
        Ok(Schema::structure(
            fields.into_iter().map(|(_, field)| field).collect(),
        ))
    }

    /// Merges the other subschemas into the last one, because a value must match them all.
    fn merge_subschemas(&mut self, places: &[Subschema<'a>], depth: usize) -> Result<Schema> {
        // An array without items only adds assertions, such as `minItems`.
        let complete = places
            .iter()
            .copied()
            .rfind(|place| place.json["type"] != "array" || has_type(&place.json["items"]));
        let last = complete.unwrap_or(places[places.len() - 1]);
        let mut schema = self.schema(last, depth)?;
        if places.len() == 1 || is_union(&schema) {
            return Ok(schema);
        }

        let depth = self.deeper(depth)?;
        let ty = match &schema.ty {
            Type::Struct(fields) => {
                let mut properties = Properties::default();
                for place in places {
                    self.collect(*place, &mut properties, depth)?;
                }
                // The collected properties do not include the fields of a nullable `oneOf`.
                if fields
                    .iter()
                    .any(|field| !properties.all.contains_key(field.name.as_str()))
                {
                    return Ok(schema);
                }
                self.object(&properties, depth)?.ty
            }
            other => other.clone(),
        };

        let ty = self.narrow_type(places, ty, depth)?;
        if ty != schema.ty {
            // Clear the default so that it is parsed again with the merged fields.
            schema.ty = ty;
            schema.default = None;
            self.copy_metadata(last.json, &mut schema)?;
        }

        Ok(schema)
    }

    /// Narrows `ty` by these subschemas' item types, map value types and integer restrictions.
    fn narrow_type(&mut self, places: &[Subschema<'a>], ty: Type, depth: usize) -> Result<Type> {
        let mut parts = Vec::new();
        for place in places {
            self.flatten_all_of(*place, &mut parts, depth)?;
        }

        let inner = |key: &str| -> Vec<Subschema<'a>> {
            parts
                .iter()
                .map(|part| part.at(&part.json[key]))
                .filter(|inner| has_type(inner.json))
                .collect()
        };

        let (items, values) = (inner("items"), inner("additionalProperties"));

        // The collected parts do not include the items of `oneOf` and `anyOf` branches.
        let has_branches = parts.iter().any(|part| {
            part.list("oneOf")
                .chain(part.list("anyOf"))
                .any(|branch| has_type(branch.json))
        });

        Ok(match ty {
            Type::Array(_) if items.len() > 1 && !has_branches => {
                Type::Array(SchemaRef::new(self.merge_subschemas(&items, depth)?))
            }
            Type::Struct(fields) if fields.is_empty() && !values.is_empty() => Type::Map(
                Schema::shared(Type::String, false),
                SchemaRef::new(self.merge_subschemas(&values, depth)?),
            ),
            Type::Float64 if parts.iter().any(|part| part.json["type"] == "integer") => Type::Int64,
            other => other,
        })
    }

    /// Appends the subschemas that `place` inherits from, and then `place` itself.
    fn flatten_all_of(
        &mut self,
        place: Subschema<'a>,
        parts: &mut Vec<Subschema<'a>>,
        depth: usize,
    ) -> Result<()> {
        let depth = self.deeper(depth)?;
        let referred = place.json["$ref"]
            .as_str()
            .map(|reference| self.resolve_ref(place, reference))
            .transpose()?;
        referred
            .into_iter()
            .chain(place.list("allOf"))
            .try_for_each(|part| self.flatten_all_of(part, parts, depth))?;
        parts.push(place);
        Ok(())
    }

    fn copy_metadata(&mut self, json: &Json, schema: &mut Schema) -> Result<()> {
        let text = |key: &str| json[key].as_str().map(str::to_owned);
        schema.name = schema.name.take().or_else(|| text("title"));
        schema.doc = text("description").or(schema.doc.take());
        schema.version = json["connect.version"]
            .as_i64()
            .and_then(|version| version.try_into().ok())
            .or(schema.version);

        let parameters = json["connect.parameters"].as_object().into_iter().flatten();
        schema.parameters.extend(
            parameters.filter_map(|(key, value)| Some((key.clone(), value.as_str()?.to_owned()))),
        );
        let texts = schema
            .parameters
            .iter()
            .flat_map(|(key, value)| [key, value])
            .chain(&schema.doc)
            .chain(&schema.name);
        self.budget
            .spend(texts.map(|text| 1 + text.len() / 256).sum())?;

        if let Some(default) = json.get("default").filter(|default| !default.is_null()) {
            let raw = serde_json::value::to_raw_value(default).map_err(ConnectError::data)?;
            self.budget.spend(raw.get().len() / 16)?;
            let mut reader =
                values::Reader::new(self.options, ExpansionBudget::from_record_size(0));
            schema.default = reader.value(Some(&schema.clone().into()), &raw, 0).ok();
        }

        Ok(())
    }
}

fn has_type(json: &Json) -> bool {
    [
        "type",
        "properties",
        "$ref",
        "oneOf",
        "anyOf",
        "allOf",
        "enum",
        "const",
    ]
    .iter()
    .any(|key| json.get(key).is_some())
}

/// Returns the only branch, or else a union struct with an optional field for each branch.
fn union_schema(has_null: bool, mut branches: Vec<Schema>) -> Result<Schema> {
    let mut schema = match branches.len() {
        0 => {
            return Err(ConnectError::data(
                "Connect has no type for a null-only schema",
            ));
        }
        1 => branches.swap_remove(0),
        _ => {
            let field = |(index, branch): (usize, Schema)| {
                Field::new(
                    format!("{ONE_OF}.field.{index}"),
                    branch.with_optional(true),
                )
            };
            Schema::structure(branches.into_iter().enumerate().map(field).collect())
                .with_name(ONE_OF)
        }
    };
    schema.optional |= has_null;
    Ok(schema)
}
