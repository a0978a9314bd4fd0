//! The commands and the shell of ottla's SQL.
