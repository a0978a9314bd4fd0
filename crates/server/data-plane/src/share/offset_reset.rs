//! The `share.auto.offset.reset` strategy: where a share group starts if it has no stored offset.
//! Source: `ShareGroupAutoOffsetResetStrategy`, `ShareFetchUtils`.

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum OffsetReset {
    Earliest,
    Latest,
    /// Begins at the first record that is not older than this number of milliseconds.
    ByDuration(i64),
}

impl OffsetReset {
    /// Parses a validated config value. Anything unknown means the default, `latest`.
    pub(super) fn parse(text: &str) -> OffsetReset {
        match text.split_once(':') {
            Some(("by_duration", duration)) => {
                duration_ms(duration).map_or(OffsetReset::Latest, OffsetReset::ByDuration)
            }
            None if text == "earliest" => OffsetReset::Earliest,
            _ => OffsetReset::Latest,
        }
    }
}

/// Parses an ISO 8601 duration of days, hours, minutes and seconds, and returns it in milliseconds.
fn duration_ms(text: &str) -> Option<i64> {
    let text = text.to_ascii_uppercase();
    let (days, time) = match text.strip_prefix('P')?.split_once('T') {
        Some((days, time)) => (days, time),
        None => (text.strip_prefix('P')?, ""),
    };
    let mut total: f64 = 0.0;

    for (part, units) in [
        (days, &[('D', 86_400_000.0)][..]),
        (
            time,
            &[('H', 3_600_000.0), ('M', 60_000.0), ('S', 1000.0)][..],
        ),
    ] {
        let mut number = String::new();
        for symbol in part.chars() {
            match units.iter().find(|(unit, _)| *unit == symbol) {
                Some((_, factor)) => {
                    total += std::mem::take(&mut number).parse::<f64>().ok()? * factor
                }
                None => number.push(symbol),
            }
        }
        if !number.is_empty() {
            return None;
        }
    }

    // The cast saturates on overflow.
    (total.is_finite() && total >= 0.0).then_some(total as i64)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn reset_strategies_are_parsed() {
        for (text, strategy) in [
            ("earliest", OffsetReset::Earliest),
            ("latest", OffsetReset::Latest),
            ("by_duration:PT1H", OffsetReset::ByDuration(3_600_000)),
            (
                "by_duration:P1DT2H3M4.5S",
                OffsetReset::ByDuration(93_784_500),
            ),
            ("by_duration:nonsense", OffsetReset::Latest),
            ("nonsense", OffsetReset::Latest),
        ] {
            assert_eq!(OffsetReset::parse(text), strategy, "{text}");
        }
    }
}
