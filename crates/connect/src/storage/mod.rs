//! What workers keep in topics.

mod failure;
mod log;
mod status;
mod topic;

pub(crate) use self::log::{LogClients, TopicLog};
pub(crate) use self::status::{State, Status};
pub(crate) use self::topic::InternalTopic;
