//! Runs the state machines of [`ottla_coordinator`] on the partitions that this broker leads.
//!
//! [`group`], [`transaction`] and [`share`] each load a partition's state when this broker becomes
//! its leader, and route requests to it. They read and write through [`log`]. The other modules
//! provide producer ids, topic auto-creation and transaction verification.

pub mod add_partitions_to_txn;
pub mod auto_topic_creation;
pub mod end_offsets;
pub mod group;
pub(crate) mod log;
pub mod loss_check;
pub(crate) mod markers;
pub mod orphaned_transactions;
pub mod producer_ids;
pub mod producer_lookup;
pub mod share;
pub mod share_persister;
pub mod streams_topics;
pub(crate) mod topics_in_creation;
pub mod transaction;
pub(crate) mod transaction_verification;
