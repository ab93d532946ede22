//! What a host shows of itself.

mod events;
mod explanation;
mod status;

pub(crate) use events::EventSender;
pub use events::{HostEvent, HostEvents};
pub use explanation::{Finding, HostExplanation};
pub use status::HostStatus;
