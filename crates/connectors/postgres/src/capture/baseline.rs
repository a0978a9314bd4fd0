//! The last known catalog state of the captured tables, used to detect changes without events. It
//! is stored, when it changes, as the offset of a separate source partition.
//!
//! Column names and enum labels are stored as hashes, to keep the offset small.

use std::collections::{BTreeMap, HashMap};

use md5::{Digest, Md5};
use ottla_connect_api::{JsonMap, Result};
use ottla_connector_capture::{IncludeExcludeList, TableId};
use serde_json::{Value as Json, json};

use super::catalog::{KEY_INDEX_SQL, PgTable};
use super::config::Settings;
use super::coverage::PublicationView;
use super::session::Session;

const MAX_FORMER_COLUMN_NAMES: usize = 64;
const TABLE_LIST_KEYS: [&str; 4] = [
    "schema.include.list",
    "schema.exclude.list",
    "table.include.list",
    "table.exclude.list",
];
const COLUMN_LISTS: [&str; 2] = ["column.include.list", "column.exclude.list"];

pub(super) fn partition(prefix: &str) -> JsonMap {
    JsonMap::from_iter([("tables_of".to_owned(), prefix.into())])
}

/// Returns a nonzero 16-bit hash.
pub(super) fn digest(text: &str) -> u16 {
    let bytes = Md5::digest(text);
    u16::from_be_bytes([bytes[0], bytes[1]]).max(1)
}

#[derive(Clone, Debug, Default, PartialEq)]
pub(super) struct Baseline {
    /// A digest of the table include and exclude lists.
    pub(super) lists: u16,
    pub(super) publication: (i64, i64),
    /// The captured leaf tables, by OID.
    pub(super) tables: BTreeMap<i64, TableState>,
    /// A digest of each label of each enum.
    pub(super) enums: BTreeMap<i64, Vec<i64>>,
}

#[derive(Clone, Debug, PartialEq)]
pub(super) struct TableState {
    /// The OID of the table under whose name the rows are captured.
    pub(super) carrier: i64,
    pub(super) name: TableId,
    /// The OID of a catalog row that publishes the table, or 0 if its changes are not streamed.
    pub(super) membership: i64,
    /// The id of the transaction that attached the table as a partition.
    pub(super) link: i64,
    /// The table's file node, which changes with each rewrite.
    pub(super) file: i64,
    /// A digest of the table's key. `shape` digests the column versions and column filters.
    pub(super) key: i64,
    pub(super) shape: i64,
    /// Indexed by column number, including dropped columns.
    pub(super) columns: Vec<ColumnState>,
    /// Hashes of former column names, which a downstream copy may still have values for.
    pub(super) former: Vec<u16>,
}

#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) struct ColumnState {
    /// A digest of the name, or 0 for a dropped column.
    pub(super) name: u16,
    /// The low bits of the id of the transaction that last altered the column.
    pub(super) version: u16,
    /// Whether the column was added to already copied rows, and no event has its default yet.
    pub(super) is_unsent: bool,
    /// Whether the config excludes the column from events.
    pub(super) is_left_out: bool,
    /// 2, 4 or 8 for an integer. It is 0 for other types, and in the offsets of earlier releases.
    pub(super) integer_bytes: u8,
}

#[derive(Default)]
pub(super) struct TableDetails {
    pub(super) created_xid: i64,
    pub(super) columns: Vec<ColumnDetail>,
}

pub(super) struct ColumnDetail {
    pub(super) name: String,
    pub(super) is_dropped: bool,
    pub(super) is_key: bool,
    integer_bytes: u8,
    /// The id of the transaction that last altered the column.
    pub(super) xid: i64,
    /// The value in rows that predate the column, unless null or materialized by a rewrite.
    pub(super) missing: Option<String>,
}

