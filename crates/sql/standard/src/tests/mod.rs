//! End-to-end query tests on in-memory tables. The interop suite compares more with DuckDB.

mod answers;
mod grouping_sets;
mod ksql_clauses;
mod postgresql;
mod reading;
mod rejections;

use ottla_sql_functions::{Settings, format_timestamp};
use ottla_sql_language::ast::SourceKind;
use ottla_sql_language::standard::parse_query;
use ottla_sql_language::{NoTypes, PSEUDO_COLUMNS, Row, Value};

use crate::{
    Entry, Host, Limits, PlannedQuery, Role, Scan, Table, TableColumn, TimeForm, Type, plan,
};

#[derive(Default)]
struct MockHost {
    tables: Vec<Table>,
    records: Vec<Vec<(Entry, Row)>>,
    scans: Vec<Scan>,
    position: usize,
    records_read: usize,
    rows: Vec<Row>,
    reports: Vec<String>,
    warnings: Vec<String>,
}

impl Host for MockHost {
    fn begin(&mut self, scan: &Scan) -> anyhow::Result<()> {
        self.scans.push(scan.clone());
        self.position = 0;
        Ok(())
    }

    fn max_records(&self, scan: &Scan) -> u64 {
        self.records[scan.table].len() as u64
    }

    fn next(&mut self, row: &mut Row) -> anyhow::Result<Option<Entry>> {
        let scan = self.scans.last().unwrap();
        let Some((entry, values)) = self.records[scan.table].get(self.position) else {
            return Ok(None);
        };
        *row = scan
            .columns
            .iter()
            .map(|index| values[*index].clone())
            .collect();
        self.position += 1;
        self.records_read += 1;
        Ok(Some(*entry))
    }

    fn emit(&mut self, row: Row) -> anyhow::Result<bool> {
        self.rows.push(row);
        Ok(true)
    }

    fn warn(&mut self, warning: String) -> anyhow::Result<()> {
        self.warnings.push(warning);
        Ok(())
    }

    fn report(&mut self, message: &str, _: bool) {
        self.reports.push(message.to_owned());
    }
}

impl MockHost {
    /// Adds a source with records one second apart. In a table, the first column is the key, and a
    /// key-only row is a tombstone.
    fn add(
        &mut self,
        name: &str,
        kind: SourceKind,
        columns: &[(&str, Type)],
        rows: impl IntoIterator<Item = Row>,
    ) {
        let role = |index| {
            if index == 0 && kind == SourceKind::Table {
                Role::Key
            } else {
                Role::Value
            }
        };

        let own = columns
            .iter()
            .enumerate()
            .map(|(index, (name, ty))| TableColumn {
                name: (*name).into(),
                ty: ty.clone(),
                role: role(index),
                is_inferred: false,
            });

        let pseudo = PSEUDO_COLUMNS.map(|(name, ty)| TableColumn {
            name: name.into(),
            ty: Type::from(&ty),
            role: Role::Pseudo,
            is_inferred: false,
        });
        self.tables.push(Table {
            name: name.into(),
            kind,
            columns: own.chain(pseudo).collect(),
        });

        let record = |(mut row, offset): (Row, i64)| {
            let entry = if row.len() < columns.len() {
                Entry::Tombstone
            } else {
                Entry::Row
            };
            row.resize(columns.len(), Value::Null);
            row.extend([
                Value::BigInt(offset * 1_000),
                Value::Integer(0),
                Value::BigInt(offset),
            ]);
            (entry, row)
        };

        self.records
            .push(rows.into_iter().zip(0..).map(record).collect());
    }

    fn plan(&self, query: &str) -> anyhow::Result<PlannedQuery> {
        Ok(plan(
            &parse_query(query, &NoTypes)?,
            &self.tables,
            &Settings::default(),
        )
        .map_err(|refusal| refusal.error)?)
    }

    /// Runs a query. The output separates values with spaces, and rows with semicolons.
    fn run_with_memory_limit(&mut self, query: &str, max_bytes: usize) -> anyhow::Result<String> {
        self.plan(query)?.run(
            self,
            &Limits {
                max_bytes,
                is_cancelled: Default::default(),
            },
        )?;
        Ok(self
            .rows
            .drain(..)
            .map(|row| texts(&row, " "))
            .collect::<Vec<_>>()
            .join("; "))
    }
}

