//! The `share.auto.offset.reset` strategy: where a share group starts if it has no stored offset.
//! Source: `ShareGroupAutoOffsetResetStrategy`, `ShareFetchUtils`.

use ottla_wire::common::duration;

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
            // A stored duration may be too long, or have an inner sign. `Earliest` skips no record.
            Some(("by_duration", length)) => duration::parse_iso(length)
                .and_then(|length| i64::try_from(length.as_millis()).ok())
                .map_or(OffsetReset::Earliest, OffsetReset::ByDuration),
            None if text == "earliest" => OffsetReset::Earliest,
            _ => OffsetReset::Latest,
        }
    }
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
            ("by_duration:PT1.S", OffsetReset::ByDuration(1000)),
            ("by_duration:P99999999999D", OffsetReset::Earliest),
            ("nonsense", OffsetReset::Latest),
        ] {
            assert_eq!(OffsetReset::parse(text), strategy, "{text}");
        }
    }
}
