//! Formats new offsets: Kafka's padded columns, CSV, a table, JSON.
//!
//! Source: `OffsetsUtils.printOffsetsToReset`, `CsvUtils`.

use std::collections::BTreeMap;
use std::fmt::Write;

use ottla_cli::output::{Elide, Table, TableCell, max_width, number, pad, text};
use ottla_wire::common::escape;
use ottla_wire::common::topic_partition::TopicPartition;
use serde::Serialize;

pub(crate) type NewOffsets = BTreeMap<TopicPartition, i64>;

/// Formats a reset as Kafka's tools do, with a newline before each row and at the end.
pub(crate) fn reset_plain(groups: &BTreeMap<String, NewOffsets>) -> String {
    let partitions = groups.values().flat_map(BTreeMap::keys);
    let group_width = max_width(groups.keys().map(String::as_str), 15);
    let topic_width = max_width(partitions.map(|partition| partition.topic.as_str()), 15);
    reset_columns(groups, [group_width, topic_width, 10, 0])
}

/// Does the same as [`reset_plain`] with these column widths.
pub(crate) fn reset_columns(groups: &BTreeMap<String, NewOffsets>, widths: [usize; 4]) -> String {
    let line = |cells: [&str; 4]| {
        let columns: Vec<_> = cells.into_iter().zip(widths).collect();
        format!("\n{}", pad(&columns))
    };

    let mut lines = String::new();
    if !groups.is_empty() {
        lines.push_str(&line(["GROUP", "TOPIC", "PARTITION", "NEW-OFFSET"]));
    }
    for (group, offsets) in groups {
        for (partition, offset) in offsets {
            lines.push_str(&line([
                group,
                &partition.topic,
                &partition.partition.to_string(),
                &offset.to_string(),
            ]));
        }
    }
    lines.push('\n');
    lines
}

/// Formats a reset as lines of `TOPIC,PARTITION,OFFSET`. If there can be several groups, each line
/// begins with the group. An empty line ends the text, as in Kafka.
pub(crate) fn reset_csv(
    groups: &BTreeMap<String, NewOffsets>,
    single_group: bool,
    quotes_like_kafka: bool,
) -> String {
    let field = if quotes_like_kafka {
        escape_csv_like_kafka
    } else {
        escape_csv
    };

    let mut lines = String::new();
    for (group, offsets) in groups {
        for (partition, offset) in offsets {
            if !single_group {
                let _ = write!(lines, "{},", field(group));
            }
            let topic = field(&partition.topic);
            let _ = writeln!(lines, "{topic},{},{offset}", partition.partition);
        }
    }
    lines.push('\n');
    lines
}

/// Escapes a name as a CSV field that spreadsheets treat as text and `--from-file` reads back.
fn escape_csv(name: &str) -> String {
    let text = escape::escape_csv_cell(name);
    // Some spreadsheets split at semicolons, and `sep=` at the start of a file sets the separator.
    if text.contains([',', ';', '"', ' ', '=']) {
        quoted(&text)
    } else {
        text.into_owned()
    }
}

/// Escapes a name as Jackson's CSV writer does, which always quotes long names.
fn escape_csv_like_kafka(name: &str) -> String {
    let is_long = name.encode_utf16().count() > 24;
    if is_long || name.contains(|character| character <= ',' || character == '\\') {
        quoted(name)
    } else {
        name.to_owned()
    }
}

fn quoted(text: &str) -> String {
    format!("\"{}\"", text.replace('"', "\"\""))
}

#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct ResetRow<'a> {
    pub(crate) group: &'a str,
    pub(crate) topic: &'a str,
    pub(crate) partition: i32,
    pub(crate) new_offset: i64,
}

pub(crate) fn reset_rows(groups: &BTreeMap<String, NewOffsets>) -> Vec<ResetRow<'_>> {
    let mut rows = Vec::new();
    for (group, offsets) in groups {
        rows.extend(offsets.iter().map(|(partition, &new_offset)| ResetRow {
            group,
            topic: &partition.topic,
            partition: partition.partition,
            new_offset,
        }));
    }
    rows
}

pub(crate) fn reset_table(groups: &BTreeMap<String, NewOffsets>) -> Table {
    let mut table = Table::new([
        text("GROUP").cut(Elide::Middle),
        text("TOPIC").cut(Elide::Middle),
        number("PARTITION").or("PART"),
        number("NEW-OFFSET"),
    ]);

    for row in reset_rows(groups) {
        table.row([
            TableCell::from(row.group),
            row.topic.into(),
            row.partition.into(),
            row.new_offset.into(),
        ]);
    }
    table
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn reset_columns_and_csv_match_kafka() {
        let offsets: NewOffsets = [
            (TopicPartition::new("t", 1), 5),
            (TopicPartition::new("t", 0), 3),
        ]
        .into();
        let groups: BTreeMap<String, NewOffsets> = [("g".to_owned(), offsets)].into();
        assert_eq!(
            reset_plain(&groups),
            "\nGROUP           TOPIC           PARTITION  NEW-OFFSET\n\
             g               t               0          3\n\
             g               t               1          5\n"
        );
        assert_eq!(reset_plain(&BTreeMap::new()), "\n");
        assert_eq!(reset_csv(&groups, true, false), "t,0,3\nt,1,5\n\n");
        assert_eq!(reset_csv(&groups, false, false), "g,t,0,3\ng,t,1,5\n\n");
    }
}
