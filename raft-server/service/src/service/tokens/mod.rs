//! Signed tokens, and the keys that sign them.

pub(super) mod signed_tokens;
pub(super) mod token_keys;
