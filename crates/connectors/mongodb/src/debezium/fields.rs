//! `field.exclude.list` and `field.renames`.
//!
//! Source: `FieldSelector`.
//!
//! Differs: Debezium applies a rule only to the first matching path of an update, and not inside
//! nested arrays, so excluded values can leak. It also cannot match collection names with dots.

use mongodb::bson::{Bson, Document};
use ottla_connect_api::{ConnectError, Result};
use ottla_wire::common::pattern::Pattern;

use crate::scope::Namespace;

pub(super) const EXCLUDES: &str = "field.exclude.list";
pub(super) const RENAMES: &str = "field.renames";
/// Used to reject entries written as regular expressions, which would silently exclude nothing.
const REGEX_METACHARS: [char; 11] = ['\\', '(', ')', '[', ']', '{', '}', '|', '+', '?', '^'];

#[derive(Clone)]
pub(super) struct Rule {
    namespaces: Pattern,
    /// The field's path segments. Never empty.
    path: Vec<String>,
    /// `None` excludes the field.
    new_name: Option<String>,
    entry: String,
    /// Whether this rule interprets the entry as lacking its database name. A match is then an
    /// error, because the entry as written would not exclude the field.
    lacks_database: bool,
}

/// Parses `field.renames` if `renames` is set, and otherwise `field.exclude.list`.
pub(super) fn rules(list: &str, renames: bool) -> Result<Vec<Rule>, String> {
    let rules_of = |entry: &str| -> Result<Vec<Rule>, String> {
        let invalid = || {
            format!(
                "write {entry} as DATABASE.COLLECTION.FIELD{}",
                if renames { ":NAME" } else { "" }
            )
        };
        let (name, new_name) = match entry.split_once(':') {
            Some((name, new)) if renames && !new.is_empty() && !new.contains(['.', ':']) => {
                (name, Some(new.to_owned()))
            }
            None if !renames => (entry, None),
            _ => return Err(invalid()),
        };

        if name.contains(REGEX_METACHARS) {
            return Err(format!(
                "{entry} is not read as a regular expression: give each field an entry, with * as \
                 the only wildcard"
            ));
        }

        let parts: Vec<&str> = name.split('.').collect();
        if parts.len() < 3 || parts.contains(&"") {
            return Err(invalid());
        }

        if parts[2..].iter().any(|part| part.contains('*')) {
            return Err(format!(
                "{entry}: * stands only for a database or a collection"
            ));
        }

        let rule = |field_start: usize, lacks_database: bool| -> Result<Rule, String> {
            let namespaces = parts[..field_start]
                .join(".")
                .split('*')
                .map(regex::escape)
                .collect::<Vec<_>>()
                .join(".*");
            let database = if lacks_database { r"[^.]+\." } else { "" };
            let namespaces = Pattern::whole(&format!("(?i){database}{namespaces}"))
                .map_err(|error| error.to_string())?;
            let path = parts[field_start..]
                .iter()
                .map(|part| (*part).to_owned())
                .collect();
            Ok(Rule {
                namespaces,
                path,
                new_name: new_name.clone(),
                entry: entry.to_owned(),
                lacks_database,
            })
        };

        // Collection names such as `fs.files` contain dots, so the field may start at any later
        // segment.
        let last_start = if renames || parts[1].contains('*') {
            2
        } else {
            parts.len() - 1
        };
        // These rules detect an entry that was written without its database name.
        let without_database = (1..parts.len())
            .filter(|_| !name.contains('*'))
            .map(|start| rule(start, true));
        (2..=last_start)
            .map(|start| rule(start, false))
            .chain(without_database)
            .collect()
    };

    let mut all = Vec::new();
    for entry in list
        .split(',')
        .map(str::trim)
        .filter(|entry| !entry.is_empty())
    {
        all.extend(rules_of(entry)?);
    }

    Ok(all)
}

/// How an update's path, such as `items.0.price`, relates to a rule's field.
enum PathMatch<'a> {
    Apart,
    /// The path is an ancestor of the field. Holds the remaining segments.
    Above(&'a [String]),
    /// The path is the field or inside it. Holds the new path, or `None` if excluded.
    Changed(Option<String>),
}

