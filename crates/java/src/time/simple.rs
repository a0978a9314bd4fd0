//! Java's `SimpleDateFormat` in UTC and American English, which formats and parses times.
//!
//! Records hold times that the formatter of the tools does not cover: any year, week years, and the
//! Julian calendar, which Java uses before 15 October 1582.

use std::fmt::Write;

pub const DAY_MS: i64 = 86_400_000;
/// The first day of the Gregorian calendar, in days since the epoch.
const CUTOVER: i64 = -141_427;
const MONTHS: [&str; 12] =
    ["January", "February", "March", "April", "May", "June", "July", "August", "September", "October", "November", "December"];
const WEEKDAYS: [&str; 7] = ["Sunday", "Monday", "Tuesday", "Wednesday", "Thursday", "Friday", "Saturday"];
/// The names of zones that can be parsed, and their hours east of Greenwich.
const ZONES: [(&str, i64); 17] = [
    ("UTC", 0),
    ("Coordinated Universal Time", 0),
    ("WET", 0),
    ("WEST", 1),
    ("CET", 1),
    ("CEST", 2),
    ("EET", 2),
    ("EEST", 3),
    ("JST", 9),
    ("EST", -5),
    ("EDT", -4),
    ("CST", -6),
    ("CDT", -5),
    ("MST", -7),
    ("MDT", -6),
    ("PST", -8),
    ("PDT", -7),
];

#[derive(Clone, Debug)]
pub struct DateFormat(Vec<Part>);

#[derive(Clone, Copy, Debug)]
enum Part {
    Literal(char),
    /// A letter and how often it is repeated.
    Field(char, usize),
}

impl DateFormat {
    /// Compiles a pattern. The error is Java's message.
    pub fn new(pattern: &str) -> Result<DateFormat, String> {
        let (mut parts, mut letters, mut quoted) = (Vec::new(), pattern.chars().peekable(), false);
        while let Some(letter) = letters.next() {
            match letter {
                '\'' if letters.next_if_eq(&'\'').is_some() => parts.push(Part::Literal('\'')),
                '\'' => quoted = !quoted,
                _ if quoted || !letter.is_ascii_alphabetic() => parts.push(Part::Literal(letter)),
                _ if "GyMdkHmsSEDFwWahKzZYuXL".contains(letter) => {
                    let count = 1 + std::iter::from_fn(|| letters.next_if_eq(&letter)).count();
                    if letter == 'X' && count > 3 {
                        return Err(format!("invalid ISO 8601 format: length={count}"));
                    }
                    parts.push(Part::Field(letter, count));
                }
                _ => return Err(format!("Illegal pattern character '{letter}'")),
            }
        }
        if quoted { Err("Unterminated quote".to_owned()) } else { Ok(DateFormat(parts)) }
    }

    /// Formats milliseconds since the epoch.
    pub fn format(&self, ms: i64) -> String {
        let (days, time) = (ms.div_euclid(DAY_MS), ms.rem_euclid(DAY_MS));
        let ((year, month, day), hour) = (civil(days, days < CUTOVER), time / 3_600_000);
        let week_year = || if days >= first_week(year + 1) { year + 1 } else { year };
        let mut out = String::new();
        for part in &self.0 {
            let (letter, count) = match *part {
                Part::Literal(character) => {
                    out.push(character);
                    continue;
                }
                Part::Field(letter, count) => (letter, count),
            };
            let short = |name: &'static str| if count > 3 { name } else { &name[..3] };
            let word = match letter {
                'G' if year > 0 => "AD",
                'G' => "BC",
                'M' | 'L' if count >= 3 => short(MONTHS[month as usize - 1]),
                'E' => short(WEEKDAYS[weekday(days) as usize]),
                'a' if hour < 12 => "AM",
                'a' => "PM",
                'z' if count > 3 => "Coordinated Universal Time",
                'z' => "UTC",
                'Z' => "+0000",
                'X' => "Z",
                _ => "",
            };
            let number = match letter {
                _ if !word.is_empty() => {
                    out.push_str(word);
                    continue;
                }
                'y' if year > 0 => year,
                'y' => 1 - year,
                'Y' => week_year(),
                'M' | 'L' => month,
                'd' => day,
                'D' => days - epoch_day(year, 1, 1) + 1,
                'F' => (day - 1) / 7 + 1,
                'w' => (days - first_week(week_year())) / 7 + 1,
                'W' => (day - 1 + weekday(days - day + 1)) / 7 + 1,
                'u' => (weekday(days) + 6) % 7 + 1,
                'H' => hour,
                'k' => (hour + 23) % 24 + 1,
                'K' => hour % 12,
                'h' => (hour + 11) % 12 + 1,
                'm' => time / 60_000 % 60,
                's' => time / 1000 % 60,
                _ => time % 1000,
            };
            let number = if count == 2 && matches!(letter, 'y' | 'Y') { number % 100 } else { number };
            // Writing to a string cannot fail, but a width above 65,535 panics.
            let _ = write!(out, "{number:0width$}", width = count.min(1000));
        }
        out
    }

