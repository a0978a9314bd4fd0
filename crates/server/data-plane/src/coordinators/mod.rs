//! Runs the state machines of [`ottla_coordinator`] on the partitions that this broker leads.
//!
//! [`group`], [`transaction`] and [`share`] each follow the metadata, load the state of a partition
//! when this broker begins to lead it, and pass requests on. All three write and read their
//! partitions through [`log`]. The other files contain what they also need: producer ids, topics
//! that do not exist yet, and the check of a transaction's first records.

pub mod add_partitions_to_txn;
pub mod auto_topic_creation;
pub mod end_offsets;
pub mod group;
pub(crate) mod log;
pub(crate) mod markers;
pub mod producer_ids;
pub mod share;
pub mod share_persister;
pub mod streams_topics;
pub(crate) mod topics_in_creation;
pub mod transaction;
pub(crate) mod transaction_verification;
