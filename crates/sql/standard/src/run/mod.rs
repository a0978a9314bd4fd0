//! Runs a plan. Each `Read` fills a table of a temporary database, and SQLite does the rest.
//!
//! SQLite must store rows to sort or group them. [`reading`] has three single-table fast paths:
//! streaming, hash aggregation while the groups fit in memory, and storing only the top N rows.

mod blocks;
mod database;
mod inputs;
mod memoize;
mod reading;
mod scalars;
mod statements;

use std::collections::HashMap;

use self::database::Database;
use self::reading::Reader;
use self::statements::SqliteGenerator;
use crate::limits::Limits;
use crate::plan::{Op, QueryPlan};
use crate::tables::Host;

pub(crate) fn run(program: &QueryPlan, host: &mut dyn Host, limits: &Limits) -> anyhow::Result<()> {
    let mut reader = Reader::new(host, limits);
    if let Op::Read(read) = &program.root.op
        && read.is_sorted_by_keys(&program.order)
    {
        return reader.stream(read, &program.shown);
    }
    let database = Database::open(limits)?;
    let mut writer =
        SqliteGenerator { program, database: &database, reader, shared: HashMap::new(), subqueries: HashMap::new(), mentions: 0, names: 0 };
    let outcome = writer.result().and_then(|statement| database.each_row(&statement, program, writer.reader.host));
    database.report_failures(writer.reader.host);
    outcome
}
