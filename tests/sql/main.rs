//! The server of ottla's SQL, on real processes.

mod fixture;
mod routes;
mod servers;
mod statements;
