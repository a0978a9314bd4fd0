//! Filters collections and operations, both on the server and in the connector.
//!
//! Source: `Filters`, `ChangeStreamPipelineFactory`.
//!
//! Differs: the server also applies the exclude lists, and lets drops and renames through.
//! MongoDB's temporary collections are not captured.

use mongodb::bson::{Bson, Document, doc};
use ottla_connect_api::{Config, ConnectError, Discrepancy, Result};
use ottla_connector_capture::Patterns;
use ottla_wire::common::pattern::Pattern;

use crate::scope::Namespace;

const INCLUDES: &str = "collection.include.list";
pub(super) const SNAPSHOT_LIST: &str = "snapshot.include.collection.list";
/// The list settings whose entries have the form `DATABASE.COLLECTION`.
const COLLECTION_LISTS: [&str; 3] = [INCLUDES, "collection.exclude.list", SNAPSHOT_LIST];

/// The types of the events that become records, with Debezium's codes for them.
const OPERATIONS: [(&str, &str); 4] = [
    ("insert", "c"),
    ("update", "u"),
    ("replace", "u"),
    ("delete", "d"),
];

struct NamePattern {
    written: String,
    /// A regular expression for whole names, valid in both Java and MongoDB.
    expression: String,
    pattern: Pattern,
}

impl NamePattern {
    fn matches(&self, name: &str) -> Result<bool> {
        self.pattern.is_match(name).map_err(ConnectError::config)
    }

    fn first_match<'a>(
        &self,
        namespaces: &'a [Namespace],
        name: fn(&Namespace) -> String,
    ) -> Result<Option<&'a Namespace>> {
        for namespace in namespaces {
            if self.matches(&name(namespace))? {
                return Ok(Some(namespace));
            }
        }
        Ok(None)
    }
}

pub(super) struct NamePatterns(Vec<NamePattern>);

impl NamePatterns {
    pub(super) fn from_config(config: &Config, key: &str) -> Result<NamePatterns> {
        let is_literal = config.string("filters.match.mode") == "literal" && key != SNAPSHOT_LIST;
        let compile = |entry: String| {
            // The separating dot may be written as an escape or a character class.
            if COLLECTION_LISTS.contains(&key) && !entry.contains(['.', '\\', '[']) {
                return Err(ConnectError::config(format!(
                    "{key} has {entry}, which matches nothing: write it as DATABASE.{entry}"
                )));
            }

            let body = if is_literal {
                regex::escape(&entry)
            } else {
                entry.clone()
            };

            // Debezium matches literal includes case-sensitively, but ignores case for excludes.
            let expression = if is_literal && key.ends_with("include.list") {
                body
            } else {
                format!("(?i){body}")
            };
            let pattern = Pattern::whole(&expression)
                .map_err(|error| ConnectError::config(format!("{key} has {entry}: {error}")))?;
            Ok(NamePattern {
                written: entry,
                expression,
                pattern,
            })
        };

        Patterns::expressions(config.string(key))
            .into_iter()
            .map(compile)
            .collect::<Result<_>>()
            .map(NamePatterns)
    }

    fn matches(&self, name: &str) -> Result<bool> {
        self.0
            .iter()
            .try_fold(false, |is_found, own| Ok(is_found || own.matches(name)?))
    }

    /// Returns the server-side expression that matches `name` against the list.
    fn test(&self, name: &Bson) -> Document {
        let one = |NamePattern { expression, .. }: &NamePattern| {
            doc! {
                "$regexMatch": {"input": name, "regex": format!(r"\A(?:{expression})\z")},
            }
        };
        doc! {"$or": self.0.iter().map(one).collect::<Vec<_>>()}
    }
}

struct Selection {
    include: NamePatterns,
    exclude: NamePatterns,
}

impl Selection {
    fn from_config(config: &Config, what: &str) -> Result<Selection> {
        let list = |kind| NamePatterns::from_config(config, &format!("{what}.{kind}.list"));
        Ok(Selection {
            include: list("include")?,
            exclude: list("exclude")?,
        })
    }

