//! The rules for the URLs of this node in etcd's list of members.

use hyper::Uri;

use super::findings::{Findings, Problem, Warning};
use crate::config::list::List;
use crate::config::member::Member;
use crate::config::settings::Settings;

/// Those of `etcd_url`. Empty if it is not set.
pub(super) fn for_clients(settings: &Settings, findings: &mut Findings) -> Vec<String> {
    let is_socket = |url: &str| {
        url.split_once("://")
            .is_some_and(|it| matches!(it, ("unix" | "unixs", path) if !path.is_empty()))
    };
    let urls = sorted(settings.etcd_url.as_ref());
    let wrong = urls.iter().filter(|url| address(url).is_none() && !is_socket(url));
    findings.problems.extend(wrong.cloned().map(Problem::EtcdUrl));
    urls
}

/// Those of `etcd_peer_url`. Empty if it is not set.
pub(super) fn for_peers(
    settings: &Settings,
    own: Option<&Member>,
    findings: &mut Findings,
) -> Vec<String> {
    let urls = sorted(settings.etcd_peer_url.as_ref());
    let wrong = urls.iter().filter(|url| address(url).is_none());
    findings.problems.extend(wrong.cloned().map(Problem::EtcdPeerUrl));
    if let Some(own) = own.filter(|_| !urls.is_empty())
        && !urls.iter().filter_map(|url| address(url)).any(|it| it.eq_ignore_ascii_case(&own.peer))
    {
        findings.warnings.push(Warning::EtcdPeerUrl(own.peer.clone()));
    }
    urls
}

/// etcd lists URLs in this order.
fn sorted(list: Option<&List>) -> Vec<String> {
    let urls = list.into_iter().flat_map(|list| &list.0);
    let mut urls: Vec<_> = urls.map(|url| url.trim_end_matches('/').to_owned()).collect();
    urls.sort();
    urls.dedup();
    urls
}

/// `HOST:PORT` of a URL of HTTP that has a port and no path.
fn address(url: &str) -> Option<&str> {
    let (scheme, address) = url.split_once("://")?;
    let uri: Uri = url.parse().ok()?;
    let is_http = ["http", "https"].iter().any(|it| scheme.eq_ignore_ascii_case(it));
    (is_http && uri.port().is_some() && uri.path() == "/").then_some(address)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn checked(text: &str) -> ([Vec<String>; 2], Findings) {
        let (settings, mut findings) = (toml::from_str(text).unwrap(), Findings::default());
        let own = "1=a:2380/a:7".parse().unwrap();
        let clients = for_clients(&settings, &mut findings);
        ([clients, for_peers(&settings, Some(&own), &mut findings)], findings)
    }

    #[test]
    fn urls_are_a_text_with_commas_or_an_array() {
        let (urls, findings) = checked(
            "etcd_url = 'unix:///run/e.sock, https://a:2379/'\netcd_peer_url = ['http://b:1', 'http://a:2380']",
        );
        let clients = ["https://a:2379", "unix:///run/e.sock"];
        assert_eq!(urls, [clients, ["http://a:2380", "http://b:1"]]);
        assert_eq!((findings.problems, findings.warnings), (vec![], vec![]));
    }

    #[test]
    fn each_wrong_url_is_named() {
        let (_, findings) = checked("etcd_url = 'http://a:1,a:2'\netcd_peer_url = 'unix://a:2380'");
        let peer = Problem::EtcdPeerUrl("unix://a:2380".to_owned());
        assert_eq!(findings.problems, [Problem::EtcdUrl("a:2".to_owned()), peer]);
        assert_eq!(findings.warnings, [Warning::EtcdPeerUrl("a:2380".to_owned())]);
    }
}
