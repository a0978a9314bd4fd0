//! Runs a plan. Each `Read` fills a table of a temporary database, and SQLite does the rest.
//!
//! SQLite sorts in order to group, and can only sort what has been stored. So [`reading`] has three
//! shortcuts for one table: rows that need no more go straight to the host, groups are kept in a hash
//! table while they fit into memory, and of the first few rows in some order only those are stored.

mod blocks;
mod database;
mod inputs;
mod reading;
mod remembered;
mod scalars;
mod statements;

use std::collections::HashMap;

use self::database::Database;
use self::reading::Reader;
use self::statements::Writer;
use crate::limits::Limits;
use crate::plan::{Op, Program};
use crate::tables::Host;

pub(crate) fn run(program: &Program, host: &mut dyn Host, limits: &Limits) -> anyhow::Result<()> {
    let mut reader = Reader::new(host, limits);
    if let Op::Read(read) = &program.root.op
        && read.is_in(&program.order)
    {
        return reader.stream(read, &program.shown);
    }
    let database = Database::open(limits)?;
    let mut writer =
        Writer { program, database: &database, reader, shared: HashMap::new(), subqueries: HashMap::new(), mentions: 0, names: 0 };
    let outcome = writer.result().and_then(|statement| database.each_row(&statement, program, writer.reader.host));
    database.report_failures(writer.reader.host);
    outcome
}
