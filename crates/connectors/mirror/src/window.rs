//! Windowed metric statistics, kept in two 30-second samples as in Java.
//!
//! Source: `SampledStat`, `Rate`.

use std::time::Duration;

use ottla_connect_api::{Gauge, SampleCallback};
use tokio::time::Instant;

const SAMPLE_DURATION: Duration = Duration::from_secs(30);

/// Summary statistics. While `count` is 0, only `count` and `sum` are meaningful.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub(crate) struct Stats {
    count: u64,
    sum: f64,
    min: f64,
    max: f64,
    last: f64,
}

impl Stats {
    pub(crate) fn from_value(value: f64) -> Stats {
        Stats {
            count: 1,
            sum: value,
            min: value,
            max: value,
            last: value,
        }
    }

    pub(crate) fn merge(&mut self, later: &Stats) {
        if self.count == 0 {
            *self = *later;
        } else if later.count > 0 {
            self.count += later.count;
            self.sum += later.sum;
            (self.min, self.max, self.last) =
                (self.min.min(later.min), self.max.max(later.max), later.last);
        }
    }

    pub(crate) fn max(&self) -> Option<f64> {
        (self.count > 0).then_some(self.max)
    }

    /// Turns timestamps into their ages.
    pub(crate) fn ages(&self, now_ms: i64) -> Stats {
        let now = now_ms as f64;
        let sum = now * self.count as f64 - self.sum;
        Stats {
            count: self.count,
            sum,
            min: now - self.max,
            max: now - self.min,
            last: now - self.last,
        }
    }
}

#[derive(Default)]
pub(crate) struct Window {
    /// The older sample first, each with its start time.
    samples: [Option<(Instant, Stats)>; 2],
    /// All values since the start.
    total: Stats,
}

impl Window {
    pub(crate) fn add(&mut self, values: &Stats, now: Instant) {
        self.total.merge(values);
        match &mut self.samples[1] {
            Some((began, sample)) if now - *began < SAMPLE_DURATION => sample.merge(values),
            _ => self.samples = [self.samples[1], Some((now, *values))],
        }
    }

    /// Returns the values of the samples that have not expired, and the time that they cover.
    fn recent(&self, now: Instant) -> (Stats, Duration) {
        let mut recent = Stats::default();
        let mut covered = SAMPLE_DURATION;
        for (began, sample) in self
            .samples
            .iter()
            .flatten()
            .filter(|(began, _)| now - *began < 2 * SAMPLE_DURATION)
        {
            recent.merge(sample);
            covered = covered.max(now - *began);
        }
        (recent, covered)
    }

    /// Reports `name` (the last value), and `name_max`, `name_min` and `name_avg` unless they are
    /// NaN.
    pub(crate) fn report_values(
        &self,
        gauge: Gauge<'_>,
        labels: &[(&str, &str)],
        now: Instant,
        report: &mut SampleCallback<'_>,
    ) {
        if self.total.count > 0 {
            report(gauge, labels, self.total.last);
        }

        let (recent, _) = self.recent(now);
        if recent.count > 0 {
            for (suffix, value) in [
                ("max", recent.max),
                ("min", recent.min),
                ("avg", recent.sum / recent.count as f64),
            ] {
                report(
                    Gauge {
                        name: &format!("{}_{suffix}", gauge.name),
                        ..gauge
                    },
                    labels,
                    value,
                );
            }
        }
    }

    /// Reports the total as `name_count`, and the recent sum per second as `name_rate`.
    pub(crate) fn report_count_and_rate(
        &self,
        gauge: Gauge<'_>,
        labels: &[(&str, &str)],
        now: Instant,
        report: &mut SampleCallback<'_>,
    ) {
        let (recent, covered) = self.recent(now);
        for (suffix, value) in [
            ("count", self.total.sum),
            ("rate", recent.sum / covered.as_secs_f64()),
        ] {
            report(
                Gauge {
                    name: &format!("{}_{suffix}", gauge.name),
                    ..gauge
                },
                labels,
                value,
            );
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read(window: &Window, now: Instant) -> String {
        let gauge = Gauge {
            name: "x",
            help: "",
        };
        let mut lines = Vec::new();
        let mut report = |gauge: Gauge<'_>, _: &[(&str, &str)], value: f64| {
            lines.push(format!("{}={value}", gauge.name))
        };
        window.report_values(gauge, &[], now, &mut report);
        window.report_count_and_rate(gauge, &[], now, &mut report);
        lines.join(" ")
    }

    #[test]
    fn old_values_leave_the_window_and_the_last_one_stays() {
        let mut window = Window::default();
        let start = Instant::now();
        let mut timestamps = Stats::default();
        let after = |seconds| start + Duration::from_secs(seconds);
        assert_eq!(read(&window, start), "x_count=0 x_rate=0");
        [100.0, 700.0]
            .into_iter()
            .for_each(|timestamp| timestamps.merge(&Stats::from_value(timestamp)));
        window.add(&timestamps.ages(1000), start);
        window.add(&Stats::from_value(600.0), after(40));
        assert_eq!(
            read(&window, after(50)),
            "x=600 x_max=900 x_min=300 x_avg=600 x_count=1800 x_rate=36"
        );
        assert_eq!(
            read(&window, after(65)),
            "x=600 x_max=600 x_min=600 x_avg=600 x_count=1800 x_rate=20"
        );
        assert_eq!(read(&window, after(100)), "x=600 x_count=1800 x_rate=0");
    }
}
