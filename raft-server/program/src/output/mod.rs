//! Results of commands on stdout. No other module of this program writes there; `clap` prints help
//! texts and the version.

mod expiries;
mod explanation;
mod hosts;
mod json;
mod log_level;
mod printer;
mod recordings;
mod screen;
mod settings;
mod status_watch;
pub mod stdout;
mod stores;
mod tcp_use;
mod text;
mod top;

pub(crate) use expiries::Expiries;
pub use printer::{Format, Printer};
pub(crate) use screen::Screen;
pub use stdout::{print_json, print_text, show, written};
pub(crate) use stores::Stores;
pub(crate) use tcp_use::TcpUse;
pub use text::{escaped, size, table};
pub(crate) use top::top_frame;
