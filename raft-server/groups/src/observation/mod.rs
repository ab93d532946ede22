//! What a host shows of itself.

mod events;
mod explanation;
#[cfg(feature = "metrics")]
mod metrics;
mod report;
mod sampler;
mod status;

pub(crate) use events::EventSender;
pub use events::{HostEvent, HostEvents};
pub use explanation::{Finding, HostExplanation};
pub use report::{GroupReport, HostReport, MemberReport};
pub(crate) use sampler::Sampler;
pub use status::HostStatus;
