//! The results of the cases, and their medians.

use std::collections::BTreeMap;

use bench_kit::Figures;

use crate::case::Case;

/// The figures of each case by turn. A turn that has failed is missing.
pub(crate) type Measured = BTreeMap<Case, BTreeMap<usize, Figures>>;

/// The medians of the cases that both sides have.
#[derive(Debug)]
pub(crate) struct Rows(pub(crate) Vec<Row>);

#[derive(Debug)]
pub(crate) struct Row {
    pub(crate) case: Case,
    pub(crate) ours: Figures,
    pub(crate) etcd: Figures,
}

impl Rows {
    pub(crate) fn of(ours: &Measured, etcd: &Measured) -> Self {
        let rows = ours.iter().filter_map(|(&case, ours)| {
            Some(Row {
                case,
                ours: Figures::medians(ours.values()),
                etcd: Figures::medians(etcd.get(&case)?.values()),
            })
        });
        Self(rows.collect())
    }
}

impl Row {
    /// Our requests a second, as a multiple of etcd's.
    pub(crate) fn times_the_rate(&self) -> f64 {
        self.ours.per_second / self.etcd.per_second
    }

    /// The CPU time of etcd, as a multiple of ours.
    pub(crate) fn times_less_cpu(&self) -> f64 {
        self.etcd.cpu_us / self.ours.cpu_us
    }
}