impl Baseline {
    /// Returns the current state, and details of the tables whose columns must be compared.
    pub(super) async fn read(
        session: &mut Session,
        settings: &Settings,
        coverage: &PublicationView,
        before: Option<&Baseline>,
    ) -> Result<(Baseline, HashMap<i64, TableDetails>)> {
        let lists = TABLE_LIST_KEYS
            .map(|key| settings.config.string(key))
            .join("\n");
        let mut now = Baseline {
            lists: digest(&lists),
            publication: coverage.publication.version,
            ..Baseline::default()
        };
        now.tables = coverage
            .leaves()
            .filter_map(|leaf| Some((leaf.oid, TableState::new(coverage, leaf)?)))
            .collect();

        let digests = format!(
            "SELECT t, (SELECT hashtext(indkey::text) FROM pg_index WHERE indrelid = t \
             AND {KEY_INDEX_SQL}),
               (SELECT sum(hashtext(concat(attnum, ' ', xmin))) FROM pg_attribute \
               WHERE attrelid = t AND attnum > 0)
             FROM unnest(ARRAY{:?}::oid[]) t",
            now.tables.keys().collect::<Vec<_>>()
        );
        let column_lists = digest(
            &COLUMN_LISTS
                .map(|key| settings.config.string(key))
                .join("\n"),
        );
        let mut changed = Vec::new();

        for row in session.query(&digests).await? {
            let oid = row.number(0);
            let Some(known) = now.tables.get_mut(&oid) else {
                continue;
            };
            known.key = row.number(1);
            known.shape = row.number(2) + i64::from(column_lists);

            let old = before.and_then(|before| before.tables.get(&oid));
            match old.filter(|old| {
                old.shape == known.shape && old.columns.iter().all(|column| !column.is_unsent)
            }) {
                Some(old) => {
                    known.columns = old.columns.clone();
                    known.former = old.former.clone();
                }
                None => changed.push(oid),
            }
        }

        let details = if changed.is_empty() {
            HashMap::new()
        } else {
            fetch_table_details(session, &changed).await?
        };
        let selection = IncludeExcludeList::from_config(&settings.config, "column")?;

        for (oid, details) in &details {
            if let Some(known) = now.tables.get_mut(oid) {
                known.set_columns(details, before.and_then(|before| before.tables.get(oid)));
                for (column, detail) in known.columns.iter_mut().zip(&details.columns) {
                    column.is_left_out =
                        !selection.includes(&format!("{}.{}", known.name, detail.name))?;
                }
            }
        }

        for row in session
            .query(
                "SELECT enumtypid, hashtext(concat(oid, ' ', enumlabel)) FROM pg_enum ORDER BY oid",
            )
            .await?
        {
            now.enums
                .entry(row.number(0))
                .or_default()
                .push(row.number(1));
        }

        Ok((now, details))
    }

    /// Offsets must be flat, so each value is a JSON array serialized as a string.
    pub(super) fn to_offset(&self) -> JsonMap {
        let own = (
            "publication".to_owned(),
            json!([self.lists, self.publication]),
        );
        let enums = self
            .enums
            .iter()
            .map(|(oid, labels)| (format!("enum {oid}"), json!(labels)));
        let tables = self
            .tables
            .iter()
            .map(|(oid, known)| (format!("table {oid}"), known.to_json()));
        [own]
            .into_iter()
            .chain(enums)
            .chain(tables)
            .map(|(key, value)| (key, value.to_string().into()))
            .collect()
    }

    /// Returns `None` for an offset in another format.
    pub(super) fn from_offset(offset: &JsonMap) -> Option<Baseline> {
        let (lists, publication) =
            serde_json::from_str(offset.get("publication")?.as_str()?).ok()?;
        let mut baseline = Baseline {
            lists,
            publication,
            ..Baseline::default()
        };

        for (key, value) in offset {
            match key.split_once(' ') {
                Some(("enum", oid)) => drop(baseline.enums.insert(
                    oid.parse().ok()?,
                    serde_json::from_str(value.as_str()?).ok()?,
                )),
                Some(("table", oid)) => drop(
                    baseline
                        .tables
                        .insert(oid.parse().ok()?, TableState::from_json(value.as_str()?)?),
                ),
                _ => {}
            }
        }

        Some(baseline)
    }
}

async fn fetch_table_details(
    session: &mut Session,
    tables: &[i64],
) -> Result<HashMap<i64, TableDetails>> {
    // The catalog row of system column -1 never changes, so it identifies the creating transaction.
    let query = format!(
        "SELECT attrelid, attnum, attname, a.xmin, attisdropped, attnum = ANY (indkey), \
         atthasmissing, array_to_string(attmissingval, ''),
             CASE WHEN atttypid IN ('int2'::regtype, 'int4'::regtype, 'int8'::regtype) \
             THEN attlen ELSE 0 END
         FROM pg_attribute a LEFT JOIN pg_index ON indrelid = attrelid AND indisprimary
         WHERE attrelid = ANY (ARRAY{tables:?}::oid[]) AND attnum >= -1 ORDER BY 1, 2"
    );
    let mut all = HashMap::<i64, TableDetails>::new();

    for row in session.query(&query).await? {
        let details = all.entry(row.number(0)).or_default();
        let xid = row.number(3);
        if row.number(1) < 0 {
            details.created_xid = xid;
            continue;
        }

        let missing = row.flag(6).then(|| row.text(7).to_owned());
        details.columns.push(ColumnDetail {
            name: row.text(2).to_owned(),
            is_dropped: row.flag(4),
            is_key: row.flag(5),
            integer_bytes: row.number(8) as u8,
            xid,
            missing,
        });
    }

    Ok(all)
}

