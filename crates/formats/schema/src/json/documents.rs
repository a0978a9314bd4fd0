//! Holds a schema and its dependencies as JSON documents, and resolves their `$ref`s.

use std::collections::HashMap;
use std::rc::Rc;

use ottla_java::json::Parser;
use ottla_wire::common::errors::escaped_excerpt;

use super::text::{Json, dialect, normalize_numbers};
use crate::limits;
use crate::model::{Dependency, SchemaError};

/// The keywords whose values map names to subschemas.
pub(super) const SCHEMA_MAP_KEYWORDS: [&str; 6] = [
    "properties",
    "patternProperties",
    "dependencies",
    "dependentSchemas",
    "definitions",
    "$defs",
];

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Draft {
    Four,
    Six,
    Seven,
    /// Drafts 2019-09 and 2020-12. Confluent's registry treats both as 2020-12.
    Modern,
}

impl Draft {
    fn from_url(url: &str) -> Option<Draft> {
        match specification_path(url.strip_suffix('#').unwrap_or(url))? {
            "schema" | "draft-04/schema" => Some(Draft::Four),
            "draft-06/schema" => Some(Draft::Six),
            "draft-07/schema" => Some(Draft::Seven),
            "draft/2019-09/schema" | "draft/2020-12/schema" => Some(Draft::Modern),
            _ => None,
        }
    }

    fn from_document(document: &Json) -> Option<Draft> {
        Draft::from_url(document.get("$schema")?.as_str()?)
    }

    pub(super) fn id_keyword(self) -> &'static str {
        if self == Draft::Four { "id" } else { "$id" }
    }
}

fn specification_path(url: &str) -> Option<&str> {
    url.strip_prefix("http://json-schema.org/")
        .or_else(|| url.strip_prefix("https://json-schema.org/"))
}

/// Returns the canonical form of a meta-schema URL. Such a `$ref` needs no dependency.
fn meta_schema_url(url: &str) -> Option<String> {
    let path = specification_path(url)?;
    let is_known = Draft::from_url(url).is_some()
        || path.starts_with("draft/2019-09/meta/")
        || path.starts_with("draft/2020-12/meta/");
    is_known.then(|| {
        format!(
            "{}://json-schema.org/{path}",
            if path.starts_with("draft/") {
                "https"
            } else {
                "http"
            }
        )
    })
}

/// Parses a document. Like Confluent's registry, ignores text after the first value.
pub(super) fn read(text: &str) -> Result<Json, SchemaError> {
    // Each level of subschemas takes up to two levels of JSON nesting.
    let root = Parser::new(text, dialect(2 * limits::DEPTH + 2)).first()?;
    Ok(normalize_numbers(root, false)?.into_owned())
}

pub(super) fn read_all(dependencies: &[Dependency]) -> Result<Vec<(&str, Json)>, SchemaError> {
    let mut documents = Vec::new();
    for Dependency { name, text } in dependencies {
        let document = read(text).map_err(|error| {
            SchemaError::Invalid(format!(
                "the reference '{}': {error}",
                escaped_excerpt(name)
            ))
        })?;
        documents.push((name.as_str(), document));
    }
    Ok(documents)
}

pub(super) enum RefTarget<'a> {
    Schema(&'a Json),
    /// The URL of a meta-schema, or of a part of one.
    Meta(String),
}

#[derive(Clone)]
struct Scope {
    base: Rc<str>,
    draft: Draft,
    is_dependency: bool,
}

pub(super) struct Documents<'a> {
    pub(super) root: &'a Json,
    root_scope: Scope,
    /// The scope of each object, by its address.
    scopes: HashMap<usize, Scope>,
    /// Documents, subschemas with an `$id`, and anchors, by their URI.
    resources: HashMap<String, &'a Json>,
    /// The dependencies, keyed by their unresolved reference name.
    named: HashMap<&'a str, &'a Json>,
    /// Each subschema that has a `$ref`, paired with the `$ref` value.
    references: Vec<(&'a Json, &'a str)>,
    uri_bytes: usize,
}

