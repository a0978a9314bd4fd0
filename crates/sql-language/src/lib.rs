//! The types, values and grammar of ottla's SQL.