impl TableState {
    fn new(coverage: &PublicationView, leaf: &PgTable) -> Option<TableState> {
        let carrier = coverage.carrier(leaf)?;
        let membership = coverage
            .receiver(leaf)
            .and(coverage.memberships(leaf).next())
            .unwrap_or(0);
        let name = carrier.id.clone();
        let columns = Vec::new();
        let former = Vec::new();
        Some(TableState {
            carrier: carrier.oid,
            name,
            membership,
            link: leaf.link,
            file: leaf.file,
            key: 0,
            shape: 0,
            columns,
            former,
        })
    }

    /// Replaces the columns, and remembers the name digests of those renamed or dropped since
    /// `old`.
    fn set_columns(&mut self, details: &TableDetails, old: Option<&TableState>) {
        let name = |detail: &ColumnDetail| {
            if detail.is_dropped {
                0
            } else {
                digest(&detail.name)
            }
        };

        let column = |detail: &ColumnDetail| ColumnState {
            name: name(detail),
            version: detail.xid as u16,
            is_unsent: false,
            is_left_out: false,
            integer_bytes: detail.integer_bytes,
        };
        self.columns = details.columns.iter().map(column).collect();

        let Some(old) = old else { return };
        let retired = old
            .columns
            .iter()
            .zip(&self.columns)
            .filter(|(old, new)| old.name != new.name)
            .map(|(old, _)| old.name);
        self.former = old.former.iter().copied().chain(retired).collect();
        self.former
            .drain(..self.former.len().saturating_sub(MAX_FORMER_COLUMN_NAMES));
    }

    pub(super) fn has_or_had_column(&self, name: u16) -> bool {
        self.former.contains(&name) || self.columns.iter().any(|column| column.name == name)
    }

    fn to_json(&self) -> Json {
        let flags = |column: &ColumnState| {
            u8::from(column.is_unsent)
                | (u8::from(column.is_left_out) << 1)
                | (column.integer_bytes << 2)
        };
        let columns: Vec<_> = self
            .columns
            .iter()
            .map(|column| (column.name, column.version, flags(column)))
            .collect();

        let numbers = [
            self.carrier,
            self.membership,
            self.link,
            self.file,
            self.key,
            self.shape,
        ];

        json!([
            self.name.namespace,
            self.name.name,
            numbers,
            columns,
            self.former
        ])
    }

    fn from_json(text: &str) -> Option<TableState> {
        type SerializedState = (String, String, [i64; 6], Vec<(u16, u16, u8)>, Vec<u16>);

        let (namespace, name, numbers, columns, former): SerializedState =
            serde_json::from_str(text).ok()?;
        let [carrier, membership, link, file, key, shape] = numbers;
        let column = |(name, version, flags): (u16, u16, u8)| ColumnState {
            name,
            version,
            is_unsent: flags & 1 != 0,
            is_left_out: flags & 2 != 0,
            integer_bytes: flags >> 2,
        };

        let columns = columns.into_iter().map(column).collect();
        Some(TableState {
            carrier,
            name: TableId::new(namespace, name),
            membership,
            link,
            file,
            key,
            shape,
            columns,
            former,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_baseline_round_trips_and_other_offsets_are_ignored() {
        let column = |is_unsent: bool| ColumnState {
            name: 1,
            version: u16::MAX,
            is_unsent,
            is_left_out: !is_unsent,
            integer_bytes: 8,
        };

        let name = TableId::new("a.\"b", "ü c");
        let columns = vec![column(true), column(false)];
        let known = TableState {
            carrier: 2,
            name,
            membership: 3,
            link: 4,
            file: 5,
            key: -6,
            shape: -7,
            columns,
            former: vec![8],
        };

        let baseline = Baseline {
            lists: 9,
            publication: (10, -11),
            tables: [(12, known)].into(),
            enums: [(13, vec![-14])].into(),
        };
        let mut offset = baseline.to_offset();
        assert_eq!(Baseline::from_offset(&offset), Some(baseline));

        offset.insert("table 1".to_owned(), "[]".into());
        assert_eq!(
            [
                Baseline::from_offset(&offset),
                Baseline::from_offset(&JsonMap::new())
            ],
            [None, None]
        );
    }
}