impl<'a> Documents<'a> {
    pub(super) fn new(
        root: &'a Json,
        dependencies: &'a [(&'a str, Json)],
    ) -> Result<Documents<'a>, SchemaError> {
        let draft = Draft::from_document(root).unwrap_or(Draft::Seven);
        let root_scope = Scope {
            base: "".into(),
            draft,
            is_dependency: false,
        };

        let mut documents = Documents {
            root,
            root_scope: root_scope.clone(),
            scopes: HashMap::new(),
            resources: HashMap::from([(String::new(), root)]),
            named: HashMap::new(),
            references: Vec::new(),
            uri_bytes: 0,
        };
        documents.index(root, &root_scope)?;

        let root_base = documents.scope(root).base.clone();
        let mut scopes = Vec::new();

        // Reference names take precedence over `$id`s, which schema versions often share.
        for (name, document) in dependencies {
            let base = resolve_uri(&root_base, without_fragment(name))?;
            documents.named.insert(without_fragment(name), document);
            documents.resources.entry(base.clone()).or_insert(document);
            let own = Draft::from_document(document)
                .filter(|own| *own != Draft::Modern && draft != Draft::Modern);
            scopes.push((
                document,
                Scope {
                    base: base.into(),
                    draft: own.unwrap_or(draft),
                    is_dependency: true,
                },
            ));
        }

        for (document, scope) in scopes {
            documents.index(document, &scope)?;
        }

        Ok(documents)
    }

    fn scope(&self, schema: &Json) -> &Scope {
        self.scopes
            .get(&schema.address())
            .unwrap_or(&self.root_scope)
    }

    pub(super) fn draft(&self, schema: &Json) -> Draft {
        self.scope(schema).draft
    }

    pub(super) fn is_in_dependency(&self, schema: &Json) -> bool {
        self.scope(schema).is_dependency
    }

    fn register(&mut self, uri: String, schema: &'a Json) -> Result<(), SchemaError> {
        self.uri_bytes += uri.len();
        if self.uri_bytes > limits::TOTAL_BYTES {
            return Err(SchemaError::TooLarge(format!(
                "the ids and anchors exceed the limit of {} bytes",
                limits::TOTAL_BYTES
            )));
        }
        self.resources.entry(uri).or_insert(schema);
        Ok(())
    }

    /// Registers the ids, anchors and references of a subschema and of all subschemas in it.
    fn index(&mut self, value: &'a Json, outer: &Scope) -> Result<(), SchemaError> {
        if let Json::Array(items) = value {
            return items.iter().try_for_each(|item| self.index(item, outer));
        }
        let Some(members) = value.members() else {
            return Ok(());
        };
        let scope = self.enter(value, outer)?;
        for (keyword, child) in members {
            match child.members() {
                // These keywords hold data, not schemas.
                _ if matches!(&**keyword, "enum" | "const" | "default" | "examples") => {}
                Some(map) if SCHEMA_MAP_KEYWORDS.contains(&&**keyword) => map
                    .values()
                    .try_for_each(|child| self.index(child, &scope))?,
                _ => self.index(child, &scope)?,
            }
        }
        Ok(())
    }

    /// Registers a subschema's `$id`, anchors and `$ref`, and returns its scope.
    fn enter(&mut self, schema: &'a Json, outer: &Scope) -> Result<Scope, SchemaError> {
        let text = |keyword| schema.get(keyword).and_then(Json::as_str);
        let mut scope = outer.clone();
        let mut anchors = [text("$anchor"), text("$dynamicAnchor"), None];
        if let Some(id) = text(scope.draft.id_keyword()) {
            let (address, fragment) = id.split_once('#').unwrap_or((id, ""));
            if !address.is_empty() {
                scope.base = resolve_uri(&outer.base, address)?.into();
                self.register(scope.base.to_string(), schema)?;
            }
            anchors[2] = Some(fragment).filter(|fragment| !fragment.is_empty());
        }
        for anchor in anchors.into_iter().flatten() {
            self.register(format!("{}#{anchor}", scope.base), schema)?;
        }
        self.references
            .extend(text("$ref").map(|reference| (schema, reference)));
        self.scopes.insert(schema.address(), scope.clone());
        Ok(scope)
    }

    /// Resolves the `$ref` of the subschema `from`.
    pub(super) fn resolve(&self, from: &Json, reference: &str) -> Result<RefTarget<'a>, String> {
        let (address, fragment) = reference.split_once('#').unwrap_or((reference, ""));
        let uri =
            resolve_uri(&self.scope(from).base, address).map_err(|error| error.to_string())?;
        let named = || {
            self.named
                .get(address)
                .or_else(|| self.named.get(address.strip_prefix("./")?))
        };

        let Some(&resource) = self.resources.get(&uri).or_else(named) else {
            return meta_schema_url(&uri)
                .map(|url| RefTarget::Meta(format!("{url}#{fragment}")))
                .ok_or_else(|| {
                    format!(
                        "no reference of the schema is named '{}', and a $ref never opens a file \
                         or a URL",
                        escaped_excerpt(address)
                    )
                });
        };

        let found = match fragment {
            "" => Some(resource),
            _ => resolve_pointer(resource, fragment)
                .or_else(|| {
                    self.resources
                        .get(&format!("{}#{fragment}", self.scope(resource).base))
                        .copied()
                })
                // Some generators give subschemas ids such as "item", but use root-relative
                // pointers.
                .or_else(|| resolve_pointer(self.root, fragment).filter(|_| address.is_empty())),
        };
        found
            .map(RefTarget::Schema)
            .ok_or_else(|| format!("'{}' points to nothing", escaped_excerpt(reference)))
    }

    /// Returns the URI against which the `$ref` of a subschema is resolved.
    pub(super) fn base(&self, schema: &Json) -> &str {
        &self.scope(schema).base
    }

    /// Returns the URIs of the documents and of the subschemas with an `$id`.
    pub(super) fn ids(&self) -> impl Iterator<Item = &str> {
        self.resources
            .keys()
            .map(String::as_str)
            .filter(|uri| !uri.is_empty() && !uri.contains('#'))
    }

    /// Returns the subschemas that reference a missing document, with the raw and resolved URI.
    pub(super) fn missing(
        &self,
    ) -> impl Iterator<Item = Result<(&'a Json, &'a str, String), SchemaError>> {
        let resolved = self.references.iter().map(|&(schema, reference)| {
            let address = without_fragment(reference);
            resolve_uri(self.base(schema), address).map(|uri| (schema, address, uri))
        });
        resolved.filter(|found| match found {
            Ok((_, _, uri)) => !self.resources.contains_key(uri) && meta_schema_url(uri).is_none(),
            Err(_) => true,
        })
    }
}

