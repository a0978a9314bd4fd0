//! Detects values that Debezium's types can only approximate. Values that cannot be represented at
//! all are errors in `values::convert`.

use ottla_connect_api::BigDecimal;
use ottla_connector_capture::types::{DAY_MICROS, DecimalMode, TimeMode, decimal};

use super::kinds::{Kind, ValueModes};
use super::text;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Loss {
    pub(super) kind: &'static str,
    pub(super) problem: &'static str,
    /// The fix that preserves such values. Rows already sent must then be re-read.
    pub(super) remedy: &'static str,
}

const INTERVAL: Loss = Loss {
    kind: "interval-as-microseconds",
    problem: "an interval has become microseconds, with 24 hours for each day and 30.4375 days for \
              each month",
    remedy: "set interval.handling.mode=string",
};
const DOUBLE: Loss = Loss {
    kind: "rounded-decimal",
    problem: "a number has more digits than a double holds, so it is rounded",
    remedy: "set decimal.handling.mode=precise or string",
};
const MONEY: Loss = Loss {
    kind: "rounded-money",
    problem: "an amount has more digits than money.fraction.digits keeps, so it is rounded",
    remedy: "raise money.fraction.digits",
};
const MILLISECONDS: Loss = Loss {
    kind: "cut-microseconds",
    problem: "time.precision.mode=connect has cut off the microseconds of a value",
    remedy: "set time.precision.mode=adaptive",
};
const MIDNIGHT: Loss = Loss {
    kind: "end-of-day",
    problem: "the time 24:00:00 has become 00:00:00",
    remedy: "set time.precision.mode=adaptive",
};
const INFINITY: Loss = Loss {
    kind: "infinity-as-number",
    problem: "an infinite value has become a far date, which only some consumers read as infinite",
    remedy: "give the column the type timestamptz, whose events keep it",
};
const ZONE: Loss = Loss {
    kind: "time-without-offset",
    problem: "a time has become a time of day in UTC, without its offset",
    remedy: "store the times in UTC and before 24:00, or give the column the type text",
};
const BITS: Loss = Loss {
    kind: "bits-without-length",
    problem: "a string of bits has become a number, without its length",
    remedy: "give the column the type bit(N) or text",
};
const ARRAY_BOUNDS: Loss = Loss {
    kind: "array-without-bounds",
    problem: "an array does not begin at the index 1, and events have only its elements",
    remedy: "let the arrays begin at 1, or give the column the type text",
};
pub(super) const PLACEHOLDER_COLLISION: Loss = Loss {
    kind: "text-like-placeholder",
    problem: "a value equals the placeholder of unchanged large values, so sinks do not write it",
    remedy: "set another unavailable.value.placeholder in the source and in its sinks",
};

/// A fast check of whether [`loss`] can report anything for this kind.
pub(super) fn can_be_lossy(kind: &Kind, forms: &ValueModes) -> bool {
    match kind {
        Kind::Numeric(_) => forms.modes.decimal == DecimalMode::Double,
        Kind::Interval => !forms.interval_as_text,
        Kind::Money(_)
        | Kind::Bits(_)
        | Kind::Date
        | Kind::Time(_)
        | Kind::ZonedTime
        | Kind::Timestamp(_)
        | Kind::Array(..) => true,
        _ => false,
    }
}

