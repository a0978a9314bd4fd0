//! The Protobuf symbol table, which resolves names in a scope.
//!
//! A registry is more lenient than `protoc`: types from all dependencies and built-in files are
//! visible without an import, and a dotted name is looked up whole in each enclosing scope.

use std::collections::HashMap;

use super::features::Features;
use super::tree::{ElementBudget, Enum, Extend, Field, File, Message, Type};
use crate::limits::DEPTH;
use crate::model::SchemaError;

/// The maximum number of segments in a full name: the nesting limit plus a third for the package.
const MAX_SEGMENTS: usize = DEPTH + DEPTH / 3;
/// How many bytes of a repeated name are charged to the budget as one declaration.
const BYTES_OF_DECLARATION: usize = 64;

/// Rejects a file whose names are too expensive to process. Each name segment adds a scope to every
/// lookup, and a descriptor repeats an extended message's name for each extension field.
pub(super) fn check_name_limits(
    file: &File,
    budget: &mut ElementBudget,
) -> Result<(), SchemaError> {
    let parts = file
        .package
        .as_ref()
        .map_or(Ok(0), |package| check_name(package, 0, budget))?;
    check_scope(parts, &file.messages, &file.enums, &file.extends, budget)
}

/// Checks the names declared in a scope, recursively. `parts` is the number of segments in the
/// scope's full name.
fn check_scope(
    parts: usize,
    messages: &[Message],
    enums: &[Enum],
    extends: &[Extend],
    budget: &mut ElementBudget,
) -> Result<(), SchemaError> {
    for extend in extends {
        budget.spend(extend.name.len() / BYTES_OF_DECLARATION * extend.fields.len())?;
    }

    for name in extends
        .iter()
        .flat_map(|extend| &extend.fields)
        .map(|field| &field.name)
        .chain(enums.iter().map(|item| &item.name))
    {
        check_name(name, parts, budget)?;
    }

    for message in messages {
        check_scope(
            check_name(&message.name, parts, budget)?,
            &message.messages,
            &message.enums,
            &message.extends,
            budget,
        )?;
    }

    Ok(())
}

/// Checks a name, and returns the number of segments in its full name.
fn check_name(
    name: &str,
    outer_parts: usize,
    budget: &mut ElementBudget,
) -> Result<usize, SchemaError> {
    let dots = name.matches('.').count();
    if outer_parts + dots >= MAX_SEGMENTS {
        return Err(SchemaError::TooLarge(format!(
            "the full name of {:?} has more than {MAX_SEGMENTS} parts",
            format!("{name:.40}")
        )));
    }
    budget.spend(dots).map(|()| outer_parts + dots + 1)
}

/// The id of a symbol table entry: a package, type or extension.
#[derive(Clone, Copy, PartialEq, Eq, Hash)]
pub(super) struct Scope(usize);

impl Scope {
    pub(super) const ROOT: Scope = Scope(0);
}

#[derive(Clone, Copy)]
pub(super) enum Definition<'a> {
    Message(&'a Message),
    Enum(&'a Enum),
}

#[derive(Default)]
pub(super) struct Node<'a> {
    pub(super) name: &'a str,
    /// The type defined under this name, and the file that declares it.
    pub(super) definition: Option<(Definition<'a>, &'a File)>,
    /// The key and value types, if this type is a map entry.
    pub(super) map_entry: Option<(&'a Type, &'a Type)>,
    pub(super) extension: Option<&'a Field>,
    /// The name of the extended message, as written in the source.
    pub(super) extendee: &'a str,
    /// The features of the type, or those of the extension's enclosing scope.
    pub(super) features: Features,
    parent: Option<Scope>,
}

pub(super) struct SymbolTable<'a> {
    nodes: Vec<Node<'a>>,
    children: HashMap<(Scope, &'a str), Scope>,
}