fn without_fragment(uri: &str) -> &str {
    uri.split_once('#').map_or(uri, |(address, _)| address)
}

/// Resolves a JSON pointer. A top-level `$defs` falls back to `definitions`.
fn resolve_pointer<'a>(document: &'a Json, fragment: &str) -> Option<&'a Json> {
    let walk = |start: &'a Json, pointer: &str| {
        pointer.split('/').try_fold(start, |value, token| {
            let token = percent_decode(token).replace("~1", "/").replace("~0", "~");
            if let Json::Array(items) = value {
                items.get(token.parse::<usize>().ok()?)
            } else {
                value.get(&token)
            }
        })
    };
    walk(document, fragment.strip_prefix('/')?).or_else(|| {
        walk(
            document.get("definitions")?,
            fragment.strip_prefix("/$defs/")?,
        )
    })
}

fn percent_decode(text: &str) -> String {
    let mut pieces = text.split('%');
    let mut bytes = Vec::from(pieces.next().unwrap_or_default());
    for piece in pieces {
        let decoded = piece
            .get(..2)
            .and_then(|hex| u8::from_str_radix(hex, 16).ok());
        bytes.push(decoded.unwrap_or(b'%'));
        bytes.extend(piece.bytes().skip(if decoded.is_some() { 2 } else { 0 }));
    }
    String::from_utf8_lossy(&bytes).into_owned()
}

/// Splits a URI into its origin (scheme and authority) and its path.
pub(super) fn split_origin(uri: &str) -> (&str, &str) {
    let scheme = uri
        .find([':', '/'])
        .filter(|at| uri[*at..].starts_with(':'))
        .map_or(0, |at| at + 1);
    let authority = uri[scheme..]
        .strip_prefix("//")
        .map_or(0, |rest| 2 + rest.find('/').unwrap_or(rest.len()));
    uri.split_at(scheme + authority)
}

/// Resolves `address`. Unlike in RFC 3986, `base` may be relative: reference names are arbitrary.
pub(super) fn resolve_uri(base: &str, address: &str) -> Result<String, SchemaError> {
    if base.len() + address.len() > limits::JSON_URI_BYTES {
        return Err(SchemaError::TooLarge(format!(
            "the URI '{}' exceeds {} bytes",
            escaped_excerpt(address),
            limits::JSON_URI_BYTES
        )));
    }

    let (base_origin, base_path) = split_origin(base);
    let (origin, path) = split_origin(address);
    let (origin, directory) = match base_path.rfind('/') {
        _ if address.is_empty() => return Ok(base.to_owned()),
        _ if !origin.is_empty() => (origin, ""),
        _ if path.starts_with('/') => (base_origin, ""),
        Some(at) => (base_origin, &base_path[..=at]),
        None if base_origin.contains("//") => (base_origin, "/"),
        None => ("", ""),
    };

    let path = format!("{directory}{path}");
    let mut segments = Vec::new();
    for segment in path.split('/') {
        match (segment, segments.last()) {
            (".", _) | ("..", Some(&"")) => {}
            ("..", Some(last)) if *last != ".." => segments.truncate(segments.len() - 1),
            _ => segments.push(segment),
        }
    }

    Ok(format!("{origin}{}", segments.join("/")))
}
