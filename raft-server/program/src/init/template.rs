//! The configuration of a further node, made from that of a member.

use std::net::{IpAddr, Ipv6Addr, SocketAddr};
use std::path::{Path, PathBuf};

use raft_server_operations::certificates::{
    AUTHORITY_FILE, CLIENT_AUTHORITY_FILE, Host, REVOKED_FILE, pem,
};
use raft_server_operations::config;
use raft_server_operations::config::{Config, List, Member, Settings, saved_text};
use raft_server_operations::process::exit::{Exit, Failure};
use raft_server_protocol::program_name::PROGRAM;
use toml::{Table, Value};

use super::args::NewNode;
use super::plan::{member_table, usual_address};

/// The valid configuration file of a member.
pub(super) struct Template {
    pub(super) path: PathBuf,
    pub(super) config: Config,
    /// The settings as the file has them.
    settings: Table,
}

impl Template {
    /// Reads a file, or `node.toml` in a directory.
    pub(super) fn read(like: &Path) -> Result<Self, Failure> {
        let path = if like.is_dir() { like.join("node.toml") } else { like.to_owned() };
        let (config, _) = config::load(Settings::default(), Some(&path))
            .map_err(|error| Failure::new(Exit::Config, error))?;
        let text = saved_text::read(&path).map_err(|error| unreadable(&path, &error))?;
        let settings: Table = toml::from_str(&text).map_err(|error| unreadable(&path, &error))?;
        Ok(Self { path, config, settings })
    }

    /// A new node with the ports of this member. Refuses the id and the addresses of another member.
    pub(super) fn member(&self, node: &NewNode) -> Result<Member, Failure> {
        let members = &self.config.members;
        let own = members.iter().find(|member| member.id == self.config.node.get());
        let own = own.expect("a valid configuration lists its node");
        let peer = at_host(&own.peer, &node.host);
        let client =
            if own.client.is_empty() { String::new() } else { at_host(&own.client, &node.host) };
        if let Some(other) = members.iter().find(|it| it.id == node.id || it.peer == peer) {
            let remedy = "a further node needs an id and a host of its own";
            let text = format!("{} has the member {other} already: {remedy}", self.path.display());
            return Err(Failure::new(Exit::Failure, text));
        }
        Ok(Member { id: node.id, peer, client })
    }

    /// Lists a further witness.
    pub(super) fn add_witness(&mut self, id: u64) -> Result<(), Failure> {
        let ids = Value::try_from([&self.config.witnesses[..], &[id]].concat());
        self.settings.insert("witnesses".into(), ids.map_err(|it| Failure::new(Exit::Config, it))?);
        Ok(())
    }

    /// The configuration of a new member. It has every setting of this one that does not name the node.
    pub(super) fn configuration(
        &self,
        (member, host): (&Member, &Host),
        listen: Option<IpAddr>,
    ) -> String {
        let mut settings = self.settings.clone();
        for key in ["node_id", "members", "bootstrap", "etcd_name"] {
            settings.remove(key);
        }
        for (key, file) in [
            ("tls_ca", AUTHORITY_FILE),
            ("tls_client_ca", CLIENT_AUTHORITY_FILE),
            ("tls_certificate", "node.pem"),
            ("tls_key", "node.key"),
            ("tls_crl", REVOKED_FILE),
        ] {
            if let Some(value) = settings.get_mut(key) {
                *value = Value::from(file);
            }
        }
        for key in ["etcd_url", "etcd_peer_url"] {
            if let Some(urls) = settings.get_mut(key) {
                *urls = urls_at_host(urls, host);
            }
        }
        self.bind(&mut settings, (member, host), listen);
        let members = self.config.members.iter().chain([member]);
        let members: String = members.map(member_table).collect();
        format!(
            "# Node {id}, at {host}. `{PROGRAM} config reference` describes all settings.\n\
             node_id = {id}\n{settings}\n\
             # Addresses to try; `{PROGRAM} members` changes the members. Other settings go above.{members}",
            id = member.id
        )
    }

    /// Replaces the addresses to bind that belong to the machine of this member.
    fn bind(&self, settings: &mut Table, (member, host): (&Member, &Host), listen: Option<IpAddr>) {
        let earlier = &self.config.listen;
        let bound = listen.unwrap_or_else(|| self.address_for_peers(host));
        let client = earlier.client.map(|it| ("listen_client", it.port(), &member.client));
        let peer = ("listen_peer", earlier.peer.port(), &member.peer);
        for (key, port, advertised) in [peer].into_iter().chain(client) {
            let address = SocketAddr::new(bound, port).to_string();
            settings.remove(key);
            if address != *advertised {
                settings.insert(key.to_owned(), Value::String(address));
            }
        }
        // A port that was bound to one address is not opened at all of them without need.
        let own =
            if let (None, Host::Address(address)) = (listen, host) { *address } else { bound };
        let [etcd, json] = ["listen_etcd", "listen_json"]
            .map(|key| settings.get(key).and_then(|it| it.as_str()?.parse::<SocketAddr>().ok()));
        let of_machine =
            |ip: IpAddr| !ip.is_unspecified() && (!ip.is_loopback() || ip == earlier.peer.ip());
        let moved = |it: &SocketAddr| {
            if of_machine(it.ip()) { SocketAddr::new(own, it.port()) } else { *it }
        };
        for (key, addresses) in [
            ("listen_http", &earlier.http[..]),
            ("listen_etcd", etcd.as_slice()),
            ("listen_json", json.as_slice()),
        ] {
            if addresses.iter().any(|it| of_machine(it.ip())) {
                let mut texts: Vec<_> = addresses.iter().map(|it| moved(it).to_string()).collect();
                texts.dedup();
                settings.insert(key.to_owned(), Value::String(texts.join(",")));
            }
        }
        if let Some(urls) = settings.get_mut("etcd_listen_urls") {
            let url = |url: String| {
                let (scheme, rest) = url.split_once("://").unwrap_or_default();
                let address =
                    rest.parse().ok().filter(|_| scheme.starts_with("http")).map(|it| moved(&it));
                address.map_or_else(|| url.clone(), |address| format!("{scheme}://{address}"))
            };
            let List(written) = urls.clone().try_into().unwrap_or_default();
            *urls = written.into_iter().map(url).collect::<Vec<_>>().into();
        }
    }

