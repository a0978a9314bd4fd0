//! The stores below tiered storage. The clouds and their metadata services are mocks on loopback.

mod clouds;
mod logins;
mod mock;
mod parts;
mod settings;
mod stores;
