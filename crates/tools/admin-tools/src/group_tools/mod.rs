//! What the consumer, share and streams group tools share. `arguments` builds a `request`. The
//! files named after actions run it with `ottla_operations::groups`, prompt, and print the result.
//! `errors` words what goes wrong.

pub(crate) mod arguments;
pub(crate) mod assignment;
pub mod behavior;
pub(crate) mod columns;
pub(crate) mod connection;
pub(crate) mod delete_offsets;
pub(crate) mod deletion;
pub mod errors;
pub mod lag;
pub(crate) mod list;
mod plan_file;
pub(crate) mod request;
pub(crate) mod reset;
pub(crate) mod reset_flags;
pub(crate) mod reset_report;
pub(crate) mod resets;
