//! The server of ottla's SQL.