    /// Returns the time with which the text begins. As in Java, the rest of the text is ignored, and
    /// a field that is out of range carries over: month 13 is January of the next year.
    pub fn parse(&self, text: &str) -> Option<i64> {
        let (mut rest, mut fields) = (text, Fields([None; 128]));
        let mut has_short_year = false;
        for (index, part) in self.0.iter().enumerate() {
            let (letter, count) = match *part {
                Part::Literal(character) => {
                    rest = rest.strip_prefix(character)?;
                    continue;
                }
                Part::Field(letter, count) => (if letter == 'L' { 'M' } else { letter }, count),
            };
            let before = rest.len();
            rest = rest.trim_start_matches([' ', '\t']);
            let value = match letter {
                'G' => name(&mut rest, &["BC", "AD"])?,
                'M' if count >= 3 => name(&mut rest, &MONTHS)? + 1,
                'E' => name(&mut rest, &WEEKDAYS)?,
                'a' => name(&mut rest, &["AM", "PM"])?,
                'z' | 'Z' => zone(&mut rest)?,
                'X' if take(&mut rest, "Z") => 0,
                'X' => offset(&mut rest, count)?,
                _ => {
                    // Only its width can end a number that another number follows directly.
                    let is_adjacent = match self.0.get(index + 1) {
                        Some(Part::Field('M' | 'L', count)) => *count <= 2,
                        Some(Part::Field(next, _)) => !"GEazZX".contains(*next),
                        _ => false,
                    };
                    let room = if is_adjacent { rest.get(..count.checked_sub(before - rest.len())?)? } else { rest };
                    let sign = usize::from(room.starts_with('-'));
                    let end = sign + room[sign..].bytes().take_while(u8::is_ascii_digit).count();
                    let number = rest[..end].parse::<i64>().ok()? as i32;
                    rest = &rest[end..];
                    has_short_year |= matches!(letter, 'y' | 'Y') && count <= 2 && end == 2 && sign == 0;
                    number.into()
                }
            };
            let (letter, value) = match (letter, value) {
                ('k', 24) => ('H', 0),
                ('k', _) => ('H', value),
                ('h', 12) => ('K', 0),
                ('h', _) => ('K', value),
                ('u', _) => ('E', value.rem_euclid(7)),
                ('z' | 'X', _) => ('Z', value),
                other => other,
            };
            fields.0[letter as usize] = Some(value);
        }
        if !has_short_year {
            return fields.time(0);
        }
        // A year of two digits lies in the century that began 80 years ago.
        let now = jiff::Timestamp::now().as_millisecond();
        let (year, month, day) = civil(now / DAY_MS, false);
        let (start, century) = (epoch_day(year - 80, month, day) * DAY_MS + now % DAY_MS, (year - 80) / 100 * 100);
        fields.time(century).filter(|time| *time >= start).or_else(|| fields.time(century + 100))
    }
}

/// What has been parsed, by the letter of the pattern.
struct Fields([Option<i64>; 128]);

impl Fields {
    fn time(&self, century: i64) -> Option<i64> {
        let get = |letter: char| self.0[letter as usize];
        let or = |letter: char, absent: i64| get(letter).unwrap_or(absent);
        let year = get('y').map_or(1970, |year| year + century);
        let year = if get('G') == Some(0) { 1 - year } else { year };
        let in_week = |year: i64| first_week(year) + (or('w', 1) - 1) * 7 + or('E', 0);
        let first = epoch_day(year, or('M', 1), 1);
        let days = match (get('Y'), get('d'), get('D')) {
            (Some(week_year), ..) if get('y').is_none() => in_week(week_year + century),
            (_, Some(day), _) => epoch_day(year, or('M', 1), day),
            (.., Some(day)) => epoch_day(year, 1, day),
            _ if get('w').is_some() => in_week(year),
            _ if get('W').is_some() => first - weekday(first) + (or('W', 1) - 1) * 7 + or('E', 0),
            _ if get('E').or(get('F')).is_some() => first + (or('E', 0) - weekday(first)).rem_euclid(7) + (or('F', 1) - 1) * 7,
            _ => first,
        };
        let hour = or('H', or('K', 0) + 12 * or('a', 0));
        days.checked_mul(DAY_MS)?.checked_add(((hour * 60 + or('m', 0) - or('Z', 0)) * 60 + or('s', 0)) * 1000 + or('S', 0))
    }
}

