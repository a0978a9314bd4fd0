//! Loads the type-specific validation keywords.

use fancy_regex::{Error, Expr, ParseError};
use ottla_wire::common::errors::escaped_excerpt;

use super::{Loader, TypedKeywords};
use crate::json::decimal::MultipleOf;
use crate::json::documents::Draft;
use crate::json::graph::{AdditionalRule, Constraints, NodeKind};
use crate::json::pattern::has_subroutine_call;
use crate::json::text::{Json, fingerprint};
use crate::model::SchemaError;

impl<'a> Loader<'a> {
    pub(super) fn typed(
        &mut self,
        typed: &TypedKeywords<'a>,
        schema: &'a Json,
    ) -> Result<NodeKind, SchemaError> {
        let mut rules = Box::new(Constraints {
            is_integer: typed.is_integer,
            ..Constraints::default()
        });
        for &(keyword, value) in &typed.keywords {
            self.place.push(keyword);
            if !self.subschemas(&mut rules, keyword, value, schema)? {
                self.assertion(&mut rules, keyword, value, self.documents.draft(schema))?;
            }
            self.place.pop();
        }
        Ok(NodeKind::Typed(typed.of, rules))
    }

    /// Loads a keyword that contains subschemas. Returns `false` for other keywords.
    fn subschemas(
        &mut self,
        rules: &mut Constraints,
        keyword: &str,
        value: &'a Json,
        schema: &'a Json,
    ) -> Result<bool, SchemaError> {
        let draft = self.documents.draft(schema);
        let is_modern = draft == Draft::Modern;
        let follows_tuple = is_modern
            && matches!(schema.get("prefixItems"), Some(Json::Array(tuple)) if !tuple.is_empty());
        match (keyword, value) {
            ("items", Json::Bool(_)) if draft == Draft::Four => {
                return Err(self.expected("an object or an array", value));
            }
            ("items", Json::Array(_)) if is_modern => {
                return Err(self.invalid("expected one schema; a list belongs under prefixItems"));
            }
            ("items", Json::Array(_)) | ("prefixItems", _) => {
                for item in self.array(value)? {
                    rules.tuple.push(self.child("", item)?);
                }
            }
            ("items", _) if !is_modern || (!follows_tuple && value.members().is_some()) => {
                rules.items = Some(self.schema(value)?)
            }
            ("items" | "additionalItems" | "additionalProperties", _) => {
                rules.additional = match value {
                    Json::Bool(true) => AdditionalRule::Allowed,
                    Json::Bool(false) => AdditionalRule::Forbidden,
                    _ => AdditionalRule::Matching(self.schema(value)?),
                };
            }
            ("unevaluatedItems" | "unevaluatedProperties", _) => {
                rules.unevaluated = Some(self.schema(value)?)
            }
            ("contains" | "propertyNames", _) => {
                self.schema(value)?;
                if keyword == "contains" && is_modern {
                    let count = |name| schema.get(name).and_then(|count| count.to_value().as_f64());
                    rules
                        .bounds
                        .push(("minContains", count("minContains").unwrap_or(1.0)));
                    rules
                        .bounds
                        .extend(count("maxContains").map(|count| ("maxContains", count)));
                }
            }
            (
                "properties" | "patternProperties" | "dependencies" | "dependentRequired"
                | "dependentSchemas",
                _,
            ) => {
                for (name, member) in self.object(value)? {
                    if matches!(
                        (keyword, member),
                        ("dependentRequired", _) | ("dependencies", Json::Array(_))
                    ) {
                        self.dependent_required(rules, name, member)?;
                        continue;
                    }

                    let id = self.child(name, member)?;
                    match keyword {
                        "properties" => _ = rules.properties.insert(name.to_string(), id),
                        "patternProperties" => self
                            .pattern(name)
                            .map(|()| rules.pattern_properties.push((name.to_string(), id)))?,
                        _ => _ = rules.dependent_schemas.insert(name.to_string(), id),
                    }
                }
            }
            _ => return Ok(false),
        }

        Ok(true)
    }

    fn dependent_required(
        &self,
        rules: &mut Constraints,
        name: &str,
        others: &'a Json,
    ) -> Result<(), SchemaError> {
        for other in self.array(others)? {
            rules
                .dependent_required
                .entry(name.to_owned())
                .or_default()
                .insert(fingerprint(self.string(other)?));
        }
        Ok(())
    }

    /// Loads a keyword that has no subschemas.
    fn assertion(
        &self,
        rules: &mut Constraints,
        keyword: &'static str,
        value: &'a Json,
        draft: Draft,
    ) -> Result<(), SchemaError> {
        match keyword {
            "format" => _ = self.string(value)?,
            "uniqueItems" => rules.has_unique_items = self.boolean(value)?,
            "pattern" => {
                self.pattern(self.string(value)?)?;
                rules.pattern = value.as_str().map(fingerprint);
            }
            "required" => {
                for name in self.array(value)? {
                    rules.required.insert(self.string(name)?.to_owned());
                }
            }
            "multipleOf" => {
                rules.multiple_of = MultipleOf::parse(self.number(value)?);
                if draft != Draft::Modern
                    && rules.multiple_of.as_ref().is_some_and(MultipleOf::is_zero)
                {
                    return Err(self.expected("a number other than zero", value));
                }
            }
            "exclusiveMinimum" | "exclusiveMaximum" if draft == Draft::Four => {
                _ = self.boolean(value)?
            }
            _ => {
                let text = self.number(value)?;
                // All bounds are counts, except `minimum`, `maximum` and their exclusive forms.
                let is_count = !keyword.ends_with("imum");
                if is_count && draft != Draft::Modern && text.parse::<i32>().is_err() {
                    return Err(self.expected("a whole number of 32 bits", value));
                }
                let number: f64 = text.parse().unwrap_or_default();
                rules
                    .bounds
                    .push((keyword, if is_count { number.trunc() } else { number }));
            }
        }

        Ok(())
    }

    /// Checks the syntax of a pattern without the cost of compiling it.
    fn pattern(&self, pattern: &str) -> Result<(), SchemaError> {
        match Expr::parse_tree(pattern) {
            Ok(tree) if has_subroutine_call(&tree.expr) => Err(self.invalid(&format!(
                "invalid pattern '{}': it calls a group (subroutine calls are not supported)",
                escaped_excerpt(pattern)
            ))),
            Ok(_) => Ok(()),
            // Tolerate syntax that Java accepts: `\Q`, lone surrogates and repeated lookaheads.
            Err(Error::ParseError(
                _,
                ParseError::InvalidEscape(_) | ParseError::InvalidCodepointValue,
            )) => Ok(()),
            Err(Error::ParseError(at, ParseError::TargetNotRepeatable))
                if pattern.get(..at).is_some_and(|s| s.ends_with(')')) =>
            {
                Ok(())
            }
            Err(error) => Err(self.invalid(&format!(
                "invalid pattern '{}': {}",
                escaped_excerpt(pattern),
                escaped_excerpt(&error.to_string())
            ))),
        }
    }
}
