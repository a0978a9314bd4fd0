//! Recognizes lines above the header of a CSV file that are as wide as the table, and so are valid
//! CSV themselves.
//!
//! Invariant: it takes two independent signs, because ordinary files show each of them alone.

use std::cmp::Reverse;
use std::collections::HashSet;

use csv::StringRecord;

/// What people type into a column of numbers if there is no value.
const PLACEHOLDERS: &str = "- -- ? x n/a #n/a na nan none null nil tbd unknown missing pending";
const MONTHS: &str =
    "january february march april may june july august september october november december";
/// The last words of titles.
const TITLE_WORDS: &str = "report export statement summary overview";

/// A row that is not blank.
#[derive(Clone, Default)]
pub(super) struct Row {
    /// The line on which it starts.
    pub(super) line: u64,
    pub(super) cells: StringRecord,
    pub(super) follows_blank_line: bool,
    pub(super) has_line_end: bool,
}

impl Row {
    pub(super) fn filled_cells(&self) -> usize {
        self.texts().filter(|cell| !cell.is_empty()).count()
    }

    fn texts(&self) -> impl Iterator<Item = &str> {
        self.cells.iter().map(str::trim)
    }

    /// Returns whether the row has the form `Account:,Main`, `Account: Main` or `# Account`.
    pub(super) fn is_label(&self) -> bool {
        let has_colon = |cell: &str| cell.ends_with(':') || cell.contains(": ");
        let first = self.cells[0].trim();
        let is_comment = first.starts_with("# ") && self.filled_cells() == 1;

        // The header of a form has a colon in every name.
        is_comment || (has_colon(first) && !self.texts().skip(1).any(has_colon))
    }

    fn is_data(&self) -> bool {
        let is_padded = self.cells.iter().next_back().is_some_and(str::is_empty);
        !self.is_label() && !is_padded && self.texts().any(is_number)
    }

    fn could_be_header(&self) -> bool {
        let mut seen = HashSet::new();
        let is_name = |cell| {
            seen.insert(cell) && !is_value(cell) && !cell.is_empty() && !is_in(PLACEHOLDERS, cell)
        };
        !self.is_label() && self.texts().take(self.filled_cells()).all(is_name)
    }
}

/// Returns the line of the header, if the first of these rows is the start of a preamble.
pub(super) fn header_below(rows: &[Row]) -> Option<u64> {
    let candidates = (1..rows.len()).take_while(|at| !rows[*at].is_data());
    let judged = candidates.filter_map(|at| {
        let evidence = evidence(&rows[..at], &rows[at], &rows[at + 1..])?;
        Some((evidence, Reverse(rows[at].line)))
    });

    let (_, Reverse(line)) = judged.max()?;
    Some(line)
}

/// Returns `None` unless `names` is a header. Otherwise it returns whether a column of values
/// follows, which locates the header best, and the number of signs.
fn evidence(above: &[Row], names: &Row, below: &[Row]) -> Option<(bool, usize)> {
    let (first, next) = (above.first()?, below.first()?);
    let is_complete = names.filled_cells() >= next.filled_cells();
    if !names.could_be_header() || !is_complete || names.cells == first.cells {
        return None;
    }

    let is_set_off = first.is_label() || names.follows_blank_line;
    let min_values = if is_set_off { 1 } else { 2 };
    let heads_values = (0..names.filled_cells()).any(|column| {
        let cells = below.iter().filter_map(|row| row.cells.get(column));
        let filled: Vec<&str> = cells.filter(|cell| !cell.trim().is_empty()).collect();
        filled.len() >= min_values && filled.into_iter().all(is_value)
    });

    // A header of one column may have several words, so only numbers make that a sign.
    let words: Vec<&str> = first.cells[0].split_whitespace().collect();
    let is_title = matches!(words[..], [_, .., last] if is_in(TITLE_WORDS, last) || heads_values);
    let is_one_cell = |row: &Row| row.cells.len() == 1;
    let is_wider = |row: &Row| row.filled_cells() > first.filled_cells();

    let signs = [
        first.is_label(),
        above.iter().filter(|row| row.is_label()).count() > 1 && first.is_label(),
        first.texts().any(is_date),
        first.cells.len() == 1 && is_title,
        // A spreadsheet pads the lines above a table, while pandas leaves the first name empty.
        !first.cells[0].is_empty() && is_wider(names) && is_wider(next),
        heads_values,
        names.follows_blank_line && !below.iter().any(|row| row.follows_blank_line),
        // A title with a separator in it has more cells than a table of one column.
        first.cells.len() > 1 && is_one_cell(names) && below.iter().all(is_one_cell),
    ];

    let count = signs.into_iter().filter(|sign| *sign).count();
    (count >= 2).then_some((heads_values, count))
}

