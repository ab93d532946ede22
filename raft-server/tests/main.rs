//! The tests of the program, and of the example in the README.

#[cfg(feature = "server")]
mod bad_input;
#[cfg(all(feature = "quic", feature = "server", target_os = "linux"))]
mod changed_directory;
mod copied_example;
#[cfg(feature = "server")]
mod etcd;
#[cfg(feature = "server")]
mod http_text;
#[cfg(all(feature = "quic", feature = "server"))]
mod over_quic;
#[cfg(feature = "server")]
mod process;
mod readme;
#[cfg(feature = "server")]
mod recorded;
#[cfg(feature = "server")]
mod runtime;
#[cfg(feature = "server")]
mod service;
mod service_clients;
mod tutorial;
