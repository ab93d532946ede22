//! A witness under etcd's flags. Its peer URL has a mark, `http://witness@HOST:PORT`, which etcd's tools pass on unchanged.

use std::path::Path;

use raft_server_daemon::member_directory::{ETCD_LOG, etcd_database};
use raft_server_operations::config::Settings;
use raft_server_operations::data::node_record::NodeRecord;
use raft_server_operations::process::exit::Failure;
use raft_server_service::service::WITNESS_MARK;

use super::joining;
use super::place::{Initial, Place, refusal};
use super::url::Url;

/// How a witness joins a cluster that has begun without it.
pub(super) const ADDITION: &str = "Run `etcdctl member add NAME --peer-urls=SCHEME://witness@HOST:PORT`, after `member remove` \
                                   if the cluster still lists it. Start it with an empty data directory, as that command says";

pub(super) fn is_marked(url: &str) -> bool {
    url.split_once("://").is_some_and(|(_, rest)| rest.starts_with(WITNESS_MARK))
}

/// Removes the marks from the URLs of this member and from the items `NAME=URL`. Returns the addresses of the witnesses.
pub(super) fn take_marks(name: &str, own: &mut [String], cluster: &mut [String]) -> Vec<String> {
    let own = own.iter_mut().map(|url| (name.to_owned(), url));
    let listed =
        cluster.iter_mut().map(|it| (it.split('=').next().unwrap_or_default().to_owned(), it));
    let mut all = Vec::from_iter(own.chain(listed));
    let marked = Vec::from_iter(all.iter().filter(|it| is_marked(it.1)).map(|it| it.0.clone()));
    all.retain(|it| marked.contains(&it.0));
    let address = |(_, text): (_, &mut String)| {
        *text = text.replacen(&format!("://{WITNESS_MARK}"), "://", 1);
        // The flag's own check reports a URL that is invalid.
        Some(Url::parse("", text.rsplit('=').next()?).ok()?.address())
    };
    all.into_iter().filter_map(address).collect()
}

/// The setting `witnesses`. A data directory decides the kind of its node, and the kinds of the others count only for founders.
pub(super) fn ids(place: &Place, initial: &Initial, record: Option<&NodeRecord>) -> Vec<u64> {
    let is_witness = |id, peer| {
        if id == place.node {
            record.map_or_else(|| initial.is_witness(), |it| it.is_witness)
        } else {
            place.bootstrap && initial.witnesses.contains(peer)
        }
    };
    place.members.iter().filter(|it| is_witness(it.id, &it.peer)).map(|it| it.id).collect()
}

/// Whether a witness is to start. It has no state, so nothing is imported, restored or forced in its directory.
pub(super) fn check(
    path: &Path,
    record: Option<&NodeRecord>,
    (initial, is_forced): (&Initial, bool),
    settings: &Settings,
) -> Result<bool, Failure> {
    let has_etcd_data = etcd_database(path).exists() || path.join(ETCD_LOG).exists();
    if !record.map_or_else(|| initial.is_witness(), |it| it.is_witness) {
        if initial.is_witness() {
            let kind = format!(
                "{} belongs to a full member, and so does not become a witness",
                path.display()
            );
            return Err(refusal(format!(
                "{kind}: remove `witness@` from its URL. To replace it by a witness: {ADDITION}"
            )));
        }
        return Ok(false);
    }
    if is_forced {
        return Err(refusal(
            "a witness has no state: use --force-new-cluster at a full member".to_owned(),
        ));
    }
    if has_etcd_data {
        return Err(refusal(format!(
            "{} holds data of etcd, and a witness has no state: start the full members first. {ADDITION}",
            path.display()
        )));
    }
    record.map_or(Ok(()), |it| check_current(path, it, initial, settings)).map(|()| true)
}

/// The log of a witness may have the only copy of recent writes, so only an operator moves it away.
fn check_current(
    path: &Path,
    record: &NodeRecord,
    initial: &Initial,
    settings: &Settings,
) -> Result<(), Failure> {
    let Some(listed) = initial.listed().ok().filter(|_| !initial.is_new) else { return Ok(()) };
    joining::successor(record.identity, &listed, settings)?.map_or(Ok(()), |_| {
        Err(refusal(format!(
            "{} belongs to a witness in whose place another member was added: move this directory away, and start again",
            path.display()
        )))
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn one_mark_counts_for_all_urls_of_its_member() {
        let mut own = ["http://10.0.0.1:1".to_owned()];
        let mut cluster = ["a=http://10.0.0.1:1", "w=http://witness@w:2", "w=http://10.0.0.3:2"]
            .map(str::to_owned);
        assert_eq!(take_marks("a", &mut own, &mut cluster), ["w:2", "10.0.0.3:2"]);
        assert_eq!(cluster[1], "w=http://w:2");
    }
}
