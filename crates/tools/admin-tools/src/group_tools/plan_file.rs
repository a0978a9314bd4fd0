//! Reads the CSV file for `--reset-offsets --from-file`. It may be `--export` output edited in a
//! spreadsheet, so the parser accepts any encoding and line ending; comma, semicolon or tab
//! separators; quotes; a header; and empty rows.
//!
//! Invariant: if one row cannot be understood, the whole file is rejected, so that a reset is never
//! incomplete. Kafka's tool reads a missing number as 0, which moves a group back to the start;
//! this tool does so only with `KAFKA_CLI_COMPAT`. Source: `OffsetsUtils.parseResetPlan`,
//! `CsvUtils`.

use std::collections::BTreeMap;

use ottla_cli::exit::{Failure, excerpt};
use ottla_wire::common::escape::unescape_csv_cell;
use ottla_wire::common::text;
use ottla_wire::common::topic_partition::TopicPartition;

use super::resets::NewOffsets;

/// The new offsets of each group.
pub(crate) type Plan = BTreeMap<String, NewOffsets>;

/// Reads a reset plan. If `groups` (from `--group`) has one entry, rows may omit the group.
pub(crate) fn read(path: &str, groups: &[&str], like_kafka: bool) -> Result<Plan, Failure> {
    if like_kafka {
        let text = std::fs::read_to_string(path).map_err(|_| {
            Failure::new(format!("java.io.IOException: Unable to read file {path}"))
        })?;
        return parse_as_kafka(&text, groups, path);
    }

    let bytes = std::fs::read(path)
        .map_err(|error| Failure::new(format!("cannot read {path}: {error}")))?;
    parse(&text::decode(&bytes), groups, path)
}

fn parse(text: &str, groups: &[&str], path: &str) -> Result<Plan, Failure> {
    if text.contains('\0') {
        return Err(Failure::new(format!("{path} is not a text file"))
            .advise("export it from the spreadsheet as CSV"));
    }

    let mut lines = text::lines(text).enumerate().peekable();
    // Skip PowerShell's `#TYPE` line and Excel's `sep=` line.
    lines.next_if(|(_, line)| line.starts_with("#TYPE "));
    let separator = lines
        .next_if(|(_, line)| line.starts_with("sep="))
        .and_then(|(_, line)| line.chars().nth(4))
        .unwrap_or_else(|| find_separator(text));

    let mut plan = Plan::new();
    let mut columns: Option<Columns> = None;
    for (index, line) in lines {
        let number = index + 1;
        let malformed = |cause: String| {
            let message = format!(
                "{path}, line {number}: not [GROUP,]TOPIC,PARTITION,OFFSET: {}",
                excerpt(line.trim())
            );
            Failure::new(message).advise(excerpt(cause))
        };

        let Some(mut fields) = split_fields(line, separator) else {
            return Err(malformed("a quote is not closed".to_owned()));
        };
        // `cells` still counts the empty cells at the end of the row.
        let cells = fields.len();
        while fields.pop_if(|field| field.is_empty()).is_some() {}
        let fields: Vec<String> = fields
            .iter()
            .map(|field| unescape_csv_cell(field))
            .collect();
        if fields.is_empty() {
            continue;
        }

        // The first row determines the columns, by its names or by its length.
        if columns.is_none() && is_header_row(&fields) {
            columns = Some(Columns::from_header(&fields, cells).map_err(malformed)?);
            continue;
        }
        let columns = match &columns {
            Some(columns) => columns,
            None => {
                let guessed = Columns::from_count(fields.len())
                    .ok_or_else(|| malformed(column_count_error(&fields, groups)))?;
                columns.insert(guessed)
            }
        };

        columns.check(&fields, cells).map_err(malformed)?;
        let (group, partition, offset) = columns.parse_row(&fields, groups).map_err(malformed)?;

        let offsets = plan.entry(group.to_owned()).or_default();
        let earlier = offsets.insert(partition.clone(), offset);
        if earlier.is_some_and(|earlier| earlier != offset) {
            let failure = Failure::new(format!(
                "{path}, line {number}: a second offset for {}",
                excerpt(partition.to_string())
            ));
            return Err(failure.advise("keep only the row with the intended offset"));
        }
    }
    Ok(plan)
}

