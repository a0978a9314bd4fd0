//! Compares the records of two copies of a batch, either of which may be compacted.

use ottla_wire::protocol::batch::{BatchHeader, BatchView};

/// Returns whether the batches have the same offset range and their common records are equal.
/// Unreadable records are ignored here, because the per-log check reports them.
pub(super) fn are_consistent(one: &BatchView<'_>, other: &BatchView<'_>) -> bool {
    if immutable_header_fields(one.header()) != immutable_header_fields(other.header()) {
        return false;
    }

    let mut ours = one.records().map_while(Result::ok).peekable();
    let mut theirs = other.records().map_while(Result::ok).peekable();
    while let (Some(our), Some(their)) = (ours.peek(), theirs.peek()) {
        let order = our.offset.cmp(&their.offset);
        if order.is_eq() && our != their {
            return false;
        }

        // Advance the side that is behind, or both.
        if order.is_le() {
            ours.next();
        }
        if order.is_ge() {
            theirs.next();
        }
    }

    true
}

/// Returns the fields that compaction never changes.
fn immutable_header_fields(header: &BatchHeader) -> impl PartialEq {
    (
        header.base_offset,
        header.last_offset(),
        header.partition_leader_epoch,
        header.producer_id,
        header.producer_epoch,
        header.is_transactional(),
        header.is_control(),
    )
}
