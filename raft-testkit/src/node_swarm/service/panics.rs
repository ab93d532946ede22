//! Panics of the user's code, as values. Shrinking repeats one hundreds of times, so they are not printed.

use std::cell::{Cell, RefCell};
use std::panic::{self, AssertUnwindSafe};
use std::sync::Once;

thread_local! {
    static IS_CATCHING: Cell<bool> = const { Cell::new(false) };
    /// Whether nothing had panicked before the command in progress.
    static WAS_CALM: Cell<bool> = const { Cell::new(false) };
    /// The first panic of the innermost call in progress, with its place.
    static FIRST: RefCell<Option<String>> = const { RefCell::new(None) };
}

/// Makes a call. Returns its result unless it has panicked, and its first panic, also one that it has caught itself.
pub(super) fn watched<T>(call: impl FnOnce() -> T) -> (Option<T>, Option<String>) {
    static HOOK: Once = Once::new();
    HOOK.call_once(|| {
        let earlier = panic::take_hook();
        panic::set_hook(Box::new(move |info| {
            if !IS_CATCHING.get() {
                return earlier(info);
            }
            let text = info.to_string().replace('\n', " ");
            FIRST.with_borrow_mut(|first| _ = first.get_or_insert(text));
        }));
    });
    let (was_catching, outer) = (IS_CATCHING.replace(true), FIRST.take());
    let result = panic::catch_unwind(AssertUnwindSafe(call));
    IS_CATCHING.set(was_catching);
    (result.ok(), FIRST.replace(outer))
}

/// Makes a call whose error and whose panic are both text.
pub(super) fn caught<T, E: ToString>(call: impl FnOnce() -> Result<T, E>) -> Result<T, String> {
    match watched(call) {
        (Some(Ok(value)), _) => Ok(value),
        (_, Some(panic)) => Err(panic),
        (Some(Err(error)), None) => Err(error.to_string()),
        (None, None) => Err("panicked".to_owned()),
    }
}

/// A command may catch panics deliberately. They are forgotten once it has an output.
pub(super) fn begin_tolerant_call() {
    WAS_CALM.set(FIRST.with_borrow(Option::is_none));
}

pub(super) fn end_tolerant_call() {
    if WAS_CALM.get() {
        FIRST.set(None);
    }
}

pub(super) fn is_panic(error: &str) -> bool {
    error.starts_with("panicked") || error.starts_with("it panicked")
}
