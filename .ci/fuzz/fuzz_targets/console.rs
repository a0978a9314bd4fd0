//! Fuzzes the web console's cursors and filters (first line) with a key and a value. Cursors must
//! round-trip, and generated conditions must parse.
#![no_main]

use libfuzzer_sys::fuzz_target;
use ottla_console::fuzz::{filter_matches, redact_record, round_trip_cursor};

fuzz_target!(|bytes: &[u8]| {
    let mut lines = bytes.splitn(3, |byte| *byte == b'\n');
    let [first, key, value] = [(); 3].map(|()| lines.next().unwrap_or_default());
    let text = String::from_utf8_lossy(first);
    if let Some(written) = round_trip_cursor(&text) {
        assert_eq!(round_trip_cursor(&written).as_ref(), Some(&written));
    }
    let mut filter = text.parse().unwrap_or_default();
    let _ = filter_matches(&filter, key, value);
    if let Some((path, operand)) = text.split_once(' ').filter(|_| text.len() < 40) {
        filter = Default::default();
        for is in ["==", "<", "contains"] {
            for (name, text) in [("path", path), ("is", is), ("value", operand)] {
                filter["field"][name] = text.into();
            }
            filter_matches(&filter, key, value).expect("a comparison is data");
        }
    }
    for topic in [
        "connect-configs",
        "connect-offsets",
        "_confluent-ksql-default__command_topic",
    ] {
        redact_record(topic, key, value);
    }
});
