//! Keys and transactions as text.

use raft_server_program::output::{escaped, table};
use raft_server_protocol::commands::{
    Deleted, KeyValue, Projection, Revision, TxnOpResult, TxnResult,
};

pub(super) fn deleted_text(revision: Revision, deleted: &Deleted) -> String {
    let count = deleted.count;
    let keys = if count == 1 { "key" } else { "keys" };
    let mut text = format!("{count} {keys} deleted at revision {revision}\n");
    if !deleted.prev_kvs.is_empty() {
        text += &format!("before:\n{}", key_table(&deleted.prev_kvs, Projection::KeysAndValues));
    }
    text
}

pub(super) fn txn_text(revision: Revision, result: &TxnResult, is_conditional: bool) -> String {
    let held = match (is_conditional, result.succeeded) {
        (false, _) => "done",
        (true, true) => "the comparisons held",
        (true, false) => "the comparisons did not hold",
    };
    let mut text = format!("{held}; the store is at revision {revision}\n");
    for (number, result) in result.results.iter().enumerate() {
        let number = number + 1;
        text += &match result {
            TxnOpResult::Put { .. } => format!("{number}. put done\n"),
            TxnOpResult::DeleteRange(deleted) => {
                format!("{number}. {}", deleted_text(revision, deleted))
            }
            TxnOpResult::Range(found) if found.kvs.is_empty() => {
                format!("{number}. no such key\n")
            }
            TxnOpResult::Range(found) => {
                format!("{number}. read\n{}", key_table(&found.kvs, Projection::KeysAndValues))
            }
        };
    }
    text
}

pub(super) fn key_table<'a>(
    kvs: impl IntoIterator<Item = &'a KeyValue>,
    projection: Projection,
) -> String {
    let row = |kv: &KeyValue| {
        let mut row = vec![escaped(&kv.key)];
        if projection == Projection::KeysAndValues {
            row.push(escaped(&kv.value));
        }
        row.extend([
            kv.version.to_string(),
            kv.create_revision.to_string(),
            kv.mod_revision.to_string(),
        ]);
        row
    };
    let mut head = vec!["KEY", "VALUE", "VERSION", "CREATED", "MODIFIED"];
    if projection != Projection::KeysAndValues {
        head.remove(1);
    }
    table(&head, kvs.into_iter().map(row).collect())
}

#[cfg(test)]
mod tests {
    use raft_server_protocol::commands::RangeResult;

    use super::*;

    fn kv(key: &'static [u8], value: &'static [u8]) -> KeyValue {
        KeyValue {
            key: key.into(),
            value: value.into(),
            create_revision: Revision(3),
            mod_revision: Revision(12),
            version: 2,
        }
    }

    #[test]
    fn keys_are_in_columns_and_other_bytes_are_escaped() {
        let value = key_table(&[kv(b"k", "\u{202e}gpj".as_bytes())], Projection::KeysAndValues);
        assert!(value.contains("\\u{202e}gpj"), "{value}");
        let kvs = [kv(b"a", b"long value"), kv(b"odd\x00\xff\n\\\x1b[1m", "é".as_bytes())];
        let expected = "\
KEY                     VALUE       VERSION  CREATED  MODIFIED
a                       long value  2        3        12
odd\\x00\\xff\\n\\\\\\x1b[1m  é           2        3        12
";
        assert_eq!(key_table(&kvs, Projection::KeysAndValues), expected);
        let keys = "KEY  VERSION  CREATED  MODIFIED\na    2        3        12\n";
        assert_eq!(key_table(&kvs[..1], Projection::KeysOnly), keys);
    }

    #[test]
    fn transaction_shows_the_result_of_each_operation() {
        let result = TxnResult {
            succeeded: false,
            results: vec![
                TxnOpResult::Put { prev_kv: None },
                TxnOpResult::DeleteRange(Deleted { count: 1, prev_kvs: vec![] }),
                TxnOpResult::Range(RangeResult::default()),
                TxnOpResult::Range(RangeResult {
                    kvs: vec![kv(b"a", b"1")],
                    more: false,
                    count: Some(1),
                }),
            ],
        };
        let expected = "\
the comparisons did not hold; the store is at revision 12
1. put done
2. 1 key deleted at revision 12
3. no such key
4. read
KEY  VALUE  VERSION  CREATED  MODIFIED
a    1      2        3        12
";
        assert_eq!(txn_text(Revision(12), &result, true), expected);
        let unconditional = expected.replace("the comparisons did not hold", "done");
        assert_eq!(txn_text(Revision(12), &result, false), unconditional);
    }
}
