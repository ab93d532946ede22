//! The logs of many groups in one store.

mod changes;
mod cleaning;
mod damage;
mod disk;
mod format;
mod little_space;
mod random;
mod suite;