impl Rule {
    /// Called when the field is present. Fails if the entry lacks the database name.
    fn check_database(&self) -> Result<()> {
        if !self.lacks_database {
            return Ok(());
        }
        let key = if self.new_name.is_some() {
            RENAMES
        } else {
            EXCLUDES
        };
        let entry = &self.entry;
        Err(ConnectError::config(format!(
            "{key} has {entry}, which lacks the database's name: write it as DATABASE.{entry}"
        )))
    }

    /// Compares this rule's path with a dotted path from an update.
    fn match_path(&self, dotted: &str) -> PathMatch<'_> {
        let mut nodes: Vec<&str> = dotted.split('.').collect();
        let mut rest = &self.path[..];
        for (place, node) in dotted.split('.').enumerate() {
            match rest {
                [last] if last == node => {
                    let Some(name) = &self.new_name else {
                        return PathMatch::Changed(None);
                    };
                    nodes[place] = name;
                    return PathMatch::Changed(Some(nodes.join(".")));
                }
                [next, deeper @ ..] if next == node => rest = deeper,
                // Skip array indexes, which a rule's path does not have.
                _ if place > 0 && node.bytes().all(|byte| byte.is_ascii_digit()) => {}
                _ => return PathMatch::Apart,
            }
        }
        PathMatch::Above(rest)
    }

    fn apply_to_document(&self, document: &mut Document, path: &[String]) -> Result<()> {
        match path {
            [] => Ok(()),
            [name] => match (document.remove(name), &self.new_name) {
                (Some(_), _) if self.lacks_database => self.check_database(),
                (Some(value), Some(new_name)) => insert_renamed(document, new_name, value),
                _ => Ok(()),
            },
            [name, deeper @ ..] => document
                .get_mut(name)
                .map_or(Ok(()), |value| self.apply_to_nested(value, deeper)),
        }
    }

    fn apply_to_nested(&self, value: &mut Bson, path: &[String]) -> Result<()> {
        match value {
            Bson::Document(document) => self.apply_to_document(document, path),
            Bson::Array(items) => items
                .iter_mut()
                .try_for_each(|item| self.apply_to_nested(item, path)),
            _ => Ok(()),
        }
    }

    fn apply_to_update(&self, updated: Document) -> Result<Document> {
        let mut kept = Document::new();
        let mut renamed = Vec::new();
        for (dotted, mut value) in updated {
            match self.match_path(&dotted) {
                PathMatch::Apart => {}
                PathMatch::Above(rest) => self.apply_to_nested(&mut value, rest)?,
                PathMatch::Changed(name) => {
                    self.check_database()?;
                    renamed.extend(name.map(|name| (name, value)));
                    continue;
                }
            }
            kept.insert(dotted, value);
        }
        renamed
            .into_iter()
            .try_for_each(|(name, value)| insert_renamed(&mut kept, &name, value))?;
        Ok(kept)
    }
}

fn insert_renamed(document: &mut Document, name: &str, value: Bson) -> Result<()> {
    match document.insert(name, value) {
        None => Ok(()),
        Some(_) => Err(ConnectError::config(format!(
            "a document has a field {name} already; choose another name in {RENAMES}"
        ))),
    }
}

pub(super) struct FieldRules(Vec<Rule>);

impl FieldRules {
    pub(super) fn from_rules(rules: &[Rule], namespace: &Namespace) -> Result<FieldRules> {
        let name = namespace.to_string();
        let mut own = Vec::<Rule>::new();
        for rule in rules {
            own.extend(
                rule.namespaces
                    .is_match(&name)
                    .map_err(ConnectError::config)?
                    .then(|| rule.clone()),
            );
        }
        // An entry that matches the collection as written does include the database name.
        let (mut own, mut misread): (Vec<Rule>, Vec<Rule>) =
            own.into_iter().partition(|rule| !rule.lacks_database);
        misread.retain(|rule| own.iter().all(|fitting| fitting.entry != rule.entry));
        own.extend(misread);
        Ok(FieldRules(own))
    }

    pub(super) fn document(&self, mut document: Document) -> Result<Document> {
        self.0
            .iter()
            .try_for_each(|rule| rule.apply_to_document(&mut document, &rule.path))?;
        Ok(document)
    }