/// Returns what converting the value `text` has lost, if anything.
pub(super) fn loss(kind: &Kind, forms: &ValueModes, text: &str) -> Option<Loss> {
    let numbers = forms.modes.decimal;
    let times = forms.modes.time;
    let has_microseconds = || {
        text.split_once('.').is_some_and(|(_, fraction)| {
            fraction.bytes().take_while(u8::is_ascii_digit).count() > 3
        })
    };

    match kind {
        Kind::Numeric(_) if numbers == DecimalMode::Double => {
            (!fits_a_double(&decimal(text).ok()?)).then_some(DOUBLE)
        }
        Kind::Money(scale) => {
            let amount = text::money(text, *scale)?;
            match numbers {
                DecimalMode::Precise => {
                    (amount.with_scale(forms.money_scale.into()) != amount).then_some(MONEY)
                }
                DecimalMode::Double => (!fits_a_double(&amount)).then_some(DOUBLE),
                DecimalMode::String => None,
            }
        }
        Kind::Interval if !forms.interval_as_text => text::interval(text)
            .filter(|interval| (interval.years, interval.months, interval.days) != (0, 0, 0))
            .map(|_| INTERVAL),
        Kind::Date | Kind::Timestamp(_) if text.ends_with("infinity") => Some(INFINITY),
        Kind::Time(_) | Kind::Timestamp(_) if times == TimeMode::Connect => {
            has_microseconds().then_some(MILLISECONDS)
        }
        Kind::Time(_) if times == TimeMode::IsoString => {
            (text::time(text)? == DAY_MICROS).then_some(MIDNIGHT)
        }
        Kind::ZonedTime => (!text.ends_with("+00") || text.starts_with("24")).then_some(ZONE),
        Kind::Bits(length) => (text.len() as i64 != *length).then_some(BITS),
        Kind::Array(..) if text.starts_with('[') => Some(ARRAY_BOUNDS),
        Kind::Array(element, delimiter) if can_be_lossy(element, forms) => {
            text::array(text, *delimiter)?
                .iter()
                .flatten()
                .find_map(|item| loss(element, forms, item))
        }
        _ => None,
    }
}

/// Returns whether the number equals the shortest decimal form of its nearest double.
fn fits_a_double(number: &BigDecimal) -> bool {
    let nearest = number
        .to_plain_string()
        .parse::<f64>()
        .map(|double| double.to_string());
    nearest.is_ok_and(|text| decimal(&text).is_ok_and(|nearest| nearest == *number))
}

#[cfg(test)]
mod tests {
    use super::super::config::test_settings;
    use super::*;

    #[test]
    fn only_approximated_values_are_reported() {
        let double = "decimal.handling.mode=double";
        let connect = "time.precision.mode=connect";
        let array = |element: Kind| Kind::Array(element.into(), ',');
        let cases = [
            ("", Kind::Interval, "100:00:00.5", "1 mon", INTERVAL),
            (
                "",
                Kind::Interval,
                "-00:00:01.000001",
                "-1 days +02:00:00",
                INTERVAL,
            ),
            (
                double,
                Kind::Numeric(None),
                "12.9900",
                "9007199254740993",
                DOUBLE,
            ),
            (double, Kind::Numeric(None), "NaN", &"9".repeat(400), DOUBLE),
            (
                double,
                Kind::Money(2),
                "-$1,234.56",
                "$92,233,720,368,547,758.07",
                DOUBLE,
            ),
            (
                "money.fraction.digits=1",
                Kind::Money(2),
                "$1.50",
                "$1.55",
                MONEY,
            ),
            (
                connect,
                Kind::Time(6),
                "01:02:03.456",
                "01:02:03.4567",
                MILLISECONDS,
            ),
            (
                connect,
                Kind::Timestamp(6),
                "0044-03-15 12:00:00.123 BC",
                "2024-01-01 00:00:00.000001",
                MILLISECONDS,
            ),
            (
                "time.precision.mode=isostring",
                Kind::Time(6),
                "23:59:59.999999",
                "24:00:00",
                MIDNIGHT,
            ),
            ("", Kind::Date, "2024-02-29", "-infinity", INFINITY),
            (
                connect,
                Kind::Timestamp(0),
                "2024-01-01 00:00:00",
                "infinity",
                INFINITY,
            ),
            ("", Kind::ZonedTime, "12:00:00+00", "12:00:00+00:30", ZONE),
            ("", Kind::ZonedTime, "00:00:00+00", "24:00:00+00", ZONE),
            ("", Kind::Bits(4), "0001", "001", BITS),
            ("", array(Kind::Int32), "{4,5}", "[0:1]={4,5}", ARRAY_BOUNDS),
            (
                "",
                array(Kind::Date),
                "{2024-02-29,NULL}",
                "{NULL,infinity}",
                INFINITY,
            ),
        ];

        for (keys, kind, exact, approximated, wanted) in cases {
            let forms = ValueModes::new(&test_settings(keys).config).unwrap();
            assert!(can_be_lossy(&kind, &forms), "{kind:?}");
            assert_eq!(
                [
                    loss(&kind, &forms, exact),
                    loss(&kind, &forms, approximated)
                ],
                [None, Some(wanted)],
                "{approximated}"
            );
        }
    }
}
