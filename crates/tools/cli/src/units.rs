//! Parses and formats durations and sizes with units, as in `retention.ms=7d`.
//!
//! The unit is inferred from the config name's suffix. Plain numbers and unparsable values are
//! passed to the cluster unchanged.

use crate::exit::Failure;
use crate::time;

/// Name suffixes of duration configs, each with its unit in milliseconds.
const DURATION_CONFIG_SUFFIXES: [(&str, i64); 4] = [
    (".ms", 1),
    (".seconds", 1000),
    (".minutes", 60_000),
    (".hours", 3_600_000),
];
/// Name suffixes of configs in bytes or bytes per second.
const SIZE_CONFIG_SUFFIXES: [&str; 4] = [
    ".bytes",
    "_byte_rate",
    ".throttled.rate",
    ".bytes.per.second",
];
/// Size suffixes with their power of 1024. Kafka's defaults use binary multiples too.
const SUFFIXES: [(&str, u32); 12] = [
    ("k", 1),
    ("ki", 1),
    ("kib", 1),
    ("m", 2),
    ("mi", 2),
    ("mib", 2),
    ("g", 3),
    ("gi", 3),
    ("gib", 3),
    ("t", 4),
    ("ti", 4),
    ("tib", 4),
];

const DAY_MS: i64 = 86_400_000;
/// How the absence of a limit is printed and read.
const UNLIMITED: &str = "unlimited";

/// Returns the number that stands for no limit in a config. `delete.retention.ms` rejects -1.
fn unlimited_value(name: &str) -> Option<i64> {
    if name.contains("retention.") && !name.contains("delete.retention.") {
        return Some(-1);
    }

    let is_limit = [".ms", ".bytes", ".messages"]
        .iter()
        .any(|end| name.ends_with(end));
    is_limit.then_some(i64::MAX)
}

/// Parses a duration that begins with years of 365 days, or with more days than
/// [`time::duration_ms`] accepts.
fn long_duration_ms(mut text: &str) -> Option<i64> {
    let mut total_ms: i64 = 0;
    for (unit, unit_ms) in [('y', 365 * DAY_MS), ('d', DAY_MS)] {
        if let Some((count, rest)) = text.split_once(unit) {
            let count = i64::try_from(count.trim().parse::<u64>().ok()?).ok()?;
            total_ms = total_ms.checked_add(count.checked_mul(unit_ms)?)?;
            text = rest.trim();
        }
    }

    match text {
        "" => Some(total_ms),
        rest => total_ms.checked_add(time::duration_ms(rest).ok()?),
    }
}

/// Returns the value converted to the config's unit, or the unchanged value if it has no unit.
pub fn resolve(name: &str, value: &str) -> Result<String, Failure> {
    let as_is = || Ok(value.to_owned());
    if value.is_empty() || value.parse::<f64>().is_ok() {
        return as_is();
    }
    if let Some(number) = unlimited_value(name).filter(|_| value == UNLIMITED) {
        return Ok(number.to_string());
    }

    if let Some((suffix, unit_ms)) = DURATION_CONFIG_SUFFIXES
        .iter()
        .find(|(suffix, _)| name.ends_with(suffix))
    {
        let parsed =
            time::duration_ms(value).or_else(|reason| long_duration_ms(value).ok_or(reason));
        return match parsed {
            Ok(ms) if ms % unit_ms == 0 => Ok((ms / unit_ms).to_string()),
            Ok(_) => Err(Failure::new(format!(
                "{name}={value} is not a whole number of {}",
                &suffix[1..]
            ))),
            Err(reason) if time::is_duration(value) => {
                Err(Failure::new(format!("{name}: {reason}")))
            }
            Err(_) => as_is(),
        };
    }

    if SIZE_CONFIG_SUFFIXES
        .iter()
        .any(|suffix| name.ends_with(suffix))
    {
        bytes(name, value)
    } else {
        as_is()
    }
}

/// Converts a size with a unit to bytes; other values are unchanged. `name` is used in errors.
pub fn bytes(name: &str, value: &str) -> Result<String, Failure> {
    let digits = value.trim_end_matches(|c: char| c.is_ascii_alphabetic());
    let suffix = value[digits.len()..].to_ascii_lowercase();
    let Ok(count) = digits.trim().parse::<i64>() else {
        return Ok(value.to_owned());
    };

    if let Some((_, power)) = SUFFIXES.iter().find(|(known, _)| *known == suffix) {
        let bytes = count.checked_mul(1024_i64.pow(*power));
        return bytes
            .map(|bytes| bytes.to_string())
            .ok_or_else(|| Failure::new(format!("{name}={value} is out of range")));
    }

    // Reject suffixes such as `kb`, which can mean powers of 1000 or of 1024.
    if let Some((prefix, power)) = [("k", 1), ("m", 2), ("g", 3), ("t", 4)]
        .iter()
        .find(|(prefix, _)| suffix == format!("{prefix}b"))
    {
        let decimal = count.saturating_mul(1000_i64.pow(*power));
        let binary = count.saturating_mul(1024_i64.pow(*power));
        let failure = Failure::new(format!("{name}={value} can mean {decimal} or {binary}"));
        return Err(failure.advise(format!(
            "write the number, or {digits}{prefix} for {binary}"
        )));
    }

    Ok(value.to_owned())
}

