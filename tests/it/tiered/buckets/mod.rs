//! Tests of the object stores for tiered storage. Cloud services are mocked on loopback.

mod clouds;
mod logins;
mod mock;
mod parts;
mod quirks;
mod settings;
mod stores;
