//! Results of commands on stdout. No other module of this program writes there; `clap` prints help
//! texts and the version.

mod coordination;
mod expiries;
mod explanation;
mod json;
mod log_level;
mod printer;
mod screen;
mod settings;
mod status_watch;
mod stdout;
mod text;
mod top;

pub(super) use expiries::Expiries;
pub(super) use printer::{Format, Printer};
pub(super) use screen::Screen;
pub(super) use stdout::{print_json, print_text, show, written};
pub(super) use text::{size, table};
pub(super) use top::top_frame;
