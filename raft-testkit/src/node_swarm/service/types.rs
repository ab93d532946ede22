//! The user's types, for code that has only their encodings.

use std::any::type_name;
use std::fmt::Debug;

use bytes::Bytes;
use raft_server_node::typed::{RequestTypes, decode, encode};
use serde::Serialize;
use serde::de::DeserializeOwned;
use serde_json::Value;

/// The characters of a value that a report shows.
const SHOWN_MAX: usize = 100;

/// What a client sends.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Request<C, Q> {
    /// It changes the state.
    Command(C),
    /// It reads the state.
    Query(Q),
}

/// Request types that a test can show and compare: derive `Debug` for all four, and `PartialEq` for outputs and answers.
pub trait Testable:
    RequestTypes<Command: Debug, Output: Debug + PartialEq, Query: Debug, Answer: Debug + PartialEq>
    + 'static
{
}

impl<R> Testable for R where
    R: RequestTypes<
            Command: Debug,
            Output: Debug + PartialEq,
            Query: Debug,
            Answer: Debug + PartialEq,
        > + 'static
{
}

pub(super) type Encoded = Request<Bytes, Bytes>;

/// An output or an answer, or why there is none.
pub(super) type Outcome = Result<Bytes, String>;

#[derive(Clone, Copy)]
pub(super) struct Types {
    pub(super) command: Form,
    pub(super) output: Form,
    pub(super) query: Form,
    pub(super) answer: Form,
}

/// The functions of one type.
#[derive(Clone, Copy)]
pub(super) struct Form {
    name: &'static str,
    pub(super) debug: fn(&[u8]) -> Option<String>,
    /// Equal values may have different encodings, as hash maps do.
    pub(super) equal: fn(&[u8], &[u8]) -> bool,
    to_json: fn(&[u8]) -> Option<String>,
    from_json: fn(&str) -> Result<Bytes, String>,
}

impl Types {
    pub(super) fn of<R: Testable>() -> Self {
        Self {
            command: Form::of::<R::Command>(),
            output: Form::compared::<R::Output>(),
            query: Form::of::<R::Query>(),
            answer: Form::compared::<R::Answer>(),
        }
    }

    /// For an earlier release, whose types may lack `Debug`.
    pub(super) fn in_json<R: RequestTypes>() -> Self {
        Self {
            command: Form::in_json::<R::Command>(),
            output: Form::in_json::<R::Output>(),
            query: Form::in_json::<R::Query>(),
            answer: Form::in_json::<R::Answer>(),
        }
    }

    pub(super) fn show(&self, request: &Encoded) -> String {
        match request {
            Request::Command(command) => self.command.show(command),
            Request::Query(query) => format!("query {}", self.query.show(query)),
        }
    }

    pub(super) const fn result_of(&self, request: &Encoded) -> Form {
        match request {
            Request::Command(_) => self.output,
            Request::Query(_) => self.answer,
        }
    }
}

impl Form {
    fn in_json<T: Serialize + DeserializeOwned>() -> Self {
        Self {
            name: type_name::<T>(),
            debug: |bytes| {
                Some(serde_json::to_string(&decode::<T>(bytes).ok()?).unwrap_or_default())
            },
            equal: |one, other| one == other,
            to_json: |bytes| serde_json::to_string(&decode::<T>(bytes).ok()?).ok(),
            from_json: |text| {
                serde_json::from_str(text).map(|it: T| encoded(&it)).map_err(|it| it.to_string())
            },
        }
    }

    fn of<T: Serialize + DeserializeOwned + Debug>() -> Self {
        Self {
            debug: |bytes| Some(format!("{:?}", decode::<T>(bytes).ok()?)),
            ..Self::in_json::<T>()
        }
    }

    fn compared<T: Serialize + DeserializeOwned + Debug + PartialEq>() -> Self {
        let equal = |one: &[u8], other: &[u8]| {
            one == other || decode::<T>(one).is_ok_and(|it| decode(other) == Ok(it))
        };
        Self { equal, ..Self::of::<T>() }
    }

