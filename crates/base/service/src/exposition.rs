//! Writes metrics in the text formats that Prometheus reads: its own text format 0.0.4, or
//! OpenMetrics 1.0 if a client asks for it.
//!
//! The formats differ only a little. OpenMetrics names a counter's family without `_total`, writes
//! `unknown` instead of `untyped`, and ends with `# EOF`.
//!
//! Invariant: every family has a HELP and a TYPE line, followed by all of its samples.

use std::borrow::Borrow;
use std::fmt::Write;

use ottla_wire::common::histogram::Observations;

/// The quantiles that Prometheus' JMX exporter shows for Kafka's histograms, with its spelling.
const QUANTILES: [(&str, f64); 6] = [
    ("0.50", 0.5),
    ("0.75", 0.75),
    ("0.95", 0.95),
    ("0.98", 0.98),
    ("0.99", 0.99),
    ("0.999", 0.999),
];

/// The format of an [`Exposition`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Format {
    Text,
    OpenMetrics,
}

impl Format {
    pub(crate) fn content_type(self) -> &'static str {
        match self {
            Format::Text => "text/plain; version=0.0.4; charset=utf-8",
            Format::OpenMetrics => "application/openmetrics-text; version=1.0.0; charset=utf-8",
        }
    }
}

/// A pre-rendered label set. A partition's metrics share one, as there may be thousands of them.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Labels(String);

impl Labels {
    pub fn new<'a>(labels: impl IntoIterator<Item = (&'a str, &'a str)>) -> Labels {
        let mut text = String::new();
        for (name, value) in labels {
            if !text.is_empty() {
                text.push(',');
            }
            text.push_str(name);
            text.push_str("=\"");
            for character in value.chars() {
                match character {
                    '\\' => text.push_str("\\\\"),
                    '"' => text.push_str("\\\""),
                    '\n' => text.push_str("\\n"),
                    other => text.push(other),
                }
            }
            text.push('"');
        }
        Labels(text)
    }

    pub fn none() -> Labels {
        Labels::default()
    }

    pub fn one(name: &str, value: &str) -> Labels {
        Labels::new([(name, value)])
    }

    fn and(&self, name: &str, value: &str) -> Labels {
        let separator = if self.0.is_empty() { "" } else { "," };
        Labels(format!("{}{separator}{name}=\"{value}\"", self.0))
    }
}

/// A latency distribution, both for the last few minutes and since startup.
#[derive(Clone, Debug, Default)]
pub struct Distribution {
    pub recent: Observations,
    pub total: Observations,
}

/// A builder for the response body of one Prometheus scrape.
#[derive(Debug)]
pub struct Exposition {
    format: Format,
    text: String,
}

impl Exposition {
    pub fn new(format: Format) -> Exposition {
        Exposition {
            format,
            text: String::with_capacity(64 << 10),
        }
    }

    /// Adds a counter, appending `_total` to its name.
    pub fn counter<L: Borrow<Labels>>(
        &mut self,
        name: &str,
        help: &str,
        samples: impl IntoIterator<Item = (L, f64)>,
    ) {
        let total = format!("{name}_total");
        let family = if self.format == Format::Text {
            &total
        } else {
            name
        };
        self.family(family, &total, "counter", help, samples);
    }

    /// Adds a counter that is a `…PerSec` meter in Kafka. Confluent's rules for the JMX exporter
    /// keep that suffix for the same count, and its dashboards ask for it.
    pub fn meter<L: Borrow<Labels>>(
        &mut self,
        name: &str,
        help: &str,
        samples: impl IntoIterator<Item = (L, f64)> + Clone,
    ) {
        self.counter(name, help, samples.clone());
        let help = format!("The same count as {name}_total.");
        self.gauge(&format!("{name}persec"), &help, samples);
    }

    pub fn gauge<L: Borrow<Labels>>(
        &mut self,
        name: &str,
        help: &str,
        samples: impl IntoIterator<Item = (L, f64)>,
    ) {
        self.family(name, name, "gauge", help, samples);
    }

    /// Adds a counter without labels.
    pub fn count(&mut self, name: &str, help: &str, value: f64) {
        self.counter(name, help, [(Labels::none(), value)]);
    }

    /// Adds a gauge without labels.
    pub fn value(&mut self, name: &str, help: &str, value: f64) {
        self.gauge(name, help, [(Labels::none(), value)]);
    }

    /// Adds a summary of durations, with quantiles over the last few minutes.
    pub fn summary(&mut self, name: &str, help: &str, samples: &[(Labels, Distribution)]) {
        self.head(name, "summary", help);
        for (labels, Distribution { recent, total }) in samples {
            for (text, quantile) in QUANTILES {
                self.sample(
                    name,
                    &labels.and("quantile", text),
                    recent.quantile(quantile),
                );
            }
            self.sample(&format!("{name}_sum"), labels, total.sum_ms());
            self.whole(&format!("{name}_count"), labels, total.count());
        }
    }

