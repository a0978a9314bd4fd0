//! A view of the tables and the publication, and the name under which each table is published.
//!
//! It avoids `pg_publication_tables`, which blocks on tables that a migration has locked.

use std::collections::HashMap;

use ottla_connect_api::Result;

use super::catalog::{self, PgTable};
use super::config::Settings;
use super::session::{Session, literal};

/// The codes of `skipped.operations` with PostgreSQL's operation names.
pub(super) const OPERATIONS: [(&str, &str); 4] = [
    ("c", "insert"),
    ("u", "update"),
    ("d", "delete"),
    ("t", "truncate"),
];

#[derive(Default)]
pub(super) struct Publication {
    pub(super) oid: i64,
    /// For each of [`OPERATIONS`], whether it is published.
    pub(super) operations: [bool; 4],
    pub(super) is_for_all: bool,
    pub(super) is_via_root: bool,
    /// Whether stored generated columns are published (PostgreSQL 18 and later).
    pub(super) has_generated: bool,
    /// The id of the transaction that last altered the publication, and a hash of its options.
    pub(super) version: (i64, i64),
}

impl Publication {
    pub(super) async fn look_up(
        session: &mut Session,
        settings: &Settings,
    ) -> Result<Option<Publication>> {
        // Older servers lack some of the columns.
        let query = format!(
            "SELECT pubinsert, pubupdate, pubdelete, pubtruncate, puballtables, oid, \
             j->>'pubviaroot' = 'true', j->>'pubgencols' = 's',
               p.xmin, hashtext(j::text)
             FROM pg_publication p, to_jsonb(p) j WHERE pubname = {}",
            literal(settings.publication())
        );
        Ok(session.query(&query).await?.pop().map(|row| Publication {
            oid: row.number(5),
            operations: [0, 1, 2, 3].map(|column| row.flag(column)),
            is_for_all: row.flag(4),
            is_via_root: row.flag(6),
            has_generated: row.flag(7),
            version: (row.number(8), row.number(9)),
        }))
    }

    /// Returns whether updates or deletes are published, which requires replica identities.
    pub(super) fn needs_identities(&self) -> bool {
        self.operations[1] || self.operations[2]
    }

    /// Returns whether PostgreSQL 18 rejects a published table's updates for its generated columns.
    pub(super) fn blocks_updates(&self, table: &PgTable) -> bool {
        let lacks = |storage: char| storage != 's' || !self.has_generated;
        self.needs_identities() && table.holds_rows && table.generated_identity.chars().any(lacks)
    }

    pub(super) fn has_truncates(&self) -> bool {
        self.operations[3]
    }
}

/// A table that is explicitly listed in the publication.
pub(super) struct PublishedTable {
    /// The OID of the membership, which changes with each `ADD TABLE`.
    pub(super) oid: i64,
    /// Whether it has a row filter or a column list.
    pub(super) is_narrowed: bool,
}

pub(super) struct PublicationView {
    pub(super) publication: Publication,
    pub(super) tables: Vec<PgTable>,
    places: HashMap<i64, usize>,
    pub(super) members: HashMap<i64, PublishedTable>,
    /// The published schemas, each with the OID of its membership.
    schemas: HashMap<i64, i64>,
    /// Tables that inherit from another, and foreign partitions, each with its parent.
    pub(super) inheritors: Vec<(i64, i64)>,
}

impl PublicationView {
    pub(super) fn new(publication: Publication, tables: Vec<PgTable>) -> PublicationView {
        let places = tables
            .iter()
            .enumerate()
            .map(|(place, table)| (table.oid, place))
            .collect();
        PublicationView {
            publication,
            tables,
            places,
            members: HashMap::new(),
            schemas: HashMap::new(),
            inheritors: Vec::new(),
        }
    }

    /// Returns `None` if the publication does not exist. Takes no table locks.
    pub(super) async fn read(
        session: &mut Session,
        settings: &Settings,
    ) -> Result<Option<PublicationView>> {
        let Some(publication) = Publication::look_up(session, settings).await? else {
            return Ok(None);
        };
        let oid = publication.oid;
        let mut coverage =
            PublicationView::new(publication, catalog::tables(session, settings).await?);
        let members = format!(
            "SELECT prrelid, oid, coalesce(j->>'prqual', j->>'prattrs') IS NOT NULL \
             FROM pg_publication_rel r, to_jsonb(r) j
             WHERE prpubid = {oid}"
        );

        for row in session.query(&members).await? {
            coverage.members.insert(
                row.number(0),
                PublishedTable {
                    oid: row.number(1),
                    is_narrowed: row.flag(2),
                },
            );
        }

        if catalog::version(session).await? >= 150_000 {
            let rows = session
                .query(&format!(
                    "SELECT pnnspid, oid FROM pg_publication_namespace WHERE pnpubid = {oid}"
                ))
                .await?;
            coverage.schemas = rows
                .iter()
                .map(|row| (row.number(0), row.number(1)))
                .collect();
        }

        const CHILD_TABLES_SQL: &str =
            "SELECT inhrelid, inhparent FROM pg_inherits JOIN pg_class c ON c.oid = inhrelid
            WHERE relkind = 'f' OR relkind = 'r' AND NOT relispartition AND relpersistence <> 't'";

        coverage.inheritors = session
            .query(CHILD_TABLES_SQL)
            .await?
            .iter()
            .map(|row| (row.number(0), row.number(1)))
            .collect();
        Ok(Some(coverage))
    }

