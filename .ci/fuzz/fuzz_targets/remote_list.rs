//! Fuzzes tiered storage's two internal topics, the decisions based on them, and the store marker.
#![no_main]

use libfuzzer_sys::fuzz_target;
use ottla_tiered_storage::list::{ReplicaView, Retention, SegmentList};
use ottla_tiered_storage::marker::{OwnerLog, OwnerMarker, OwnerRecord};
use ottla_tiered_storage::records::Event;

fuzz_target!(|values: Vec<Vec<u8>>| {
    let (mut list, mut notes) = (SegmentList::default(), OwnerLog::default());
    for value in values {
        let _ = OwnerMarker::parse(&value);
        if let Some((key, value)) = String::from_utf8_lossy(&value).split_once('=') {
            notes.apply(&OwnerRecord {
                key: key.to_owned(),
                value: Some(value.to_owned()),
            });
        }
        if let Ok(Some(event)) = Event::decode(value.into()) {
            list.apply(&event);
        }
    }
    let view = ReplicaView {
        list: &list,
        epochs: &[(0, 0), (2, 9)],
        log_start_offset: 0,
        local_log_start_offset: 20,
        log_end_offset: 99,
        without: &[],
    };
    assert!(view.highest_remote_offset() < 99);
    assert!(
        view.expiry(Retention { ms: 5, bytes: 5 }, &[], 9)
            .log_start_offset
            <= 99
    );
    let _ = (view.garbage(2, true), view.proven_log_start_offset());
});
