//! Reads the CSV file of `--reset-offsets --from-file`. The file may be what `--export` has
//! printed, or a copy that a spreadsheet or an editor has saved, so these are all accepted: any
//! encoding and line end, commas, semicolons or tabs, quotes, a heading, and empty rows.
//!
//! Invariant: if one row cannot be understood, the whole file is refused, so that a reset is never
//! incomplete. Kafka's tool reads a missing number as 0, which moves a group back to the start;
//! this tool does so only with `KAFKA_CLI_COMPAT`. Source: `OffsetsUtils.parseResetPlan`,
//! `CsvUtils`.

use std::collections::BTreeMap;

use super::resets::NewOffsets;
use crate::common::text;
use crate::common::topic_partition::TopicPartition;
use crate::exit::Failure;

/// The new offsets of each group.
pub(crate) type Plan = BTreeMap<String, NewOffsets>;

/// Reads the file. `groups` are the groups that `--group` names. If there is exactly one, the rows
/// may leave out the group.
pub(crate) fn read(path: &str, groups: &[&str], kafkas_way: bool) -> Result<Plan, Failure> {
    if kafkas_way {
        let text = std::fs::read_to_string(path).map_err(|_| Failure::new(format!("java.io.IOException: Unable to read file {path}")))?;
        return parse_as_kafka(&text, groups, path);
    }
    let bytes = std::fs::read(path).map_err(|error| Failure::new(format!("cannot read {path}: {error}")))?;
    parse(&text::decode(&bytes), groups, path)
}

fn parse(text: &str, groups: &[&str], path: &str) -> Result<Plan, Failure> {
    if text.contains('\0') {
        return Err(Failure::new(format!("{path} is not a text file")).advise("export it from the spreadsheet as CSV"));
    }
    let mut lines = text::lines(text).enumerate().peekable();
    // PowerShell writes a type into an extra first line, and Excel the separator.
    lines.next_if(|(_, line)| line.starts_with("#TYPE "));
    let noted = lines.next_if(|(_, line)| line.starts_with("sep=")).and_then(|(_, line)| line.chars().nth(4));
    let separator = noted.unwrap_or_else(|| find_separator(text));
    let mut plan = Plan::new();
    let mut is_first = true;
    for (at, line) in lines {
        let malformed = |cause: String| {
            let message = format!("{path}, line {}: not [GROUP,]TOPIC,PARTITION,OFFSET: {}", at + 1, line.trim());
            Failure::new(message).advise(cause)
        };
        let Some(mut fields) = fields(line, separator) else { return Err(malformed("a quote is not closed".to_owned())) };
        while fields.pop_if(|field| field.is_empty()).is_some() {}
        let fields: Vec<String> = fields.iter().map(|field| crate::common::inert::name_in_cell(field)).collect();
        if fields.is_empty() {
            continue;
        }
        if std::mem::take(&mut is_first) && is_heading(&fields) {
            continue;
        }
        let (group, row) = match (&fields[..], groups) {
            (row, [group]) if row.len() == 3 => (*group, row),
            ([group, row @ ..], _) if row.len() == 3 => (group.as_str(), row),
            _ => return Err(malformed(wrong_columns(&fields, groups))),
        };
        let partition = match row[1].parse::<i32>() {
            Ok(partition) if partition >= 0 => partition,
            _ => return Err(malformed(format!("'{}' is not a partition's number", row[1]))),
        };
        let offset = row[2].parse().map_err(|_| malformed(format!("'{}' is not an offset", row[2])))?;
        plan.entry(group.to_owned()).or_default().insert(TopicPartition::new(row[0].as_str(), partition), offset);
    }
    Ok(plan)
}

/// Returns what is wrong with a row that has too few or too many columns.
fn wrong_columns(fields: &[String], groups: &[&str]) -> String {
    let expected = if groups.len() == 1 { 3 } else { 4 };
    match fields.len() {
        3 => "the group is missing: a reset of several groups needs it in front".to_owned(),
        count if count > 4 => format!("there are {count} columns"),
        count if count + 1 == expected => "the offset is missing".to_owned(),
        1 => "there is only 1 column".to_owned(),
        count => format!("there are only {count} columns"),
    }
}

/// Returns whether a row is a heading such as `GROUP,TOPIC,PARTITION,NEW-OFFSET`. A heading with
/// another order of columns is read as a row, and fails.
fn is_heading(fields: &[String]) -> bool {
    match fields {
        [.., partition, offset] => partition.to_lowercase().contains("partition") && offset.to_lowercase().contains("offset"),
        _ => false,
    }
}

/// Finds the separator in the first line that contains one. Spreadsheets write semicolons in
/// languages where the comma is the decimal separator.
fn find_separator(text: &str) -> char {
    const SEPARATORS: [char; 3] = [',', ';', '\t'];
    let count = |line: &str, separator| fields(line, separator).map_or(0, |fields| fields.len());
    text::lines(text)
        .filter(|line| line.contains(SEPARATORS))
        .map(|line| SEPARATORS.into_iter().rev().max_by_key(|&separator| count(line, separator)).unwrap_or(','))
        .next()
        .unwrap_or(',')
}