    /// A member that binds all its addresses may be behind NAT, and so may the new one.
    fn address_for_peers(&self, host: &Host) -> IpAddr {
        let host_of = |member: &Member| member.peer.rsplit_once(':')?.0.parse::<Host>().ok();
        let hosts: Vec<Host> =
            self.config.members.iter().filter_map(host_of).chain([host.clone()]).collect();
        let (usual, earlier) = (usual_address(&hosts, host), self.config.listen.peer.ip());
        let needs_both_families = usual == IpAddr::V6(Ipv6Addr::UNSPECIFIED);
        if earlier.is_unspecified() && !needs_both_families { earlier } else { usual }
    }
}

/// The port of a valid `HOST:PORT` at another host.
fn at_host(address: &str, host: &Host) -> String {
    let digits = address.rsplit(':').next().unwrap_or_default().split(['/', '?', '#']).next();
    host.with_port(digits.and_then(|digits| digits.parse().ok()).unwrap_or_default())
}

/// A list of URLs with another host. Those of Unix sockets stay.
fn urls_at_host(urls: &Value, host: &Host) -> Value {
    let moved = |url: String| match url.split_once("://") {
        Some((scheme, address)) if !scheme.starts_with("unix") => {
            format!("{scheme}://{}", at_host(address, host))
        }
        Some(_) | None => url,
    };
    let urls: List = urls.clone().try_into().unwrap_or_default();
    let mut urls: Vec<_> = urls.0.into_iter().map(moved).collect();
    urls.dedup();
    Value::String(urls.join(","))
}

fn unreadable(path: &Path, error: &dyn std::error::Error) -> Failure {
    pem::unusable(path, format_args!("cannot be read: {error}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    const REQUIRED: &str = "cluster_id = '4ed186a69619eca318c2d61ba4f659c1'\nnode_id = 1\ndata_dir = '/data'\n\
                            tls_ca = '/a.pem'\ntls_certificate = '/b.pem'\ntls_key = '/b.key'\n\
                            members = [{id = 1, peer = '10.0.0.1:70', client = '10.0.0.1:71'}]\n";

    /// The file of a node that is added like one with these further settings.
    fn added(settings: &str, node: &str) -> Table {
        let directory = tempfile::tempdir().unwrap();
        std::fs::write(directory.path().join("node.toml"), format!("{REQUIRED}{settings}"))
            .unwrap();
        let template = Template::read(directory.path()).unwrap();
        let node: NewNode = node.parse().unwrap();
        let text = template.configuration((&template.member(&node).unwrap(), &node.host), None);
        config::load(toml::from_str(&text).unwrap(), None).unwrap();
        toml::from_str(&text).unwrap()
    }

    #[test]
    fn further_node_has_the_settings_of_the_member_except_those_that_name_it() {
        let shared = "election_timeout = '2s'\nlisten_http = '127.0.0.1:80'\n\
                      roles = [{clients = ['web'], read = ['a/']}]\n";
        let own = "bootstrap = true\netcd_name = 'first'\nlisten_etcd = '10.0.0.1:2379'\n\
                   etcd_url = 'https://first.example:443/'\netcd_peer_url = ['http://a:70', 'http://10.0.0.1:70']\n";
        let expected = "cluster_id = '4ed186a69619eca318c2d61ba4f659c1'\nnode_id = 4\ndata_dir = '/data'\n\
                        tls_ca = 'ca.pem'\ntls_certificate = 'node.pem'\ntls_key = 'node.key'\n\
                        listen_etcd = '10.0.0.4:2379'\netcd_url = 'https://10.0.0.4:443'\n\
                        etcd_peer_url = 'http://10.0.0.4:70'\n\
                        members = [{id = 1, peer = '10.0.0.1:70', client = '10.0.0.1:71'},\n\
                                   {id = 4, peer = '10.0.0.4:70', client = '10.0.0.4:71'}]\n";
        let expected: Table = toml::from_str(&format!("{expected}{shared}")).unwrap();
        assert_eq!(added(&format!("{shared}{own}"), "4=10.0.0.4"), expected);
    }

    #[test]
    fn further_node_listens_for_clients_of_etcd_at_its_own_address() {
        let file = added(
            "etcd_listen_urls = 'http://127.0.0.1:1,https://10.0.0.1:2,unix://a'",
            "4=10.0.0.4",
        );
        let expected = vec!["http://127.0.0.1:1", "https://10.0.0.4:2", "unix://a"];
        assert_eq!(file["etcd_listen_urls"], Value::from(expected));
    }

    #[test]
    fn further_node_binds_an_address_from_which_it_reaches_all_members() {
        for (settings, node, bound) in [
            ("", "4=10.0.0.4", None),
            ("", "4=d.example", Some("0.0.0.0:70")),
            ("", "4=fd00::4", Some("[::]:70")),
            ("listen_peer = '0.0.0.0:7'", "4=10.0.0.4", Some("0.0.0.0:7")),
        ] {
            let file = added(settings, node);
            assert_eq!(file.get("listen_peer").and_then(Value::as_str), bound, "{node}");
        }
    }
}
