//! Prints a schema on one line, with its attributes in the order of Java's `Schema.toString`.

use std::collections::HashSet;

use super::normalize;
use super::syntax::Json;
use super::text::{self, quote_excerpt};
use super::types::{Field, Id, Kind, NamedType, Node, Properties, Types};
use crate::limits::DEPTH;
use crate::model::SchemaError;

#[derive(Clone, Copy, PartialEq)]
pub(super) enum PrintStyle {
    /// The root types of referenced schemas are printed by name only.
    Canonical,
    /// Every type is defined where it is first used.
    Resolved,
    /// Like `Canonical`, but normalized and with fully qualified names.
    Sorted,
}

pub(super) fn print(types: &Types, id: Id, style: PrintStyle) -> Result<String, SchemaError> {
    let referenced = types
        .referenced
        .iter()
        .filter(|_| style != PrintStyle::Resolved);
    let mut printer = Printer {
        types,
        style,
        defined: referenced.map(|&id| types[id].full_name()).collect(),
        out: Vec::new(),
    };
    printer.print_type(id, None, 0)?;
    Ok(String::from_utf8(printer.out).expect("the printer writes only text"))
}

struct Printer<'a> {
    types: &'a Types,
    style: PrintStyle,
    defined: HashSet<&'a str>,
    out: Vec<u8>,
}

impl<'a> Printer<'a> {
    fn print_type(
        &mut self,
        id: Id,
        namespace: Option<&str>,
        depth: usize,
    ) -> Result<(), SchemaError> {
        let node = &self.types[id];
        match (&node.kind, &node.named) {
            // A named type is defined at its first use, and referred to by name afterwards.
            (_, Some(named)) if !self.defined.insert(&named.name.0) => {
                text::string(
                    &mut self.out,
                    named
                        .name
                        .within(namespace.filter(|_| self.style != PrintStyle::Sorted)),
                );
            }
            (Kind::Union(branches), _) => {
                self.out.push(b'[');
                for &branch in branches {
                    self.print_type(branch, namespace, depth)?;
                    self.out.push(b',');
                }
                text::close(&mut self.out, b']');
            }
            // Definitions are inlined at first use, so the output can nest deeper than the input.
            (Kind::Record(_) | Kind::Array(_) | Kind::Map(_), _) if depth >= DEPTH => {
                let name = quote_excerpt(node.full_name());
                return Err(SchemaError::TooLarge(format!(
                    "{name}: the types nest deeper than the limit of {DEPTH} levels"
                )));
            }
            (Kind::Array(_) | Kind::Map(_), _) | (_, Some(_)) => {
                self.definition(node, namespace, depth + 1)?
            }
            (kind, None) if node.properties.is_empty() => text::string(&mut self.out, kind.name()),
            (_, None) => self.definition(node, namespace, depth)?,
        }

        Ok(())
    }

