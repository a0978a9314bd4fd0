//! Time zones with the names that Java's `ZoneId` knows. The rules come from the system's database.

use jiff::Timestamp;
use jiff::tz::{AmbiguousOffset, Offset, TimeZone};

use crate::failure::{Failure, Outcome};

/// The short name, the long name, and the region that the name stands for when it is read. Of two
/// with one short name the later counts.
const NAMES: [(&str, &str, &str); 32] = [
    ("UTC", "Coordinated Universal Time", "UTC"),
    ("GMT", "Greenwich Mean Time", "GMT"),
    ("BST", "British Summer Time", "Europe/London"),
    ("WET", "Western European Standard Time", "Europe/Lisbon"),
    ("WEST", "Western European Summer Time", "Europe/Lisbon"),
    ("CET", "Central European Standard Time", "Europe/Paris"),
    ("CEST", "Central European Summer Time", "Europe/Paris"),
    ("EET", "Eastern European Standard Time", "Europe/Bucharest"),
    ("EEST", "Eastern European Summer Time", "Europe/Bucharest"),
    ("MSK", "Moscow Standard Time", "Europe/Moscow"),
    ("SAST", "South Africa Standard Time", "Africa/Johannesburg"),
    ("IST", "India Standard Time", "Asia/Kolkata"),
    ("CST", "China Standard Time", "Asia/Shanghai"),
    ("HKT", "Hong Kong Standard Time", "Asia/Hong_Kong"),
    ("JST", "Japan Standard Time", "Asia/Tokyo"),
    ("KST", "Korean Standard Time", "Asia/Seoul"),
    ("AEST", "Australian Eastern Standard Time", "Australia/Sydney"),
    ("AEDT", "Australian Eastern Daylight Time", "Australia/Sydney"),
    ("AWST", "Australian Western Standard Time", "Australia/Perth"),
    ("NZST", "New Zealand Standard Time", "Pacific/Auckland"),
    ("NZDT", "New Zealand Daylight Time", "Pacific/Auckland"),
    ("HST", "Hawaii-Aleutian Standard Time", "Pacific/Honolulu"),
    ("AKST", "Alaska Standard Time", "America/Juneau"),
    ("AKDT", "Alaska Daylight Time", "America/Juneau"),
    ("PST", "Pacific Standard Time", "America/Los_Angeles"),
    ("PDT", "Pacific Daylight Time", "America/Los_Angeles"),
    ("MST", "Mountain Standard Time", "America/Denver"),
    ("MDT", "Mountain Daylight Time", "America/Denver"),
    ("CST", "Central Standard Time", "America/Chicago"),
    ("CDT", "Central Daylight Time", "America/Chicago"),
    ("EST", "Eastern Standard Time", "America/New_York"),
    ("EDT", "Eastern Daylight Time", "America/New_York"),
];

const MAX_OFFSET: i64 = 18 * 3600;

#[derive(Clone, Debug)]
pub(crate) struct Zone {
    pub(crate) id: String,
    rules: TimeZone,
    /// The short name by which a text has called it, which tells the two passes through an hour apart.
    called: Option<&'static str>,
}

impl Zone {
    pub(crate) fn utc() -> Zone {
        Zone { id: "UTC".to_owned(), rules: TimeZone::UTC, called: None }
    }

    /// Reads `Z`, `+01:00`, `UTC`, `GMT+1` or `Europe/Paris`.
    pub(crate) fn of(id: &str) -> Outcome<Zone> {
        let prefix = ["UTC", "GMT", "UT"].into_iter().find(|prefix| id.starts_with(prefix)).unwrap_or("");
        let found = match &id[prefix.len()..] {
            "Z" if prefix.is_empty() => Zone::fixed("", 0),
            "" if !prefix.is_empty() => Zone::fixed(prefix, 0),
            offset if offset.starts_with(['+', '-']) => seconds_of(offset).and_then(|seconds| Zone::fixed(prefix, seconds)),
            _ => TimeZone::get(id).ok().filter(|rules| !rules.is_unknown()).map(|rules| Zone { id: id.to_owned(), rules, called: None }),
        };
        found.ok_or_else(|| Failure::new(format!("Unknown time-zone ID: {id}")))
    }

    pub(crate) fn fixed(prefix: &str, seconds: i64) -> Option<Zone> {
        let offset = Offset::from_seconds(seconds as i32).ok().filter(|_| seconds.abs() <= MAX_OFFSET)?;
        let id = match (prefix, seconds) {
            ("", 0) => "Z".to_owned(),
            (_, 0) => prefix.to_owned(),
            _ => format!("{prefix}{}", offset_text(seconds, ":", 2, 3)),
        };
        Some(Zone { id, rules: TimeZone::fixed(offset), called: None })
    }