pub(super) fn is_number(cell: &str) -> bool {
    cell.bytes().any(|byte| byte.is_ascii_digit()) && cell.parse::<f64>().is_ok()
}

/// Returns whether a cell is like an amount, a date or a time, perhaps with a short unit.
fn is_value(cell: &str) -> bool {
    let first = cell.chars().find(|character| character.is_alphanumeric());
    first.is_some_and(|character| character.is_ascii_digit())
        && cell.matches(char::is_alphabetic).count() <= 3
}

/// Returns whether a cell has a number beside a year or a month's name, or a year beside a word.
fn is_date(cell: &str) -> bool {
    let is_part =
        |word: &str| matches!(word.parse::<u16>(), Ok(1900..=2100)) || is_in(MONTHS, word);
    let mut words = cell.split(|character: char| !character.is_alphanumeric());
    !is_number(cell) && cell.split_whitespace().any(is_value) && words.any(is_part)
}

fn is_in(list: &str, word: &str) -> bool {
    list.split(' ')
        .any(|known| known.eq_ignore_ascii_case(word))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// `|` separates the lines.
    fn header_line(text: &str) -> Option<u64> {
        let mut rows: Vec<Row> = Vec::new();
        for (line, text) in (1..).zip(text.split('|')) {
            if !text.is_empty() {
                rows.push(Row {
                    line,
                    cells: text.split(',').collect(),
                    follows_blank_line: rows.last().is_some_and(|last| last.line + 1 < line),
                    has_line_end: true,
                });
            }
        }
        header_below(&rows)
    }

    #[test]
    fn finds_the_header_below_a_preamble() {
        for (text, line) in [
            ("Account:,Main|Period:,March 2026|name,amount|Ada,10", 3),
            ("Account:,12|Owner:,Ada|name,city|Bob,Rome", 3),
            ("Exported,3 March|name,score|ann,1|bob,2", 2),
            ("Exported:,3 March|By,me|name,score|ann,1|bob,2", 3),
            ("Account,Main|Owner,Ada||name,score|ann,1", 4),
            ("Details,,Values,|id,name,sum,day|1,a,5,mon|2,b,6,tue", 2),
            ("Bank,Main,|Number,1234,|day,text,sum|1.3.,a,5|2.3.,b,6", 3),
            ("# Exported: 2026-03-15|# Source: shop|name|Ada", 3),
            ("Customer report||name|Ada|Bob", 3),
            ("Open orders|id|7|8", 2),
            ("Customers, March 2026|name|Ada|Bob", 2),
        ] {
            assert_eq!(header_line(text), Some(line), "{text}");
        }
    }

    #[test]
    fn ordinary_files_have_no_preamble() {
        for text in [
            "name,score|ann,absent|bob,2|cy,3",
            "name,Week 1|ann,absent|bob,2|cy,3",
            "name,sales_2026|ann,closed|bob,2|cy,3",
            "name,March 2026|ann,n/a|bob,2|cy,3",
            "name,March 2026|ann,1|bob,absent|cy,3|di,4",
            "name,March 2026|ann,good|bob,bad",
            "name,March 2026||ann,good||bob,bad",
            "name,address1|ann,Main Street|bob,2 High St|cy,3 Low St",
            "name,score,|ann,1,|bob,absent,ill|cy,3,|di,4,",
            "Name:,Score:|ann,absent|bob,2|cy,3",
            ",name,score|a,ann,absent|b,bob,2|c,cy,3",
            "name,city||Ada,London|Bob,Rome",
            "name,city,note|Ada,London|Bob,Rome",
            "name,score,note|ann,absent|bob,2|cy,3",
            "Street address|Main Street|2 High St|3 Low St",
            "item,March 2026||Revenue,|Sales,100|Other,20",
            "First name||Ada|Bob",
            "Postal code|unknown|10115|20095",
        ] {
            assert_eq!(header_line(text), None, "{text}");
        }
    }
}
