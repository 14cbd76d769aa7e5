//! Metrics in the text format of Prometheus. Each is a row of a table, from which the page and its reference
//! are made.

mod encoder;
mod node;
mod process;

pub(crate) use self::{
    encoder::{Family, MetricType, Samples, by_variant, families, page, reference_rows},
    node::{ADMISSION, AdmissionMetrics, BROADCAST, GAPS, NODE, POOL, PROTOCOLS, STATE},
    process::{PROCESS, process_page},
};
pub use self::{
    node::Metrics,
    process::{LastReload, count_dropped_lines},
};
#[cfg(feature = "broker")]
pub(crate) use encoder::Buckets;
#[cfg(feature = "admin")]
pub(crate) use encoder::snake;
#[cfg(feature = "admin")]
pub(crate) use process::Process;

/// Returns the start of a broker's page: its version, and the metrics of the process.
#[cfg(feature = "broker")]
pub(crate) fn build_page() -> String {
    const BUILD: &[Family<()>] = families! { |_nothing|
        /// Always 1; the label is the version of the broker.
        Gauge "rumormill_build_info" ["version"] => VERSION;
    };
    page(BUILD, &()) + &process_page()
}

/// The one sample of `rumormill_build_info`.
const VERSION: [(&str, u64); 1] = [(env!("CARGO_PKG_VERSION"), 1)];

#[cfg(test)]
mod tests;
