//! `del` of a range that may be too large for one command, or larger than it was meant to be.

use raft_server_client::{Client, Error, Revisioned};
use raft_server_operations::terminal::stderr::note;
use raft_server_program::verbs::VerbError;
use raft_server_protocol::commands::{DeleteRange, Deleted, KeyRange, Revision, StoreRefusal};

/// Deleted keys between two reports of the progress.
const KEYS_PER_REPORT: u64 = 100_000;

/// Refuses a range that begins with the empty key, which is what an unset variable gives.
pub(super) fn check_start(range: &KeyRange) -> Result<(), VerbError> {
    let what = match range {
        KeyRange::Prefix(prefix) if prefix.is_empty() => "an empty prefix deletes every key",
        KeyRange::Span { start, .. } | KeyRange::From(start) if start.is_empty() => {
            "an empty start deletes every key before the end of the range"
        }
        KeyRange::Key(_) | KeyRange::Prefix(_) | KeyRange::Span { .. } | KeyRange::From(_) => {
            return Ok(());
        }
    };
    Err(VerbError::Usage(format!("{what}: if that is intended, add --all")))
}

/// Deletes with one command, or in steps if the cluster refuses that as too large. Not in steps if the
/// deleted values are to be printed: an error between two steps would lose those of the steps before.
pub(super) async fn delete(
    client: &Client,
    delete: DeleteRange,
) -> Result<Revisioned<Deleted>, Error> {
    match client.delete(delete.clone()).await {
        Err(Error::Refused(StoreRefusal::TooManyKeys { .. } | StoreRefusal::TooLarge { .. }))
            if !matches!(delete.range, KeyRange::Key(_)) && !delete.prev_kv =>
        {
            note("the range is too large for one command; deleting it in steps, not atomically");
            in_steps(client, delete).await
        }
        deleted => deleted,
    }
}

async fn in_steps(client: &Client, delete: DeleteRange) -> Result<Revisioned<Deleted>, Error> {
    let mut whole = Revisioned { revision: Revision::ZERO, value: Deleted::default() };
    let deleted = client.delete_in_steps(delete, |step| {
        let before = whole.value.count;
        whole.revision = whole.revision.max(step.revision);
        whole.value.count += step.value.count;
        whole.value.prev_kvs.extend(step.value.prev_kvs);
        if whole.value.count / KEYS_PER_REPORT > before / KEYS_PER_REPORT {
            note(format_args!("{} keys are deleted", whole.value.count));
        }
    });
    if let Err(error) = deleted.await {
        let count = whole.value.count;
        note(format_args!(
            "{count} keys were deleted before the error; the same command continues"
        ));
        return Err(error);
    }
    Ok(whole)
}
