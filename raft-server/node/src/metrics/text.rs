//! Pages of metrics as text.

use std::fmt;

use prometheus_client::collector::Collector;
use prometheus_client::encoding::DescriptorEncoder;
use prometheus_client::encoding::text::encode;
use prometheus_client::registry::Registry;

use super::page::Page;
use crate::observation::status::NodeStatus;

/// The media type of a page.
pub const CONTENT_TYPE: &str = "application/openmetrics-text; version=1.0.0; charset=utf-8";

/// A page with the metrics of a node.
#[must_use]
pub fn text(status: &NodeStatus) -> String {
    let status = status.clone();
    text_of(move |page| page.node(&status).and_then(|()| page.transport(&status)))
        .expect("a string accepts every write")
}

/// A page with what `write` writes: [`Page::node`], and metrics of your own.
///
/// # Errors
/// Those of `write`.
pub fn text_of(
    write: impl Fn(&mut Page<'_, '_>) -> fmt::Result + Send + Sync + 'static,
) -> Result<String, fmt::Error> {
    let mut registry = Registry::default();
    registry.register_collector(Box::new(Content(write)));
    let mut text = String::new();
    encode(&mut text, &registry)?;
    Ok(text)
}

struct Content<F>(F);

impl<F: Fn(&mut Page<'_, '_>) -> fmt::Result + Send + Sync + 'static> Collector for Content<F> {
    fn encode(&self, mut encoder: DescriptorEncoder<'_>) -> fmt::Result {
        self.0(&mut Page { encoder: &mut encoder })
    }
}

impl<F> fmt::Debug for Content<F> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Content").finish_non_exhaustive()
    }
}
