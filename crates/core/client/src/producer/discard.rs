//! Lets a service choose that dropping its producer discards the unsent records.

use std::sync::atomic::Ordering;

use super::Producer;

/// Makes a producer stop at once when it is dropped, without a warning. This is for a service that
/// repeats unfinished work, whose old records could otherwise arrive after their successors.
pub fn discard_on_drop(producer: Producer) -> Producer {
    let discards = &producer.shared.discards_on_drop;
    discards.store(true, Ordering::Relaxed);
    producer
}
