//! Answers ad-hoc queries with topics as their tables.