/// The column index of each value, determined from the header or the first row.
struct Columns {
    group: Option<usize>,
    topic: usize,
    partition: usize,
    offset: usize,
    /// The expected number of cells, if the file has unused columns that may be empty.
    cells: Option<usize>,
}

impl Columns {
    /// Returns the `--export` layout with `count` columns, if there is one.
    fn from_count(count: usize) -> Option<Columns> {
        let topic = count.checked_sub(3).filter(|topic| *topic <= 1)?;
        Some(Columns {
            group: topic.checked_sub(1),
            topic,
            partition: topic + 1,
            offset: topic + 2,
            cells: None,
        })
    }

    /// Finds the columns by their names. `cells` is the length of the header, with trailing empty
    /// cells.
    fn from_header(fields: &[String], cells: usize) -> Result<Columns, String> {
        let names: Vec<String> = fields
            .iter()
            .map(|name| name.to_lowercase().replace(['-', '_', ' '], ""))
            .collect();
        let group = find_column(&names, "group")?;
        let topic = find_column(&names, "topic")?;
        let partition = find_column(&names, "partition")?;
        let offset = find_column(&names, "offset")?;

        let (Some(topic), Some(partition), Some(offset)) = (topic, partition, offset) else {
            // Fall back to the layout of `--export` if the other names fit it.
            let exported = Columns::from_count(names.len()).filter(|columns| {
                names[columns.partition].contains("partition")
                    && names[columns.offset].contains("offset")
            });
            return exported.ok_or_else(|| "no column is called TOPIC".to_owned());
        };

        // With four columns, treat the first as the group regardless of its header.
        let has_export_layout = names.len() == 4 && (topic, partition, offset) == (1, 2, 3);
        let group = group.or(has_export_layout.then_some(0));
        let has_other_columns = names.len() > 3 + usize::from(group.is_some());
        Ok(Columns {
            group,
            topic,
            partition,
            offset,
            cells: has_other_columns.then_some(cells),
        })
    }

    /// Validates the length of a row. `cells` includes trailing empty cells.
    fn check(&self, fields: &[String], cells: usize) -> Result<(), String> {
        let last_used = self.topic.max(self.partition).max(self.offset);
        let needed = last_used.max(self.group.unwrap_or(0)) + 1;
        let (count, expected) = match self.cells {
            Some(expected) => (cells, expected),
            None => (fields.len(), needed),
        };
        if count == expected && fields.len() >= needed {
            return Ok(());
        }

        let advice = if count.min(expected) < 3 {
            ""
        } else {
            " (numbers must not contain thousands separators)"
        };
        Err(match fields.len() {
            2 if needed == 3 && self.offset == 2 => "the offset is missing".to_owned(),
            _ if count == expected => "a value is missing".to_owned(),
            _ => {
                format!("the file begins with {expected} columns, and this row has {count}{advice}")
            }
        })
    }

    /// Returns the group, partition and offset of a row that has passed [`Columns::check`].
    fn parse_row<'a>(
        &self,
        fields: &'a [String],
        groups: &[&'a str],
    ) -> Result<(&'a str, TopicPartition, i64), String> {
        let group = match (self.group, groups) {
            (Some(column), _) => fields[column].as_str(),
            (None, [group]) => *group,
            (None, _) => {
                return Err(
                    "the group is missing: a reset of several groups needs it in front".to_owned(),
                );
            }
        };

        let number = &fields[self.partition];
        let Ok(partition @ 0..) = number.parse::<i32>() else {
            return Err(format!("'{number}' is not a partition's number"));
        };
        let number = &fields[self.offset];
        let Ok(offset @ 0..) = number.parse::<i64>() else {
            return Err(format!("'{number}' is not an offset"));
        };

        Ok((
            group,
            TopicPartition::new(fields[self.topic].as_str(), partition),
            offset,
        ))
    }
}

/// Finds the column for a word such as `offset`. It prefers the name `newoffset`, then `offset`,
/// then any name that contains the word.
fn find_column(names: &[String], word: &str) -> Result<Option<usize>, String> {
    let columns_where = |matches: &dyn Fn(&str) -> bool| -> Vec<usize> {
        (0..names.len())
            .filter(|&column| matches(&names[column]))
            .collect()
    };
    let candidates = [
        columns_where(&|name| name.strip_prefix("new") == Some(word)),
        columns_where(&|name| name == word),
        columns_where(&|name| name.contains(word)),
    ];

    let best = candidates.into_iter().find(|columns| !columns.is_empty());
    match best.as_deref() {
        None => Ok(None),
        Some([only]) => Ok(Some(*only)),
        Some(_) => Err(format!(
            "several columns could be the {word}; name one of them {}",
            word.to_uppercase()
        )),
    }
}

