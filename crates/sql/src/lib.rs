//! The engine of ottla's SQL: it checks statements and compiles them onto ottla's Streams.
