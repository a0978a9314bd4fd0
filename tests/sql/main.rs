//! End-to-end tests of the SQL server and shell.

mod ad_hoc;
mod budgets;
mod fixture;
mod guarantees;
mod offsets;
mod progress;
mod pulls;
mod records;
mod routes;
mod schema_changes;
mod servers;
mod shell;
mod statements;
