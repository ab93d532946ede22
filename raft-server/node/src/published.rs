//! A value that callers read or watch.

use std::sync::{Mutex, MutexGuard, OnceLock, PoisonError};

use tokio::sync::watch;

/// The sender of a `watch` channel that is created for the first receiver. An idle group has ten such values, and their
/// channels would take a fifth of its memory.
#[derive(Debug)]
pub(crate) struct Published<T> {
    /// `None` once the channel has it.
    unwatched: Mutex<Option<T>>,
    channel: OnceLock<watch::Sender<T>>,
}

impl<T> Published<T> {
    pub(crate) const fn new(value: T) -> Self {
        Self { unwatched: Mutex::new(Some(value)), channel: OnceLock::new() }
    }

    pub(crate) fn read<R>(&self, read: impl FnOnce(&T) -> R) -> R {
        if self.channel.get().is_none()
            && let Some(value) = &*self.unwatched()
        {
            return read(value);
        }
        read(&self.channel().borrow())
    }

    pub(crate) fn get(&self) -> T
    where
        T: Clone,
    {
        self.read(T::clone)
    }

    /// Notifies the receivers if `change` returns true, and returns that.
    pub(crate) fn send_if_modified(&self, change: impl FnOnce(&mut T) -> bool) -> bool {
        if self.channel.get().is_none()
            && let Some(value) = &mut *self.unwatched()
        {
            return change(value);
        }
        self.channel().send_if_modified(change)
    }

    pub(crate) fn send_modify(&self, change: impl FnOnce(&mut T)) {
        self.send_if_modified(|value| {
            change(value);
            true
        });
    }

    pub(crate) fn send(&self, value: T) {
        self.send_modify(|known| *known = value);
    }

    pub(crate) fn subscribe(&self) -> watch::Receiver<T> {
        self.channel().subscribe()
    }

    fn channel(&self) -> &watch::Sender<T> {
        let value = || self.unwatched().take().expect("the value is taken once");
        self.channel.get_or_init(|| watch::Sender::new(value()))
    }

    /// As in a channel, a panic in a change leaves the value as it is then.
    fn unwatched(&self) -> MutexGuard<'_, Option<T>> {
        self.unwatched.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl<T: Default> Default for Published<T> {
    fn default() -> Self {
        Self::new(T::default())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn first_receiver_begins_with_the_last_value_and_sees_the_next_change() {
        let published = Published::new(1);
        published.send(2);
        let receiver = published.subscribe();
        assert_eq!((*receiver.borrow(), receiver.has_changed().unwrap()), (2, false));
        published.send(3);
        assert_eq!((published.get(), receiver.has_changed().unwrap()), (3, true));
    }
}
