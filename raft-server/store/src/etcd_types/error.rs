//! The errors of etcd's API.

use std::borrow::Cow;

pub use tonic::Code;

use super::generated::store::Failure;

/// Why a call fails. Clients compare the whole text of the errors that are constants here.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
#[error("{text}")]
pub struct Error {
    code: Code,
    text: Cow<'static, str>,
}

impl Error {
    /// An error that etcd does not have.
    pub fn new(code: Code, text: impl Into<Cow<'static, str>>) -> Self {
        Self { code, text: text.into() }
    }

    /// A failure of this node: another one may serve the call.
    pub fn unavailable(cause: &dyn std::fmt::Display) -> Self {
        Self::new(Code::Unavailable, cause.to_string())
    }

    /// Its gRPC code.
    #[must_use]
    pub const fn code(&self) -> Code {
        self.code
    }

    /// Its text.
    #[must_use]
    pub fn text(&self) -> &str {
        &self.text
    }
}

impl From<Error> for Failure {
    fn from(error: Error) -> Self {
        Self { code: error.code.into(), text: error.text.into_owned() }
    }
}

impl From<Failure> for Error {
    fn from(failure: Failure) -> Self {
        Self::new(failure.code.into(), failure.text)
    }
}

macro_rules! errors {
    ($($name:ident: $code:ident, $text:literal;)+) => {
        impl Error {
            $(
                #[doc = concat!("`etcdserver: ", $text, "`")]
                pub const $name: Self =
                    Self { code: Code::$code, text: Cow::Borrowed(concat!("etcdserver: ", $text)) };
            )+
        }
    };
}

errors! {
    EMPTY_KEY: InvalidArgument, "key is not provided";
    KEY_NOT_FOUND: InvalidArgument, "key not found";
    VALUE_PROVIDED: InvalidArgument, "value is provided";
    LEASE_PROVIDED: InvalidArgument, "lease is provided";
    TOO_MANY_OPS: InvalidArgument, "too many operations in txn request";
    DUPLICATE_KEY: InvalidArgument, "duplicate key given in txn request";
    TOO_LARGE: InvalidArgument, "request is too large";
    INVALID_SORT: InvalidArgument, "invalid sort option";
    INVALID_MEMBER_URLS: InvalidArgument, "given member URLs are invalid";
    USER_EMPTY: InvalidArgument, "user name is empty";
    ROLE_EMPTY: InvalidArgument, "role name is empty";
    AUTH_FAILED: InvalidArgument, "authentication failed, invalid user ID or password";
    PERMISSION_NOT_GIVEN: InvalidArgument, "permission not given";
    INVALID_AUTH_MANAGEMENT: InvalidArgument, "invalid auth management";
    COMPACTED: OutOfRange, "mvcc: required revision has been compacted";
    FUTURE_REVISION: OutOfRange, "mvcc: required revision is a future revision";
    TTL_TOO_LARGE: OutOfRange, "too large lease TTL";
    LEASE_EXISTS: FailedPrecondition, "lease already exists";
    NOT_LEADER: FailedPrecondition, "not leader";
    BAD_TRANSFEREE: FailedPrecondition, "bad leader transferee";
    PEER_URLS_EXIST: FailedPrecondition, "Peer URLs already exists";
    TOO_FEW_MEMBERS: FailedPrecondition, "re-configuration failed due to not enough started members";
    NOT_A_LEARNER: FailedPrecondition, "can only promote a learner member";
    LEARNER_LAGS: FailedPrecondition, "can only promote a learner member which is in sync with leader";
    ROOT_USER_MISSING: FailedPrecondition, "root user does not exist";
    ROOT_ROLE_MISSING: FailedPrecondition, "root user does not have root role";
    USER_EXISTS: FailedPrecondition, "user name already exists";
    USER_NOT_FOUND: FailedPrecondition, "user name not found";
    ROLE_EXISTS: FailedPrecondition, "role name already exists";
    ROLE_NOT_FOUND: FailedPrecondition, "role name not found";
    ROLE_NOT_GRANTED: FailedPrecondition, "role is not granted to the user";
    PERMISSION_NOT_GRANTED: FailedPrecondition, "permission is not granted to the role";
    AUTH_NOT_ENABLED: FailedPrecondition, "authentication is not enabled";
    LEASE_NOT_FOUND: NotFound, "requested lease not found";
    MEMBER_NOT_FOUND: NotFound, "member not found";
    INVALID_TOKEN: Unauthenticated, "invalid auth token";
    PERMISSION_DENIED: PermissionDenied, "permission denied";
    NO_SPACE: ResourceExhausted, "mvcc: database space exceeded";
    NO_LEADER: Unavailable, "no leader";
    UNHEALTHY: Unavailable, "unhealthy cluster";
    STOPPED: Unavailable, "server stopped";
    TIMED_OUT: Unavailable, "request timed out";
    LEADER_FAILED: Unavailable, "request timed out, possibly due to previous leader failure";
    CORRUPT: DataLoss, "corrupt cluster";
    TOO_MANY_REQUESTS: Unknown, "too many requests";
}
