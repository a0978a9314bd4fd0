//! Parses and formats durations and sizes with units, as in `retention.ms=7d`.
//!
//! The unit is inferred from the config name's suffix. Plain numbers and unparsable values are
//! passed to the cluster unchanged.

use ottla_cli::exit::Failure;
use ottla_cli::time;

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

/// Returns the value converted to the config's unit, or the unchanged value if it has no unit.
pub fn resolve(name: &str, value: &str) -> Result<String, Failure> {
    let as_is = || Ok(value.to_owned());
    if value.is_empty() || value.parse::<f64>().is_ok() {
        return as_is();
    }
    if let Some((unit, unit_ms)) = DURATION_CONFIG_SUFFIXES
        .iter()
        .find(|(end, _)| name.ends_with(end))
    {
        return match time::duration_ms(value) {
            Ok(ms) if ms % unit_ms == 0 => Ok((ms / unit_ms).to_string()),
            Ok(_) => Err(Failure::new(format!(
                "{name}={value} is not a whole number of {}",
                &unit[1..]
            ))),
            Err(reason) if time::is_duration(value) => {
                Err(Failure::new(format!("{name}: {reason}")))
            }
            Err(_) => as_is(),
        };
    }
    if SIZE_CONFIG_SUFFIXES.iter().any(|end| name.ends_with(end)) {
        bytes(name, value)
    } else {
        as_is()
    }
}

/// Converts a size with a unit to bytes; other values are unchanged. `name` is used in errors.
pub(crate) fn bytes(name: &str, value: &str) -> Result<String, Failure> {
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
    if let Some((prefix, power)) = [("k", 1), ("m", 2), ("g", 3), ("t", 4)]
        .iter()
        .find(|(prefix, _)| suffix == format!("{prefix}b"))
    {
        let (decimal, binary) = (
            count.saturating_mul(1000_i64.pow(*power)),
            count.saturating_mul(1024_i64.pow(*power)),
        );
        let failure = Failure::new(format!("{name}={value} can mean {decimal} or {binary}"));
        return Err(failure.advise(format!(
            "write the number, or {digits}{prefix} for {binary}"
        )));
    }
    Ok(value.to_owned())
}

/// Formats a topic config in milliseconds or bytes without rounding it, as in `1d 12h` or `512
/// MiB`. Returns `None` if a unit would not improve readability.
pub(crate) fn format_with_unit(name: &str, value: &str) -> Option<String> {
    let mut rest: i64 = value.parse().ok()?;
    if rest == i64::MAX || (rest == -1 && name.contains("retention.")) {
        return Some("unlimited".to_owned());
    }
    if name.ends_with(".bytes") && rest > 0 {
        let (unit, bits) = [("TiB", 40), ("GiB", 30), ("MiB", 20), ("KiB", 10)]
            .into_iter()
            .find(|(_, bits)| rest.trailing_zeros() >= *bits)?;
        return Some(format!("{} {unit}", rest >> bits));
    }
    let mut parts = Vec::new();
    for (unit, ms) in [
        ("d", 86_400_000),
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
