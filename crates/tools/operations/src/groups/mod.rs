//! Operations on consumer, share and streams groups, for their tools, `browse` and the console.
//!
//! | Question or change | Module |
//! |---|---|
//! | Which groups and partitions does a request mean? | [`select`], [`partitions`] |
//! | What are their members, offsets and lag? | [`describe`], [`offsets`], [`streams`], [`lag`] |
//! | Does a group keep up, and is its lag within limits? | [`status`], [`lag_check`] |
//! | Reset offsets, delete groups | [`reset`], [`delete`] |
//!
//! Invariant: a `plan` sends no request that changes anything.

pub mod delete;
pub mod describe;
mod error;
pub mod internal_topics;
mod kind;
pub mod lag;
pub mod lag_check;
pub mod offsets;
pub mod offsets_file;
pub mod partitions;
pub mod reset;
pub mod select;
pub mod status;
pub mod streams;
pub mod subscription;
pub mod target;

pub use error::{GroupError, TopicError, partitions_error, stop_members_hint};
pub use kind::Kind;
