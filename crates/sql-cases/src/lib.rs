//! Runs test cases of ottla's SQL.
