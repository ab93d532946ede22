//! The [`messages`] of etcd's API, and a [`Connection`] that calls its [`methods`] over gRPC.
//!
//! The client is built directly on HTTP/2. In a benchmark it shares the machine with the servers, and with tonic's
//! channel it would need more time for a read than the server does.

mod connection;
mod error;
pub mod messages;
pub mod methods;
mod requests;
mod responses;

pub use connection::{Connection, Options};
pub use error::{Code, Error};
pub use requests::encode;
pub use responses::Responses;
