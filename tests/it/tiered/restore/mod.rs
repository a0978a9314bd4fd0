//! Backups, and `ottla restore` for a cluster that has lost its disks and for a deleted topic.

mod backups;
mod cluster;
mod deleted_topics;
pub(super) mod fixture;
mod formatted;
mod live;
mod mistakes;
mod retention;
mod secrets;
mod sources;
mod stops;
mod unknown;
