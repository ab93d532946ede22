//! The keys that the prefixes of a role cover.

use raft_server_protocol::commands::KeyRange;

/// Whether one of the prefixes permits every key of a range.
pub(super) fn permits(prefixes: &[String], range: &KeyRange) -> bool {
    prefixes.iter().any(|prefix| match range {
        KeyRange::Key(start) | KeyRange::Prefix(start) => start.starts_with(prefix.as_bytes()),
        KeyRange::Span { .. } | KeyRange::From(_) => {
            let permitted = KeyRange::Prefix(prefix.clone().into());
            let ends_within = match (range.end(), permitted.end()) {
                (_, None) => true,
                (None, Some(_)) => false,
                (Some(end), Some(permitted)) => end <= permitted,
            };
            range.start() >= permitted.start() && ends_within
        }
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::access::Role;

    #[test]
    fn prefix_permits_the_ranges_within_it() {
        let span = |start: &'static str, end: &'static str| KeyRange::Span {
            start: start.into(),
            end: end.into(),
        };
        let prefixes = [String::from("app/"), String::from("b")];
        for (range, expected) in [
            (KeyRange::Key("app/x".into()), true),
            (KeyRange::Key("app/".into()), true),
            (KeyRange::Key("app".into()), false),
            (KeyRange::Key("app0".into()), false),
            (KeyRange::Prefix("app/x".into()), true),
            (KeyRange::Prefix("ap".into()), false),
            (KeyRange::all(), false),
            (span("app/a", "app0"), true),
            (span("app/a", "app0x"), false),
            (span("a", "app/b"), false),
            (KeyRange::From("b".into()), false),
        ] {
            assert_eq!(permits(&prefixes, &range), expected, "{range:?}");
            assert!(permits(&[String::new()], &range), "the empty prefix permits {range:?}");
            assert!(!permits(&[], &range));
        }
    }

    #[test]
    fn names_of_roles_are_those_of_certificates() {
        for name in ["web-1", "node/3", "*"] {
            assert!(Role::is_client_name(name), "{name}");
        }
        for name in ["", "a b", "node/0", "node/x", "raft://x/client/web", "**"] {
            assert!(!Role::is_client_name(name), "{name}");
        }
    }
}