fn column_count_error(fields: &[String], groups: &[&str]) -> String {
    let expected = if groups.len() == 1 { 3 } else { 4 };
    match fields.len() {
        count if count > 4 => format!("there are {count} columns"),
        count if count + 1 == expected => "the offset is missing".to_owned(),
        1 => "there is only 1 column".to_owned(),
        count => format!("there are only {count} columns"),
    }
}

fn is_header_row(fields: &[String]) -> bool {
    let has = |word: &str| {
        fields
            .iter()
            .any(|field| field.to_lowercase().contains(word))
    };
    has("partition") && has("offset") && !fields.iter().any(|field| field.parse::<i64>().is_ok())
}

/// Finds the separator in the first line that contains one. Spreadsheets write semicolons in
/// languages where the comma is the decimal separator.
fn find_separator(text: &str) -> char {
    const SEPARATORS: [char; 3] = [',', ';', '\t'];

    let Some(line) = text::lines(text).find(|line| line.contains(SEPARATORS)) else {
        return ',';
    };

    // `max_by_key` returns the last maximum, so reversing makes the earlier separator win a tie.
    let field_count =
        |&separator: &char| split_fields(line, separator).map_or(0, |fields| fields.len());
    SEPARATORS
        .into_iter()
        .rev()
        .max_by_key(field_count)
        .unwrap_or(',')
}

/// Splits a line into trimmed, unquoted fields. Returns `None` for an unterminated quote.
fn split_fields(line: &str, separator: char) -> Option<Vec<String>> {
    let mut fields = vec![String::new()];
    let mut is_quoted = false;
    let mut characters = line.chars().peekable();
    while let Some(character) = characters.next() {
        let field = fields.last_mut()?;
        match character {
            '"' if is_quoted && characters.next_if_eq(&'"').is_some() => field.push('"'),
            '"' => is_quoted = !is_quoted,
            _ if character == separator && !is_quoted => fields.push(String::new()),
            _ => field.push(character),
        }
    }

    if is_quoted {
        return None;
    }

    // Concatenated files may have a byte order mark in the middle.
    let is_blank = |character: char| character.is_whitespace() || character == '\u{feff}';
    let trimmed = fields
        .iter()
        .map(|field| field.trim_matches(is_blank).to_owned());
    Some(trimmed.collect())
}

