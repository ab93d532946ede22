//! Writes metrics to the encoder of the metrics library.

use std::fmt;
use std::time::Duration;

use prometheus_client::encoding::{DescriptorEncoder, EncodeMetric, MetricEncoder, NoLabelSet};
use prometheus_client::metrics::MetricType;
use prometheus_client::metrics::counter::ConstCounter;
use prometheus_client::metrics::gauge::ConstGauge;

use crate::observation::histogram::{
    DURATION_BUCKETS, DurationHistogram, LONG_DURATION_BUCKETS, LongDurations,
};

/// Writes metrics, one after another. Each has a name and a text that describes it.
#[derive(Debug)]
pub struct Page<'page, 'encoder> {
    pub(super) encoder: &'page mut DescriptorEncoder<'encoder>,
}

impl Page<'_, '_> {
    /// A number that rises and falls.
    pub fn gauge(&mut self, name: &str, help: &str, value: u64) -> fmt::Result {
        let gauge = ConstGauge::new(value);
        gauge.encode(self.encoder.encode_descriptor(name, help, None, MetricType::Gauge)?)
    }

    /// A number that only rises. Its name gets the suffix `_total`.
    pub fn counter(&mut self, name: &str, help: &str, value: u64) -> fmt::Result {
        let counter = ConstCounter::new(value);
        counter.encode(self.encoder.encode_descriptor(name, help, None, MetricType::Counter)?)
    }

    /// As [`counter`](Self::counter), for a fraction.
    pub fn counter_f64(&mut self, name: &str, help: &str, value: f64) -> fmt::Result {
        let counter = ConstCounter::new(value);
        counter.encode(self.encoder.encode_descriptor(name, help, None, MetricType::Counter)?)
    }

    /// A gauge for each value of a label.
    pub fn gauges(
        &mut self,
        name: &str,
        help: &str,
        label: &'static str,
        values: impl Iterator<Item = (impl fmt::Display, u64)>,
    ) -> fmt::Result {
        let labelled = values.map(|(it, value)| ([(label, it.to_string())], value));
        self.family(name, help, MetricType::Gauge, labelled)
    }

    /// A counter for each value of a label.
    pub fn counters(
        &mut self,
        name: &str,
        help: &str,
        label: &'static str,
        values: impl Iterator<Item = (impl fmt::Display, u64)>,
    ) -> fmt::Result {
        let labelled = values.map(|(it, value)| ([(label, it.to_string())], value));
        self.family(name, help, MetricType::Counter, labelled)
    }

    /// A counter for each set of labels, which are pairs of a name and a value.
    pub fn labelled_counters<const N: usize>(
        &mut self,
        name: &str,
        help: &str,
        values: impl Iterator<Item = ([(&'static str, String); N], u64)>,
    ) -> fmt::Result {
        self.family(name, help, MetricType::Counter, values)
    }

    /// A gauge for each set of labels.
    pub fn labelled_gauges<const N: usize>(
        &mut self,
        name: &str,
        help: &str,
        values: impl Iterator<Item = ([(&'static str, String); N], u64)>,
    ) -> fmt::Result {
        self.family(name, help, MetricType::Gauge, values)
    }

    fn family<const N: usize>(
        &mut self,
        name: &str,
        help: &str,
        kind: MetricType,
        values: impl Iterator<Item = ([(&'static str, String); N], u64)>,
    ) -> fmt::Result {
        let is_counter = matches!(kind, MetricType::Counter);
        let mut metric = self.encoder.encode_descriptor(name, help, None, kind)?;
        for (labels, value) in values {
            let encoder = metric.encode_family(&labels)?;
            if is_counter {
                ConstCounter::new(value).encode(encoder)?;
            } else {
                ConstGauge::new(value).encode(encoder)?;
            }
        }
        Ok(())
    }

    /// A distribution of times.
    pub fn histogram(
        &mut self,
        name: &str,
        help: &str,
        times: &DurationHistogram,
        long: &LongDurations,
    ) -> fmt::Result {
        encode_times(
            self.encoder.encode_descriptor(name, help, None, MetricType::Histogram)?,
            times,
            long,
        )
    }

    /// A distribution of times for each set of labels.
    pub fn labelled_histograms<'a, const N: usize>(
        &mut self,
        name: &str,
        help: &str,
        values: impl Iterator<
            Item = ([(&'static str, String); N], &'a (DurationHistogram, LongDurations)),
        >,
    ) -> fmt::Result {
        let mut metric = self.encoder.encode_descriptor(name, help, None, MetricType::Histogram)?;
        for (labels, (times, long)) in values {
            encode_times(metric.encode_family(&labels)?, times, long)?;
        }
        Ok(())
    }
}

fn encode_times(
    mut metric: MetricEncoder<'_>,
    times: &DurationHistogram,
    long: &LongDurations,
) -> fmt::Result {
    let bounds = DURATION_BUCKETS.iter().chain(&LONG_DURATION_BUCKETS).map(Duration::as_secs_f64);
    let counts = times.buckets[..DURATION_BUCKETS.len()].iter().chain(long).copied();
    let buckets: Vec<(f64, u64)> = bounds.chain([f64::INFINITY]).zip(counts).collect();
    metric.encode_histogram::<NoLabelSet>(times.sum.as_secs_f64(), times.count, &buckets, None)
}