    /// Applies the rules to `updatedFields`, whose names are paths.
    pub(super) fn update(&self, updated: Document) -> Result<Document> {
        self.0
            .iter()
            .try_fold(updated, |updated, rule| rule.apply_to_update(updated))
    }

    /// Applies the rules to the path of a removed field or truncated array. `None` if excluded.
    pub(super) fn path(&self, dotted: &str) -> Option<String> {
        self.0.iter().filter(|rule| !rule.lacks_database).try_fold(
            dotted.to_owned(),
            |dotted, rule| match rule.match_path(&dotted) {
                PathMatch::Changed(name) => name,
                _ => Some(dotted),
            },
        )
    }
}

#[cfg(test)]
mod tests {
    use mongodb::bson::doc;

    use super::*;

    fn fields() -> FieldRules {
        let all = [
            rules("*.Users.cards.pin, other.users.name", false).unwrap(),
            rules("shop.u*.name:title", true).unwrap(),
        ]
        .concat();
        FieldRules::from_rules(&all, &Namespace::new("shop", "users")).unwrap()
    }

    #[test]
    fn an_excluded_field_is_gone_from_every_form_of_a_change() {
        let card = || doc! {"pin": 1, "n": 2};
        let document = doc! {"name": "a", "cards": [card(), [card()]], "pin": 3};
        let expected = r#"{ "cards": [{ "n": 2 }, [{ "n": 2 }]], "pin": 3, "title": "a" }"#;
        assert_eq!(fields().document(document).unwrap().to_string(), expected);
        let updated = doc! {"cards.0": card(), "cards.1": card(), "cards.2.pin": 1, "cards.3.0.pin.x": 1, "name.first": "a"};
        assert_eq!(
            fields().update(updated),
            Ok(doc! {"cards.0": {"n": 2}, "cards.1": {"n": 2}, "title.first": "a"})
        );
        let paths = ["cards", "cards.0.pin", "name.x"].map(|dotted| fields().path(dotted));
        assert_eq!(
            paths,
            [Some("cards".to_owned()), None, Some("title.x".to_owned())]
        );
    }

    #[test]
    fn a_field_is_excluded_from_a_collection_with_a_dot() {
        let all = rules("shop.fs.files.owner, shop.*.files.size", false).unwrap();
        let fields = FieldRules::from_rules(&all, &Namespace::new("shop", "fs.files")).unwrap();
        assert_eq!(
            fields.document(doc! {"owner": 1, "size": 2}),
            Ok(doc! {"size": 2})
        );
    }

    #[test]
    fn an_exclude_without_a_database_name_never_leaks_the_field() {
        let fields = |list, database| {
            FieldRules::from_rules(
                &rules(list, false).unwrap(),
                &Namespace::new(database, "users"),
            )
            .unwrap()
        };

        let lacking = fields("users.cards.pin", "shop");
        assert!(
            lacking
                .document(doc! {"cards": [{"pin": 1}]})
                .unwrap_err()
                .to_string()
                .contains("DATABASE.users.cards.pin")
        );
        assert!(
            lacking.update(doc! {"cards.0.pin": 1}).is_err()
                && lacking.update(doc! {"cards": {"pin": 1}}).is_err()
        );
        assert_eq!(
            lacking.document(doc! {"cards": {"n": 1}}),
            Ok(doc! {"cards": {"n": 1}})
        );

        let both = fields("users.cards.pin, shop.users.cards.pin", "shop");
        assert_eq!(
            both.document(doc! {"cards": {"pin": 1}}),
            Ok(doc! {"cards": {}})
        );

        let twice = fields("users.users.pin", "users");
        assert_eq!(
            twice.document(doc! {"pin": 1, "users": {"pin": 2}}),
            Ok(doc! {"users": {"pin": 2}})
        );
    }

    #[test]
    fn a_rule_that_would_lose_or_miss_a_value_is_refused() {
        assert!(fields().document(doc! {"name": 1, "title": 2}).is_err());
        assert!(
            [
                "users.pin",
                "a.b.*",
                "a..c",
                "a.b.c:d",
                "a.b|c.d",
                r"a\.b\.c"
            ]
            .iter()
            .all(|entry| rules(entry, false).is_err())
        );
    }
}
