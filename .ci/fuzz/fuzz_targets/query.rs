//! Fuzzes a filter (first line) and a value. Full and partial decoding must give the same filter
//! result, and the value must be printable on a terminal.
#![no_main]

use libfuzzer_sys::fuzz_target;
use ottla_record_tools::query::Query;
use ottla_record_tools::readable::{self, Layout};
use ottla_record_tools::to_print::{AS_BYTES, PrintableRecord};
use ottla_wire::common::escape;
use ottla_wire::protocol::batch::TimestampType;

fuzz_target!(|bytes: &[u8]| {
    let mut lines = bytes.splitn(2, |byte| *byte == b'\n');
    let (filter, value) = (
        String::from_utf8_lossy(lines.next().unwrap_or_default()),
        lines.next(),
    );
    readable::render_tokens(value.unwrap_or_default(), Layout::Indented, &mut |_, _| {});
    readable::render_tokens(
        value.unwrap_or_default(),
        Layout::OneLine,
        &mut |_, text| assert!(!text.contains(escape::is_terminal_control)),
    );
    let (Ok(mut some), Ok(mut all)) = (
        Query::compile_selection(&filter),
        Query::compile_selection(&format!(". | {filter}")),
    ) else {
        return;
    };
    let record = PrintableRecord {
        topic: "t",
        partition: 0,
        offset: 0,
        leader_epoch: None,
        delivery_count: None,
        timestamp: 0,
        timestamp_type: TimestampType::CreateTime,
        key: value,
        value,
        headers: &[],
        shown: AS_BYTES,
    };
    let (Ok(of_some), Ok(of_all)) = (some.select(&record, false), all.select(&record, false))
    else {
        return;
    };
    // Partial decoding skips data that may be too deeply nested or invalid.
    let is_too_deep = all
        .notices("")
        .iter()
        .any(|notice| notice.ends_with("levels"));
    assert!(of_some == of_all || is_too_deep || !some.reads()[1] || filter.contains("now"));
});