impl<'a> SymbolTable<'a> {
    /// Collects the names in the files. For duplicates, the last definition wins.
    pub(super) fn new(files: &[&'a File]) -> SymbolTable<'a> {
        let mut names = SymbolTable {
            nodes: vec![Node::default()],
            children: HashMap::new(),
        };
        for file in files {
            let package = file
                .package
                .as_ref()
                .map_or(Scope::ROOT, |package| names.declare(Scope::ROOT, package));
            names.collect(
                file,
                (package, Features::from_file(file)),
                &file.messages,
                &file.enums,
                &file.extends,
            );
        }
        names
    }

    fn collect(
        &mut self,
        file: &'a File,
        outer: (Scope, Features),
        messages: &'a [Message],
        enums: &'a [Enum],
        extends: &'a [Extend],
    ) {
        let (scope, features) = outer;
        for extend in extends {
            for field in &extend.fields {
                let own = self.declare(scope, &field.name);
                let node = &mut self.nodes[own.0];
                node.extension = Some(field);
                node.extendee = extend.name.as_str();
                node.features = features;
            }
        }

        for message in messages {
            let own = self.declare(scope, &message.name);
            self.nodes[own.0].definition = Some((Definition::Message(message), file));
            self.nodes[own.0].map_entry = message.map_entry();
            self.nodes[own.0].features = features.with(&message.options);
            self.collect(
                file,
                (own, self.nodes[own.0].features),
                &message.messages,
                &message.enums,
                &message.extends,
            );
        }

        for enumeration in enums {
            let own = self.declare(scope, &enumeration.name);
            self.nodes[own.0].definition = Some((Definition::Enum(enumeration), file));
            self.nodes[own.0].features = features.with(&enumeration.options);
        }
    }

    fn declare(&mut self, scope: Scope, path: &'a str) -> Scope {
        path.split('.').fold(scope, |parent, name| {
            *self.children.entry((parent, name)).or_insert_with(|| {
                self.nodes.push(Node {
                    name,
                    parent: Some(parent),
                    ..Node::default()
                });
                Scope(self.nodes.len() - 1)
            })
        })
    }

    pub(super) fn node(&self, scope: Scope) -> &Node<'a> {
        &self.nodes[scope.0]
    }

    pub(super) fn scopes(&self) -> impl Iterator<Item = Scope> + use<> {
        (0..self.nodes.len()).map(Scope)
    }

    /// Returns the parent scope.
    pub(super) fn outer(&self, scope: Scope) -> Scope {
        self.node(scope).parent.unwrap_or(Scope::ROOT)
    }

    /// Looks up a dotted path relative to `scope`.
    pub(super) fn below(&self, scope: Scope, path: &str) -> Option<Scope> {
        path.split('.').try_fold(scope, |parent, name| {
            self.children.get(&(parent, name)).copied()
        })
    }

    /// Returns the child scope `name`, which must have been declared in `scope`.
    pub(super) fn enter(&self, scope: Scope, name: &str) -> Scope {
        self.below(scope, name).unwrap_or(scope)
    }

    pub(super) fn package(&self, file: &File) -> Scope {
        file.package
            .as_ref()
            .map_or(Scope::ROOT, |package| self.enter(Scope::ROOT, package))
    }

    pub(super) fn find_type(&self, scope: Scope, name: &str) -> Option<Scope> {
        self.find(scope, name, |node| node.definition.is_some())
    }

    pub(super) fn find_extension(&self, scope: Scope, name: &str) -> Option<Scope> {
        self.find(scope, name, |node| node.extension.is_some())
    }

    fn find(&self, scope: Scope, name: &str, fits: fn(&Node<'_>) -> bool) -> Option<Scope> {
        let (scope, name) = name
            .strip_prefix('.')
            .map_or((scope, name), |absolute| (Scope::ROOT, absolute));
        self.enclosing_scopes(scope)
            .filter_map(|outer| self.below(outer, name))
            .find(|&found| fits(self.node(found)))
    }

    fn enclosing_scopes(&self, scope: Scope) -> impl Iterator<Item = Scope> {
        std::iter::successors(Some(scope), |&inner| self.node(inner).parent)
    }

    pub(super) fn message(&self, scope: Scope) -> Option<&'a Message> {
        match self.node(scope).definition {
            Some((Definition::Message(message), _)) => Some(message),
            _ => None,
        }
    }

    /// Returns the name segments of `scope` relative to its ancestor `outer`.
    pub(super) fn path(&self, outer: Scope, scope: Scope) -> Vec<&'a str> {
        let mut path: Vec<&str> = self
            .enclosing_scopes(scope)
            .take_while(|&inner| inner != outer)
            .map(|inner| self.node(inner).name)
            .collect();
        path.reverse();
        path
    }

    /// Returns the fully qualified name without a leading dot.
    pub(super) fn full_name(&self, scope: Scope) -> String {
        self.path(Scope::ROOT, scope).join(".")
    }
}
