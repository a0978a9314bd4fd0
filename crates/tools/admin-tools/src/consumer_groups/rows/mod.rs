//! The output of `kafka-consumer-groups`: Kafka's padded columns, tables and JSON.

mod members;
mod offsets;
mod states;
mod totals;

pub(super) use members::{GroupMembers, Member, members_plain, members_table};
pub(super) use offsets::{GroupOffsets, offsets_plain, offsets_table, partitions, status_text};
pub(super) use states::{GroupState, state_plain, state_table};
pub(super) use totals::totals_table;
