//! Tests of backups, and of `ottla restore` for lost disks and deleted topics.

mod backups;
mod checkpoints;
mod cluster;
mod consistency;
mod copies;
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
