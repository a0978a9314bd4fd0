//! The formats in which ottla's SQL reads and writes records.
