//! Runs the examples of the pages on testing.

#[cfg(doctest)]
#[doc = include_str!("../../../docs/testing/guide.md")]
struct GuideDoctests;

#[cfg(doctest)]
#[doc = include_str!("../../../docs/testing/simulation.md")]
struct SimulationDoctests;