    /// Adds a summary, plus cumulative buckets for aggregating over time and brokers. The buckets
    /// form a separate untyped family, because one family cannot have both.
    pub fn durations(&mut self, name: &str, help: &str, samples: &[(Labels, Distribution)]) {
        self.summary(name, help, samples);
        let buckets = format!("{name}_bucket");
        let unknown = if self.format == Format::Text {
            "untyped"
        } else {
            "unknown"
        };
        self.head(&buckets, unknown, help);
        for (labels, distribution) in samples {
            for (bound, count) in distribution.total.cumulative() {
                let bound = if bound.is_finite() {
                    format!("{bound:?}")
                } else {
                    "+Inf".to_owned()
                };
                self.whole(&buckets, &labels.and("le", &bound), count);
            }
        }
    }

    pub fn into_text(mut self) -> String {
        if self.format == Format::OpenMetrics {
            self.text.push_str("# EOF\n");
        }
        self.text
    }

    /// Writes a metric family whose samples are called `name`, or nothing if there are no samples.
    fn family<L: Borrow<Labels>>(
        &mut self,
        family: &str,
        name: &str,
        kind: &str,
        help: &str,
        samples: impl IntoIterator<Item = (L, f64)>,
    ) {
        let mut samples = samples.into_iter().peekable();
        if samples.peek().is_none() {
            return;
        }
        self.head(family, kind, help);
        samples.for_each(|(labels, value)| self.sample(name, labels.borrow(), value));
    }

    fn head(&mut self, family: &str, kind: &str, help: &str) {
        // Writing to a string cannot fail.
        let _ = writeln!(self.text, "# HELP {family} {help}\n# TYPE {family} {kind}");
    }

    fn sample(&mut self, name: &str, labels: &Labels, value: f64) {
        self.name(name, labels);
        let _ = match value {
            f64::INFINITY => writeln!(self.text, "+Inf"),
            f64::NEG_INFINITY => writeln!(self.text, "-Inf"),
            // Fast path for integers, which nearly all values are.
            whole if whole.fract() == 0.0 && whole.abs() < 1e15 => {
                writeln!(self.text, "{}.0", whole as i64)
            }
            other => writeln!(self.text, "{other:?}"),
        };
    }

    fn whole(&mut self, name: &str, labels: &Labels, value: u64) {
        self.name(name, labels);
        let _ = writeln!(self.text, "{value}");
    }

    fn name(&mut self, name: &str, labels: &Labels) {
        self.text.push_str(name);
        if !labels.0.is_empty() {
            self.text.push('{');
            self.text.push_str(&labels.0);
            self.text.push('}');
        }
        self.text.push(' ');
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use ottla_wire::common::histogram::Histogram;

    use super::*;

    fn example(format: Format) -> String {
        let mut exposition = Exposition::new(format);
        exposition.counter(
            "kafka_a",
            "All a.",
            [(Labels::one("topic", "t\"1\\\n"), 3.0)],
        );
        exposition.value("kafka_b", "The b.", 1.5);
        exposition.gauge("kafka_none", "Nothing to show.", [] as [(Labels, f64); 0]);
        exposition.gauge(
            "kafka_odd",
            "Odd numbers.",
            [f64::NAN, f64::INFINITY, -2.0].map(|value| (Labels::none(), value)),
        );
        exposition.into_text()
    }

    #[test]
    fn both_formats_are_written_as_specified() {
        let text = "# HELP kafka_a_total All a.\n# TYPE kafka_a_total \
                    counter\nkafka_a_total{topic=\"t\\\"1\\\\\\n\"} 3.0\n\
                    # HELP kafka_b The b.\n# TYPE kafka_b gauge\nkafka_b 1.5\n\
                    # HELP kafka_odd Odd numbers.\n# TYPE kafka_odd gauge\nkafka_odd \
                    NaN\nkafka_odd +Inf\nkafka_odd -2.0\n";
        assert_eq!(example(Format::Text), text);
        let open = text
            .replace("HELP kafka_a_total", "HELP kafka_a")
            .replace("TYPE kafka_a_total", "TYPE kafka_a");
        assert_eq!(example(Format::OpenMetrics), format!("{open}# EOF\n"));
    }

    #[test]
    fn durations_have_recent_quantiles_and_the_buckets_since_the_start() {
        let histogram = Histogram::default();
        histogram.observe(Duration::from_millis(1));
        let earlier = histogram.read();
        histogram.observe(Duration::from_millis(80));
        let total = histogram.read();
        let distribution = Distribution {
            recent: total.since(&earlier),
            total,
        };
        let mut exposition = Exposition::new(Format::Text);
        exposition.durations(
            "kafka_c",
            "Some c.",
            &[(Labels::one("request", "Fetch"), distribution)],
        );

        let text = exposition.into_text();
        let has = |line: &str| {
            assert!(
                text.lines().any(|found| found == line),
                "{line} is missing from {text}"
            )
        };
        has("# TYPE kafka_c summary");
        has("kafka_c{request=\"Fetch\",quantile=\"0.50\"} 75.0");
        has("kafka_c_sum{request=\"Fetch\"} 81.0");
        has("kafka_c_count{request=\"Fetch\"} 2");
        has("# TYPE kafka_c_bucket untyped");
        has("kafka_c_bucket{request=\"Fetch\",le=\"1.0\"} 1");
        has("kafka_c_bucket{request=\"Fetch\",le=\"+Inf\"} 2");
    }
}
