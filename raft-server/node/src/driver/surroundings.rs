//! What the life cycle sees of a driver.

/// The parts of a driver that its life cycle uses. A method would borrow the life cycle too.
macro_rules! surroundings {
    ($driver:ident) => {
        crate::life::Surroundings {
            core: &$driver.core,
            transport: &*$driver.transport,
            shared: &$driver.shared,
            now: $driver.now,
        }
    };
}
pub(super) use surroundings;
