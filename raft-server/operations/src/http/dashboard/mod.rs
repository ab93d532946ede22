//! The dashboard: one page, and the overview of the cluster that it shows.

mod page;
mod routes;
mod surveyor;

pub(crate) use routes::router;
pub(crate) use surveyor::Surveyed;