/// Parses rows as Kafka's tool does, which reads missing columns as 0.
fn parse_as_kafka(text: &str, groups: &[&str], path: &str) -> Result<Plan, Failure> {
    let mut plan = Plan::new();
    // The first row decides whether all rows begin with a group.
    let mut has_groups = None;

    for (index, line) in text.lines().enumerate() {
        if line.trim().is_empty() {
            continue;
        }
        let malformed = || {
            Failure::new(format!(
                "{path}, line {}: not [GROUP,]TOPIC,PARTITION,OFFSET: {line}",
                index + 1
            ))
        };

        let fields = split_fields(line, ',').ok_or_else(malformed)?;
        let has_groups = *has_groups.get_or_insert(fields.len() > 3);
        let (group, row) = match groups {
            [group] if !has_groups => (*group, &fields[..]),
            _ => (fields[0].as_str(), &fields[1..]),
        };
        if row.iter().skip(3).any(|field| !field.is_empty()) {
            return Err(malformed());
        }

        let number = |column: usize| {
            row.get(column)
                .map_or(Ok(0), |text| text.parse::<i64>())
                .map_err(|_| malformed())
        };
        let partition = i32::try_from(number(1)?).map_err(|_| malformed())?;
        let topic = row.first().ok_or_else(malformed)?;
        plan.entry(group.to_owned())
            .or_default()
            .insert(TopicPartition::new(topic.as_str(), partition), number(2)?);
    }
    Ok(plan)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn format_plan(plan: &Plan) -> Vec<String> {
        let rows = plan.iter().flat_map(|(group, offsets)| {
            offsets
                .iter()
                .map(move |(partition, offset)| (group, partition, offset))
        });
        rows.map(|(group, partition, offset)| format!("{group} {partition} {offset}"))
            .collect()
    }

    fn read(text: &str, groups: &[&str]) -> Result<Vec<String>, String> {
        parse(text, groups, "off.csv")
            .map(|plan| format_plan(&plan))
            .map_err(|error| error.to_string())
    }

    #[test]
    fn files_read_the_same_however_they_were_saved() {
        for text in [
            "t,0,5\nu,1,7\n\n",
            "t,0,5\r\nu,1,7\r\n",
            "t,0,5\ru,1,7",
            "t;0;5\nu;1;7\n",
            "t\t0\t5\nu\t1\t7\n",
            "\"t\",\"0\",\"5\"\n \"u\" , 1 , 7 \n",
            "t,0,5,\nu,1,7,,\n,,,\n",
            "TOPIC,PARTITION,NEW-OFFSET\nt,0,5\nu,1,7",
            "sep=;\nTopic;Partition;Offset\nt;0;5\nu;1;7",
            "g,t,0,5\ng,u,1,7",
            "offset,topic,partition\n5,t,0\n7,u,1",
            "#TYPE System.Object\n\"Topic\",\"Partition\",\"Offset\"\n\"t\",\"0\",\"5\"\n\u{feff}\"u\",\"1\",\"7\"",
            "GROUP;TOPIC;PARTITION;CURRENT-OFFSET\ng;t;0;5\ng;u;1;7",
        ] {
            assert_eq!(
                read(text, &["g"]),
                Ok(vec!["g t-0 5".into(), "g u-1 7".into()]),
                "{text:?}"
            );
        }

        assert_eq!(
            read("a,t,0,5\nb,t,0,7", &["a", "b"]),
            Ok(vec!["a t-0 5".into(), "b t-0 7".into()])
        );
        assert_eq!(read("\"a,b\",t,0,5", &[]), Ok(vec!["a,b t-0 5".into()]));
        assert_eq!(read("", &["g"]), Ok(vec![]));
    }

    #[test]
    fn one_invalid_row_rejects_the_file() {
        let cause = |text, groups: &[&str]| {
            let error = read(text, groups).unwrap_err();
            let place = format!(
                "off.csv, line {}: not [GROUP,]TOPIC,PARTITION,OFFSET: ",
                text.lines().count()
            );
            error.strip_prefix(&place).unwrap_or(&error).to_owned()
        };
        assert_eq!(
            cause("t,0,5\ntest,1", &["g"]),
            "test,1; the offset is missing"
        );
        assert_eq!(cause("test,1,", &["g"]), "test,1,; the offset is missing");
        assert_eq!(cause("test", &["g"]), "test; there is only 1 column");
        assert_eq!(
            cause("t,0,5", &["a", "b"]),
            "t,0,5; the group is missing: a reset of several groups needs it in front"
        );
        assert_eq!(cause("g,t,0,5,6", &["g"]), "g,t,0,5,6; there are 5 columns");
        assert_eq!(
            cause("t,0,1E+06", &["g"]),
            "t,0,1E+06; '1E+06' is not an offset"
        );
        assert_eq!(
            cause("t,-1,5", &["g"]),
            "t,-1,5; '-1' is not a partition's number"
        );
        assert_eq!(cause("t,\"0,5", &["g"]), "t,\"0,5; a quote is not closed");
        assert_eq!(
            cause("PK\u{3}\u{4}\0", &["g"]),
            "off.csv is not a text file; export it from the spreadsheet as CSV"
        );
    }

    #[test]
    fn compat_mode_reads_missing_numbers_as_zero() {
        assert_eq!(
            format_plan(&parse_as_kafka("t,1\n\"u\",0,7\n", &["g"], "f").unwrap()),
            ["g t-1 0", "g u-0 7"]
        );
        assert_eq!(
            format_plan(&parse_as_kafka("a,t,0,5\nb,t,1,7", &["a", "b"], "f").unwrap()),
            ["a t-0 5", "b t-1 7"]
        );
        let error = parse_as_kafka("t,0,5\nt,x,5", &["g"], "plan.csv").unwrap_err();
        assert_eq!(
            error.message,
            "plan.csv, line 2: not [GROUP,]TOPIC,PARTITION,OFFSET: t,x,5"
        );
    }
}
