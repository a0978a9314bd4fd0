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
use ottla_wire::common::text;
use ottla_wire::common::topic_partition::TopicPartition;

use super::resets::NewOffsets;

/// The new offsets of each group.
pub(crate) type Plan = BTreeMap<String, NewOffsets>;

/// Reads a reset plan. If `groups` (from `--group`) has one entry, rows may omit the group.
pub(crate) fn read(path: &str, groups: &[&str], kafkas_way: bool) -> Result<Plan, Failure> {
    if kafkas_way {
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
    let noted = lines
        .next_if(|(_, line)| line.starts_with("sep="))
        .and_then(|(_, line)| line.chars().nth(4));
    let separator = noted.unwrap_or_else(|| find_separator(text));
    let mut plan = Plan::new();
    let mut columns: Option<Columns> = None;
    for (at, line) in lines {
        let malformed = |cause: String| {
            let message = format!(
                "{path}, line {}: not [GROUP,]TOPIC,PARTITION,OFFSET: {}",
                at + 1,
                excerpt(line.trim())
            );
            Failure::new(message).advise(excerpt(cause))
        };
        let Some(mut fields) = split_fields(line, separator) else {
            return Err(malformed("a quote is not closed".to_owned()));
        };
        let cells = fields.len();
        while fields.pop_if(|field| field.is_empty()).is_some() {}
        let fields: Vec<String> = fields
            .iter()
            .map(|field| ottla_wire::common::escape::unescape_csv_cell(field))
            .collect();
        if fields.is_empty() {
            continue;
        }
        if columns.is_none() && is_header_row(&fields) {
            columns = Some(Columns::from_header(&fields, cells).map_err(malformed)?);
            continue;
        }
        let columns = match &columns {
            Some(columns) => columns,
            None => &*columns.insert(
                Columns::from_count(fields.len())
                    .ok_or_else(|| malformed(column_count_error(&fields, groups)))?,
            ),
        };
        columns.check(&fields, cells).map_err(malformed)?;
        let group = match (columns.group, groups) {
            (Some(column), _) => fields[column].as_str(),
            (None, [group]) => *group,
            (None, _) => {
                return Err(malformed(
                    "the group is missing: a reset of several groups needs it in front".to_owned(),
                ));
            }
        };
        let (topic, number, offset) = (
            &fields[columns.topic],
            &fields[columns.partition],
            &fields[columns.offset],
        );
        let partition = match number.parse::<i32>() {
            Ok(number) if number >= 0 => TopicPartition::new(topic.as_str(), number),
            _ => return Err(malformed(format!("'{number}' is not a partition's number"))),
        };
        let offset = offset
            .parse::<i64>()
            .ok()
            .filter(|it| *it >= 0)
            .ok_or_else(|| malformed(format!("'{offset}' is not an offset")))?;
        if plan
            .entry(group.to_owned())
            .or_default()
            .insert(partition.clone(), offset)
            .is_some_and(|earlier| earlier != offset)
        {
            let failure = Failure::new(format!(
                "{path}, line {}: a second offset for {}",
                at + 1,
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

    fn from_header(fields: &[String], cells: usize) -> Result<Columns, String> {
        let names: Vec<String> = fields
            .iter()
            .map(|name| name.to_lowercase().replace(['-', '_', ' '], ""))
            .collect();
        let find = |word: &str| {
            let containing: Vec<usize> = (0..names.len())
                .filter(|at| names[*at].contains(word))
                .collect();
            let named = |name: &str| {
                containing
                    .iter()
                    .copied()
                    .filter(|at| names[*at] == name)
                    .collect::<Vec<_>>()
            };
            let best = [
                named(&format!("new{word}")),
                named(word),
                containing.clone(),
            ]
            .into_iter()
            .find(|found| !found.is_empty());
            match best.as_deref() {
                None => Ok(None),
                Some([only]) => Ok(Some(*only)),
                Some(_) => Err(format!(
                    "several columns could be the {word}; name one of them {}",
                    word.to_uppercase()
                )),
            }
        };
        let (group, topic) = (find("group")?, find("topic")?);
        let (Some(topic), Some(partition), Some(offset)) =
            (topic, find("partition")?, find("offset")?)
        else {
            let usual = Columns::from_count(names.len()).filter(|it| {
                names[it.partition].contains("partition") && names[it.offset].contains("offset")
            });
            return usual.ok_or_else(|| "no column is called TOPIC".to_owned());
        };
        // With four columns, treat the first as the group regardless of its header.
        let group =
            group.or((names.len() == 4 && (topic, partition, offset) == (1, 2, 3)).then_some(0));
        let has_others = names.len() > 3 + usize::from(group.is_some());
        Ok(Columns {
            group,
            topic,
            partition,
            offset,
            cells: has_others.then_some(cells),
        })
    }

    /// Validates the length of a row. `cells` includes trailing empty cells.
    fn check(&self, fields: &[String], cells: usize) -> Result<(), String> {
        let needed = self
            .group
            .unwrap_or(0)
            .max(self.topic)
            .max(self.partition)
            .max(self.offset)
            + 1;
        let (count, expected) = self
            .cells
            .map_or((fields.len(), needed), |expected| (cells, expected));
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
    let count =
        |line: &str, separator| split_fields(line, separator).map_or(0, |fields| fields.len());
    text::lines(text)
        .filter(|line| line.contains(SEPARATORS))
        .map(|line| {
            SEPARATORS
                .into_iter()
                .rev()
                .max_by_key(|&separator| count(line, separator))
                .unwrap_or(',')
        })
        .next()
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
    // Concatenated files may have a byte order mark in the middle.
    let blank = |character: char| character.is_whitespace() || character == '\u{feff}';
    (!is_quoted).then(|| {
        fields
            .iter()
            .map(|field| field.trim_matches(blank).to_owned())
            .collect()
    })
}

/// Parses rows as Kafka's tool does, which reads missing columns as 0.
fn parse_as_kafka(text: &str, groups: &[&str], path: &str) -> Result<Plan, Failure> {
    let mut plan = Plan::new();
    // The first row decides whether all rows begin with a group.
    let mut has_groups = None;
    for (at, line) in text
        .lines()
        .enumerate()
        .filter(|(_, line)| !line.trim().is_empty())
    {
        let malformed = || {
            Failure::new(format!(
                "{path}, line {}: not [GROUP,]TOPIC,PARTITION,OFFSET: {line}",
                at + 1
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
        let number = |at: usize| {
            row.get(at)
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