    pub(super) fn table(&self, oid: i64) -> Option<&PgTable> {
        self.places.get(&oid).map(|&place| &self.tables[place])
    }

    /// Returns the leaf tables: ordinary tables and partitions that store rows.
    pub(super) fn leaves(&self) -> impl Iterator<Item = &PgTable> {
        self.tables.iter().filter(|table| table.holds_rows)
    }

    /// Returns a table and its partition ancestors, nearest first.
    pub(super) fn self_and_ancestors<'a>(
        &'a self,
        table: &'a PgTable,
    ) -> impl Iterator<Item = &'a PgTable> {
        std::iter::successors(Some(table), |table| self.table(table.parent))
    }

    /// Returns the OIDs of the catalog rows that publish the table directly.
    pub(super) fn own_memberships(&self, table: &PgTable) -> impl Iterator<Item = i64> + use<> {
        let for_all = self.publication.is_for_all.then_some(self.publication.oid);
        [
            for_all,
            self.members.get(&table.oid).map(|member| member.oid),
            self.schemas.get(&table.namespace).copied(),
        ]
        .into_iter()
        .flatten()
    }

    /// Like `own_memberships`, including those of the table's partition ancestors.
    pub(super) fn memberships<'a>(&'a self, table: &'a PgTable) -> impl Iterator<Item = i64> {
        self.self_and_ancestors(table)
            .flat_map(|table| self.own_memberships(table))
    }

    /// Returns the table under whose name a leaf's changes are published, if they are.
    pub(super) fn sender<'a>(&'a self, leaf: &'a PgTable) -> Option<&'a PgTable> {
        let topmost = self
            .self_and_ancestors(leaf)
            .filter(|table| self.own_memberships(table).next().is_some())
            .last();
        topmost.filter(|_| leaf.is_logged).map(|topmost| {
            if self.publication.is_via_root {
                topmost
            } else {
                leaf
            }
        })
    }

    /// Returns the captured table whose topic gets the changes of a leaf.
    pub(super) fn receiver<'a>(&'a self, leaf: &'a PgTable) -> Option<&'a PgTable> {
        self.sender(leaf).filter(|sender| sender.is_captured)
    }

    /// Returns the captured table whose topic gets, or should get, a leaf's changes.
    pub(super) fn carrier<'a>(&'a self, leaf: &'a PgTable) -> Option<&'a PgTable> {
        self.receiver(leaf).or_else(|| {
            self.self_and_ancestors(leaf)
                .find(|table| table.is_captured)
        })
    }

    /// Maps captured tables published entirely via a captured root or partitions to those tables.
    pub(super) fn routed_elsewhere(&self) -> HashMap<i64, Vec<&PgTable>> {
        let mut receivers = HashMap::<i64, Vec<&PgTable>>::new();
        let mut needed = Vec::new();
        for leaf in self.leaves() {
            let receiver = self.receiver(leaf);
            for table in self
                .self_and_ancestors(leaf)
                .filter(|table| table.is_captured)
            {
                match receiver.filter(|receiver| receiver.oid != table.oid) {
                    Some(receiver) => receivers.entry(table.oid).or_default().push(receiver),
                    None => needed.push(table.oid),
                }
            }
        }

        let with_heirs = self
            .inheritors
            .iter()
            .filter_map(|(_, parent)| self.table(*parent))
            .flat_map(|parent| self.self_and_ancestors(parent));
        for oid in needed.into_iter().chain(with_heirs.map(|table| table.oid)) {
            receivers.remove(&oid);
        }

        receivers
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Table 1 has partitions 2 and 3, and table 3 has partition 4.
    fn partition_tree(captured: &[i64], published: &[i64], is_via_root: bool) -> PublicationView {
        let table = |(oid, parent, holds_rows)| PgTable {
            oid,
            parent,
            holds_rows,
            is_captured: captured.contains(&oid),
            ..PgTable::example()
        };

        let tables = [(1, 0, false), (2, 1, true), (3, 1, false), (4, 3, true)].map(table);
        let mut coverage = PublicationView::new(
            Publication {
                is_via_root,
                ..Publication::default()
            },
            tables.into(),
        );

        coverage.members = published
            .iter()
            .map(|&oid| {
                (
                    oid,
                    PublishedTable {
                        oid,
                        is_narrowed: false,
                    },
                )
            })
            .collect();

        coverage
    }

    #[test]
    fn changes_are_published_as_the_leaf_or_its_topmost_published_ancestor() {
        let cases: [(&[i64], &[i64], bool, &str); 6] = [
            (&[1, 2, 3, 4], &[1], false, "[Some(2), Some(4)] [1, 3]"),
            (&[1, 2, 3, 4], &[1, 4], true, "[Some(1), Some(1)] [2, 3, 4]"),
            (&[1, 2, 3, 4], &[3], true, "[None, Some(3)] [4]"),
            (&[1], &[1], false, "[None, None] []"),
            (&[1, 2], &[1], false, "[Some(2), None] []"),
            (&[2], &[1], true, "[None, None] []"),
        ];
        for (captured, published, is_via_root, wanted) in cases {
            let coverage = partition_tree(captured, published, is_via_root);
            let receivers: Vec<_> = coverage
                .leaves()
                .map(|leaf| coverage.receiver(leaf).map(|table| table.oid))
                .collect();
            let mut routed_elsewhere: Vec<i64> = coverage.routed_elsewhere().into_keys().collect();
            routed_elsewhere.sort_unstable();
            assert_eq!(format!("{receivers:?} {routed_elsewhere:?}"), wanted);
        }
    }
}
