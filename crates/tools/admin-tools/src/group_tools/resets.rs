//! Formats new offsets: Kafka's padded columns, CSV, a table, JSON.
//!
//! Source: `OffsetsUtils.printOffsetsToReset`, `CsvUtils`.

use std::collections::BTreeMap;
use std::fmt::Write;

use ottla_cli::output::{Elide, max_width, number, or_dash, pad, text};
use ottla_cli::report::Report;
use ottla_operations::groups::Kind;
use ottla_operations::groups::offsets::OffsetsByGroup;
use ottla_wire::common::escape;
use ottla_wire::common::topic_partition::TopicPartition;

/// Formats a reset as Kafka's tools do, with a newline before each row and at the end.
pub(crate) fn reset_plain(kind: Kind, groups: &OffsetsByGroup) -> String {
    let partitions = groups.values().flat_map(BTreeMap::keys);
    let group_width = max_width(groups.keys().map(String::as_str), 15);
    let topic_width = max_width(partitions.map(|partition| partition.topic.as_str()), 15);
    let widths = match kind {
        Kind::Consumer | Kind::Share => [group_width, topic_width, 10, 0],
        Kind::Streams => [30, 30, 10, 15],
    };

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
    groups: &OffsetsByGroup,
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
    // A line that begins with `#` would be read as a comment.
    if text.contains([',', ';', '"', ' ', '=', '#']) {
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

pub(crate) struct ResetRow<'a> {
    group: &'a str,
    partition: &'a TopicPartition,
    old: Option<i64>,
    new: i64,
}

pub(crate) fn reset_rows<'a>(new: &'a OffsetsByGroup, old: &OffsetsByGroup) -> Vec<ResetRow<'a>> {
    let mut rows = Vec::new();
    for (group, offsets) in new {
        rows.extend(offsets.iter().map(|(partition, &new)| ResetRow {
            group,
            partition,
            old: old.get(group).and_then(|old| old.get(partition)).copied(),
            new,
        }));
    }
    rows
}

/// With `shows_changes`, the table also has the old offsets and how far they move.
pub(crate) fn reset_report<'a>(
    rows: &'a [ResetRow<'a>],
    shows_changes: bool,
) -> Report<'a, ResetRow<'a>> {
    let change = |row: &ResetRow<'_>| {
        or_dash(&row.old.map(|old| match row.new.saturating_sub(old) {
            0 => "0".to_owned(),
            change => format!("{change:+}"),
        }))
    };

    Report::new(rows)
        .column("group", text("GROUP").cut(Elide::Middle), |row| row.group)
        .column("topic", text("TOPIC").cut(Elide::Middle), |row| {
            &row.partition.topic
        })
        .column("partition", number("PARTITION").or("PART"), |row| {
            row.partition.partition
        })
        .table_only(number("OLD-OFFSET").or("OLD"), |row| or_dash(&row.old))
        .shown_if(shows_changes)
        .column("newOffset", number("NEW-OFFSET").or("NEW"), |row| row.new)
        .table_only(number("CHANGE").optional(), change)
        .shown_if(shows_changes)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn reset_columns_and_csv_match_kafka() {
        let offsets: BTreeMap<_, _> = [
            (TopicPartition::new("t", 1), 5),
            (TopicPartition::new("t", 0), 3),
        ]
        .into();
        let groups: OffsetsByGroup = [("g".to_owned(), offsets)].into();
        assert_eq!(
            reset_plain(Kind::Consumer, &groups),
            "\nGROUP           TOPIC           PARTITION  NEW-OFFSET\n\
             g               t               0          3\n\
             g               t               1          5\n"
        );
        assert_eq!(reset_plain(Kind::Consumer, &BTreeMap::new()), "\n");
        assert_eq!(reset_csv(&groups, true, false), "t,0,3\nt,1,5\n\n");
        assert_eq!(reset_csv(&groups, false, false), "g,t,0,3\ng,t,1,5\n\n");
    }

    #[test]
    fn streams_reset_columns_match_kafka() {
        let groups = [(
            "g".to_owned(),
            BTreeMap::from([(TopicPartition::new("t", 0), 3)]),
        )]
        .into();
        assert_eq!(
            reset_plain(Kind::Streams, &groups),
            "\nGROUP                          TOPIC                          PARTITION  NEW-OFFSET     \n\
             g                              t                              0          3              \n"
        );
        assert_eq!(reset_plain(Kind::Streams, &BTreeMap::new()), "\n");
    }
}