/// Splits a line into fields and removes the quotes and blanks around them. Returns `None` if a
/// quote is not closed.
fn fields(line: &str, separator: char) -> Option<Vec<String>> {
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
    // If two files were joined, there may be a byte order mark in the middle.
    let blank = |character: char| character.is_whitespace() || character == '\u{feff}';
    (!is_quoted).then(|| fields.iter().map(|field| field.trim_matches(blank).to_owned()).collect())
}

/// Parses rows as Kafka's tool does, which reads missing columns as 0.
fn parse_as_kafka(text: &str, groups: &[&str], path: &str) -> Result<Plan, Failure> {
    let mut plan = Plan::new();
    for (at, line) in text.lines().enumerate().filter(|(_, line)| !line.trim().is_empty()) {
        let malformed = || Failure::new(format!("{path}, line {}: not [GROUP,]TOPIC,PARTITION,OFFSET: {line}", at + 1));
        let fields = fields(line, ',').ok_or_else(malformed)?;
        let (group, row) = match groups {
            [group] if fields.len() <= 3 => (*group, &fields[..]),
            _ => (fields[0].as_str(), &fields[1..]),
        };
        let number = |at: usize| row.get(at).map_or(Ok(0), |text| text.parse::<i64>()).map_err(|_| malformed());
        let partition = i32::try_from(number(1)?).map_err(|_| malformed())?;
        let topic = row.first().ok_or_else(malformed)?;
        plan.entry(group.to_owned()).or_default().insert(TopicPartition::new(topic.as_str(), partition), number(2)?);
    }
    Ok(plan)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn shown(plan: &Plan) -> Vec<String> {
        let rows = plan.iter().flat_map(|(group, offsets)| offsets.iter().map(move |(partition, offset)| (group, partition, offset)));
        rows.map(|(group, partition, offset)| format!("{group} {partition} {offset}")).collect()
    }

    fn read(text: &str, groups: &[&str]) -> Result<Vec<String>, String> {
        parse(text, groups, "off.csv").map(|plan| shown(&plan)).map_err(|error| error.to_string())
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
            "#TYPE System.Object\n\"Topic\",\"Partition\",\"Offset\"\n\"t\",\"0\",\"5\"\n\u{feff}\"u\",\"1\",\"7\"",
            "GROUP;TOPIC;PARTITION;CURRENT-OFFSET\ng;t;0;5\ng;u;1;7",
        ] {
            assert_eq!(read(text, &["g"]), Ok(vec!["g t-0 5".into(), "g u-1 7".into()]), "{text:?}");
        }
        assert_eq!(read("a,t,0,5\nb,t,0,7", &["a", "b"]), Ok(vec!["a t-0 5".into(), "b t-0 7".into()]));
        assert_eq!(read("\"a,b\",t,0,5", &[]), Ok(vec!["a,b t-0 5".into()]));
        assert_eq!(read("", &["g"]), Ok(vec![]));
    }

    #[test]
    fn a_row_that_is_not_understood_refuses_the_file() {
        let cause = |text, groups: &[&str]| {
            let error = read(text, groups).unwrap_err();
            let place = format!("off.csv, line {}: not [GROUP,]TOPIC,PARTITION,OFFSET: ", text.lines().count());
            error.strip_prefix(&place).unwrap_or(&error).to_owned()
        };
        assert_eq!(cause("t,0,5\ntest,1", &["g"]), "test,1; the offset is missing");
        assert_eq!(cause("test,1,", &["g"]), "test,1,; the offset is missing");
        assert_eq!(cause("test", &["g"]), "test; there is only 1 column");
        assert_eq!(cause("t,0,5", &["a", "b"]), "t,0,5; the group is missing: a reset of several groups needs it in front");
        assert_eq!(cause("g,t,0,5,6", &["g"]), "g,t,0,5,6; there are 5 columns");
        assert_eq!(cause("t,0,1E+06", &["g"]), "t,0,1E+06; '1E+06' is not an offset");
        assert_eq!(cause("t,-1,5", &["g"]), "t,-1,5; '-1' is not a partition's number");
        assert_eq!(cause("t,\"0,5", &["g"]), "t,\"0,5; a quote is not closed");
        assert_eq!(
            cause("offset,topic,partition\n5,t,0", &["g"]),
            "off.csv, line 1: not [GROUP,]TOPIC,PARTITION,OFFSET: offset,topic,partition; 'topic' is not a partition's number"
        );
        assert_eq!(cause("PK\u{3}\u{4}\0", &["g"]), "off.csv is not a text file; export it from the spreadsheet as CSV");
    }

    #[test]
    fn kafkas_tool_takes_what_is_missing_for_0() {
        assert_eq!(shown(&parse_as_kafka("t,1\n\"u\",0,7\n", &["g"], "f").unwrap()), ["g t-1 0", "g u-0 7"]);
        assert_eq!(shown(&parse_as_kafka("a,t,0,5\nb,t,1,7", &["a", "b"], "f").unwrap()), ["a t-0 5", "b t-1 7"]);
        let error = parse_as_kafka("t,0,5\nt,x,5", &["g"], "plan.csv").unwrap_err();
        assert_eq!(error.message, "plan.csv, line 2: not [GROUP,]TOPIC,PARTITION,OFFSET: t,x,5");
    }
}
