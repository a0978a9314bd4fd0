//! Reads the CSV file for `--reset-offsets --from-file`. It may be `--export` output edited in a
//! spreadsheet, so it may have a header, comments, empty rows and any line ending. The separator is
//! a comma, unless Excel's first line `sep=;` declares another.
//!
//! Invariant: if one row cannot be understood, the whole file is rejected, so that a reset is never
//! incomplete. Kafka's tool reads a missing number as 0, which moves a group back to the start;
//! this tool does so only with `KAFKA_CLI_COMPAT`. Source: `OffsetsUtils.parseResetPlan`,
//! `CsvUtils`.

use ottla_cli::exit::{Failure, excerpt};
use ottla_cli::units::without_zero_fraction;
use ottla_operations::groups::offsets::OffsetsByGroup;
use ottla_wire::common::escape::unescape_csv_cell;
use ottla_wire::common::text;
use ottla_wire::common::topic_partition::TopicPartition;

const LINE_ENDS: [char; 2] = ['\r', '\n'];

/// Reads a reset plan. If `groups` (from `--group`) has one entry, rows may omit the group.
pub(crate) fn read(
    path: &str,
    groups: &[&str],
    like_kafka: bool,
    encoding: text::Encoding,
) -> Result<OffsetsByGroup, Failure> {
    if like_kafka && encoding.is_utf8() {
        let text = std::fs::read_to_string(path).map_err(|_| {
            Failure::new(format!("java.io.IOException: Unable to read file {path}"))
        })?;
        return parse_as_kafka(&text, groups, path);
    }

    let bytes = std::fs::read(path)
        .map_err(|error| Failure::new(format!("cannot read {path}: {error}")))?;

    // The magic numbers of ZIP (`.xlsx`) and of OLE (`.xls`).
    if let [b'P', b'K', 3, 4, ..] | [0xd0, 0xcf, 0x11, 0xe0, ..] = bytes[..] {
        return Err(Failure::new(format!("{path} is not a text file"))
            .advise("export it from the spreadsheet as CSV"));
    }

    let text = encoding
        .decode(&bytes)
        .map_err(|error| error.in_file(path))?;
    parse(&text, groups, path)
}

fn parse(text: &str, groups: &[&str], path: &str) -> Result<OffsetsByGroup, Failure> {
    // Concatenated files have byte order marks in the middle.
    let text = without_comments(&text.replace('\u{feff}', ""), groups);
    let (start, separator) = skip_preamble(&text);

    let mut plan = OffsetsByGroup::new();
    let mut columns: Option<Columns> = None;
    for row in rows(&text, start, separator) {
        let malformed = |cause: String| {
            let message = format!(
                "{path}, line {}: not [GROUP,]TOPIC,PARTITION,OFFSET: {}",
                row.line_number(),
                excerpt(row.line())
            );
            let advice = other_separator_advice(row.line(), separator);
            Failure::new(message).advise(advice.unwrap_or_else(|| excerpt(cause)))
        };

        let mut fields = row.fields().map_err(|cause| malformed(cause.to_owned()))?;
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
                "{path}, line {}: a second offset for {}",
                row.line_number(),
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
        let Ok(partition @ 0..) = without_zero_fraction(number).parse::<i32>() else {
            return Err(format!("'{number}' is not a partition's number"));
        };
        let number = &fields[self.offset];
        let Ok(offset @ 0..) = without_zero_fraction(number).parse::<i64>() else {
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
    fields.len() > 1
        && has("partition")
        && has("offset")
        && !fields.iter().any(|field| field.parse::<i64>().is_ok())
}

/// Blanks the lines that begin with `#`, such as PowerShell's `#TYPE`. A header stays, because it
/// orders the columns, and so does a row of one of the `groups`.
fn without_comments(text: &str, groups: &[&str]) -> String {
    let is_comment = |line: &str| {
        let Some(rest) = line.trim_start().strip_prefix('#') else {
            return false;
        };
        let cells = rest.split([',', ';']).map(|cell| cell.trim().to_owned());
        let cells: Vec<String> = cells.collect();

        let is_header = cells.len() > 2
            && !cells.iter().any(|cell| cell.contains(' '))
            && is_header_row(&cells);
        !is_header && !groups.contains(&format!("#{}", cells[0]).as_str())
    };

    let lines = text::lines(text).map(|line| if is_comment(line) { "" } else { line });
    lines.flat_map(|line| [line, "\n"]).collect()
}

/// Skips Excel's `sep=` line. Returns where the rows begin, and the separator.
fn skip_preamble(text: &str) -> (usize, u8) {
    let rest = text.trim_start_matches(LINE_ENDS);
    let start = text.len() - rest.len();
    match rest.as_bytes() {
        [b's', b'e', b'p', b'=', separator, b'\r' | b'\n', ..] => {
            (start + "sep=;".len(), *separator)
        }
        _ => (start, b','),
    }
}

/// Says what to do if a row that cannot be read seems to have another separator.
fn other_separator_advice(line: &str, separator: u8) -> Option<String> {
    let has = |other: char| separator == b',' && line.matches(other).count() > 1;
    if has(';') {
        Some(
            "its columns are separated by semicolons; use commas, or make sep=; the first line"
                .to_owned(),
        )
    } else if has('\t') {
        Some("its columns are separated by tabs; save it as CSV, with commas".to_owned())
    } else {
        None
    }
}

/// A record of the file, with the text that errors need.
struct Row<'a> {
    /// The file up to this record.
    before: &'a str,
    text: &'a str,
    record: csv::StringRecord,
}

impl Row<'_> {
    fn line(&self) -> &str {
        self.text.split(LINE_ENDS).next().unwrap_or_default().trim()
    }

    fn line_number(&self) -> usize {
        self.before.replace("\r\n", "\n").matches(LINE_ENDS).count() + 1
    }

    /// Returns the trimmed fields. A stray quote is an error, because it would swallow the next
    /// rows or become part of a name.
    fn fields(&self) -> Result<Vec<String>, &'static str> {
        if self.text.contains(LINE_ENDS) || self.text.matches('"').count() % 2 == 1 {
            return Err("a quote is not closed");
        }

        let is_late_quote = |field: &str| field.starts_with(' ') && field.trim().starts_with('"');
        if self.record.iter().any(is_late_quote) {
            return Err("remove the space before the quote");
        }
        Ok(self.record.iter().map(|it| it.trim().to_owned()).collect())
    }
}