    fn includes(&self, name: &str) -> Result<bool> {
        Ok((self.include.0.is_empty() || self.include.matches(name)?)
            && !self.exclude.matches(name)?)
    }

    fn test(&self, name: Bson) -> Document {
        if self.include.0.is_empty() {
            doc! {"$not": [self.exclude.test(&name)]}
        } else {
            self.include.test(&name)
        }
    }
}

/// Detects MongoDB's temporary collections, which are later renamed and would bypass filters.
fn is_temporary(collection: &str) -> bool {
    let purpose = collection
        .strip_prefix("tmp")
        .and_then(|rest| rest.get(5..))
        .unwrap_or_default();
    collection.starts_with("tmp.agg_out.")
        || purpose == ".renameCollection"
        || purpose.starts_with(".convertToCapped.")
}

/// The list entries that probably do not match what the user intended.
#[derive(Default)]
pub(super) struct UnmatchedEntries {
    pub(super) found: Vec<Discrepancy>,
    /// Entries that match nothing yet, but may match a future collection.
    pub(super) warnings: Vec<String>,
}

impl UnmatchedEntries {
    pub(super) fn find(
        config: &Config,
        collections: &[Namespace],
        views: &[Namespace],
    ) -> Result<UnmatchedEntries> {
        let mut misses = UnmatchedEntries::default();
        for key in COLLECTION_LISTS {
            for name in NamePatterns::from_config(config, key)?.0 {
                let has_view = key == INCLUDES && misses.add_views(&name, views)?;
                if has_view
                    || name
                        .first_match(collections, Namespace::to_string)?
                        .is_some()
                {
                    continue;
                }

                let written = &name.written;
                if let Some(meant) =
                    name.first_match(collections, |namespace| namespace.collection.clone())?
                {
                    let problem = format!(
                        "{key} has {written}, which lacks the database's name and so matches no \
                         collection"
                    );
                    let repair = if key.contains("exclude") {
                        "delete what its topic has got"
                    } else {
                        "run ottla connect snapshot for it"
                    };
                    let suggested_fix =
                        format!("write it as {}.{written}, and {repair}", meant.database);
                    misses.found.push(Discrepancy::new(
                        "unmatched-name",
                        meant,
                        problem,
                        suggested_fix,
                    ));
                } else if key == INCLUDES {
                    misses.warnings.push(format!(
                        "{key} has {written}, which matches no collection of the captured \
                         databases yet"
                    ));
                }
            }
        }

        Ok(misses)
    }

    /// Reports views that an entry names explicitly, rather than by a wildcard like `shop\..*`.
    /// Returns whether it found any.
    fn add_views(&mut self, name: &NamePattern, views: &[Namespace]) -> Result<bool> {
        let start = self.found.len();
        for view in views {
            // A pattern that also matches a longer name is taken to be a wildcard.
            if name.matches(&view.to_string())? && !name.matches(&format!("{view}x"))? {
                let problem =
                    "it is a view, which has no change events, so none of its documents arrive";
                let suggested_fix = format!(
                    "name the collection on which it rests in {INCLUDES} instead, and run ottla \
                     connect snapshot for that"
                );
                self.found
                    .push(Discrepancy::new("view", view, problem, suggested_fix));
            }
        }
        Ok(self.found.len() > start)
    }
}

pub(super) struct Filter {
    databases: Selection,
    collections: Selection,
    operations: Vec<(&'static str, &'static str)>,
}

impl Filter {
    pub(super) fn new(config: &Config) -> Result<Filter> {
        let is_wanted = |(_, code): &(&str, &str)| {
            config
                .list("skipped.operations")
                .iter()
                .all(|skipped| skipped != code)
        };
        let operations = OPERATIONS.into_iter().filter(is_wanted).collect();
        Ok(Filter {
            databases: Selection::from_config(config, "database")?,
            collections: Selection::from_config(config, "collection")?,
            operations,
        })
    }

