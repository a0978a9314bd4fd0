//! Standard SQL.
