//! The dead letters of a sink: `queue` reads them, `causes` lists them, `resend` resends them.
//!
//! Invariant: nothing here deletes a dead letter.

mod causes;
mod queue;
mod resend;

pub(crate) use causes::list;
pub use causes::{Cause, count_by_cause};
pub use queue::{CONSUMER_PROPERTIES, Queue, dead_letter_topic};
pub use resend::ResendJob;
pub(crate) use resend::{ResendRequest, resend};
