//! Generates random topologies and inputs, and prints the output of `ottla::streams`.
//!
//! `streams_oracle FIRST COUNT` prints a line of JSON for each seed. Without arguments it reads
//! such lines and computes their output again. tests/interop/streams/StreamsOracle.java compares
//! it with Java's.

mod cases;
mod operators;

use std::io::{BufRead, BufWriter, Write};

use ottla_streams_core::{BoxError, Bytes, RawRecord, RecordHeader, TestDriver};

use crate::cases::Case;

fn main() -> Result<(), BoxError> {
    let numbers: Vec<u64> = std::env::args()
        .skip(1)
        .map(|word| word.parse())
        .collect::<Result<_, _>>()?;
    let mut out = BufWriter::new(std::io::stdout().lock());
    let mut print = |mut case: Case| -> Result<(), BoxError> {
        case.written = run(&case).map_err(|error| format!("seed {}: {error}", case.seed))?;
        serde_json::to_writer(&mut out, &case)?;
        Ok(out.write_all(b"\n")?)
    };

    match numbers[..] {
        [first, count] => {
            (first..first + count).try_for_each(|seed| print(cases::generate(seed)))?
        }
        [] => std::io::stdin()
            .lock()
            .lines()
            .try_for_each(|line| print(serde_json::from_str(&line?)?))?,
        _ => return Err("usage: streams_oracle [FIRST COUNT]".into()),
    }

    Ok(out.flush()?)
}

/// Returns the output for each input record, grouped by topic, one record per line.
fn run(case: &Case) -> Result<Vec<String>, BoxError> {
    let mut driver = TestDriver::named("app", |app| operators::build(app, &case.operators))?;
    driver.set("emit.final.compat", "in_memory")?;

    let mut seen = std::collections::HashMap::new();
    let mut written = Vec::new();
    for (topic, key, value, timestamp, has_header) in &case.records {
        let mut record = RawRecord::new(
            key.clone().map(Bytes::from),
            value.clone().map(Bytes::from),
            *timestamp,
        );
        record.headers.extend(has_header.then(|| RecordHeader {
            key: "h".into(),
            value: Some(timestamp.to_string().into()),
        }));
        driver.pipe(&format!("in-{topic}"), record)?;

        let mut text = String::new();
        for topic in driver
            .topics()
            .into_iter()
            .filter(|topic| !topic.starts_with("in-"))
        {
            let records = driver.records(topic);
            let from = seen.insert(topic.to_owned(), records.len()).unwrap_or(0);
            let mut lines: Vec<_> = records[from..]
                .iter()
                .map(|record| line(topic, record))
                .collect();
            // Java writes a suppression buffer's changelog in hash order, so ignore the order.
            if topic.contains("held") {
                lines.sort_unstable();
            }
            text.extend(lines);
        }

        written.push(text);
    }

    Ok(written)
}

fn line(topic: &str, record: &RawRecord) -> String {
    let mut line = topic.to_owned();
    let mut append = |bytes: Option<&Bytes>| {
        line.push_str(if bytes.is_some() { " x" } else { " null" });
        for byte in bytes.map_or(&[][..], |bytes| bytes) {
            line.extend(
                [byte >> 4, byte & 15]
                    .map(|digit| char::from(b"0123456789abcdef"[usize::from(digit)])),
            );
        }
    };
    append(record.key.as_ref());
    append(record.value.as_ref());

    // Ignore the headers of other changelogs: Java writes some that restoration never reads.
    if !topic.ends_with("-changelog") || topic.contains("held") {
        record
            .headers
            .iter()
            .for_each(|header| append(header.value.as_ref()));
    }

    // Omit timestamps of buffer changelogs, for which Java uses wall-clock time.
    if topic.contains("held") || topic.contains("-Buffer-") {
        format!("{line}\n")
    } else {
        format!("{line} @{}\n", record.timestamp)
    }
}
