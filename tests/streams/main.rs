//! Tests of Streams applications against an in-process broker.

mod alone;
mod at_least_once;
mod failures;
mod fixture;
mod group;
mod offsets;
mod proxy;
mod refusals;
mod repartitions;
mod routing;
mod stalls;
mod state;
mod topics;
mod upgrades;
mod work;
