//! Time zones, named as in Java's `ZoneId`. The rules come from the system's tz database.

use std::borrow::Cow;
use std::collections::HashMap;
use std::sync::LazyLock;

use jiff::Timestamp;
use jiff::tz::{AmbiguousOffset, Offset, TimeZone};

use super::text::{OffsetFormat, eat_ignore_case};

/// The parsable zone names: short name, long name, the region for `DateTimeFormatter`, and the UTC
/// offset in hours if `SimpleDateFormat` accepts it too. For a duplicate short name, the last wins.
const PARSABLE_NAMES: [(&str, &str, &str, Option<i64>); 32] = [
    ("UTC", "Coordinated Universal Time", "UTC", Some(0)),
    ("GMT", "Greenwich Mean Time", "GMT", Some(0)),
    ("BST", "British Summer Time", "Europe/London", None),
    (
        "WET",
        "Western European Standard Time",
        "Europe/Lisbon",
        Some(0),
    ),
    (
        "WEST",
        "Western European Summer Time",
        "Europe/Lisbon",
        Some(1),
    ),
    (
        "CET",
        "Central European Standard Time",
        "Europe/Paris",
        Some(1),
    ),
    (
        "CEST",
        "Central European Summer Time",
        "Europe/Paris",
        Some(2),
    ),
    (
        "EET",
        "Eastern European Standard Time",
        "Europe/Bucharest",
        Some(2),
    ),
    (
        "EEST",
        "Eastern European Summer Time",
        "Europe/Bucharest",
        Some(3),
    ),
    ("MSK", "Moscow Standard Time", "Europe/Moscow", None),
    (
        "SAST",
        "South Africa Standard Time",
        "Africa/Johannesburg",
        None,
    ),
    ("IST", "India Standard Time", "Asia/Kolkata", None),
    ("CST", "China Standard Time", "Asia/Shanghai", None),
    ("HKT", "Hong Kong Standard Time", "Asia/Hong_Kong", None),
    ("JST", "Japan Standard Time", "Asia/Tokyo", Some(9)),
    ("KST", "Korean Standard Time", "Asia/Seoul", None),
    (
        "AEST",
        "Australian Eastern Standard Time",
        "Australia/Sydney",
        None,
    ),
    (
        "AEDT",
        "Australian Eastern Daylight Time",
        "Australia/Sydney",
        None,
    ),
    (
        "AWST",
        "Australian Western Standard Time",
        "Australia/Perth",
        None,
    ),
    (
        "NZST",
        "New Zealand Standard Time",
        "Pacific/Auckland",
        None,
    ),
    (
        "NZDT",
        "New Zealand Daylight Time",
        "Pacific/Auckland",
        None,
    ),
    (
        "HST",
        "Hawaii-Aleutian Standard Time",
        "Pacific/Honolulu",
        None,
    ),
    ("AKST", "Alaska Standard Time", "America/Juneau", None),
    ("AKDT", "Alaska Daylight Time", "America/Juneau", None),
    (
        "PST",
        "Pacific Standard Time",
        "America/Los_Angeles",
        Some(-8),
    ),
    (
        "PDT",
        "Pacific Daylight Time",
        "America/Los_Angeles",
        Some(-7),
    ),
    ("MST", "Mountain Standard Time", "America/Denver", Some(-7)),
    ("MDT", "Mountain Daylight Time", "America/Denver", Some(-6)),
    ("CST", "Central Standard Time", "America/Chicago", Some(-6)),
    ("CDT", "Central Daylight Time", "America/Chicago", Some(-5)),
    ("EST", "Eastern Standard Time", "America/New_York", Some(-5)),
    ("EDT", "Eastern Daylight Time", "America/New_York", Some(-4)),
];

/// The names that Java prints for each region: short and long, in standard time and in daylight
/// time. `tests/golden/dates/Cases.java` prints the file.
static PRINTED_NAMES: LazyLock<HashMap<&str, [&str; 4]>> = LazyLock::new(|| {
    let mut names = HashMap::new();
    for line in include_str!("zone_names.txt").lines() {
        let mut columns = line.split('|');
        let of_line: [&str; 4] = std::array::from_fn(|_| columns.next().unwrap_or(""));
        names.extend(columns.map(|region| (region, of_line)));
    }
    names
});

pub(super) const MAX_OFFSET_SECS: i64 = 18 * 3600;

#[derive(Clone, Debug)]
pub struct ZoneId {
    pub(super) id: Cow<'static, str>,
    rules: TimeZone,
    /// The parsed abbreviation, which disambiguates the repeated hour when daylight time ends.
    parsed_name: Option<&'static str>,
}

impl From<TimeZone> for ZoneId {
    fn from(rules: TimeZone) -> ZoneId {
        ZoneId {
            id: rules.iana_name().unwrap_or("").to_owned().into(),
            rules,
            parsed_name: None,
        }
    }
}

impl ZoneId {
    pub const UTC: ZoneId = ZoneId {
        id: Cow::Borrowed("UTC"),
        rules: TimeZone::UTC,
        parsed_name: None,
    };

    /// Reads `Z`, `+01:00`, `UTC`, `GMT+1` or `Europe/Paris`.
    pub fn parse(id: &str) -> Result<ZoneId, String> {
        let prefix = ["UTC", "GMT", "UT"]
            .into_iter()
            .find(|prefix| id.starts_with(prefix))
            .unwrap_or("");
        let found = match &id[prefix.len()..] {
            "Z" if prefix.is_empty() => ZoneId::fixed("", 0),
            "" if !prefix.is_empty() => ZoneId::fixed(prefix, 0),
            offset if offset.starts_with(['+', '-']) => {
                parse_offset_secs(offset).and_then(|seconds| ZoneId::fixed(prefix, seconds))
            }
            _ => TimeZone::get(id)
                .ok()
                .filter(|rules| !rules.is_unknown())
                .map(ZoneId::from),
        };
        found.ok_or_else(|| format!("Unknown time-zone ID: {id}"))
    }

