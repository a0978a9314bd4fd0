//! Static analysis of which record fields a filter can read, so that only those are parsed.
//!
//! Invariant: unless [`FieldAccess::is_whole`] is set, the filter reads only the top-level fields
//! that start [`FieldAccess::paths`], so no output, variable or error depends on other fields.

use jaq_core::load::lex::StrPart;
use jaq_core::load::parse::{BinaryOp, Pattern, Term};
use jaq_core::path::Part;

type JqTerm<'a> = Term<&'a str>;

#[derive(Debug, Default)]
pub(super) struct FieldAccess {
    /// Whether the filter may need the whole value rather than only `paths`.
    pub(super) is_whole: bool,
    /// The constant prefix of each field path that the filter accesses.
    pub(super) paths: Vec<Vec<String>>,
}

impl FieldAccess {
    pub(super) fn analyze(filter: &JqTerm<'_>) -> FieldAccess {
        let mut reach = FieldAccess::default();
        reach.add(filter);
        reach
    }

    /// Records the fields accessed by a term whose input is the record's value.
    fn add(&mut self, term: &JqTerm<'_>) {
        match term {
            Term::Num(_)
            | Term::Var(_)
            | Term::Str(..)
            | Term::Arr(_)
            | Term::Neg(_)
            | Term::IfThenElse(_, Some(_)) => self.add_subterms(term),
            // Only the first term sees the record: the second gets its output or its error.
            Term::BinOp(first, BinaryOp::Pipe(None), _) | Term::TryCatch(first, _) => {
                self.add(first)
            }
            Term::BinOp(_, BinaryOp::Pipe(Some(Pattern::Var(_))), _) => self.add_subterms(term),
            Term::BinOp(
                _,
                BinaryOp::Comma
                | BinaryOp::Alt
                | BinaryOp::Or
                | BinaryOp::And
                | BinaryOp::Math(_)
                | BinaryOp::Cmp(_),
                _,
            ) => {
                self.add_subterms(term);
            }
            Term::Obj(members) => {
                for (name, member) in members {
                    match (name, member) {
                        (_, Some(member)) => {
                            [name, member].into_iter().for_each(|term| self.add(term))
                        }
                        (Term::Var(_), None) => {}
                        (_, None) => self.add_path(string_literal(name).into_iter().collect()),
                    }
                }
            }
            Term::Path(start, path) => {
                if matches!(**start, Term::Id) {
                    let names = path.0.iter().map_while(|(part, _)| {
                        if let Part::Index(name) = part {
                            string_literal(name)
                        } else {
                            None
                        }
                    });
                    self.add_path(names.collect());
                } else {
                    self.add(start);
                }

                // Index expressions in brackets are evaluated on the input of the whole path.
                subterms(term)
                    .into_iter()
                    .skip(1)
                    .for_each(|index| self.add(index));
            }
            // These names cannot be shadowed, since terms after a `def` are never visited.
            Term::Call(name, arguments) => match (*name, &arguments[..]) {
                ("true" | "false" | "null" | "empty" | "now", []) => {}
                ("has", [name]) => self.add_path(string_literal(name).into_iter().collect()),
                ("any" | "all", [source, _]) | ("first" | "last" | "isempty", [source]) => {
                    self.add(source)
                }
                ("select", [condition]) => {
                    self.is_whole = true;
                    self.add(condition);
                }
                _ => self.is_whole = true,
            },
            _ => self.is_whole = true,
        }
    }

    fn add_subterms(&mut self, term: &JqTerm<'_>) {
        subterms(term).into_iter().for_each(|part| self.add(part));
    }

    fn add_path(&mut self, names: Vec<String>) {
        if names.is_empty() {
            self.is_whole = true;
        } else if !self.paths.contains(&names) {
            self.paths.push(names);
        }
    }
}

/// Returns the text of a string in which nothing is interpolated.
fn string_literal(term: &JqTerm<'_>) -> Option<String> {
    let Term::Str(None, parts) = term else {
        return None;
    };
    let text = |part: &StrPart<&str, JqTerm<'_>>| match part {
        StrPart::Str(text) => Some((*text).to_owned()),
        StrPart::Char(character) => Some(character.to_string()),
        StrPart::Term(_) => None,
    };
    parts.iter().map(text).collect()
}

pub(super) fn all_terms<'a, 's>(term: &'a JqTerm<'s>) -> Vec<&'a JqTerm<'s>> {
    let mut all = vec![term];
    let mut done = 0;
    while let Some(next) = all.get(done).copied() {
        all.extend(subterms(next));
        done += 1;
    }
    all
}

/// Returns the term's direct children.
fn subterms<'a, 's>(term: &'a JqTerm<'s>) -> Vec<&'a JqTerm<'s>> {
    let mut found: Vec<&JqTerm<'s>> = Vec::new();
    match term {
        Term::Id | Term::Recurse | Term::Num(_) | Term::Break(_) | Term::Var(_) => {}
        Term::Str(_, parts) => found.extend(parts.iter().filter_map(|part| {
            if let StrPart::Term(term) = part {
                Some(term)
            } else {
                None
            }
        })),
        Term::Arr(items) => found.extend(items.as_deref()),
        Term::Obj(members) => members
            .iter()
            .for_each(|(name, member)| found.extend([name].into_iter().chain(member))),
        Term::Neg(inner) | Term::Label(_, inner) => found.push(inner),
        Term::BinOp(left, operator, right) => {
            found.extend([&**left, &**right]);
            if let BinaryOp::Pipe(Some(pattern)) = operator {
                add_names(pattern, &mut found);
            }
        }
        Term::Fold(_, source, pattern, arguments) => {
            found.extend([&**source].into_iter().chain(arguments));
            add_names(pattern, &mut found);
        }
        Term::TryCatch(tried, handler) => {
            found.extend([&**tried].into_iter().chain(handler.as_deref()))
        }
        Term::IfThenElse(branches, otherwise) => {
            found.extend(
                branches
                    .iter()
                    .flat_map(|(condition, then)| [condition, then])
                    .chain(otherwise.as_deref()),
            );
        }
        Term::Def(definitions, rest) => found.extend(
            definitions
                .iter()
                .map(|definition| &definition.body)
                .chain([&**rest]),
        ),
        Term::Call(_, arguments) => found.extend(arguments),
        Term::Path(start, path) => {
            found.push(start);
            for (part, _) in &path.0 {
                match part {
                    Part::Index(index) => found.push(index),
                    Part::Range(from, to) => found.extend(from.iter().chain(to)),
                }
            }
        }
    }

    found
}

fn add_names<'a, 's>(pattern: &'a Pattern<&'s str>, found: &mut Vec<&'a JqTerm<'s>>) {
    match pattern {
        Pattern::Var(_) => {}
        Pattern::Arr(items) => items.iter().for_each(|item| add_names(item, found)),
        Pattern::Obj(members) => {
            for (name, member) in members {
                found.push(name);
                add_names(member, found);
            }
        }
    }
}
