//! Who may do what: the roles of clients, and the one check of them.
//!
//! Every port that serves clients resolves the certificate of a connection with [`Access::grants`], and
//! passes each request to a method of [`Grants`] before it does anything else with it.

mod denied;
mod grants;
mod role;

pub use denied::{Denied, Right};
pub use grants::{Access, Grants};
pub use role::Role;