fn texts(values: &[Value], separator: &str) -> String {
    let text = |value: &Value| match value {
        Value::Null => "-".to_owned(),
        Value::Boolean(value) => value.to_string(),
        Value::Integer(number) => number.to_string(),
        Value::BigInt(number) => number.to_string(),
        Value::Double(number) => format!("{number:?}"),
        Value::Decimal(number) => number.to_plain_string(),
        Value::String(text) => text.to_string(),
        Value::Timestamp(ms) => format_timestamp(*ms),
        Value::Array(items) | Value::Struct(items) => format!("[{}]", texts(items, ",")),
        Value::Map(entries) => {
            format!(
                "{{{}}}",
                texts(
                    &entries
                        .iter()
                        .flat_map(|(key, value)| [key.clone(), value.clone()])
                        .collect::<Row>(),
                    ","
                )
            )
        }
        other => format!("{other:?}"),
    };

    values.iter().map(text).collect::<Vec<_>>().join(separator)
}

fn sample() -> MockHost {
    let mut memory = MockHost::default();
    let trips = [
        (Some("Oslo"), Some(10), 10),
        (Some("Rome"), None, 40),
        (Some("Oslo"), Some(30), 20),
        (None, Some(20), 50),
        (Some("Oslo"), Some(50), 30),
    ];

    let trip = |(city, delay, km): (Option<&str>, Option<i64>, i64)| {
        vec![city.into(), delay.into(), km.into()]
    };
    memory.add(
        "TRIPS",
        SourceKind::Stream,
        &[
            ("CITY", Type::String),
            ("DELAY", Type::BigInt),
            ("KM", Type::BigInt),
        ],
        trips.map(trip),
    );

    let weather =
        [("Oslo", 7), ("Bern", 20)].map(|(city, rain)| vec![city.into(), Value::Integer(rain)]);
    memory.add(
        "WEATHER",
        SourceKind::Stream,
        &[("CITY", Type::String), ("RAIN", Type::Integer)],
        weather,
    );

    let names = [
        &["Rome", "old"][..],
        &["Oslo", "Norway"],
        &["Bern", "gone"],
        &["Rome", "Italy"],
        &["Bern"],
    ];

    let row = |texts: &[&str]| texts.iter().map(|text| Value::from(*text)).collect();
    memory.add(
        "CITIES",
        SourceKind::Table,
        &[("NAME", Type::String), ("COUNTRY", Type::String)],
        names.map(row),
    );

    let times = [
        "2026-01-01T10:00:00.5Z",
        "2026-01-01T10:00:00Z",
        "2026-01-01T11:00:00+02:00",
    ];
    let tags = [
        Value::array(["a", "b"].map(Value::from)),
        Value::array([]),
        Value::Null,
    ];
    let events = times
        .into_iter()
        .zip(tags)
        .zip(1_i64..)
        .map(|((at, tags), id)| vec![at.into(), tags, Value::structure([id.into()])]);

    let columns = [
        ("T", Type::TimeText(TimeForm::Instant)),
        ("TAGS", Type::array(Type::String)),
        ("USER", Type::Struct([("ID".into(), Type::BigInt)].into())),
    ];
    memory.add("EVENTS", SourceKind::Stream, &columns, events);

    let noon = ["2026-01-01T14:00:00+02:00", "2026-01-01T12:00:00Z"].map(|text| vec![text.into()]);
    memory.add(
        "NOON",
        SourceKind::Stream,
        &[("T", Type::TimeText(TimeForm::Instant))],
        noon,
    );

    let date = Type::TimeText(TimeForm::Date);
    let columns = [
        ("PRICE", Type::BigInt),
        ("FEE", Type::String),
        ("ZIP", Type::String),
        ("DUE", date),
        ("SEEN", Type::TimeText(TimeForm::Local)),
    ];

    let sales = [
        (25, ["99.50", "20095", "2026-03-04", "2026-03-01T09:00"]),
        (8, ["108.50", "01067", "2026-03-02", "2026-03-01T10:00"]),
    ];
    memory.add(
        "shop_sales",
        SourceKind::Stream,
        &columns,
        sales.map(|(price, texts)| [vec![Value::BigInt(price)], row(&texts)].concat()),
    );
    memory
        .tables
        .last_mut()
        .unwrap()
        .columns
        .iter_mut()
        .for_each(|column| column.is_inferred = column.role == Role::Value);

    memory
}

/// Runs each query twice: with memory for the fast paths, and with too little for them.
#[track_caller]
fn check(cases: &[(&str, &str)]) {
    let mut wrong = Vec::new();
    for ((query, expected), max_bytes) in cases
        .iter()
        .flat_map(|case| [(case, 1 << 30), (case, 1_000)])
    {
        let answer = sample()
            .run_with_memory_limit(query, max_bytes)
            .unwrap_or_else(|error| error.to_string());
        wrong.extend((answer != *expected).then(|| {
            format!("{query}\n  gives {answer}\n  not   {expected}\n  in {max_bytes} bytes")
        }));
    }
    assert!(wrong.is_empty(), "{}", wrong.join("\n"));
}
