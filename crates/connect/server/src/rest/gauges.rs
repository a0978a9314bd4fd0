//! Exports the gauges reported by connectors and tasks as worker metrics.

use std::collections::BTreeMap;

use ottla_service::exposition::{Exposition, Labels};

use crate::herder::Herder;

type Samples = Vec<(Labels, f64)>;

/// Help text and samples, keyed by gauge name.
#[derive(Default)]
pub(super) struct PluginGauges(BTreeMap<String, (&'static str, Samples)>);

impl PluginGauges {
    /// Adds a worker's gauges, with the `common` labels first.
    pub(super) fn add(&mut self, herder: &Herder, common: &[(&str, &str)]) {
        for (connector, gauges) in herder.gauges() {
            gauges.read(&mut |gauge, own, value| {
                let labels = common
                    .iter()
                    .copied()
                    .chain([("connector", connector.as_str())])
                    .chain(own.iter().copied());
                let (_, samples) = self
                    .0
                    .entry(gauge.name.to_owned())
                    .or_insert_with(|| (gauge.help, Vec::new()));
                samples.push((Labels::new(labels), value));
            });
        }
    }

    pub(super) fn write(self, out: &mut Exposition) {
        for (name, (help, samples)) in self.0 {
            out.gauge(&name, help, samples);
        }
    }
}