    fn definition(
        &mut self,
        node: &'a Node,
        namespace: Option<&str>,
        depth: usize,
    ) -> Result<(), SchemaError> {
        let is_error = match &node.kind {
            Kind::Record(record) => record.is_error && self.style != PrintStyle::Sorted,
            _ => false,
        };
        self.out.extend_from_slice(b"{\"type\":");
        text::string(
            &mut self.out,
            if is_error { "error" } else { node.kind.name() },
        );
        if let Some(named) = &node.named {
            self.print_name_and_doc(named, namespace);
        }

        match &node.kind {
            Kind::Array(inner) | Kind::Map(inner) => {
                self.key(if matches!(node.kind, Kind::Array(_)) {
                    "items"
                } else {
                    "values"
                });
                self.print_type(*inner, namespace, depth)?;
            }
            Kind::Record(record) => {
                self.key("fields");
                self.out.push(b'[');

                for (name, field) in &record.fields {
                    self.out.extend_from_slice(b"{\"name\":");
                    text::string(&mut self.out, name);
                    self.key("type");
                    self.print_type(
                        field.id,
                        node.named.as_ref().and_then(|named| named.name.namespace()),
                        depth,
                    )?;
                    self.print_field_attributes(field).map_err(|reason| {
                        normalize_error(&format!("{}.{name}", node.simple_name()), reason)
                    })?;
                    self.out.extend_from_slice(b"},");
                }

                text::close(&mut self.out, b']');
            }
            Kind::Enum(enumeration) => {
                self.strings("symbols", enumeration.symbols.iter().map(String::as_str));
                self.optional("default", enumeration.default.as_deref());
            }
            Kind::Fixed(size) => {
                text::write_formatted(&mut self.out, format_args!(",\"size\":{size}"))
            }
            _ => {}
        }

        self.properties(&node.properties, normalize::leading_keys(node))
            .map_err(|reason| normalize_error(node.simple_name(), reason))?;

        match &node.named {
            Some(named) if self.style == PrintStyle::Sorted => {
                self.aliases(named.listed_aliases().collect())
            }
            Some(named) => self.aliases(
                named
                    .aliases
                    .iter()
                    .map(|alias| alias.within(named.name.namespace()).to_owned())
                    .collect(),
            ),
            None => {}
        }

        self.out.push(b'}');
        Ok(())
    }

    fn print_name_and_doc(&mut self, named: &NamedType, namespace: Option<&str>) {
        if self.style == PrintStyle::Sorted {
            self.optional("name", Some(&named.name.0));
            self.optional("doc", named.doc.as_deref().filter(|doc| !doc.is_empty()));
        } else {
            let own = named.name.namespace();
            self.optional("name", Some(named.name.simple()));
            self.optional(
                "namespace",
                (own != namespace).then(|| own.unwrap_or_default()),
            );
            self.optional("doc", named.doc.as_deref());
        }
    }

    fn print_field_attributes(&mut self, field: &Field) -> Result<(), &'static str> {
        self.optional("doc", field.doc.as_deref());
        match &field.default {
            Some(default) if self.style == PrintStyle::Sorted => {
                if let Some(default) = normalize::normalize_default(self.types, field.id, default)?
                {
                    self.member("default", &default);
                }
            }
            Some(default) => self.member("default", default),
            None => {}
        }
        self.optional("order", field.order);
        self.aliases(field.aliases.clone());
        self.properties(&field.properties, &[])
    }

    fn properties(
        &mut self,
        properties: &Properties,
        leading: &[&str],
    ) -> Result<(), &'static str> {
        if self.style == PrintStyle::Sorted {
            normalize::sort_properties(properties, leading)?
                .iter()
                .for_each(|(key, value)| self.member(key, value));
        } else {
            properties
                .iter()
                .for_each(|(key, value)| self.member(key, value));
        }
        Ok(())
    }

    fn aliases(&mut self, mut aliases: Vec<String>) {
        if self.style == PrintStyle::Sorted {
            aliases.sort_by(|one, other| ottla_java::string::compare_text(one, other));
        }
        if !aliases.is_empty() {
            self.strings("aliases", aliases.iter().map(String::as_str));
        }
    }

    fn key(&mut self, key: &str) {
        self.out.push(b',');
        text::string(&mut self.out, key);
        self.out.push(b':');
    }

    fn member(&mut self, key: &str, value: &Json<'_>) {
        self.key(key);
        text::value(&mut self.out, value);
    }

    fn optional(&mut self, key: &str, value: Option<&str>) {
        if let Some(value) = value {
            self.member(key, &Json::String(value.into()));
        }
    }

    fn strings<'s>(&mut self, key: &str, items: impl Iterator<Item = &'s str>) {
        self.member(
            key,
            &Json::Array(items.map(|item| Json::String(item.into())).collect()),
        );
    }
}

fn normalize_error(place: &str, reason: &str) -> SchemaError {
    SchemaError::Invalid(format!(
        "{}: the schema cannot be normalized, because {reason}",
        quote_excerpt(place)
    ))
}
