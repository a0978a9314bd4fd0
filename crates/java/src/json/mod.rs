//! JSON as Jackson reads and writes it.