    /// Reads the name with which `text` begins, and returns its length too.
    pub(crate) fn named(text: &str) -> Option<(Zone, usize)> {
        let begins = |name: &str| text.get(..name.len()).is_some_and(|front| front.eq_ignore_ascii_case(name));
        let names = NAMES.iter().flat_map(|(short, long, region)| [(short, *short, region), (long, *short, region)]);
        let (name, short, region) = names.filter(|(name, ..)| begins(name)).max_by_key(|(name, ..)| name.len())?;
        Some((Zone { called: Some(short), ..Zone::of(region).ok()? }, name.len()))
    }

    /// Returns the seconds east of Greenwich at an instant.
    pub(crate) fn offset_at(&self, ms: i64) -> i64 {
        self.rules.to_offset(instant(ms)).seconds().into()
    }

    /// Returns the offset of a local time. In a gap and in an overlap it is the one before the change,
    /// unless the zone was called by its name after the overlap.
    pub(crate) fn offset_of_local(&self, local_ms: i64) -> i64 {
        let is_meant = |offset: Offset| {
            self.called == Some(self.rules.to_offset_info(instant(local_ms - i64::from(offset.seconds()) * 1000)).abbreviation())
        };
        match self.rules.to_ambiguous_timestamp(Offset::UTC.to_datetime(instant(local_ms))).offset() {
            AmbiguousOffset::Unambiguous { offset } => offset,
            AmbiguousOffset::Fold { after, .. } if is_meant(after) => after,
            AmbiguousOffset::Gap { before, .. } | AmbiguousOffset::Fold { before, .. } => before,
        }
        .seconds()
        .into()
    }

    /// Returns a name such as `PDT` or `Pacific Daylight Time`, or else the offset from GMT.
    pub(crate) fn name_at(&self, ms: i64, is_long: bool) -> String {
        let info = self.rules.to_offset_info(instant(ms));
        let is_fixed = self.rules.to_fixed_offset().is_ok();
        let short = if is_fixed { &self.id } else { info.abbreviation() };
        let seconds = i64::from(info.offset().seconds());
        // China and Chicago share an abbreviation, and so do others.
        let is_near = |region: &str| Zone::of(region).is_ok_and(|zone| (zone.offset_at(ms) - seconds).abs() < 3600);
        if is_long && let Some((_, long, _)) = NAMES.iter().find(|(name, _, region)| *name == short && is_near(region)) {
            (*long).to_owned()
        } else if is_fixed || !is_long && !short.starts_with(['+', '-']) {
            short.to_owned()
        } else {
            format!("GMT{}", offset_text(seconds, ":", 2, 3))
        }
    }
}

/// The rules end at the years -9999 and 9999, and their last offsets hold beyond.
fn instant(ms: i64) -> Timestamp {
    Timestamp::from_millisecond(ms).unwrap_or(if ms < 0 { Timestamp::MIN } else { Timestamp::MAX })
}

/// Reads `+h`, `+hh`, `+hhmm`, `+hh:mm`, `+hhmmss` or `+hh:mm:ss`.
fn seconds_of(offset: &str) -> Option<i64> {
    let (sign, rest) = offset.split_at_checked(1)?;
    let parts: Vec<&[u8]> =
        if rest.contains(':') { rest.split(':').map(str::as_bytes).collect() } else { rest.as_bytes().chunks(2).collect() };
    if !(1..=3).contains(&parts.len()) {
        return None;
    }
    let mut seconds = 0;
    for (part, unit) in parts.into_iter().zip([3600, 60, 1]) {
        let is_valid = (part.len() == 2 || rest.len() == 1) && part.iter().all(u8::is_ascii_digit);
        seconds += unit * str::from_utf8(part).ok()?.parse::<i64>().ok().filter(|number| is_valid && *number < 60)?;
    }
    Some(if sign == "-" { -seconds } else { seconds })
}

/// Prints at `least` so many of hours, minutes and seconds, and at `most` so many if they are not 0.
pub(crate) fn offset_text(seconds: i64, separator: &str, least: usize, most: usize) -> String {
    let parts = [seconds.abs() / 3600, seconds.abs() / 60 % 60, seconds.abs() % 60];
    let count = parts[..most].iter().rposition(|part| *part != 0).map_or(0, |last| last + 1).max(least);
    let parts: Vec<String> = parts[..count].iter().map(|part| format!("{part:02}")).collect();
    format!("{}{}", if seconds < 0 { '-' } else { '+' }, parts.join(separator))
}