    /// The texts of errors are not compared: they may contain paths.
    pub(super) fn agree(&self, one: &Outcome, other: &Outcome) -> bool {
        match (one, other) {
            (Ok(one), Ok(other)) => (self.equal)(one, other),
            _ => one.is_err() && other.is_err(),
        }
    }

    pub(super) fn show(&self, bytes: &[u8]) -> String {
        clipped(&self.text(bytes), 0)
    }

    /// The name of a value's variant or struct; empty for other values.
    pub(super) fn variant(&self, bytes: &[u8]) -> String {
        self.text(bytes).chars().take_while(|it| it.is_alphabetic()).collect()
    }

    /// Whether this type has a value with the same names as one of `new`, and takes its bytes for something else.
    pub(super) fn misreads(&self, new: &Self, bytes: &[u8]) -> bool {
        let value = |bytes: &[u8]| serde_json::from_str(&(self.to_json)(bytes)?).ok().map(sorted);
        let meant = (new.to_json)(bytes)
            .filter(|json| (new.from_json)(json).is_ok_and(|it| it.len() == bytes.len()));
        meant
            .and_then(|json| (self.from_json)(&json).ok())
            .is_some_and(|meant| value(&meant) != value(bytes))
    }

    /// Shows two long results from shortly before their first difference.
    pub(super) fn contrast(&self, one: &Outcome, other: &Outcome) -> [String; 2] {
        let texts = [one, other].map(|outcome| match outcome {
            Ok(bytes) => self.text(bytes),
            Err(error) => format!("the error \"{error}\""),
        });
        let same = texts[0].chars().zip(texts[1].chars()).take_while(|(a, b)| a == b).count();
        let from = if same + 20 > SHOWN_MAX { same - 40 } else { 0 };
        texts.map(|text| clipped(&text, from))
    }

    /// JSON, or the encoding in hexadecimal for a value that JSON would change.
    pub(super) fn write(&self, bytes: &[u8]) -> String {
        let is_exact = |json: &String| (self.from_json)(json).is_ok_and(|it| it == bytes);
        let hexadecimal =
            || bytes.iter().fold("0x".to_owned(), |text, byte| text + &format!("{byte:02x}"));
        (self.to_json)(bytes).filter(is_exact).unwrap_or_else(hexadecimal)
    }

    pub(super) fn read(&self, text: &str) -> Result<Bytes, String> {
        let Some(digits) = text.strip_prefix("0x") else { return (self.from_json)(text) };
        let byte = |at| u8::from_str_radix(digits.get(at..at + 2)?, 16).ok();
        let bytes: Option<Bytes> = (0..digits.len()).step_by(2).map(byte).collect();
        bytes
            .filter(|it| (self.debug)(it).is_some())
            .ok_or_else(|| format!("this is no {}", self.name))
    }

    pub(super) fn text(&self, bytes: &[u8]) -> String {
        (self.debug)(bytes).unwrap_or_else(|| format!("bytes that are no {}", self.name))
    }
}

/// Any list may be a hash set.
fn sorted(mut value: Value) -> Value {
    if let Value::Array(items) = &mut value {
        items.iter_mut().for_each(|it| *it = sorted(it.take()));
        items.sort_by_cached_key(Value::to_string);
    } else if let Value::Object(fields) = &mut value {
        fields.values_mut().for_each(|it| *it = sorted(it.take()));
        fields.sort_keys();
    }
    value
}

/// Panics for a type that no node could decode.
pub(super) fn encoded<T: Serialize + DeserializeOwned>(value: &T) -> Bytes {
    let checked = encode(value).and_then(|bytes| decode::<T>(&bytes).map(|_| bytes));
    checked.unwrap_or_else(|error| panic!("{error}"))
}

pub(super) fn decoded<T: DeserializeOwned>(bytes: &[u8]) -> T {
    decode(bytes).unwrap_or_else(|error| panic!("{error}"))
}

/// One line of limited length.
pub(super) fn clipped(text: &str, from: usize) -> String {
    let mut rest = text.chars().skip(from).map(|it| if it.is_control() { ' ' } else { it });
    let part: String = rest.by_ref().take(SHOWN_MAX).collect();
    let mark = |is_cut| if is_cut { "..." } else { "" };
    format!("{}{part}{}", mark(from > 0), mark(rest.next().is_some()))
}
