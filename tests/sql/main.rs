//! The server and the shell of ottla's SQL, on real processes.

mod ad_hoc;
mod budgets;
mod fixture;
mod guarantees;
mod offsets;
mod progress;
mod pulls;
mod routes;
mod servers;
mod shell;
mod statements;
