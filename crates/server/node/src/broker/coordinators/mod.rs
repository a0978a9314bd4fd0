//! The coordinators of this broker. [`ottla_coordinator`] decides, and the files here run it on
//! the partitions that this broker leads.
//!
//! [`group`], [`transaction`] and [`share`] each follow the metadata, load the state of a partition
//! when this broker begins to lead it, and pass requests on. All three write and read their
//! partitions through [`log`]. The other files contain what they also need: producer ids, topics
//! that do not exist yet, and the check of a transaction's first records.

pub(crate) mod add_partitions_to_txn;
pub(crate) mod auto_topic_creation;
pub(crate) mod end_offsets;
pub(crate) mod group;
pub(crate) mod log;
pub(crate) mod markers;
pub(crate) mod producer_ids;
pub(crate) mod share;
pub(crate) mod share_persister;
pub(crate) mod streams_topics;
pub(crate) mod topics_in_creation;
pub(crate) mod transaction;
pub(crate) mod transaction_verification;
