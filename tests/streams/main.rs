//! Streams applications against a broker in the same process.

mod alone;
mod at_least_once;
mod failures;
mod fixture;
mod group;
mod offsets;
mod proxy;
mod refusals;
mod routing;
mod stalls;
mod state;
mod topics;
mod upgrades;
mod work;