/// Returns the records that begin at `start`.
fn rows(text: &str, start: usize, separator: u8) -> impl Iterator<Item = Row<'_>> {
    let mut reader = csv::ReaderBuilder::new()
        .has_headers(false)
        .flexible(true)
        .delimiter(separator)
        .from_reader(&text.as_bytes()[start..]);

    let mut end = start;
    std::iter::from_fn(move || {
        // Reading cannot fail: the input is valid text in memory, and rows may differ in length.
        let mut record = csv::StringRecord::new();
        reader.read_record(&mut record).ok()?.then_some(())?;

        let begin = text.len() - text[end..].trim_start_matches(LINE_ENDS).len();
        end = start + reader.position().byte() as usize;
        Some(Row {
            before: &text[..begin],
            text: text[begin..end].trim_end_matches(LINE_ENDS),
            record,
        })
    })
}

/// Parses rows as Kafka's tool does, which reads missing columns as 0.
fn parse_as_kafka(text: &str, groups: &[&str], path: &str) -> Result<OffsetsByGroup, Failure> {
    let mut plan = OffsetsByGroup::new();
    // The first row decides whether all rows begin with a group.
    let mut has_groups = None;

    for row in rows(text, 0, b',').filter(|row| !row.text.trim().is_empty()) {
        let malformed = || {
            let (number, line) = (row.line_number(), row.line());
            Failure::new(format!(
                "{path}, line {number}: not [GROUP,]TOPIC,PARTITION,OFFSET: {line}"
            ))
        };

        let fields = row.fields().map_err(|_| malformed())?;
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

    fn format_plan(plan: &OffsetsByGroup) -> Vec<String> {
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
            "sep=;\r\nt;0;5\r\nu;1;7\r\n",
            "sep=\t\nt\t0\t5\nu\t1\t7\n",
            "\"t\",\"0\",\"5\"\n\"u\" , 1 , 7 \n",
            "t,0,5,\nu,1,7,,\n,,,\n",
            "TOPIC,PARTITION,NEW-OFFSET\nt,0,5\nu,1,7",
            "sep=;\nTopic;Partition;Offset\nt;0;5\nu;1;7",
            "g,t,0,5\ng,u,1,7",
            "t,0.0,5.0\nu,1,7.00",
            "# the \"old offsets, by partition\rt,0,5\n#t,1,9\n  # note\nu,1,7\n# end",
            "# topic,offset,partition\nt,5,0\nu,7,1",
            "offset,topic,partition\n5,t,0\n7,u,1",
            "#TYPE System.Object\n\"Topic\",\"Partition\",\"Offset\"\n\"t\",\"0\",\"5\"\n\u{feff}\"u\",\"1\",\"7\"",
            "sep=;\nGROUP;TOPIC;PARTITION;CURRENT-OFFSET\ng;t;0;5\ng;u;1;7",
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
        assert_eq!(read("#a,t,0,5", &["#a"]), Ok(vec!["#a t-0 5".into()]));
        assert_eq!(read("\"#a\",t,0,5", &[]), Ok(vec!["#a t-0 5".into()]));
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
            cause("# note\nt,0,1.000", &["g"]),
            "t,0,1.000; '1.000' is not an offset"
        );
        assert_eq!(
            cause("t,-1,5", &["g"]),
            "t,-1,5; '-1' is not a partition's number"
        );
        assert_eq!(cause("t,\"0,5", &["g"]), "t,\"0,5; a quote is not closed");
    }

    #[test]
    fn another_separator_is_rejected_with_the_next_step() {
        for (text, advice) in [
            ("t;0;5\r\nu;1;7\r\n", "make sep=; the first line"),
            (
                "Topic;Partition;Offset\nt;0;5\n",
                "make sep=; the first line",
            ),
            ("\"g\";\"t\";0;1,5\n", "make sep=; the first line"),
            ("t\t0\t5\n", "save it as CSV, with commas"),
        ] {
            let error = read(text, &["g"]).unwrap_err();
            assert!(
                error.starts_with("off.csv, line 1: ") && error.ends_with(advice),
                "{error}"
            );
        }
    }

    #[test]
    fn a_stray_quote_neither_hides_rows_nor_renames_a_group() {
        let text = "topic,partition,offset,note\r\n\r\nt,0,5,\"a\r\nu,1,7,b\"\r\n";
        let error = read(text, &["g"]).unwrap_err();
        assert!(
            error.starts_with("off.csv, line 3: ") && error.ends_with("is not closed"),
            "{error}"
        );

        let error = read(" \"g\",t,0,5", &[]).unwrap_err();
        assert!(
            error.ends_with("remove the space before the quote"),
            "{error}"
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
