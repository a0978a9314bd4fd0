//! The expressions and functions of ottla's SQL.
