//! What ottla's other crates need from the client. It is not part of the API, and may change in any
//! release.

pub use crate::group::classic::{BoxFuture, Group, GroupProtocol, GroupSettings, Interruption, Next};
