//! Parses durations through jiff. A day has 24 hours, as in Java.

use jiff::{SignedDuration, Span, SpanRelativeTo};

/// Parses ISO 8601 or a short form such as `2h 30m` or `1d ago`. Years and months are rejected.
pub fn parse(text: &str) -> Option<SignedDuration> {
    let span: Span = text.parse().ok()?;
    span.to_duration(SpanRelativeTo::days_are_24_hours()).ok()
}

/// Parses only what `java.time.Duration` does: ISO 8601 without weeks, and with a fraction only in
/// the seconds.
///
/// Differs: only the whole duration can have a sign, and no unit can exceed 19,998 years.
pub fn parse_iso(text: &str) -> Option<SignedDuration> {
    let text = text.to_ascii_uppercase();
    let is_iso = text.trim_start_matches(['+', '-']).starts_with('P');
    if !is_iso || text.contains(['Y', 'W']) || !text.ends_with(['D', 'H', 'M', 'S']) {
        return None;
    }

    let Some((whole, fraction)) = text.split_once(['.', ',']) else {
        return parse(&text);
    };
    // jiff takes one to nine digits, but stored configs may have none or more.
    let digits = fraction
        .strip_suffix('S')
        .filter(|digits| digits.bytes().all(|byte| byte.is_ascii_digit()))?;
    parse(&format!("{whole}.{digits:0<9.9}S"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn iso_durations_match_java() {
        for (text, ms) in [
            ("P1D", 86_400_000),
            ("pt1h", 3_600_000),
            ("P1DT2H3M4S", 93_784_000),
            ("PT0S", 0),
            ("PT1.5S", 1500),
            ("PT1,5S", 1500),
            ("PT1.S", 1000),
            ("PT1.23456789012S", 1234),
            ("-PT1M", -60_000),
        ] {
            let parsed = parse_iso(text).map(|length| length.as_millis());
            assert_eq!(parsed, Some(ms), "{text}");
        }

        for text in [
            "1h",
            "P1M",
            "P1W",
            "P",
            "PT",
            "P1DT",
            "PT1M1H",
            "",
            "P1.5D",
            "PT1.5H",
            "PT9223372036854775.999S",
        ] {
            assert_eq!(parse_iso(text), None, "{text}");
        }
    }
}
