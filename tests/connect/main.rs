//! Kafka Connect on real processes, with the connectors that need no other server.

mod fixture;