    /// Returns the zone with a fixed offset and an id such as `GMT+01:00`, unless the offset is out
    /// of range.
    pub(super) fn fixed(prefix: &str, seconds: i64) -> Option<ZoneId> {
        let offset = Offset::from_seconds(seconds as i32)
            .ok()
            .filter(|_| seconds.abs() <= MAX_OFFSET_SECS)?;
        let mut id = prefix.to_owned();
        match seconds {
            0 if prefix.is_empty() => id.push('Z'),
            0 => {}
            _ => OffsetFormat::ID.print(seconds, &mut id),
        }
        Some(ZoneId {
            id: id.into(),
            rules: TimeZone::fixed(offset),
            parsed_name: None,
        })
    }

    /// Parses a zone name at the start of `text`. Returns the zone and the name's length.
    pub(super) fn parse_name_prefix(text: &str) -> Option<(ZoneId, usize)> {
        let begins = |name: &str| {
            text.get(..name.len())
                .is_some_and(|front| front.eq_ignore_ascii_case(name))
        };
        let names = PARSABLE_NAMES
            .iter()
            .flat_map(|(short, long, region, _)| [(short, *short, region), (long, *short, region)]);
        let (name, short, region) = names
            .filter(|(name, ..)| begins(name))
            .max_by_key(|(name, ..)| name.len())?;
        Some((
            ZoneId {
                parsed_name: Some(short),
                ..ZoneId::parse(region).ok()?
            },
            name.len(),
        ))
    }

    /// Returns the UTC offset in seconds at the given instant.
    pub fn offset_at(&self, ms: i64) -> i64 {
        self.rules.to_offset(clamped_timestamp(ms)).seconds().into()
    }

    /// Returns the UTC offset of a local time. In a gap or overlap this is the offset before the
    /// transition, unless the parsed abbreviation is the one that applies after the overlap.
    pub(super) fn offset_of_local(&self, local_ms: i64) -> i64 {
        let has_parsed_name = |offset: Offset| {
            self.parsed_name
                == Some(
                    self.rules
                        .to_offset_info(clamped_timestamp(
                            local_ms - i64::from(offset.seconds()) * 1000,
                        ))
                        .abbreviation(),
                )
        };

        match self
            .rules
            .to_ambiguous_timestamp(Offset::UTC.to_datetime(clamped_timestamp(local_ms)))
            .offset()
        {
            AmbiguousOffset::Unambiguous { offset } => offset,
            AmbiguousOffset::Fold { after, .. } if has_parsed_name(after) => after,
            AmbiguousOffset::Gap { before, .. } | AmbiguousOffset::Fold { before, .. } => before,
        }
        .seconds()
        .into()
    }

    /// Appends a zone name such as `PDT` or `Pacific Daylight Time`. Fixed offsets use their id,
    /// and regions unknown to Java 17 use the system's abbreviation.
    ///
    /// Differs: Java swaps the standard and daylight names for Windhoek.
    pub(super) fn push_name(&self, ms: i64, is_long: bool, out: &mut String) {
        let info = self.rules.to_offset_info(clamped_timestamp(ms));
        let is_daylight = match &*self.id {
            // Unlike Java, the tz database treats winter here as negative daylight time.
            "Europe/Dublin" | "Eire" | "Africa/Casablanca" | "Africa/El_Aaiun" => {
                info.offset().is_positive()
            }
            _ => info.dst().is_dst(),
        };
        out.push_str(match PRINTED_NAMES.get(&*self.id) {
            Some(names) => names[2 * usize::from(is_daylight) + usize::from(is_long)],
            None if !self.id.is_empty() && self.rules.to_fixed_offset().is_ok() => &self.id,
            None => info.abbreviation(),
        });
    }
}

/// Parses a zone name like `SimpleDateFormat`, and returns its UTC offset in seconds.
pub(super) fn read_named_offset(rest: &mut &str) -> Option<i64> {
    PARSABLE_NAMES.iter().find_map(|(short, long, _, hours)| {
        let seconds = (*hours)? * 3600;
        eat_ignore_case(rest, long)
            .or_else(|| eat_ignore_case(rest, short))
            .map(|()| seconds)
    })
}

/// Clamps to the years -9999 to 9999. Times outside that range use the UTC offset at the boundary.
fn clamped_timestamp(ms: i64) -> Timestamp {
    Timestamp::from_millisecond(ms).unwrap_or(if ms < 0 {
        Timestamp::MIN
    } else {
        Timestamp::MAX
    })
}

/// Reads `+h`, `+hh`, `+hhmm`, `+hh:mm`, `+hhmmss` or `+hh:mm:ss`.
fn parse_offset_secs(offset: &str) -> Option<i64> {
    let (sign, rest) = offset.split_at_checked(1)?;
    let parts: Vec<&[u8]> = if rest.contains(':') {
        rest.split(':').map(str::as_bytes).collect()
    } else {
        rest.as_bytes().chunks(2).collect()
    };
    if !(1..=3).contains(&parts.len()) {
        return None;
    }

    let mut seconds = 0;
    for (part, unit) in parts.into_iter().zip([3600, 60, 1]) {
        let is_valid = (part.len() == 2 || rest.len() == 1) && part.iter().all(u8::is_ascii_digit);
        seconds += unit
            * str::from_utf8(part)
                .ok()?
                .parse::<i64>()
                .ok()
                .filter(|number| is_valid && *number < 60)?;
    }

    Some(if sign == "-" { -seconds } else { seconds })
}
