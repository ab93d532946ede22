//! What the configuration file says about the services of the key-value server. All programs share that file's reader.

mod services;
mod signed_tokens;
mod token_keys;

pub use services::{ClientNames, STREAMS_MAX_DEFAULT, Security, ServiceLimits, ServiceOptions};
pub use signed_tokens::{Claims, SignedTokens};
pub use token_keys::{SignMethod, TokenKeyError, TokenKeys};
