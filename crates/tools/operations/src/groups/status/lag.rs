//! Represents a lag as a number or a range.

/// A lower and an upper bound, which are equal if the lag is known.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Lag {
    /// The lag of the partitions where it is known. `None` if there is no such partition.
    pub total: Option<i64>,
    /// `None` if there is no upper bound, as when a partition has no leader.
    pub max: Option<i64>,
}

impl From<Option<i64>> for Lag {
    fn from(lag: Option<i64>) -> Lag {
        Lag {
            total: lag,
            max: lag,
        }
    }
}

impl Lag {
    /// Adds up lags. The sum of none is unknown.
    pub fn sum(lags: impl IntoIterator<Item = impl Into<Lag>>) -> Lag {
        let mut lags = lags.into_iter().map(Into::<Lag>::into).peekable();
        let mut min = 0_i64;
        let mut max = lags.peek().map(|_| 0_i64);

        // After a topic is recreated, the lag may be negative. That must not reduce the sum.
        for lag in lags {
            min = min.saturating_add(lag.min().max(0));
            max = max.and_then(|max| Some(max.saturating_add(lag.max?.max(0))));
        }

        Lag {
            total: (min > 0 || max == Some(0)).then_some(min),
            max,
        }
    }

    pub fn min(self) -> i64 {
        self.total.unwrap_or(0)
    }

    /// Returns the lag if its bounds are equal. Estimates and charts may use only this.
    pub fn exact(self) -> Option<i64> {
        self.max.filter(|max| *max == self.min())
    }

    pub fn is_partial(self) -> bool {
        self.exact().is_none()
    }

    /// Returns the value to sort by, which is the highest known bound.
    pub fn worst(self) -> Option<i64> {
        self.max.or(self.total)
    }

    /// Formats the lower bound for plain output: `12`, `12+` if there may be more, or a dash.
    pub fn text(self) -> String {
        match self.total {
            Some(total) if self.is_partial() => format!("{total}+"),
            total => or_dash(&total),
        }
    }

    /// Formats both bounds for a table: `12`, `12..40`, `12+` without an upper bound, or a dash.
    pub fn range_text(self, number: fn(i64) -> String) -> String {
        match (self.total, self.max) {
            (_, Some(max)) if self.is_partial() => {
                format!("{}..{}", number(self.min()), number(max))
            }
            (_, Some(max)) => number(max),
            (total, None) => or_dash(&total.map(|total| number(total) + "+")),
        }
    }
}

/// Formats a value, or a dash if it is unknown.
pub(super) fn or_dash(value: &Option<impl ToString>) -> String {
    value
        .as_ref()
        .map_or_else(|| "-".to_owned(), ToString::to_string)
}