/// Formats a topic config in milliseconds or bytes without rounding it, as in `1d 12h` or `512
/// MiB`. Returns `None` if a unit would not improve readability.
pub fn format_with_unit(name: &str, value: &str) -> Option<String> {
    let mut rest: i64 = value.parse().ok()?;
    if rest == i64::MAX || Some(rest) == unlimited_value(name) {
        return Some(UNLIMITED.to_owned());
    }

    // Use the largest unit that divides the size exactly.
    if name.ends_with(".bytes") && rest > 0 {
        let (unit, bits) = [("TiB", 40), ("GiB", 30), ("MiB", 20), ("KiB", 10)]
            .into_iter()
            .find(|(_, bits)| rest.trailing_zeros() >= *bits)?;
        return Some(format!("{} {unit}", rest >> bits));
    }

    let mut parts = Vec::new();
    for (unit, ms) in [
        ("d", DAY_MS),
        ("h", 3_600_000),
        ("m", 60_000),
        ("s", 1000),
        ("ms", 1),
    ] {
        if rest >= ms {
            parts.push(format!("{}{unit}", rest / ms));
            rest %= ms;
        }
    }

    (name.ends_with(".ms") && !parts.is_empty()).then(|| parts.join(" "))
}

/// Removes the fraction of a whole number that was saved as a float, as in `1500.0`. Three zeros
/// stay, because they may follow a thousands separator.
pub fn without_zero_fraction(number: &str) -> &str {
    match number.split_once(['.', ',']) {
        Some((whole, "0" | "00")) => whole,
        _ => number,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn config_name_determines_the_unit() {
        for (name, value, expected) in [
            ("retention.ms", "7d", "604800000"),
            ("retention.ms", "-1", "-1"),
            ("retention.ms", "soon", "soon"),
            ("retention.ms", "1h 30m", "5400000"),
            ("retention.ms", "1y", "31536000000"),
            ("retention.ms", "1y 1d 1s", "31622401000"),
            ("retention.ms", "1y ago", "1y ago"),
            ("retention.ms", "-1y", "-1y"),
            ("retention.ms", "999999999999y", "999999999999y"),
            ("retention.bytes", "unlimited", "-1"),
            ("delete.retention.ms", "unlimited", "9223372036854775807"),
            ("compression.type", "unlimited", "unlimited"),
            ("log.retention.hours", "7d", "168"),
            ("segment.bytes", "1g", "1073741824"),
            ("segment.bytes", "512 MiB", "536870912"),
            ("producer_byte_rate", "10m", "10485760"),
            ("producer_byte_rate", "1e6", "1e6"),
            ("cleanup.policy", "1g", "1g"),
            ("match", "", ""),
        ] {
            assert_eq!(
                resolve(name, value).as_deref(),
                Ok(expected),
                "{name}={value}"
            );
        }
    }

    #[test]
    fn every_formatted_value_is_read_back() {
        let powers = (0..63).map(|bits| 1_i64 << bits);
        let numbers = powers
            .flat_map(|power| [power - 1, power, power.saturating_mul(3)])
            .chain([-2, -1, 1000, 60_000, DAY_MS, 90_061_001, i64::MAX - 1]);

        for number in numbers {
            for name in [
                "retention.ms",
                "retention.bytes",
                "local.retention.ms",
                "delete.retention.ms",
                "max.compaction.lag.ms",
                "segment.bytes",
                "flush.messages",
            ] {
                let text = number.to_string();
                let printed = format_with_unit(name, &text).unwrap_or(text);

                // A retention has two spellings of no limit.
                let is_retention = name.starts_with("retention.") || name.starts_with("local.");
                let expected = if number == i64::MAX && is_retention {
                    -1
                } else {
                    number
                };
                assert_eq!(
                    resolve(name, &printed),
                    Ok(expected.to_string()),
                    "{name}: {printed}"
                );
            }
        }
    }

    #[test]
    fn ambiguous_or_fractional_values_are_rejected() {
        let message = |name, value| resolve(name, value).unwrap_err().to_string();
        assert_eq!(
            message("segment.bytes", "1GB"),
            "segment.bytes=1GB can mean 1000000000 or 1073741824; write the number, or 1g for \
             1073741824"
        );
        assert_eq!(
            message("log.retention.hours", "90m"),
            "log.retention.hours=90m is not a whole number of hours"
        );
        assert_eq!(
            message("segment.bytes", "9999999999g"),
            "segment.bytes=9999999999g is out of range"
        );
    }
}
