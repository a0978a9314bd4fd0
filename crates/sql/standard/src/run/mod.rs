//! Runs a plan. Each `Read` fills a table of a temporary database, and SQLite does the rest.
//!
//! SQLite must store rows to sort or group them. The fast paths in [`streaming`], [`hash_join`] and
//! [`reduction`] avoid that while their data fits in memory.

mod blocks;
mod database;
mod hash_join;
mod inputs;
mod key;
mod memoize;
mod reading;
mod reduction;
mod scalars;
mod statements;
mod streaming;

use std::collections::HashMap;

use self::database::Database;
use self::reading::Reader;
use self::statements::SqliteGenerator;
pub(crate) use self::streaming::Pipeline;
use crate::limits::Limits;
use crate::plan::QueryPlan;
use crate::tables::Host;

pub(crate) fn run(program: &QueryPlan, host: &mut dyn Host, limits: &Limits) -> anyhow::Result<()> {
    if let Some(pipeline) = Pipeline::new(program) {
        return pipeline.run(&program.shown, host, limits);
    }
    let reader = Reader::new(host, limits);
    let database = Database::open(limits)?;
    let mut writer = SqliteGenerator {
        program,
        database: &database,
        reader,
        shared: HashMap::new(),
        subqueries: HashMap::new(),
        mentions: 0,
        names: 0,
    };
    let outcome = writer
        .result()
        .and_then(|statement| database.each_row(&statement, program, writer.reader.host));
    database.report_failures(writer.reader.host);
    outcome
}
