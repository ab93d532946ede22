//! Prints events, leases and the holders of locks.

use std::io;
use std::time::Duration;

use raft_server_client::Lock;
use raft_server_program::output::stdout::{json_line, write, write_to_reader};
use raft_server_program::output::{Format, escaped};
use raft_server_protocol::commands::{KeyValue, Projection};
use raft_server_protocol::wire::{Event, EventKind, LeaseId};
use serde_json::{Map, Value, json};

use super::json::{insert_bytes, key_value};
use super::printer::Printer;

impl Printer {
    /// Prints a line for each event. Returns whether somebody reads them.
    pub(crate) fn events(self, events: &[Event]) -> io::Result<bool> {
        let line = |event: &Event| match self.format {
            Format::Table => event_text(event).into_bytes(),
            Format::Json => json_line(&event_json(event)),
            Format::Raw => [&event.kv.value[..], b"\n"].concat(),
        };
        write_to_reader(&events.iter().flat_map(line).collect::<Vec<u8>>())
    }

    /// Prints a lease that was granted or renewed.
    pub(crate) fn lease(self, id: LeaseId, time_to_live: Duration) -> io::Result<()> {
        let seconds = time_to_live.as_secs();
        write(&match self.format {
            Format::Table => format!("lease {id} lasts {seconds} s\n").into_bytes(),
            Format::Json => json_line(&json!({ "lease": id.to_string(), "ttl_s": seconds })),
            Format::Raw => format!("{id}\n").into_bytes(),
        })
    }

    pub(crate) fn time_left(self, id: LeaseId, time: Duration) -> io::Result<()> {
        let seconds = time.as_secs();
        write(&match self.format {
            Format::Table => format!("lease {id} has {seconds} s left\n").into_bytes(),
            Format::Json => json_line(&json!({ "lease": id.to_string(), "left_s": seconds })),
            Format::Raw => format!("{seconds}\n").into_bytes(),
        })
    }

    pub(crate) fn revoked(self, id: LeaseId) -> io::Result<()> {
        write(&match self.format {
            Format::Table => format!("lease {id} is revoked\n").into_bytes(),
            Format::Json => json_line(&json!({ "lease": id.to_string() })),
            Format::Raw => Vec::new(),
        })
    }

    pub(crate) fn leases(self, leases: &[LeaseId]) -> io::Result<()> {
        let ids = leases.iter().map(LeaseId::to_string);
        write(&match self.format {
            Format::Table | Format::Raw => ids.flat_map(|id| (id + "\n").into_bytes()).collect(),
            Format::Json => json_line(&json!({ "leases": ids.collect::<Vec<_>>() })),
        })
    }

    pub(crate) fn held(self, lock: &Lock) -> io::Result<()> {
        let (key, revision) = (lock.key(), lock.revision());
        write(&match self.format {
            Format::Table => {
                format!("held as {} since revision {revision}\n", escaped(key)).into_bytes()
            }
            Format::Json => {
                let mut map = Map::new();
                insert_bytes(&mut map, "key", key);
                map.insert("revision".to_owned(), revision.get().into());
                map.insert("lease".to_owned(), lock.lease().to_string().into());
                json_line(&Value::Object(map))
            }
            Format::Raw => [&key[..], b"\n"].concat(),
        })
    }

    /// Prints the leader of an election. Returns whether somebody reads it.
    pub(crate) fn leader(self, leader: Option<&KeyValue>) -> io::Result<bool> {
        write_to_reader(&match (self.format, leader) {
            (Format::Table, None) => b"nobody leads\n".to_vec(),
            (Format::Table, Some(leader)) => {
                format!("{} leads as {}\n", escaped(&leader.value), escaped(&leader.key)).into()
            }
            (Format::Json, _) => json_line(&json!({ "leader": leader.map(whole) })),
            (Format::Raw, _) => [leader.map_or(&[][..], |leader| &leader.value), b"\n"].concat(),
        })
    }
}

fn event_text(Event { kind, kv, prev_kv }: &Event) -> String {
    let (revision, key) = (kv.mod_revision, escaped(&kv.key));
    let change = match kind {
        EventKind::Put => format!("put  {key}  {}", escaped(&kv.value)),
        EventKind::Delete => format!("del  {key}"),
    };
    let before = prev_kv.as_ref().map(|prev| format!("  (before: {})", escaped(&prev.value)));
    format!("{revision}  {change}{}\n", before.unwrap_or_default())
}

fn event_json(Event { kind, kv, prev_kv }: &Event) -> Value {
    let (kind, kv_json) = match kind {
        EventKind::Put => ("put", whole(kv)),
        EventKind::Delete => ("del", key_value(kv, Projection::KeysOnly)),
    };
    let prev = prev_kv.as_ref().map(whole);
    json!({ "revision": kv.mod_revision.get(), "event": kind, "kv": kv_json, "prev": prev })
}

fn whole(kv: &KeyValue) -> Value {
    key_value(kv, Projection::KeysAndValues)
}
