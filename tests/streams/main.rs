//! Streams applications against a broker in the same process.

mod alone;
mod failures;
mod fixture;
mod group;
mod proxy;
mod state;
mod topics;
mod work;