/// Removes a word in any letter case from the front of a text, if it is there.
fn take(rest: &mut &str, word: &str) -> bool {
    let found = rest.get(..word.len()).is_some_and(|front| front.eq_ignore_ascii_case(word));
    if found {
        *rest = &rest[word.len()..];
    }
    found
}

/// Reads one of the names or its first three letters, and returns its index.
fn name(rest: &mut &str, names: &[&str]) -> Option<i64> {
    names.iter().position(|name| take(rest, name) || take(rest, name.get(..3).unwrap_or(name))).map(|index| index as i64)
}

/// Reads a zone, and returns its minutes east of Greenwich.
fn zone(rest: &mut &str) -> Option<i64> {
    if take(rest, "GMT") {
        return if rest.starts_with(['+', '-']) { offset(rest, 3) } else { Some(0) };
    }
    ZONES.iter().find(|(name, _)| take(rest, name)).map(|(_, hours)| hours * 60).or_else(|| offset(rest, 2))
}

/// Reads `+01`, `+0100` or `+01:00`, which are the forms 1 to 3, and returns the minutes.
fn offset(rest: &mut &str, form: usize) -> Option<i64> {
    fn two_digits(rest: &mut &str, below: i64) -> Option<i64> {
        let (digits, after) = rest.split_at_checked(2).filter(|(digits, _)| digits.bytes().all(|byte| byte.is_ascii_digit()))?;
        *rest = after;
        digits.parse().ok().filter(|number| *number < below)
    }
    let sign = if take(rest, "-") { -1 } else { take(rest, "+").then_some(1)? };
    let hours = two_digits(rest, 24)?;
    if form == 3 && !take(rest, ":") {
        return None;
    }
    Some(sign * (hours * 60 + if form == 1 { 0 } else { two_digits(rest, 60)? }))
}

/// Sunday is 0.
fn weekday(days: i64) -> i64 {
    (days + 4).rem_euclid(7)
}

/// Returns the Sunday that begins the week of 1 January.
fn first_week(year: i64) -> i64 {
    let first = epoch_day(year, 1, 1);
    first - weekday(first)
}

/// Returns the days since the epoch. The sums count years from March, so that a leap day is last.
fn epoch_day(year: i64, month: i64, day: i64) -> i64 {
    let (year, month) = (year + (month - 3).div_euclid(12), (month - 3).rem_euclid(12));
    let common = year * 365 + year.div_euclid(4) + (153 * month + 2) / 5 + day - 1;
    let gregorian = common - year.div_euclid(100) + year.div_euclid(400) - 719_468;
    if gregorian >= CUTOVER { gregorian } else { common - 719_470 }
}

/// Returns the year, month and day of a day since the epoch. The year before 1 is 0.
pub fn civil(days: i64, is_julian: bool) -> (i64, i64, i64) {
    let (centuries, days) = if is_julian {
        (0, days + 719_470)
    } else {
        let quarters = 4 * (days + 719_468) + 3;
        (quarters.div_euclid(146_097), quarters.rem_euclid(146_097) / 4)
    };
    let (year, day) = (centuries * 100 + (4 * days + 3).div_euclid(1461), (4 * days + 3).rem_euclid(1461) / 4);
    let month = (5 * day + 2) / 153;
    (year + i64::from(month >= 10), (month + 2) % 12 + 1, day - (153 * month + 2) / 5 + 1)
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn a_formatted_time_is_parsed_back(ms in prop_oneof![-100_000_000_000_000..100_000_000_000_000i64, -(1i64 << 62)..1 << 62]) {
            let format = DateFormat::new("G yyyy-MMM-dd hh:mm:ss.SSS a XXX").unwrap();
            prop_assert_eq!(format.parse(&format.format(ms)), Some(ms));
        }

        #[test]
        fn no_pattern_or_text_panics(pattern in "[GyMdkHmsSEDFwWahKzZYuXL' :-]{0,6}", text in "[0-9 :+éZ-]{0,24}", ms: i64) {
            if let Ok(format) = DateFormat::new(&pattern) {
                format.parse(&text);
                format.parse(&format.format(ms));
            }
        }
    }
}