    pub(super) fn includes(&self, namespace: &Namespace) -> Result<bool> {
        if is_temporary(&namespace.collection) {
            return Ok(false);
        }
        Ok(self.includes_database(&namespace.database)?
            && self.collections.includes(&namespace.to_string())?)
    }

    pub(super) fn includes_database(&self, name: &str) -> Result<bool> {
        self.databases.includes(name)
    }

    /// Returns Debezium's `op` code for an event type, or `None` if it produces no record.
    pub(super) fn operation(&self, kind: &str) -> Option<&'static str> {
        self.operations
            .iter()
            .find(|(own, _)| *own == kind)
            .map(|(_, code)| *code)
    }

    /// Returns the pipeline stage that applies this filter on the server.
    pub(super) fn stage(&self) -> Document {
        let is_among = |kinds: Vec<&str>| doc! {"$in": ["$operationType", kinds]};
        let is_captured = doc! {"$and": [
            is_among(self.operations.iter().map(|(kind, _)| *kind).collect()),
            self.databases.test("$ns.db".into()),
            self.collections.test(doc! {"$concat": ["$ns.db", ".", "$ns.coll"]}.into()),
        ]};
        doc! {
            "$match": {
                "$expr": {"$or": [is_among(vec!["drop", "rename", "invalidate"]), is_captured]},
            },
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::debezium::config::tests::config;

    #[test]
    fn an_expression_ignores_case_and_a_literal_is_exact() {
        let found = |mode| {
            let filter = Filter::new(&config(&[
                ("filters.match.mode", mode),
                ("collection.include.list", "shop.a, shop.b+"),
            ]))
            .unwrap();
            ["shop.a", "shop.A", "shop.ab", "shop.bb", "shop.b+"]
                .map(|name| filter.includes(&Namespace::parse(name).unwrap()).unwrap())
        };
        assert_eq!(found("regex"), [true, true, false, true, false]);
        assert_eq!(found("literal"), [true, false, false, false, true]);
    }

    #[test]
    fn an_entry_that_matches_nothing_is_rejected_or_reported() {
        for key in COLLECTION_LISTS {
            assert!(
                NamePatterns::from_config(&config(&[(key, "shop.a, (users|orders)")]), key)
                    .is_err(),
                "{key}"
            );
        }

        let misses = |key, list| {
            let collections = [
                Namespace::new("shop", "users"),
                Namespace::new("shop", "fs.files"),
            ];
            let views = [Namespace::new("shop", "open")];
            let UnmatchedEntries { found, warnings } =
                UnmatchedEntries::find(&config(&[(key, list)]), &collections, &views).unwrap();

            (
                found
                    .iter()
                    .map(|discrepancy| format!("{} {}", discrepancy.table, discrepancy.kind))
                    .collect::<Vec<_>>()
                    .join(", "),
                warnings.len(),
            )
        };

        assert_eq!(
            misses(INCLUDES, r"shop\..*, shop.users"),
            (String::new(), 0)
        );
        assert_eq!(
            misses(INCLUDES, "shop.(users|open), shop.later"),
            ("shop.open view".to_owned(), 1)
        );

        for key in COLLECTION_LISTS {
            assert_eq!(
                misses(key, "fs.files, user.*"),
                (
                    "shop.fs.files unmatched-name, shop.users unmatched-name".to_owned(),
                    0
                )
            );
        }
    }

    #[test]
    fn an_excluded_collection_is_not_captured_under_another_name() {
        let filter = Filter::new(&config(&[
            ("filters.match.mode", "literal"),
            ("collection.exclude.list", "shop.keys"),
        ]))
        .unwrap();
        let includes = |name: &str| filter.includes(&Namespace::new("shop", name)).unwrap();
        for name in [
            "Keys",
            "tmp.agg_out.d579fb9a",
            "tmpA1b2C.renameCollection",
            "tmpA1b2C.convertToCapped.keys",
        ] {
            assert!(!includes(name), "{name}");
        }
        assert!(includes("tmp") && includes("tmp.orders"));
    }
}
